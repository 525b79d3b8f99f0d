//! Renders the configuration document used in responses and events.
//!
//! The document is built in two parts. The member renders the start once per release, and then
//! appends an ending for each response. JSON items are copied into the document as text, without
//! being parsed.

use std::collections::BTreeMap;

use configuration::Error;
use configuration::selection::Selection;
use coordination::config;
use coordination::config::{HeldRelease, Lookup};
use model::{Identity, Revision};
use rest_model::{ConfigDocument, Encoding, ItemDocument, Plain};
use serde::Serialize;

use crate::config::item::{self, View, permit_secrets, revealed, with_metadata};
use crate::config::set::set_url;
use crate::problem::Problem;
use crate::state::Rest;

/// The parts of a document that hold a release's items.
#[derive(Default)]
struct Parts {
    /// The members of `values`, without the braces.
    values: Vec<u8>,
    /// The members of `items`, without the braces.
    items: Vec<u8>,
    secrets: Vec<String>,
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
    let set = &selection.set;
    let parts = render_parts(rest, selection, view, reveals, release)?;
    let text = |json| str::from_utf8(json).expect("JSON is UTF-8");
    let (values, items) = (text(&parts.values), text(&parts.items));
    if view == View::Values {
        return Ok(["{", values, "}"].concat());
    }
    let outline = ConfigDocument {
        app: set.app.clone(),
        env: set.env.clone(),
        namespace: set.namespace.as_str().to_owned(),
        resource: set_url(set),
        version: release.id.version.unwrap_or_default(),
        plain: Plain {
            secrets: parts.secrets,
            ..Plain::default()
        },
        items: (view == View::Full).then(BTreeMap::new),
        in_rollout: false,
        revision: Revision::ZERO.get(),
    };
    let outline = serde_json::to_string(&outline).expect("the keys of all documents are strings");
    let ending = document_ending(Revision::ZERO, false);
    let start = outline
        .strip_suffix(&ending)
        .expect("these fields come last");
    // Quotes inside a string are escaped, so these patterns can only match the fields themselves.
    let (head, tail) = split_after(start, r#""values":{"#);
    let (middle, tail) = split_after(tail, r#""items":{"#);
    Ok([head, values, middle, items, tail].concat())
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

fn render_parts(
    rest: &Rest,
    selection: &Selection,
    view: View,
    reveals: bool,
    release: &HeldRelease,
) -> Result<Parts, Error> {
    let set = &selection.set;
    let vault = &rest.config_settings.vault;
    let mut parts = Parts::default();
    let mut buffer = Vec::new();
    for (key, item, summary) in release.entries()? {
        let mut json = summary.json(item);
        let mut shown = if json.is_some() {
            ItemDocument {
                encoding: Some(Encoding::Json),
                content_type: item.content_type.as_deref().map(str::to_owned),
                ..ItemDocument::default()
            }
        } else if reveals {
            revealed(vault, set, key, item)?
        } else if view == View::Full {
            with_metadata(vault, set, key, item)
        } else {
            item::document(item)
        };
        if let Some(value) = shown.value.take() {
            buffer.clear();
            write(&mut buffer, &value);
            json = Some(&buffer);
        }
        parts.add_value(key, json);
        if view == View::Full {
            parts.add_item(key, json, &shown);
        }
    }
    Ok(parts)
}

impl Parts {
    /// Adds an item's value, or only its key if it's a hidden secret.
    fn add_value(&mut self, key: &str, json: Option<&[u8]>) {
        match json {
            Some(json) => {
                start_member(&mut self.values, key);
                self.values.extend_from_slice(json);
            }
            None => self.secrets.push(key.to_owned()),
        }
    }

    /// Adds an item's document, whose value has been moved out of `metadata` into `json`.
    fn add_item(&mut self, key: &str, json: Option<&[u8]>, metadata: &ItemDocument) {
        start_member(&mut self.items, key);
        let Some(json) = json else {
            return write(&mut self.items, metadata);
        };
        self.items.extend_from_slice(br#"{"value":"#);
        self.items.extend_from_slice(json);
        // We merge the metadata into the same object. It isn't empty, since a value always has an
        // encoding.
        let opening_brace = self.items.len();
        write(&mut self.items, metadata);
        self.items[opening_brace] = b',';
    }
}

fn start_member(members: &mut Vec<u8>, key: &str) {
    if !members.is_empty() {
        members.push(b',');
    }
    write(members, &key);
    members.push(b':');
}

fn write(json: &mut Vec<u8>, value: &impl Serialize) {
    serde_json::to_writer(json, value).expect("the keys of all documents are strings");
}

/// Splits `text` after `pattern`, or at the end if it doesn't contain the pattern.
fn split_after<'a>(text: &'a str, pattern: &str) -> (&'a str, &'a str) {
    text.split_at(
        text.find(pattern)
            .map_or(text.len(), |at| at + pattern.len()),
    )
}
