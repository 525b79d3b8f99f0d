//! Items in requests and responses: plain JSON, with metadata on request.

use std::collections::{BTreeMap, BTreeSet};

use configuration::item::{ItemValue, Items, of_plain};
use configuration::secret::is_sealed;
use configuration::set::{ConfigSet, check_item};
use model::{KeyRange, RangeRequest};
use recipes::config::{ITEMS_MAX, Item};
use serde::Serialize;
use serde_json::{Map, Value};
use tokio::task::coop::consume_budget;
use utoipa::ToSchema;

use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::value::Encoding;
use crate::state::Rest;

/// Level of detail in responses.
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
    /// Encoding of the value in this response.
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
    let value = ItemValue::of(item);
    let encoding = match value {
        ItemValue::Json(_) => Encoding::Json,
        ItemValue::Text(_) => Encoding::Utf8,
        ItemValue::Binary(_) => Encoding::Base64,
    };
    ItemDocument {
        value: Some(value.into_plain()),
        encoding: Some(encoding),
        content_type,
        secret: false,
    }
}

impl Rest {
    /// An item of `set` for a response. `reveals`: secrets appear in the clear.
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
            return Err(Problem::invalid(format!(
                "a request changes at most {ITEMS_MAX} items, and a configuration has no more"
            )));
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
            let item = (!value.is_null()).then(|| {
                self.vault
                    .stored_form(set, key, of_plain(value), secrets.contains(key))
            });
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

    #[test]
    fn a_secret_has_no_value() {
        let secret = of_plain(&json!("quorate-secret-1:x"));
        let items = Items::from([
            ("password".to_owned(), secret),
            ("user".to_owned(), of_plain(&json!("ann"))),
        ]);
        let expected = json!({"values": {"user": "ann"}, "secrets": ["password"]});
        assert_eq!(serde_json::to_value(Plain::of(&items)).unwrap(), expected);
    }
}
