//! Tests that the documents can be read from both older and newer members.

use std::any::type_name;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use crate::*;

const OLDEST_API: &str = include_str!("../../../tests/compatibility/openapi.json");

/// Builds the smallest value that `schema` allows, except that every list has one item, every
/// nested document is present, and every document has a field that we don't know.
fn sample(api: &Value, schema: &Value) -> Value {
    if let Some(target) = schema["$ref"].as_str() {
        return sample(api, api.pointer(&target[1..]).unwrap());
    }
    if let Some(parts) = schema["allOf"].as_array() {
        let fields = |part| sample(api, part).as_object().cloned().unwrap();
        return parts.iter().flat_map(fields).collect();
    }
    if let Some(choices) = schema["oneOf"].as_array() {
        return sample(
            api,
            choices
                .iter()
                .find(|choice| choice["type"] != "null")
                .unwrap(),
        );
    }
    match schema["type"].as_str() {
        Some("object") => {
            let required = schema["required"].as_array().cloned().unwrap_or_default();
            let mut fields = Map::new();
            for (name, field) in schema["properties"].as_object().into_iter().flatten() {
                if required.contains(&json!(name)) || field.to_string().contains("$ref") {
                    fields.insert(name.clone(), sample(api, field));
                }
            }
            if schema.get("additionalProperties").is_none() {
                fields.insert("added_later".to_owned(), json!(1));
            }
            fields.into()
        }
        Some("array") => json!([sample(api, &schema["items"])]),
        Some("string") if schema["enum"].is_array() => schema["enum"][0].clone(),
        Some("string") if schema["format"] == "date-time" => json!("2026-12-18T03:00:00.000Z"),
        Some("string") => json!("1s"),
        Some("integer") => json!(1),
        Some("boolean") => json!(true),
        _ => Value::Null,
    }
}

fn assert_readable<T: DeserializeOwned + ToSchema>(api: &Value) {
    let schema = &api["components"]["schemas"][&*T::name()];
    let json = sample(api, schema);
    if let Err(error) = T::deserialize(&json) {
        panic!("{}: {error} in {json}", type_name::<T>());
    }
}

#[test]
fn documents_only_require_fields_that_the_oldest_release_always_sends() {
    let api = &serde_json::from_str(OLDEST_API).unwrap();
    assert_readable::<AuthCheck>(api);
    assert_readable::<ClientDocument>(api);
    assert_readable::<ClusterDocument>(api);
    assert_readable::<ConfigDocument>(api);
    assert_readable::<Delivery>(api);
    assert_readable::<FoundResource>(api);
    assert_readable::<History>(api);
    assert_readable::<ItemDocument>(api);
    assert_readable::<ListedConfig>(api);
    assert_readable::<Lock>(api);
    assert_readable::<MeDocument>(api);
    assert_readable::<NamespaceDocument>(api);
    assert_readable::<QueueState>(api);
    assert_readable::<ReleaseCheck>(api);
    assert_readable::<ReleaseList>(api);
    assert_readable::<ReleasedDocument>(api);
    assert_readable::<Schedule>(api);
    assert_readable::<SentMessage>(api);
    assert_readable::<ServiceTokens>(api);
    assert_readable::<Session>(api);
    assert_readable::<Violation>(api);
}

#[test]
fn open_enum_keeps_the_spelling_of_known_and_unknown_values() {
    for (text, expected) in [
        ("rolled-back", Open::Known(RolloutStatus::RolledBack)),
        ("paused", Open::Unknown("paused".to_owned())),
    ] {
        let state: Open<RolloutStatus> = serde_json::from_value(json!(text)).unwrap();
        assert_eq!(state, expected);
        assert_eq!(
            (state.to_string(), json!(state)),
            (text.to_owned(), json!(text))
        );
    }
}
