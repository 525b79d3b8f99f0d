//! Access to the parts of the document once it is JSON.
//!
//! Indexing a mutable JSON value inserts a missing field as `null`. These functions insert nothing.

use serde_json::{Value, json};

/// The beginning of a reference to a schema.
const SCHEMAS: &str = "#/components/schemas/";

/// All operations of the document `api`.
pub(super) fn operations_mut(api: &mut Value) -> impl Iterator<Item = &mut Value> {
    entries_mut(api, "paths")
        .filter_map(|(_, item)| item.as_object_mut())
        .flat_map(|item| item.values_mut())
}

/// The entries of the object in `field` of `parent`, if there is one.
pub(super) fn entries<'a>(
    parent: &'a Value,
    field: &'static str,
) -> impl Iterator<Item = (&'a String, &'a Value)> {
    parent[field].as_object().into_iter().flatten()
}

/// As [`entries`], to change them.
pub(super) fn entries_mut<'a>(
    parent: &'a mut Value,
    field: &'static str,
) -> impl Iterator<Item = (&'a String, &'a mut Value)> {
    let object = parent.get_mut(field).and_then(Value::as_object_mut);
    object.into_iter().flatten()
}

/// A reference to the schema `name`.
pub(super) fn reference(name: &str) -> Value {
    json!({"$ref": format!("{SCHEMAS}{name}")})
}

/// The one of `schemas` to which `schema` refers, or else `schema` itself.
pub(super) fn resolve<'a>(schema: &'a Value, schemas: &'a Value) -> &'a Value {
    let target = schema["$ref"].as_str();
    let name = target.and_then(|target| target.strip_prefix(SCHEMAS));
    name.map_or(schema, |name| &schemas[name])
}
