//! Defines a release as it appears in responses, events, and the cache.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::error::{Error, Result};
use crate::protocol::encoding::escape;

/// A configuration release, as received from a member.
#[derive(Clone, Default, Deserialize, Serialize)]
#[non_exhaustive]
pub struct Release {
    /// The release's version number, starting from 1.
    #[serde(default)]
    pub version: u64,
    /// The value of each item, by key.
    pub values: Map<String, Value>,
    /// The keys of the secrets that were omitted from `values`.
    #[serde(default)]
    pub secrets: Vec<String>,
    /// The metadata of each item, by key.
    #[serde(default)]
    pub items: BTreeMap<String, Item>,
    /// Whether the release came from the cache or from a member without a quorum.
    #[serde(default, skip_serializing)]
    pub stale: bool,
    /// The revision, which tells us which of two copies is newer. We can't use the version for
    /// that, because it goes down when a rollout is aborted.
    pub(super) revision: u64,
    /// Whether the release is still being rolled out and isn't live yet.
    #[serde(default, skip_serializing)]
    pub(super) in_rollout: bool,
}

/// The metadata of an item in a release.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[non_exhaustive]
pub struct Item {
    /// Whether the item is a secret.
    #[serde(default)]
    pub secret: bool,
    /// How the item's value encodes the stored bytes: `json`, `utf8`, or `base64`.
    pub encoding: Option<String>,
    /// The item's media type, which is `application/octet-stream` for a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
}

impl Release {
    pub(super) fn has_content_of(&self, other: &Self) -> bool {
        self.version == other.version && self.values == other.values
    }

    /// Returns whether a quorum has confirmed this as the release for all clients. A release that
    /// isn't live may still be withdrawn.
    pub(super) fn is_live(&self) -> bool {
        !self.stale && !self.in_rollout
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
        return Err(Error::Invalid(format!(
            "invalid configuration name {name:?}: expected app/environment, such as shop/prod"
        )));
    }
    Ok(format!("configs/{}/{}", escape(app), escape(environment)))
}
