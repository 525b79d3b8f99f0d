//! Reads the current state of a config, which serves as the base for a new release.

use std::collections::{BTreeMap, BTreeSet};

use rest_model::{ConfigDocument, ItemDocument, ReleaseList};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::context::Context;
use crate::exit::Exit;
use crate::recipes::rest;

/// The current state of a config. A version of 0 means there's no such release.
#[derive(Default)]
pub(super) struct Current {
    pub(super) newest: u64,
    pub(super) live: u64,
    /// The live release's items, as returned by `view=full`.
    pub(super) items: BTreeMap<String, ItemDocument>,
    pub(super) secret_keys: BTreeSet<String>,
}

impl Current {
    /// Fetches the config's state, using only linearizable reads.
    pub(super) async fn read(context: &Context, set: &str) -> Result<Self, Exit> {
        let mut current = Self::default();
        if let Some(releases) = get::<ReleaseList>(context, set, "/releases?limit=1").await? {
            current.newest = releases
                .items
                .first()
                .map_or(0, |newest| newest.about.version);
            current.secret_keys = releases.secret_keys;
        }
        if let Some(release) = get(context, set, "?view=full&consistency=linearizable").await? {
            current.set_live(release);
        }
        Ok(current)
    }

    /// Fetches the live release again, this time with the values of its secrets.
    pub(super) async fn reveal(&mut self, context: &Context, set: &str) -> Result<(), Exit> {
        let path = format!("configs/{set}?view=full&consistency=linearizable&secrets=reveal");
        self.set_live(rest::get(context, &path).await?);
        Ok(())
    }

    fn set_live(&mut self, release: ConfigDocument) {
        self.live = release.version;
        self.items = release.items.unwrap_or_default();
    }
}

/// Fetches the config's schema, or returns null if there isn't one. `query` can select a release.
pub(super) async fn schema(context: &Context, set: &str, query: &str) -> Result<Value, Exit> {
    let schema = get(context, set, &format!("/schema{query}")).await?;
    Ok(schema.unwrap_or_default())
}

/// Fetches `path`, which is relative to the config. Returns `None` if it isn't found.
pub(super) async fn get<T: DeserializeOwned>(
    context: &Context,
    set: &str,
    path: &str,
) -> Result<Option<T>, Exit> {
    match rest::get(context, &format!("configs/{set}{path}")).await {
        Err(exit) if exit.is_absent() => Ok(None),
        response => response.map(Some),
    }
}
