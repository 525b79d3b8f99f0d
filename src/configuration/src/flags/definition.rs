//! Tells flags apart from ordinary items and parses their definitions.

use std::mem::discriminant;

use recipes::config::Item;
use serde_json::{Map, Value};

use super::budget::memory_of;
use super::error::InvalidFlag;
use super::rule::{Expected, Rule};
use crate::item::{is_json, plain};
use crate::secret::is_sealed;

/// A compiled flag.
#[derive(Debug)]
pub(crate) enum Flag {
    Boolean(bool),
    Defined(Box<Definition>),
    Invalid(InvalidFlag),
}

/// A valid flag definition in flagd's format.
#[derive(Debug)]
pub(crate) struct Definition {
    pub(super) is_enabled: bool,
    pub(super) variants: Map<String, Value>,
    pub(super) default_variant: Option<String>,
    pub(super) targeting: Option<Rule>,
    pub(super) metadata: Map<String, Value>,
    /// Estimated memory usage, in bytes.
    memory: usize,
}

/// Validates a flag before it's written. An item that isn't a flag always passes.
///
/// # Errors
///
/// Returns an error if the item is an invalid flag. The caller should reject the write and show the
/// error to the flag's author.
pub fn check(key: &str, item: &Item) -> Result<(), InvalidFlag> {
    match Flag::compile(key, item) {
        Some(Flag::Invalid(error)) => Err(error),
        Some(Flag::Boolean(_) | Flag::Defined(_)) | None => Ok(()),
    }
}

impl Flag {
    /// Compiles an item if it's meant to be a flag, whether or not it's valid. A secret is never a
    /// flag.
    ///
    /// We treat an item as a flag if it's a JSON boolean, or an object with at least two of the
    /// following:
    ///
    /// - A `variants` member that's an object.
    /// - A `defaultVariant` member.
    /// - A `state` of `ENABLED` or `DISABLED`, ignoring case.
    ///
    /// Ordinary values often have one of these, while a flag with a single typo will still have
    /// two.
    pub(crate) fn compile(key: &str, item: &Item) -> Option<Self> {
        if !is_json(item) || is_sealed(&item.value) {
            return None;
        }
        Self::from_json(key, &plain(item))
    }

    /// Like [`Self::compile`], for an item that has already been parsed.
    pub(crate) fn from_json(key: &str, json: &Value) -> Option<Self> {
        if let Value::Bool(value) = json {
            return Some(Self::Boolean(*value));
        }
        let state = json["state"].as_str().unwrap_or_default();
        let signs = [
            json["variants"].is_object(),
            json.get("defaultVariant").is_some(),
            state.eq_ignore_ascii_case("ENABLED") || state.eq_ignore_ascii_case("DISABLED"),
        ];
        let is_definition = signs.into_iter().filter(|sign| *sign).count() >= 2;
        is_definition.then(|| match Definition::parse(json) {
            Ok(definition) => Self::Defined(Box::new(definition)),
            Err(error) => Self::Invalid(error.within(key)),
        })
    }

    /// Returns the estimated heap usage in bytes.
    pub(crate) fn memory(&self) -> usize {
        match self {
            Self::Boolean(_) => 0,
            Self::Defined(definition) => definition.memory,
            Self::Invalid(error) => error.pointer.len() + error.detail.len(),
        }
    }
}

impl Definition {
    fn parse(json: &Value) -> Result<Self, InvalidFlag> {
        let variants = member(json, "variants", parse_variants)?;
        let is_enabled = member(json, "state", parse_state)?;
        let default_variant = member(json, "defaultVariant", |name| parse_default(name, variants))?;
        let targeting = member(json, "targeting", |rule| parse_targeting(rule, variants))?;
        let metadata = member(json, "metadata", parse_metadata)?;
        let copied_bytes: usize = ["variants", "defaultVariant", "metadata"]
            .into_iter()
            .map(|name| memory_of(&json[name]))
            .sum();
        Ok(Self {
            memory: size_of::<Self>() + copied_bytes + targeting.as_ref().map_or(0, Rule::memory),
            is_enabled,
            variants: variants.clone(),
            default_variant: default_variant.map(str::to_owned),
            targeting,
            metadata: metadata.cloned().unwrap_or_default(),
        })
    }
}

/// Parses the named member of `object`, treating a missing member as null.
fn member<'a, T>(
    object: &'a Value,
    name: &str,
    parse: impl FnOnce(&'a Value) -> Result<T, InvalidFlag>,
) -> Result<T, InvalidFlag> {
    parse(&object[name]).map_err(|error| error.within(name))
}

fn parse_state(json: &Value) -> Result<bool, InvalidFlag> {
    match json.as_str() {
        Some("ENABLED") => Ok(true),
        Some("DISABLED") => Ok(false),
        _ => Err(InvalidFlag::new("expected \"ENABLED\" or \"DISABLED\"")),
    }
}

/// Validates a flag's variants. They must all have the same type, because a client asks for a flag
/// of one particular type. They can't be null or arrays, because OFREP has no such types.
fn parse_variants(json: &Value) -> Result<&Map<String, Value>, InvalidFlag> {
    let variants = json
        .as_object()
        .filter(|variants| !variants.is_empty())
        .ok_or_else(|| InvalidFlag::new("expected an object with at least one variant"))?;
    let first_type = variants.values().next().map(discriminant);
    for (name, value) in variants {
        if value.is_null() || value.is_array() || Some(discriminant(value)) != first_type {
            let detail = "variants must all be the same type: boolean, string, number, or object";
            return Err(InvalidFlag::new(detail).within(name));
        }
    }
    Ok(variants)
}

