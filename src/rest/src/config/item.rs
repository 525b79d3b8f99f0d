//! Items in requests and answers: plain JSON, with metadata on request.
//!
//! In plain JSON, an item with a JSON media type is that value. Other text is a string, and other
//! bytes are a string in base64. The draft keeps the original bytes, for etcd's clients to read.

use std::collections::{BTreeMap, BTreeSet};

use model::{KeyRange, RangeRequest};
use recipes::config::{ITEMS_MAX, Item};
use recipes::{Invalid, json_memory};
use serde::Serialize;
use serde_json::{Map, Value};
use tokio::task::coop::consume_budget;
use utoipa::ToSchema;

use crate::config::secret::is_sealed;
use crate::config::set::{ConfigSet, check_item};
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::value::{EncodedValue, Encoding, PARSED_BYTES_MAX, RequestedEncoding};
use crate::state::Rest;

/// Longest media type in bytes.
const CONTENT_TYPE_BYTES_MAX: usize = 128;

/// Media type of an item that was sent as a string.
const TEXT: &str = "text/plain; charset=utf-8";

/// Media type of an item that was sent as any other JSON value.
const JSON: &str = "application/json";

/// Memory of an item in an answer in bytes, without its texts.
const ITEM_BYTES: usize = 128;

/// Assumed memory for each byte of a secret in JSON. The estimate cannot look into an encrypted
/// value.
const SECRET_JSON_FACTOR: usize = 32;

/// Items by their keys.
pub(crate) type Items = BTreeMap<String, Item>;

/// Level of detail in answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum View {
    /// Plain JSON inside a document.
    Document,
    /// Plain JSON alone.
    Values,
    /// The document, with metadata of each item.
    Full,
}

/// An item with its metadata.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct ItemDocument {
    /// The value; absent for a hidden secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>, examples("50"))]
    pub(crate) value: Option<Value>,
    /// Encoding of the value in this answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) encoding: Option<Encoding>,
    /// The original media type.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("text/plain"))]
    pub(crate) content_type: Option<String>,
    /// Whether it is encrypted at rest.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) secret: bool,
}

/// Items as plain JSON.
#[derive(Clone, Debug, Default, PartialEq, Serialize, ToSchema)]
#[schema(example = json!({"values": {"colour": "red", "pool.size": 50}}))]
pub(crate) struct Plain {
    /// The values by the keys of their items.
    #[schema(value_type = serde_json::Map<String, Value>)]
    pub(crate) values: Map<String, Value>,
    /// The keys of hidden secrets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) secrets: Vec<String>,
}

impl View {
    /// Reads parameter `view`.
    pub(crate) fn of(query: &mut Query) -> Result<Self, Problem> {
        Ok(query
            .choice("view", &[("values", Self::Values), ("full", Self::Full)])?
            .unwrap_or(Self::Document))
    }
}

impl Plain {
    /// Items with all secrets hidden.
    pub(crate) fn of(items: &Items) -> Self {
        let mut plain = Self::default();
        items
            .iter()
            .for_each(|(key, item)| plain.add(key, &document(item)));
        plain
    }

    /// Adds an item.
    pub(crate) fn add(&mut self, key: &str, shown: &ItemDocument) {
        match &shown.value {
            Some(value) => _ = self.values.insert(key.to_owned(), value.clone()),
            None => self.secrets.push(key.to_owned()),
        }
    }
}

/// Size of the items in bytes, with their keys.
pub(crate) fn size(items: &Items) -> usize {
    items
        .iter()
        .map(|(key, item)| key.len() + item.value.len())
        .sum()
}

/// Estimates the memory in bytes that an item needs in an answer.
pub(crate) fn memory(key: &str, item: &Item) -> usize {
    let value = match (is_json(item), is_sealed(&item.value)) {
        (true, false) => json_memory(&item.value),
        (true, true) => item.value.len() * SECRET_JSON_FACTOR,
        (false, _) => item.value.len(),
    };
    ITEM_BYTES + key.len() + item.content_type.as_ref().map_or(0, String::len) + value
}

