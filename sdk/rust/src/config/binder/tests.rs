//! Tests the Rust types that the model in `sdk/tests/bindings.json` doesn't have.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::bind;

#[derive(Deserialize)]
struct Model<T> {
    field: T,
}

fn from_items<T: DeserializeOwned>(values: &Value) -> Result<T, String> {
    let release = serde_json::from_value(json!({ "values": values, "revision": 1 })).unwrap();
    bind::<Model<T>>(&release, false).map(|model| model.field)
}

fn from_value<T: DeserializeOwned>(value: impl Into<Value>) -> Option<T> {
    from_items(&json!({ "field": value.into() })).ok()
}

#[test]
fn numbers_must_fit_their_fields() {
    assert_eq!(from_value("255"), Some(u8::MAX));
    assert_eq!(from_value::<u8>("256"), None);
    assert_eq!(from_value::<u8>(-1), None);
    assert_eq!(from_value(u64::MAX), Some(u64::MAX));
    assert_eq!(from_value::<i64>(u64::MAX), None);
    assert_eq!(from_value(u128::MAX.to_string()), Some(u128::MAX));
    assert_eq!(from_value(i128::MIN.to_string()), Some(i128::MIN));
    assert_eq!(from_value(0.1), Some(0.1_f32));
    assert_eq!(from_value::<f32>(16_777_217), None);
    assert_eq!(from_value::<f32>(1e39), None);
    assert_eq!(from_value::<f32>(1e-46), None);
}

#[test]
fn durations_round_up_to_nanoseconds() {
    assert_eq!(from_value("0.1ns"), Some(Duration::from_nanos(1)));
    assert_eq!(
        from_value("2562047h47m16.854775807s"),
        Some(Duration::from_nanos(u64::MAX / 2))
    );
}

#[test]
fn dotted_map_keys_work_with_enums_options_and_durations() {
    #[derive(Debug, Deserialize, PartialEq)]
    enum Level {
        Warn,
        Sampled(u8),
    }

    let levels = from_items(&json!({ "field.com.example": "Warn", "field.db.Sampled": 5 }));
    let expected = map([("com.example", Level::Warn), ("db", Level::Sampled(5))]);
    assert_eq!(levels, Ok(expected));
    let limits = from_items(&json!({ "field": { "a": null }, "field.b.c": 1 }));
    assert_eq!(limits, Ok(map([("a", None), ("b.c", Some(1))])));
    let timeouts = from_items(&json!({ "field.a.b": "1s" }));
    assert_eq!(timeouts, Ok(map([("a.b", Duration::from_secs(1))])));
}

#[test]
fn integer_map_keys_must_be_plain_digits() {
    assert_eq!(
        from_items(&json!({ "field.44": true })),
        Ok(BTreeMap::from([(44, true)]))
    );
    let error = from_items::<BTreeMap<u8, bool>>(&json!({ "field.+44": true })).unwrap_err();
    assert!(error.starts_with("field: "), "{error}");
}

fn map<T, const N: usize>(entries: [(&str, T); N]) -> BTreeMap<String, T> {
    entries.map(|(key, value)| (key.to_owned(), value)).into()
}