fn parse_default<'a>(
    json: &'a Value,
    variants: &Map<String, Value>,
) -> Result<Option<&'a str>, InvalidFlag> {
    match json {
        Value::Null => Ok(None),
        Value::String(name) if variants.contains_key(name) => Ok(Some(name)),
        _ => Err(InvalidFlag::new("expected a variant name or null")),
    }
}

fn parse_targeting(
    json: &Value,
    variants: &Map<String, Value>,
) -> Result<Option<Rule>, InvalidFlag> {
    match json {
        Value::Null => Ok(None),
        Value::Object(members) if members.is_empty() => Ok(None),
        Value::Object(_) => Rule::parse(json, Expected::Variant(variants)).map(Some),
        _ => Err(InvalidFlag::new(
            "expected an object with a single operator",
        )),
    }
}

fn parse_metadata(json: &Value) -> Result<Option<&Map<String, Value>>, InvalidFlag> {
    let metadata = match json {
        Value::Null => return Ok(None),
        Value::Object(metadata) => metadata,
        _ => return Err(InvalidFlag::new("expected an object")),
    };
    for (name, value) in metadata {
        if !matches!(value, Value::Bool(_) | Value::String(_) | Value::Number(_)) {
            return Err(InvalidFlag::new("expected a boolean, string, or number").within(name));
        }
    }
    Ok(Some(metadata))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::item::plain_item;

    /// Sets `member` to `value` in an otherwise valid flag, and returns the pointer from the
    /// resulting error.
    fn pointer(member: &str, value: &Value) -> Option<String> {
        let mut flag = json!({"state": "DISABLED", "variants": {"on": 1}, "defaultVariant": "on"});
        flag[member] = value.clone();
        Some(check("a/b~", &plain_item(&flag)).err()?.pointer)
    }

    #[test]
    fn error_for_invalid_flag_field_includes_json_pointer() {
        for (member, value, below) in [
            ("state", json!("enabled"), ""),
            ("state", json!(null), ""),
            ("variants", json!(["on"]), ""),
            ("variants", json!({}), ""),
            ("variants", json!({"off": false, "on": "true"}), "/on"),
            ("variants", json!({"on": null}), "/on"),
            ("defaultVariant", json!("of"), ""),
            ("metadata", json!({"team": {}}), "/team"),
            ("targeting", json!("on"), ""),
        ] {
            let expected = format!("/a~1b~0/{member}{below}");
            assert_eq!(pointer(member, &value), Some(expected), "{value}");
        }
    }

    #[test]
    fn error_for_invalid_targeting_rule_includes_json_pointer() {
        let x = json!({"var": "x"});
        for (rule, below) in [
            (json!({"$ref": "others"}), ""),
            (json!({"==": [1, 1], "!": 1}), ""),
            (json!({"if": [false, {"regex": []}]}), "/if/1"),
            (json!({"if": [x, "on", "of"]}), "/if/2"),
            (json!({"!": {"==": [x]}}), "/!/=="),
            (json!({"==": [x, ["a", "b"]]}), "/==/1"),
            (json!({"in": [x, 5]}), "/in/1"),
            (json!({"in": [x, [1, {}]]}), "/in/1/1"),
            (json!({"/": [x, 0]}), "/~1/1"),
            (json!({"+": "one"}), "/+"),
            (json!({"some": ["groups", x]}), "/some/0"),
            (json!({"reduce": [x, x]}), "/reduce"),
            (json!({"missing_some": x}), "/missing_some"),
            (json!({"var": "../../x"}), "/var"),
            (json!({"starts_with": [x, 1]}), "/starts_with/1"),
            (json!({"sem_ver": [x, "==", "1.0.0"]}), "/sem_ver/1"),
            (json!({"sem_ver": [x, "=", "1.x"]}), "/sem_ver/2"),
            (json!({"fractional": [x]}), "/fractional"),
            (json!({"fractional": [x, "on"]}), "/fractional/1"),
            (json!({"fractional": [[]]}), "/fractional/0"),
            (json!({"fractional": [["of", 1]]}), "/fractional/0/0"),
            (json!({"fractional": [["on", 33.3]]}), "/fractional/0/1"),
            (
                json!({"fractional": [["on", i32::MAX], ["on"]]}),
                "/fractional",
            ),
        ] {
            let expected = format!("/a~1b~0/targeting{below}");
            assert_eq!(pointer("targeting", &rule), Some(expected), "{rule}");
        }
    }

    #[test]
    fn ordinary_values_are_not_treated_as_flags() {
        for value in [
            json!(7),
            json!("true"),
            json!([true]),
            json!({"variants": {"red": [1]}, "state": "Texas"}),
            json!({"variants": ["red", "blue"], "defaultVariant": "red"}),
            json!({"state": "ENABLED", "targeting": {"country": "DE"}}),
        ] {
            let item = plain_item(&value);
            assert!(Flag::compile("key", &item).is_none(), "{value}");
            assert_eq!(check("key", &item), Ok(()), "{value}");
        }
    }
}
