//! Interprets item values by media type, converts them to and from plain JSON, and measures their
//! size.
//!
//! In plain JSON, an item with the JSON media type appears as the value it contains. Any other text
//! becomes a string, and any other bytes become a base64 string.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use recipes::config::{Item, JSON_TYPE, TEXT_TYPE};
use recipes::json_memory;
use serde_json::Value;

use crate::error::Error;
use crate::secret::is_sealed;

/// The most memory that one configuration's items may take up once their JSON is parsed.
const PARSED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How deeply a client's JSON may be nested. Clients' parsers stop at 128 levels, and the response
/// adds a few levels of its own.
pub const DEPTH_MAX: usize = 100;

/// The overhead of each item in a response, not counting its strings.
const ITEM_BYTES: usize = 128;

/// How much memory we assume a JSON secret needs for each of its bytes. We have to assume because
/// we can't inspect the encrypted value.
const SECRET_JSON_FACTOR: usize = 32;

/// A configuration's items, indexed by key.
pub type Items = BTreeMap<String, Item>;

/// An item's value, interpreted according to its media type.
#[derive(Debug, PartialEq, Eq)]
pub enum ItemValue<'a> {
    /// A value that has the JSON media type and is valid JSON.
    Json(Value),
    /// Any other value that's valid UTF-8.
    Text(&'a str),
    /// A value that's neither JSON nor text.
    Binary(&'a [u8]),
}

impl<'a> ItemValue<'a> {
    /// Interprets an item's value. The caller must decrypt secrets first.
    pub fn new(item: &'a Item) -> Self {
        if is_json(item)
            && let Ok(value) = serde_json::from_slice(&item.value)
        {
            return Self::Json(value);
        }
        str::from_utf8(&item.value).map_or(Self::Binary(&item.value), Self::Text)
    }

    /// Converts the value to plain JSON, encoding binary data as base64.
    pub fn into_plain(self) -> Value {
        match self {
            Self::Json(value) => value,
            Self::Text(text) => text.into(),
            Self::Binary(bytes) => STANDARD.encode(bytes).into(),
        }
    }
}

/// Returns an item's value as plain JSON. A text item stays a string, even if it happens to be
/// valid JSON.
pub fn plain(item: &Item) -> Value {
    ItemValue::new(item).into_plain()
}

/// Creates an item from plain JSON. A string becomes `text/plain`, and anything else becomes
/// `application/json`.
pub fn plain_item(value: &Value) -> Item {
    let (value, content_type) = match value {
        Value::String(text) => (text.clone(), TEXT_TYPE),
        value => (value.to_string(), JSON_TYPE),
    };
    Item {
        // The cache keeps these bytes and only counts their length, so drop any spare capacity.
        value: value.into_bytes().into_boxed_slice().into(),
        content_type: Some(content_type.into()),
    }
}

/// Creates an item from a file's contents. The media type is `application/octet-stream`, which
/// distinguishes a file from a text value.
pub fn file_item(bytes: Bytes) -> Item {
    Item {
        value: bytes,
        content_type: Some("application/octet-stream".into()),
    }
}

/// Returns `true` if the item's media type is `application/json`.
pub fn is_json(item: &Item) -> bool {
    item.content_type.as_deref() == Some(JSON_TYPE)
}

/// Returns the total size of the items in bytes, including their keys.
pub fn size(items: &Items) -> usize {
    items
        .iter()
        .map(|(key, item)| key.len() + item.value.len())
        .sum()
}

/// Estimates how much memory the items will need once their JSON is parsed, and checks that against
/// the limit. Call this before parsing them.
///
/// # Errors
///
/// Returns [`Error::ConfigTooLarge`] if the estimate exceeds 64 MiB. The client should store large
/// JSON documents as text.
pub fn check_memory<'i>(
    items: impl IntoIterator<Item = (&'i String, &'i Item)>,
) -> Result<(), Error> {
    check_parsed_bytes(items.into_iter().map(|(key, item)| memory(key, item)).sum())
}

