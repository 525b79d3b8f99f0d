//! Renders the configuration document used in responses and events.
//!
//! The document is built in two parts. The member renders the start once per release, and then
//! appends an ending for each response.

use std::collections::BTreeMap;

use configuration::Error;
use configuration::selection::Selection;
use coordination::config;
use coordination::config::{HeldRelease, Lookup};
use model::{Identity, Revision};
use serde::Serialize;
use utoipa::ToSchema;

use crate::config::item::{
    self, ItemDocument, Plain, View, permit_secrets, revealed, with_metadata,
};
use crate::config::set::set_url;
use crate::problem::Problem;
use crate::state::Rest;

/// A configuration as delivered to a client.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct ConfigDocument {
    /// The application name.
    pub(crate) app: String,
    /// The environment name.
    pub(crate) env: String,
    /// The namespace that the configuration belongs to.
    pub(crate) namespace: String,
    /// The configuration's API path.
    pub(crate) resource: String,
    /// The release's version number. This can go down if a rollout is aborted or rolled back.
    pub(crate) version: u64,
    /// The configuration's values, as plain JSON.
    #[serde(flatten)]
    pub(crate) plain: Plain,
    /// The configuration's items and their metadata. Only included with `view=full`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) items: Option<BTreeMap<String, ItemDocument>>,
    /// Whether the release is still being rolled out and isn't live yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) in_rollout: bool,
    /// A store revision at which this was the client's current configuration.
    pub(crate) revision: i64,
}

/// Returns the JSON for `release`, which was loaded using the lookup in `found`. The JSON is either
/// a [`ConfigDocument`] or just the values. If `reveals` is set, secrets are included in plaintext.
pub(crate) async fn document_json(
    rest: &Rest,
    caller: &Identity,
    selection: &Selection,
    view: View,
    reveals: bool,
    release: &HeldRelease,
    found: Lookup,
) -> Result<String, Problem> {
    if reveals {
        permit_secrets(rest, caller, &selection.set).await?;
    }
    let render = || document_start(rest, selection, view, reveals, release);
    let variant = format!("{:?}", (view, reveals));
    let set = &selection.set;
    let start = config::document(&rest.coordinator, caller, set, release, &variant, render).await?;
    let ending = match view {
        View::Values => String::new(),
        View::Document | View::Full => document_ending(found.revision, found.is_rolling_out),
    };
    Ok([start.as_str(), &ending].concat())
}

/// Renders either a [`ConfigDocument`] without its [ending](document_ending) or just the values,
/// depending on `view`.
///
/// If `reveals` is set, the caller must check that every client receiving the result has permission
/// to read secrets.
pub(crate) fn document_start(
    rest: &Rest,
    selection: &Selection,
    view: View,
    reveals: bool,
    release: &HeldRelease,
) -> Result<String, Error> {
    let document = ConfigDocument::new(rest, selection, view, reveals, release)?;
    let (json, ending) = match view {
        View::Values => (serde_json::to_string(&document.plain.values), String::new()),
        View::Document | View::Full => (
            serde_json::to_string(&document),
            document_ending(Revision::ZERO, false),
        ),
    };
    let json = json.expect("the keys of all documents are strings");
    let start = json.strip_suffix(&ending).expect("these fields come last");
    Ok(start.to_owned())
}

/// Renders the last fields of a [`ConfigDocument`], which can vary between responses for the same
/// release.
pub(crate) fn document_ending(revision: Revision, is_rolling_out: bool) -> String {
    let rollout = if is_rolling_out {
        r#""in_rollout":true,"#
    } else {
        ""
    };
    format!(r#"{rollout}"revision":{}}}"#, revision.get())
}

impl ConfigDocument {
    /// Builds a document with placeholders in the fields that make up its ending.
    fn new(
        rest: &Rest,
        selection: &Selection,
        view: View,
        reveals: bool,
        release: &HeldRelease,
    ) -> Result<Self, Error> {
        let set = &selection.set;
        let vault = &rest.config_settings.vault;
        let mut plain = Plain::default();
        let mut items = (view == View::Full).then(BTreeMap::new);
        for (key, item) in release.items()? {
            let item = if reveals {
                revealed(vault, set, key, item)?
            } else if view == View::Full {
                with_metadata(vault, set, key, item)
            } else {
                item::document(item)
            };
            plain.add(key, &item);
            if let Some(items) = &mut items {
                items.insert(key.clone(), item);
            }
        }
        Ok(Self {
            app: set.app.clone(),
            env: set.env.clone(),
            namespace: set.namespace.as_str().to_owned(),
            resource: set_url(set),
            version: release.id.version.unwrap_or_default(),
            plain,
            items,
            in_rollout: false,
            revision: Revision::ZERO.get(),
        })
    }
}
