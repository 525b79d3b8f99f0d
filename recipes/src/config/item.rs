//! Items: their form in a draft and in a release.
//!
//! ```text
//! items/<key>             the value, byte by byte
//! meta/<key>              {"content_type":"text/plain","author":"ann","at_ms":1764000000000}
//! releases/<16 digits>    {"items":{"pool.size":{"value":"50","content_type":"text/plain"}},"schema":"{…}"}
//! ```
//!
//! In a release, a value that is not UTF-8 is in base64, with `"base64":true` beside it. The schema
//! is the text that was put.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use model::KeyValue;
use serde::{Deserialize, Serialize};

use super::keys::{ITEMS_MAX, release_key};
use super::part;
use super::secrecy::exposes;
use super::write::Write;
use crate::{Ledger, RecordBound};

/// Bound of an item's metadata. It is low, because one command can read the metadata of all items.
const META_BOUND: RecordBound = RecordBound {
    bytes: 4096,
    values: 16,
};

/// Number of characters of an author's name that the metadata keeps, so that it stays within its
/// bound.
const AUTHOR_CHARS_MAX: usize = 512;

/// Bound of a release. Each item has at most four values.
const RELEASE_BOUND: RecordBound = RecordBound {
    bytes: usize::MAX,
    values: 5 * ITEMS_MAX,
};

/// An item: bytes with a media type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "StoredItem", into = "StoredItem")]
pub struct Item {
    /// The value.
    pub value: Bytes,
    /// Its media type.
    pub content_type: Option<String>,
}

/// Metadata of an item in a draft.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ItemMeta {
    /// Its media type.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    /// The user who wrote it; empty if unknown.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub author: String,
    /// Time of the write in milliseconds since 1970; 0 if unknown.
    pub at_ms: u64,
}

/// Content of a release or of a draft.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content {
    /// The items by their keys.
    pub items: BTreeMap<String, Item>,
    /// The JSON Schema of the items.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<String>,
}

/// The items that a reverted release had changed. The draft has lost some of these changes and
/// keeps the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TakenBack {
    /// Items with the value that they had before the release.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reverted: Vec<String>,
    /// Items that were edited after the release and keep that edit, and secrets whose earlier value
    /// was in the clear.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub kept: Vec<String>,
}

/// An item in the document of a release.
#[derive(Serialize, Deserialize)]
struct StoredItem {
    value: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    base64: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    content_type: Option<String>,
}

impl From<Item> for StoredItem {
    fn from(
        Item {
            value,
            content_type,
        }: Item,
    ) -> Self {
        match std::str::from_utf8(&value) {
            Ok(text) => Self {
                value: text.to_owned(),
                base64: false,
                content_type,
            },
            Err(_) => Self {
                value: STANDARD.encode(&value),
                base64: true,
                content_type,
            },
        }
    }
}

impl TryFrom<StoredItem> for Item {
    type Error = base64::DecodeError;

    fn try_from(
        StoredItem {
            value,
            base64,
            content_type,
        }: StoredItem,
    ) -> Result<Self, Self::Error> {
        let value = if base64 {
            STANDARD.decode(value)?.into()
        } else {
            value.into()
        };
        Ok(Self {
            value,
            content_type,
        })
    }
}

impl ItemMeta {
    /// The metadata of `item`. A record that is older than the item describes a former item and
    /// counts as none.
    #[must_use]
    pub fn parse(item: &KeyValue, meta: Option<&KeyValue>) -> Option<Self> {
        let meta = meta.filter(|meta| meta.mod_revision >= item.create_revision)?;
        Some(META_BOUND.read(&meta.value).unwrap_or_default())
    }

    fn write(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("texts and numbers are always JSON")
            .into()
    }
}

impl Item {
    /// The item of a draft in these two keys.
    #[must_use]
    pub fn from_kvs(item: &KeyValue, meta: Option<&KeyValue>) -> Self {
        let content_type = ItemMeta::parse(item, meta).and_then(|meta| meta.content_type);
        Self {
            value: item.value.clone(),
            content_type,
        }
    }
}

impl Write {
    /// The writes that put an item into a draft. They use the media type of `item`, not that of
    /// `meta`.
    #[must_use]
    pub fn item(key: &str, item: &Item, meta: &ItemMeta) -> [Self; 2] {
        let author = meta.author.chars().take(AUTHOR_CHARS_MAX).collect();
        let meta = ItemMeta {
            content_type: item.content_type.clone(),
            author,
            at_ms: meta.at_ms,
        };
        [
            Self {
                key: part::item(key).into(),
                value: Some(item.value.clone()),
            },
            Self {
                key: part::meta(key).into(),
                value: Some(meta.write()),
            },
        ]
    }

    /// The writes that delete an item from a draft.
    #[must_use]
    pub fn no_item(key: &str) -> [Self; 2] {
        [part::item(key), part::meta(key)].map(|key| Self {
            key: key.into(),
            value: None,
        })
    }
}

impl Content {
    /// The content in the value of a release's key; `None` for foreign values.
    #[must_use]
    pub fn read(value: &[u8]) -> Option<Self> {
        RELEASE_BOUND.read(value)
    }

    /// The content of a stored release; `None` if it is missing or foreign.
    pub(super) fn of_release<L: Ledger>(
        ledger: &L,
        set: &[u8],
        version: u64,
    ) -> Result<Option<Self>, L::Fault> {
        let stored = ledger.get(&release_key(set, version))?;
        Ok(stored.and_then(|kv| Self::read(&kv.value)))
    }