/// Applies the same limit as [`check_memory`] to a [release's
/// estimate](crate::release::Release::parsed_bytes).
///
/// # Errors
///
/// Returns [`Error::ConfigTooLarge`] if the estimate exceeds 64 MiB. The client should store large
/// JSON documents as text.
pub fn check_parsed_bytes(bytes: usize) -> Result<(), Error> {
    if bytes <= PARSED_BYTES_MAX {
        return Ok(());
    }
    let mib = PARSED_BYTES_MAX / 1024 / 1024;
    let detail = format!(
        "the configuration's JSON items would take more than {mib} MiB of memory to parse; store \
         large JSON documents as text instead"
    );
    Err(Error::ConfigTooLarge(detail))
}

/// Checks that no item is nested too deeply for clients to parse the response. Call
/// [`check_memory`] first.
///
/// # Errors
///
/// Returns [`Error::Invalid`], naming the item, if an item is more than 100 levels deep. The client
/// should store that item as text.
pub fn check_depth(items: &[(&String, &Item)]) -> Result<(), Error> {
    // Each level takes two bytes for its brackets, so a short value can't be too deep and we don't
    // need to parse it.
    let may_be_deep = |item: &Item| item.value.len() > 2 * DEPTH_MAX && is_json(item);
    for (key, item) in items {
        if may_be_deep(item) && is_too_deep(&plain(item)) {
            return Err(Error::invalid(format!(
                "{key} is nested more than {DEPTH_MAX} levels deep"
            )));
        }
    }
    Ok(())
}

/// Returns whether `value` is nested more than [`DEPTH_MAX`] levels deep.
#[must_use]
pub fn is_too_deep(value: &Value) -> bool {
    depth(value) > DEPTH_MAX
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(values) => 1 + values.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// Estimates how many bytes of memory an item takes up in a response.
pub(crate) fn memory(key: &str, item: &Item) -> usize {
    let value = match (is_json(item), is_sealed(&item.value)) {
        (true, false) => json_memory(&item.value),
        (true, true) => item.value.len() * SECRET_JSON_FACTOR,
        (false, _) => item.value.len(),
    };
    ITEM_BYTES + key.len() + item.content_type.as_deref().map_or(0, str::len) + value
}

/// Returns a function that looks up keys in `sorted`, for a caller that asks in ascending order.
/// This compares each key about once, instead of searching a tree for it.
pub(crate) fn in_order<'k, T>(
    sorted: impl IntoIterator<Item = (&'k String, T)>,
) -> impl FnMut(&str) -> Option<T> {
    let mut sorted = sorted.into_iter().peekable();
    move |key| loop {
        match sorted.peek()?.0.as_str().cmp(key) {
            Ordering::Less => _ = sorted.next(),
            Ordering::Equal => return sorted.next().map(|(_, value)| value),
            Ordering::Greater => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn item(value: &'static [u8], content_type: &str) -> Item {
        Item {
            value: value.into(),
            content_type: (!content_type.is_empty()).then(|| content_type.to_owned().into()),
        }
    }

    #[test]
    fn plain_json_round_trips() {
        for (value, bytes, content_type) in [
            (json!("50"), "50", TEXT_TYPE),
            (json!(50), "50", JSON_TYPE),
            (json!({"a": [1]}), r#"{"a":[1]}"#, JSON_TYPE),
            (json!(""), "", TEXT_TYPE),
        ] {
            let item = plain_item(&value);
            assert_eq!(
                (&*item.value, item.content_type.as_deref()),
                (bytes.as_bytes(), Some(content_type))
            );
            assert_eq!(plain(&item), value);
        }
    }

    #[test]
    fn content_type_determines_value_decoding() {
        for (value, content_type, expected) in [
            (&b"50"[..], "text/plain", json!("50")),
            (b"50", "", json!("50")),
            (b"50", JSON_TYPE, json!(50)),
            (b"null", JSON_TYPE, json!(null)),
            (b"{", JSON_TYPE, json!("{")),
            (b"\xff", "", json!("/w==")),
        ] {
            let item = item(value, content_type);
            assert_eq!(plain(&item), expected, "{value:?} {content_type}");
        }
    }
}