/// Refuses items that need too much memory in an answer.
pub(crate) fn check_memory<'i>(
    items: impl IntoIterator<Item = (&'i String, &'i Item)>,
) -> Result<(), Problem> {
    if items
        .into_iter()
        .map(|(key, item)| memory(key, item))
        .sum::<usize>()
        <= PARSED_BYTES_MAX
    {
        return Ok(());
    }
    let mib = PARSED_BYTES_MAX / 1024 / 1024;
    let detail = format!(
        "the items need more than {mib} MiB when their JSON is parsed; store large JSON as text"
    );
    Err(Problem::new(Kind::ConfigTooLarge, detail))
}

/// The item for a value in plain JSON.
pub(crate) fn of_plain(value: &Value) -> Item {
    let (value, content_type) = match value {
        Value::String(text) => (text.clone(), TEXT),
        value => (value.to_string(), JSON),
    };
    Item {
        value: value.into(),
        content_type: Some(content_type.to_owned()),
    }
}

/// The media type without its parameters, in lower case.
fn essence(item: &Item) -> String {
    let content_type = item.content_type.as_deref().unwrap_or_default();
    content_type
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase()
}

/// Whether the media type is one of JSON.
pub(crate) fn is_json(item: &Item) -> bool {
    let essence = essence(item);
    essence == JSON || essence.ends_with("+json")
}

/// Whether plain JSON expresses an item completely. `null` does not, because it means that there is
/// no item.
pub(crate) fn is_plain(item: &Item) -> bool {
    let EncodedValue { value, encoding } = show(item);
    let says_all = match essence(item).as_str() {
        JSON => encoding == Encoding::Json && !value.is_null(),
        "text/plain" | "" => encoding == Encoding::Utf8,
        _ => false,
    };
    says_all && !is_sealed(&item.value)
}

/// The value in plain JSON. A text remains a string, even if it is valid JSON.
pub(crate) fn plain(item: &Item) -> Value {
    show(item).value
}

fn show(item: &Item) -> EncodedValue {
    let wanted = if is_json(item) {
        RequestedEncoding::Json
    } else {
        RequestedEncoding::Auto
    };
    wanted.show(&item.value)
}

/// The item with its metadata. A secret has no value.
pub(crate) fn document(item: &Item) -> ItemDocument {
    let content_type = item.content_type.clone();
    if is_sealed(&item.value) {
        return ItemDocument {
            value: None,
            encoding: None,
            content_type,
            secret: true,
        };
    }
    let EncodedValue { value, encoding } = show(item);
    ItemDocument {
        value: Some(value),
        encoding: Some(encoding),
        content_type,
        secret: false,
    }
}

/// Checks a media type. It is stored as it is, and later sent as a header.
pub(crate) fn check_content_type(text: &str) -> Result<(), Problem> {
    let is_header = text.bytes().all(|byte| (b' '..=b'~').contains(&byte));
    if (1..=CONTENT_TYPE_BYTES_MAX).contains(&text.len()) && text.contains('/') && is_header {
        return Ok(());
    }
    Err(Problem::invalid(format!(
        "a media type is type/subtype, of at most {CONTENT_TYPE_BYTES_MAX} bytes of ASCII"
    )))
}

impl Rest {
    /// An item of `set` for an answer. `reveals`: secrets appear in the clear.
    pub(crate) fn shown(
        &self,
        set: &ConfigSet,
        key: &str,
        item: &Item,
        reveals: bool,
    ) -> Result<ItemDocument, Problem> {
        if !reveals || !is_sealed(&item.value) {
            return Ok(document(item));
        }
        Ok(ItemDocument {
            secret: true,
            ..document(&self.vault.open(set, key, item)?)
        })
    }

