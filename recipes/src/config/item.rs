//! Defines the storage format for a release and its items.
//!
//! ```text
//! releases/<16 digits>    {"items":{"pool.size":{"value":"50","content_type":"text/plain"}},
//!                          "schema":"{…}"}
//! ```
//!
//! A value that isn't valid UTF-8 is base64-encoded and marked with `"base64":true`. The schema is
//! stored as a string.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::keys::ITEMS_MAX;
use crate::RecordBound;

/// The media type of an item that was sent as a string.
pub const TEXT_TYPE: &str = "text/plain; charset=utf-8";

/// The media type of an item that was sent as any JSON value other than a string.
pub const JSON_TYPE: &str = "application/json";

/// The parsing limit for a release. Each item needs at most four JSON values.
const RELEASE_BOUND: RecordBound = RecordBound {
    bytes: usize::MAX,
    values: 5 * ITEMS_MAX,
};

/// A single configuration value in a release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The item's raw value.
    pub value: Bytes,
    /// The value's media type.
    pub content_type: Option<Cow<'static, str>>,
}

/// The items and schema that make up a release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content {
    /// The items, indexed by key.
    #[serde(deserialize_with = "read_items")]
    pub items: BTreeMap<String, Item>,
    /// The JSON Schema for the items, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<String>,
}

/// An item as it's serialized in a release document.
#[derive(Serialize, Deserialize)]
struct StoredItem<'a> {
    value: Cow<'a, str>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    base64: bool,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    content_type: Option<StoredType<'a>>,
}

/// A media type. We need this wrapper because serde doesn't borrow a `Cow` inside an `Option`.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
struct StoredType<'a>(#[serde(borrow)] Cow<'a, str>);

/// Builds the map of items in one step. They're stored in order, so this is much faster than
/// inserting them one at a time.
struct ItemsVisitor;

impl Serialize for Item {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let text = str::from_utf8(&self.value);
        let content_type = self.content_type.as_deref();
        let stored = StoredItem {
            value: text.map_or_else(|_| STANDARD.encode(&self.value).into(), Cow::Borrowed),
            base64: text.is_err(),
            content_type: content_type.map(|name| StoredType(name.into())),
        };
        stored.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Item {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = StoredItem::deserialize(deserializer)?;
        let value = stored.value.into_owned();
        let value = if stored.base64 {
            STANDARD.decode(value).map_err(D::Error::custom)?.into()
        } else {
            value.into()
        };
        let content_type = stored.content_type.map(|StoredType(name)| match &*name {
            TEXT_TYPE => TEXT_TYPE.into(),
            JSON_TYPE => JSON_TYPE.into(),
            _ => name.into_owned().into(),
        });
        Ok(Self {
            value,
            content_type,
        })
    }
}

impl<'de> Visitor<'de> for ItemsVisitor {
    type Value = BTreeMap<String, Item>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a map of items")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

impl Content {
    /// Parses the value of a release's key, or returns `None` if it isn't recognized.
    #[must_use]
    pub fn read(value: &[u8]) -> Option<Self> {
        RELEASE_BOUND.read(value)
    }

    /// Serializes the content as the value for a release's key.
    #[must_use]
    pub fn write(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("texts are always JSON")
            .into()
    }
}

fn read_items<'de, D: Deserializer<'de>>(items: D) -> Result<BTreeMap<String, Item>, D::Error> {
    items.deserialize_map(ItemsVisitor)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content(items: &[(&str, &str)], schema: Option<&str>) -> Content {
        let item = |value: &str| Item {
            value: value.to_owned().into(),
            content_type: None,
        };
        let items = items
            .iter()
            .map(|(key, value)| ((*key).to_owned(), item(value)));
        Content {
            items: items.collect(),
            schema: schema.map(str::to_owned),
        }
    }

    #[test]
    fn read_accepts_unsorted_items_and_keeps_the_last_duplicate() {
        let stored = br#"{"items":{"b":{"value":"1"},"a":{"value":"2"},"b":{"value":"3"}}}"#;
        let expected = content(&[("a", "2"), ("b", "3")], None);
        assert_eq!(Content::read(stored), Some(expected));
    }

    #[test]
    fn release_content_round_trips() {
        let mut written = content(&[("a", "1")], Some("{ }"));
        let bytes = Item {
            value: Bytes::from_static(b"\xff"),
            content_type: Some("image/png".into()),
        };
        written.items.insert("b".to_owned(), bytes);
        assert_eq!(
            written.write(),
            r#"{"items":{"a":{"value":"1"},"b":{"value":"/w==","base64":true,"content_type":"image/png"}},"schema":"{ }"}"#
        );
        assert_eq!(Content::read(&written.write()), Some(written));
        for value in [
            &b""[..],
            b"{}",
            b"[]",
            br#"{"items":{"a":{"value":"!","base64":true}}}"#,
        ] {
            assert_eq!(Content::read(value), None);
        }
    }
}