    /// Whether it has a secret key of `set` in the clear.
    pub(super) fn exposes_secret<L: Ledger>(
        &self,
        ledger: &L,
        set: &[u8],
    ) -> Result<bool, L::Fault> {
        for (key, item) in &self.items {
            if exposes(ledger, set, key, &item.value)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The value of a release's key.
    #[must_use]
    pub fn write(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("texts are always JSON")
            .into()
    }

    /// The writes that change a draft from this content to `after`. Equal items are not rewritten.
    #[must_use]
    pub fn writes_to(&self, after: &Self, meta: &ItemMeta) -> Vec<Write> {
        let changed =
            self.difference(after)
                .into_iter()
                .flat_map(|key| match after.items.get(key) {
                    Some(item) => Write::item(key, item, meta),
                    None => Write::no_item(key),
                });
        let mut writes: Vec<Write> = changed.collect();
        if self.schema != after.schema {
            writes.push(Write {
                key: part::SCHEMA.into(),
                value: after.schema.clone().map(Bytes::from),
            });
        }
        writes
    }

    /// Reverts `release`, whose changes are against `base`, in this content of a draft: where the
    /// draft equals the release, it gets the value of the base.
    pub fn revert(&mut self, release: &Self, base: &Self) -> TakenBack {
        let mut taken_back = TakenBack::default();
        for key in release.difference(base) {
            let present = self.items.get(key);
            let before = base.items.get(key);
            if present == release.items.get(key) {
                taken_back.reverted.push(key.to_owned());
                match before {
                    Some(item) => _ = self.items.insert(key.to_owned(), item.clone()),
                    None => _ = self.items.remove(key),
                }
            } else if present != before {
                taken_back.kept.push(key.to_owned());
            }
        }
        if self.schema == release.schema {
            self.schema.clone_from(&base.schema);
        }
        taken_back
    }

    /// The keys of items that differ.
    #[must_use]
    pub fn difference<'a>(&'a self, other: &'a Self) -> BTreeSet<&'a str> {
        let keys = self.items.keys().chain(other.items.keys());
        keys.filter(|key| self.items.get(*key) != other.items.get(*key))
            .map(String::as_str)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use model::Revision;

    use super::*;

    fn kv(value: &'static str, create: i64, modified: i64) -> KeyValue {
        let create_revision = Revision::new(create);
        let mod_revision = Revision::new(modified);
        KeyValue {
            value: value.into(),
            create_revision,
            mod_revision,
            ..KeyValue::default()
        }
    }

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
    fn metadata_describes_only_its_own_item() {
        let meta = kv(
            r#"{"content_type":"text/plain","author":"ann","at_ms":1}"#,
            1,
            5,
        );
        assert_eq!(
            Item::from_kvs(&kv("1", 5, 5), Some(&meta))
                .content_type
                .as_deref(),
            Some("text/plain")
        );
        assert_eq!(
            Item::from_kvs(&kv("2", 5, 6), Some(&meta))
                .content_type
                .as_deref(),
            Some("text/plain")
        );
        assert_eq!(
            Item::from_kvs(&kv("3", 7, 7), Some(&meta)).content_type,
            None,
            "it was deleted and made again"
        );
    }

    #[test]
    fn a_release_is_read_as_it_was_written() {
        let mut written = content(&[("a", "1")], Some("{ }"));
        let bytes = Item {
            value: Bytes::from_static(b"\xff"),
            content_type: Some("image/png".to_owned()),
        };
        written.items.insert("b".to_owned(), bytes);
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

    #[test]
    fn a_draft_becomes_another_by_its_differences() {
        let draft = content(&[("a", "1"), ("b", "1"), ("c", "1")], Some("{}"));
        let writes = draft.writes_to(
            &content(&[("a", "1"), ("b", "2"), ("d", "1")], None),
            &ItemMeta::default(),
        );
        let keys: Vec<_> = writes
            .iter()
            .map(|write| (&*write.key, write.value.is_some()))
            .collect();
        let expected: [(&[u8], bool); 7] = [
            (b"items/b", true),
            (b"meta/b", true),
            (b"items/c", false),
            (b"meta/c", false),
            (b"items/d", true),
            (b"meta/d", true),
            (b"schema", false),
        ];
        assert_eq!(keys, expected);
    }

    #[test]
    fn a_draft_loses_reverted_changes_and_keeps_its_edits() {
        let base = content(
            &[
                ("same", "1"),
                ("changed", "1"),
                ("gone", "1"),
                ("edited", "1"),
                ("back", "1"),
            ],
            None,
        );
        let release = content(
            &[
                ("same", "1"),
                ("changed", "2"),
                ("new", "2"),
                ("edited", "2"),
                ("back", "2"),
            ],
            Some("{}"),
        );
        let mut draft = release.clone();
        for (key, value) in [
            ("same", "3"),
            ("edited", "3"),
            ("back", "1"),
            ("other", "3"),
        ] {
            draft.items.extend(content(&[(key, value)], None).items);
        }
        let taken_back = draft.revert(&release, &base);
        assert_eq!(
            (taken_back.reverted, taken_back.kept),
            (
                vec!["changed".to_owned(), "gone".to_owned(), "new".to_owned()],
                vec!["edited".to_owned()]
            )
        );
        let expected = [
            ("same", "3"),
            ("changed", "1"),
            ("gone", "1"),
            ("edited", "3"),
            ("back", "1"),
            ("other", "3"),
        ];
        assert_eq!(draft, content(&expected, None));
    }
}