    /// Converts changes of `set` from plain JSON. `null` deletes an item.
    pub(crate) async fn changes(
        &self,
        caller: &Caller,
        set: &ConfigSet,
        changes: &Map<String, Value>,
    ) -> Result<BTreeMap<String, Option<Item>>, Problem> {
        if changes.len() > ITEMS_MAX {
            return Err(Problem::of_write(Invalid::TooMany));
        }
        changes.keys().try_for_each(|key| check_item(key))?;
        let written = changes
            .iter()
            .filter(|(_, value)| !value.is_null())
            .map(|(key, _)| key.as_str());
        let secrets = self
            .secrets_among(caller, set, &written.collect::<Vec<_>>())
            .await?;
        let change = |(key, value): (&String, &Value)| {
            let item = (!value.is_null())
                .then(|| self.stored_form(set, key, of_plain(value), secrets.contains(key)));
            Ok((key.clone(), item.transpose()?))
        };
        changes.iter().map(change).collect()
    }

    /// Selects the keys whose items in the draft are secrets. A new value of a secret is a secret
    /// too, unless the request states otherwise.
    pub(crate) async fn secrets_among(
        &self,
        caller: &Caller,
        set: &ConfigSet,
        keys: &[&str],
    ) -> Result<BTreeSet<String>, Problem> {
        self.handle
            .confirm_reads()
            .await
            .map_err(Problem::of_read)?;
        let mut secrets = BTreeSet::new();
        for key in keys {
            let single = KeyRange::Single(set.key(&format!("items/{key}")));
            let read = RangeRequest {
                serializable: true,
                ..RangeRequest::new(single)
            };
            let read = self
                .handle
                .range(caller, read)
                .await
                .map_err(Problem::of_read)?;
            if read.kvs.first().is_some_and(|kv| is_sealed(&kv.value)) {
                secrets.insert((*key).to_owned());
            }
            consume_budget().await;
        }
        Ok(secrets)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn item(value: &'static [u8], content_type: &str) -> Item {
        Item {
            value: value.into(),
            content_type: Some(content_type.to_owned()).filter(|text| !text.is_empty()),
        }
    }

    #[test]
    fn plain_json_survives_a_round_trip() {
        for (value, bytes, content_type) in [
            (json!("50"), "50", TEXT),
            (json!(50), "50", JSON),
            (json!({"a": [1]}), r#"{"a":[1]}"#, JSON),
            (json!(""), "", TEXT),
        ] {
            let item = of_plain(&value);
            assert_eq!(
                (&*item.value, item.content_type.as_deref()),
                (bytes.as_bytes(), Some(content_type))
            );
            assert!(is_plain(&item) && plain(&item) == value, "{value}");
        }
    }

    #[test]
    fn the_media_type_decides_about_the_value() {
        for (value, content_type, expected, is_all) in [
            (&b"50"[..], "text/plain", json!("50"), true),
            (b"50", "", json!("50"), true),
            (b"50", "application/json; charset=utf-8", json!(50), true),
            (b"50", "application/vnd.a+json", json!(50), false),
            (b"50", "text/x-b", json!("50"), false),
            (b"null", JSON, json!(null), false),
            (b"{", JSON, json!("{"), false),
            (b"\xff", "", json!("/w=="), false),
        ] {
            let item = item(value, content_type);
            assert_eq!(
                (plain(&item), is_plain(&item)),
                (expected, is_all),
                "{value:?} {content_type}"
            );
        }
    }

    #[test]
    fn a_secret_has_no_value() {
        let secret = item(b"quorate-secret-1:x", TEXT);
        assert!(!is_plain(&secret));
        let items = Items::from([
            ("password".to_owned(), secret),
            ("user".to_owned(), item(b"ann", TEXT)),
        ]);
        let expected = json!({"values": {"user": "ann"}, "secrets": ["password"]});
        assert_eq!(serde_json::to_value(Plain::of(&items)).unwrap(), expected);
    }
}
