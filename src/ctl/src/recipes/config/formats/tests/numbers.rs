//! Tests that a number keeps its digits, and that flags and schemas get real numbers.

use serde_json::{Value, json};

use super::super::read_document;
use super::{over, read};

const LONG: &str = "12345678901234567890123";

/// Reads a value in a YAML file the way `--flags` and `--schema` do.
fn in_document(text: &str) -> Result<Value, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.yaml");
    std::fs::write(&path, format!("007: &a {text}\nb: *a")).unwrap();
    let mut document = read_document(&path).map_err(|exit| exit.text.unwrap())?;
    assert_eq!(document["007"], document["b"]);
    Ok(document["b"].take())
}

/// Reads a value in a flag that's part of a settings file.
fn in_flag(text: &str) -> Result<Value, String> {
    let file = format!("f: {{state: ENABLED, variants: {{007: {text}}}}}");
    read("a.yaml", &file).map(|mut values| values["f"]["variants"]["007"].take())
}

#[test]
fn flags_and_schemas_use_standard_yaml_numbers() {
    for (text, expected) in [
        ("0.10", json!(0.1)),
        ("[9.90, {a: -.5}]", json!([9.9, {"a": -0.5}])),
        ("1.", json!(1.0)),
        ("1e3", json!(1000.0)),
        ("+1", json!(1)),
        ("0x1F", json!(31)),
        ("0o17", json!(15)),
        ("18446744073709551615", json!(u64::MAX)),
        ("'0.10'", json!("0.10")),
        ("!!str 0.10", json!("0.10")),
        ("1.2.0", json!("1.2.0")),
        ("1_000", json!("1_000")),
        ("22:22", json!("22:22")),
        ("١٢", json!("١٢")),
        ("off", json!("off")),
    ] {
        assert_eq!(in_document(text).unwrap(), expected, "{text}");
        assert_eq!(in_flag(text).unwrap(), expected, "{text}");
    }
    for (text, reason) in [
        (LONG, "doesn't fit"),
        ("0x10000000000000000", "doesn't fit"),
        ("1e999", "doesn't fit"),
        (".inf", "doesn't fit"),
        ("01234", "is ambiguous"),
    ] {
        for error in [in_document(text).unwrap_err(), in_flag(text).unwrap_err()] {
            let expected = format!("a.yaml:1: {text} {reason}");
            assert!(error.contains(&expected), "{error}");
        }
    }
}

#[test]
fn override_of_flag_variant_is_a_number() {
    let base = "f: {state: ENABLED, variants: {a: 0.10, b: 0.20, c: 0.30}}\nv: 1.10";
    let values = over(base, "a.yml", "f.variants.b: 0.50\nf.variants.c: ~").unwrap();
    assert_eq!(values["f"]["variants"], json!({"a": 0.1, "b": 0.5}));
    assert_eq!(values["v"], "1.10");
}

#[test]
fn long_number_keeps_its_digits_or_is_rejected() {
    for number in [LONG, &format!("-{LONG}"), "1234567890123456.789", "1e-999"] {
        for (name, text) in [
            ("a.yaml", format!("a: {number}")),
            ("a.properties", format!("a={number}")),
            ("a.env", format!("a={number}")),
        ] {
            assert_eq!(read(name, &text).unwrap()["a"], number, "{name}");
        }
        for (name, text) in [
            ("a.json", format!("{{\"a\": {number}}}")),
            ("a.json", format!("{{\"a\": [1.5,{number}/**/,]}}")),
            ("a.toml", format!("a = {number}")),
            ("a.yaml", format!("a: !!int {number}")),
            ("a.yaml", format!("a: !!float {number}")),
        ] {
            let error = read(name, &text).unwrap_err();
            assert!(error.starts_with(&format!("{name}:1: ")), "{error}");
        }
    }
    let toml = read("a.toml", "a = [1_0.50, +1e2, -inf, nan]").unwrap();
    assert_eq!(toml["a"], json!([10.5, 100.0, "-inf", "nan"]));
}
