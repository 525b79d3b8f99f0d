//! Reads the current state of a config, which serves as the base for a new release.

use std::collections::BTreeSet;

use client::Method;
use serde_json::Value;

use crate::context::Context;
use crate::exit::Exit;
use crate::recipes::config::formats::Values;
use crate::recipes::rest::{call, plain};

/// The current state of a config. A version of 0 means there's no such release.
pub(super) struct Current {
    pub(super) newest: u64,
    pub(super) live: u64,
    /// The live release's items, as returned by `view=full`.
    pub(super) items: Values,
    pub(super) secret_keys: BTreeSet<String>,
}

impl Current {
    /// Fetches the config's state, using only linearizable reads.
    pub(super) async fn read(context: &Context, set: &str) -> Result<Self, Exit> {
        let releases = get(context, set, "/releases?limit=1").await?;
        let release = get(context, set, "?view=full&consistency=linearizable").await?;
        let secret_keys = releases["secret_keys"].as_array().into_iter().flatten();
        Ok(Self {
            newest: releases["items"][0]["version"].as_u64().unwrap_or(0),
            live: release["version"].as_u64().unwrap_or(0),
            items: release["items"].as_object().cloned().unwrap_or_default(),
            secret_keys: secret_keys.map(plain).collect(),
        })
    }

    /// Fetches the live release again, this time with the values of its secrets.
    pub(super) async fn reveal(&mut self, context: &Context, set: &str) -> Result<(), Exit> {
        let path = format!("configs/{set}?view=full&consistency=linearizable&secrets=reveal");
        let release = call(context, Method::GET, &path, None).await?;
        self.live = release["version"].as_u64().unwrap_or(0);
        self.items = release["items"].as_object().cloned().unwrap_or_default();
        Ok(())
    }
}

/// Fetches `path`, which is relative to the config. Returns null if it isn't found.
pub(super) async fn get(context: &Context, set: &str, path: &str) -> Result<Value, Exit> {
    match call(context, Method::GET, &format!("configs/{set}{path}"), None).await {
        Err(exit) if exit.is_absent() => Ok(Value::Null),
        response => response,
    }
}
