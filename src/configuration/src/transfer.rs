//! The document of exports and imports, and the effect of an import on a draft.
//!
//! The document has drafts and schemas, but no releases. Secrets stay encrypted for their set and
//! item. After an import, members with the same key can read them.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use recipes::config::{Content, Item};
use recipes::json_memory;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::error::Error;
use crate::item::{Items, check_content_type, is_plain, memory, plain, plain_item};
use crate::schema;
use crate::secret::{Vault, is_sealed};
use crate::set::{ConfigSet, check_item};

/// Maximum size of the items and schemas in an export, and of the changes in the response to an
/// import.
pub(crate) const EXPORT_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Memory in bytes that the same may need when their JSON is parsed.
const EXPORT_MEMORY_MAX: usize = 256 * 1024 * 1024;

/// Memory of a set in an export in bytes, without its items.
const SET_BYTES: usize = 1024;

/// Sets of a namespace.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"sets": [{
    "app": "shop",
    "env": "prod",
    "values": {"colour": "red", "pool.size": 50}
}]}))]
pub struct Transfer {
    /// The sets, each at most once.
    pub sets: Vec<TransferredSet>,
}

/// The draft of a set.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferredSet {
    /// The application.
    pub app: String,
    /// The environment.
    pub env: String,
    /// Its items as plain JSON.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schema(value_type = serde_json::Map<String, Value>)]
    pub values: Map<String, Value>,
    /// Items that plain JSON cannot express: secrets, bytes, and other media types.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub items: BTreeMap<String, TransferredItem>,
    /// Its schema.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<Value>,
}

/// An item in an export.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferredItem {
    /// Its value. The value of a secret is encrypted.
    pub value: String,
    /// Whether the value is in base64.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub base64: bool,
    /// Its media type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
}

/// Treatment of items that the import does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// Keeps them.
    Merge,
    /// Deletes them.
    Replace,
}

/// The size of a response so far. The whole response is made in memory.
#[derive(Debug, Default)]
pub struct ResponseSize {
    bytes: usize,
    memory: usize,
}

impl TransferredSet {
    /// Exports the draft of `set`, with its schema.
    ///
    /// # Errors
    ///
    /// [`Error::Syntax`] if another program has stored a schema that is not JSON. The client must
    /// replace the schema.
    pub fn new(set: ConfigSet, content: &Content) -> Result<Self, Error> {
        let (plain_items, others): (Vec<_>, Vec<_>) =
            content.items.iter().partition(|(_, item)| is_plain(item));
        Ok(Self {
            app: set.app,
            env: set.env,
            values: plain_items
                .into_iter()
                .map(|(key, item)| (key.clone(), plain(item)))
                .collect(),
            items: others
                .into_iter()
                .map(|(key, item)| (key.clone(), item.into()))
                .collect(),
            schema: content
                .schema
                .as_ref()
                .map(|text| schema::parse(text.as_bytes()))
                .transpose()?,
        })
    }

    /// Checks the items, and converts them for an import into `set`. The caller checks the schema.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] for a bad key, value or media type. [`Error::SecretUnreadable`] for a
    /// secret that `vault` cannot decrypt. The client must correct or remove the item.
    pub fn content(&self, vault: &Vault, set: &ConfigSet) -> Result<Content, Error> {
        let mut items = Items::new();
        for (key, item) in self.all_items()? {
            check_item(&key)?;
            let item = vault.stored_form(set, &key, item, false)?;
            items.insert(key, item);
        }
        let schema = self.schema.as_ref().map(Value::to_string);
        Ok(Content { items, schema })
    }

    /// All its items. Their keys are not checked yet.
    fn all_items(&self) -> Result<Items, Error> {
        let mut items = Items::new();
        for (key, value) in &self.values {
            if value.is_null() {
                let detail = format!("{key} is null; leave it out to have no such item");
                return Err(Error::invalid(detail));
            }
            items.insert(key.clone(), plain_item(value));
        }
        for (key, item) in &self.items {
            if items.insert(key.clone(), item.item(key)?).is_some() {
                return Err(Error::invalid(format!(
                    "{key} is both in \"values\" and in \"items\""
                )));
            }
        }
        Ok(items)
    }
}

impl TransferredItem {
    /// Converts it to the item `key`.
    fn item(&self, key: &str) -> Result<Item, Error> {
        let value = if self.base64 {
            let decoded = STANDARD.decode(&self.value);
            decoded
                .map_err(|_| Error::invalid(format!("the value of {key} is not valid base64")))?
                .into()
        } else {
            Bytes::from(self.value.clone())
        };
        if let Some(content_type) = &self.content_type {
            check_content_type(content_type)?;
        }
        Ok(Item {
            value,
            content_type: self.content_type.clone(),
        })
    }
}

impl From<&Item> for TransferredItem {
    fn from(item: &Item) -> Self {
        let content_type = item.content_type.clone();
        match std::str::from_utf8(&item.value) {
            Ok(text) => Self {
                value: text.to_owned(),
                base64: false,
                content_type,
            },
            Err(_) => Self {
                value: STANDARD.encode(&item.value),
                base64: true,
                content_type,
            },
        }
    }
}

impl ResponseSize {
    fn add_items<'i>(&mut self, items: impl IntoIterator<Item = (&'i String, &'i Item)>) {
        for (key, item) in items {
            self.bytes += key.len() + item.value.len();
            self.memory += memory(key, item);
        }
    }

    /// Adds a whole set. Returns the bytes of this set.
    pub fn add_set(&mut self, content: &Content) -> usize {
        let before = self.bytes;
        let schema = content.schema.as_deref().unwrap_or_default();
        self.add_items(&content.items);
        self.bytes += schema.len();
        self.memory += SET_BYTES + json_memory(schema.as_bytes());
        self.bytes - before
    }

    /// Adds the old and the new values of the items that differ.
    pub fn add_changes(&mut self, before: &Items, after: &Items) {
        for (one, other) in [(before, after), (after, before)] {
            self.add_items(
                one.iter()
                    .filter(|(key, item)| other.get(*key) != Some(*item)),
            );
        }
    }

    /// The bytes of all keys, values and schemas so far.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the response exceeds 32 MiB, or 256 MiB when its JSON is parsed.
    pub const fn is_too_large(&self) -> bool {
        self.bytes > EXPORT_BYTES_MAX || self.memory > EXPORT_MEMORY_MAX
    }
}

/// Returns the draft of `set` after an import of `incoming`. A new value of a secret is a secret
/// too.
///
/// # Errors
///
/// [`Error::SecretUnreadable`] if a secret changes, and the member lacks its key. The operator must
/// provide the key.
pub fn apply_import(
    vault: &Vault,
    set: &ConfigSet,
    draft: &Content,
    mut incoming: Content,
    mode: Mode,
) -> Result<Content, Error> {
    for (key, item) in &mut incoming.items {
        match draft.items.get(key) {
            // An export does not preserve the formatting of values.
            Some(present) if is_same(present, item) => item.clone_from(present),
            Some(present) if is_sealed(&present.value) => {
                *item = vault.stored_form(set, key, item.clone(), true)?;
            }
            _ => {}
        }
    }
    match mode {
        Mode::Replace => Ok(incoming),
        Mode::Merge => {
            let mut merged = draft.clone();
            merged.items.extend(incoming.items);
            merged.schema = incoming.schema.or(merged.schema);
            Ok(merged)
        }
    }
}

/// Whether two items are equal in plain JSON, and plain JSON expresses both completely.
fn is_same(one: &Item, other: &Item) -> bool {
    is_plain(one) && is_plain(other) && plain(one) == plain(other)
}
