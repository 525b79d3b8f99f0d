//! A release, and the events that lead to the next one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::error::{Error, Result};
use crate::protocol::encoding::escape;
use crate::protocol::request::parse;

/// A release as a member sent it.
#[derive(Clone, Default, Deserialize, Serialize)]
#[non_exhaustive]
pub struct Release {
    /// Its number, from 1.
    #[serde(default)]
    pub version: u64,
    /// The values by the keys of their items.
    pub values: Map<String, Value>,
    /// The keys of the secret items that `values` lacks.
    #[serde(default)]
    pub secrets: Vec<String>,
    /// The metadata by key.
    #[serde(default)]
    pub items: BTreeMap<String, Item>,
    /// Whether it came from the cache, or from a member without a quorum.
    #[serde(default, skip_serializing)]
    pub stale: bool,
    /// Orders two copies. The version cannot, because an aborted rollout lowers it.
    pub(super) revision: u64,
    /// Whether it is known not to be that of an active rollout. A stream does not tell.
    #[serde(skip)]
    pub(super) is_live: bool,
}

/// The metadata of an item.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[non_exhaustive]
pub struct Item {
    /// Whether it is a secret.
    #[serde(default)]
    pub secret: bool,
    /// How the value represents the stored bytes: `json`, `utf8` or `base64`.
    pub encoding: Option<String>,
}

impl Release {
    /// Applies the data of an event `part` or `release`.
    pub(super) fn update(&mut self, event: &Value) -> Result<()> {
        self.version = event["version"].as_u64().unwrap_or_default();
        self.revision = parse(&event["revision"])?;
        for change in event["changes"].as_array().into_iter().flatten() {
            let key: String = parse(&change["key"])?;
            self.values.remove(&key);
            self.items.remove(&key);
            self.secrets.retain(|secret| *secret != key);
            if change["type"] == "put" {
                self.items.insert(key.clone(), parse(change)?);
                match change.get("value") {
                    Some(value) => _ = self.values.insert(key, value.clone()),
                    None => self.secrets.push(key),
                }
            }
        }
        Ok(())
    }

    pub(super) fn is_secret(&self, key: &str) -> bool {
        self.items.get(key).is_some_and(|item| item.secret)
    }

    pub(super) fn without_secrets(mut self) -> Self {
        for (key, item) in &self.items {
            if item.secret && self.values.remove(key).is_some() {
                self.secrets.push(key.clone());
            }
        }
        self
    }
}

pub(super) fn path_of(name: &str) -> Result<String> {
    let (app, environment) = name.split_once('/').unwrap_or_default();
    if app.is_empty() || environment.is_empty() {
        return Err(Error::Invalid(format!("{name:?} is not like shop/prod")));
    }
    Ok(format!("configs/{}/{}", escape(app), escape(environment)))
}
