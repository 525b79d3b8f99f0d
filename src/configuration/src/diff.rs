//! Compares two sets of items and expresses the difference as a JSON Patch (RFC 6902) on the items
//! object. Also compares schemas.

use std::collections::BTreeSet;

use recipes::config::{Content, Item};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::item::{Items, in_order, plain};
use crate::secret::is_sealed;

/// A change to one configuration item, expressed as a JSON Patch operation.
// This isn't an enum because an enum would become a union in OpenAPI, and many client generators
// don't support unions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PatchOperation {
    /// Whether the item was added, replaced, or removed.
    pub op: PatchKind,
    /// The item's key, as a JSON Pointer.
    #[schema(examples("/pool.size"))]
    pub path: String,
    /// The previous value, or `null` if it's a secret. Omitted for `add`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "present")]
    pub old: Option<Value>,
    /// The new value, or `null` if it's a secret. JSON is returned as is, text as a string, and
    /// binary data as base64. Omitted for `remove`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "present")]
    pub value: Option<Value>,
}

/// The type of JSON Patch operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum PatchKind {
    /// The item was added.
    Add,
    /// The item's value or media type changed.
    Replace,
    /// The item was removed.
    Remove,
}

/// A change to a configuration's JSON Schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SchemaChange {
    /// The previous schema, as a string. Omitted if there wasn't one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("{}"))]
    pub old: Option<String>,
    /// The new schema, as a string. Omitted if the schema was deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(r#"{"required":["pool.size"]}"#))]
    pub new: Option<String>,
}

/// Reads `null` as a value, so that a secret can be told apart from an absent item.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

/// Returns the change to the schema, or `None` if the schema's text is the same on both sides.
pub fn schema_change(before: &Content, after: &Content) -> Option<SchemaChange> {
    (before.schema != after.schema).then(|| SchemaChange {
        old: before.schema.clone(),
        new: after.schema.clone(),
    })
}

/// Returns the operations that turn `before` into `after`, in key order.
pub fn diff(before: &Items, after: &Items) -> Vec<PatchOperation> {
    let (mut old, mut new) = (in_order(before), in_order(after));
    let written = after.iter().filter(|(key, item)| old(key) != Some(item));
    let removed = before.iter().filter(|(key, _)| new(key).is_none());
    let keys: BTreeSet<&String> = written.chain(removed).map(|(key, _)| key).collect();
    let operation = |key: &String| {
        let (old, new) = (before.get(key), after.get(key));
        let op = match (old, new) {
            (None, _) => PatchKind::Add,
            (_, None) => PatchKind::Remove,
            _ => PatchKind::Replace,
        };
        PatchOperation {
            op,
            path: pointer(key),
            old: old.map(shown),
            value: new.map(shown),
        }
    };
    keys.into_iter().map(operation).collect()
}

/// Returns the keys of the secrets that changed. An item counts if it's secret either before or
/// after the change.
///
/// This compares ciphertexts, so nobody can use it to check a guess at a secret's value.
pub fn changed_secrets(before: &Items, after: &Items) -> Vec<String> {
    let all = before.iter().chain(after);
    let keys: BTreeSet<&String> = all
        .filter(|(key, item)| is_sealed(&item.value) && before.get(*key) != after.get(*key))
        .map(|(key, _)| key)
        .collect();
    keys.into_iter().cloned().collect()
}

fn shown(item: &Item) -> Value {
    if is_sealed(&item.value) {
        Value::Null
    } else {
        plain(item)
    }
}

/// Returns the JSON Pointer to the item with the given key.
pub(crate) fn pointer(key: &str) -> String {
    format!("/{}", key.replace('~', "~0").replace('/', "~1"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn items(items: &[(&str, &str)]) -> Items {
        let item = |value: &str| Item {
            value: value.to_owned().into(),
            content_type: Some("text/plain".into()),
        };
        items
            .iter()
            .map(|(key, value)| ((*key).to_owned(), item(value)))
            .collect()
    }

    #[test]
    fn diff_produces_json_patch() {
        let before = items(&[("a", "1"), ("b/~c", "1"), ("d", "1")]);
        let mut after = items(&[("a", "1"), ("b/~c", "2"), ("e", "quorate-secret-1:x")]);
        let expected = json!([
            {"op": "replace", "path": "/b~1~0c", "old": "1", "value": "2"},
            {"op": "remove", "path": "/d", "old": "1"},
            {"op": "add", "path": "/e", "value": null},
        ]);
        assert_eq!(
            serde_json::to_value(diff(&before, &after)).unwrap(),
            expected
        );
        assert!(diff(&before, &before).is_empty());
        after.get_mut("a").unwrap().content_type = None;
        assert_eq!(
            diff(&items(&[("a", "1")]), &after).len(),
            3,
            "another media type is another item"
        );
    }
}
