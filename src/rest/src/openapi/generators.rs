//! Adapts the document to generators of clients, so that their code compiles and works with their
//! default options. The tests are the lint for the shapes and names that break a generator.

use serde_json::{Map, Value, json};

use crate::openapi::json::{entries, entries_mut, operations_mut, reference, resolve};

/// Adapts the whole document `api`.
pub(super) fn adapt(api: &mut Value) {
    let schemas = api["components"]["schemas"].clone();
    for (name, schema) in entries_mut(&mut api["components"], "schemas") {
        name_constants(name, schema);
        merge_variants(schema, &schemas);
        // utoipa copies the type of an entry into each list, so a client would have it twice.
        if let Some(entry) = name.strip_prefix("Listing_") {
            schema["properties"]["items"]["items"] = reference(entry);
        }
    }
    for operation in operations_mut(api) {
        require_body(operation, &schemas);
    }
}

/// Puts the name of an enum before the names of its values, as in `CLAIM_STATE_HELD`. In Go, the
/// constants of all enums are in one package, and two `HELD` would not compile.
fn name_constants(name: &str, schema: &mut Value) {
    let Some(values) = schema["enum"].as_array() else {
        return;
    };
    let mut prefix = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !prefix.is_empty() {
            prefix.push('_');
        }
        prefix.push(letter);
    }
    let constants: Value = values
        .iter()
        .filter_map(Value::as_str)
        .map(|value| {
            format!("{prefix}_{value}")
                .replace('-', "_")
                .to_ascii_uppercase()
        })
        .collect();
    schema["x-enum-varnames"] = constants;
}

/// Replaces a union of objects by one object with the fields of all variants, and requires only
/// those that each variant requires. The generators for PHP and Kotlin merge a union too, but then
/// require the fields of all variants, so that no value fits.
fn merge_variants(schema: &mut Value, schemas: &Value) {
    let Some(variants) = schema.get("oneOf").and_then(Value::as_array) else {
        return;
    };
    let mut properties = Map::new();
    let mut demands = Vec::new();
    for part in variants.iter().flat_map(|variant| parts(variant, schemas)) {
        demands.extend(part["required"].as_array().into_iter().flatten());
        for (name, field) in entries(part, "properties") {
            let merged = properties.entry(name).or_insert_with(|| field.clone());
            // Each variant has its own value of the tag.
            if let Some(Value::Array(tags)) = merged.get_mut("enum")
                && !tags.contains(&field["enum"][0])
            {
                tags.push(field["enum"][0].clone());
            }
        }
    }
    let demands_for = |name: &str| {
        demands
            .iter()
            .filter(|one| one.as_str() == Some(name))
            .count()
    };
    let names = properties.keys();
    let required: Vec<_> = names
        .filter(|name| demands_for(name) == variants.len())
        .collect();
    // A variant that is no object has no fields. It stays a union, which the lint reports.
    if !required.is_empty() {
        *schema = json!({
            "type": "object",
            "description": schema["description"],
            "properties": properties,
            "required": required,
        });
    }
}

/// The plain objects whose fields `schema` has.
fn parts<'a>(schema: &'a Value, schemas: &'a Value) -> Vec<&'a Value> {
    let schema = resolve(schema, schemas);
    match schema["allOf"].as_array() {
        Some(all) => all.iter().flat_map(|part| parts(part, schemas)).collect(),
        None => vec![schema],
    }
}

/// Requires the body of an operation if that has a required field.
fn require_body(operation: &mut Value, schemas: &Value) {
    let body = &operation["requestBody"]["content"]["application/json"]["schema"];
    if resolve(body, schemas)["required"].is_array() {
        operation["requestBody"]["required"] = true.into();
    }
}

#[cfg(test)]
mod tests;
