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
use rest_model::{ConfigDocument, Plain};

use crate::config::item::{self, View, permit_secrets, revealed, with_metadata};
use crate::config::set::set_url;
use crate::problem::Problem;
use crate::state::Rest;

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
    let document = build(rest, selection, view, reveals, release)?;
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

/// Builds a document with placeholders in the fields that make up its ending.
fn build(
    rest: &Rest,
    selection: &Selection,
    view: View,
    reveals: bool,
    release: &HeldRelease,
) -> Result<ConfigDocument, Error> {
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
    Ok(ConfigDocument {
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
