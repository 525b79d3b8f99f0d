//! Feature flags: items in the format of flagd, and their evaluation for a context.
//!
//! ```text
//! {"state": "ENABLED" | "DISABLED", "variants": {name: value, …}, "defaultVariant": name, "targeting": rule}
//! ```
//!
//! The value of a flag is the variant that its rule names (`targeting.rs`), or else the default
//! variant. Without either, the caller's own default applies. `$evaluators`, flagd's rules for
//! several flags, are not supported: an item is complete by itself.

use std::cell::Cell;
use std::collections::BTreeMap;

use recipes::config::Item;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use crate::config::flags::targeting::{Scope, apply_rule};
use crate::config::item::{is_json, plain};
use crate::config::secret::is_sealed;

/// Error text for an evaluated item that is not a flag.
pub(crate) const EXPECTED: &str =
    "a flag is an object with `state`, `variants` and `defaultVariant`";

/// Maximum length of an error text in characters. It can quote values of the flag or of the
/// context.
const ERROR_CHARS_MAX: usize = 300;

/// A stored flag.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Flag {
    state: State,
    variants: BTreeMap<String, Value>,
    #[serde(default)]
    default_variant: Option<String>,
    /// Null and `{}` mean that the flag has no rule.
    #[serde(default)]
    targeting: Value,
    #[serde(default)]
    metadata: Map<String, Value>,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum State {
    Enabled,
    Disabled,
}

/// The context of an evaluation: attributes of the client, and the time.
pub(crate) struct Context {
    /// `targetingKey` and other attributes.
    known: Value,
    at_s: u64,
    /// Work of all rules of the request so far.
    work: Cell<usize>,
}

impl Context {
    /// A context with these attributes, at a time in seconds since 1970.
    pub(crate) const fn new(known: Map<String, Value>, at_s: u64) -> Self {
        Self {
            known: Value::Object(known),
            at_s,
            work: Cell::new(0),
        }
    }

    /// The context for the rule of one flag.
    fn of_flag(&mut self, key: &str) -> Scope<'_, '_> {
        self.known["$flagd"] = json!({"flagKey": key, "timestamp": self.at_s});
        Scope::new(&self.known, &self.work)
    }
}

/// The value of an evaluated flag (OpenFeature Remote Evaluation Protocol).
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
#[schema(example = json!({"key": "new-checkout", "value": true, "variant": "on", "reason": "STATIC"}))]
pub(crate) struct Evaluated {
    /// The flag.
    pub(crate) key: String,
    /// Its value. Absent for a flag that is disabled or has no default: then the caller's own
    /// default applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub(crate) value: Option<Value>,
    /// The variant that has this value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) variant: Option<String>,
    /// `TARGETING_MATCH`: the rule chose the variant; `DEFAULT`: the rule chose none; `STATIC`: the
    /// flag has no rule; `DISABLED`.
    pub(crate) reason: &'static str,
    /// Metadata of the flag.
    #[serde(skip_serializing_if = "Map::is_empty")]
    #[schema(value_type = serde_json::Map<String, Value>)]
    pub(crate) metadata: Map<String, Value>,
}

/// The error of a flag that could not be evaluated (OpenFeature Remote Evaluation Protocol).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(example = json!({"key": "new-checkout", "errorCode": "FLAG_NOT_FOUND", "errorDetails": "there is no such flag"}))]
pub(crate) struct NotEvaluated {
    /// The flag.
    pub(crate) key: String,
    /// `FLAG_NOT_FOUND`, `PARSE_ERROR`, `INVALID_CONTEXT` or `GENERAL`.
    pub(crate) error_code: &'static str,
    /// The error in words.
    pub(crate) error_details: String,
}

/// Whether an item is a flag: a JSON object with variants.
pub(crate) fn is_flag(item: &Item) -> bool {
    is_json(item) && !is_sealed(&item.value) && plain(item).get("variants").is_some()
}

/// Evaluates the flag that is stored in `item`.
pub(crate) fn evaluate(
    key: &str,
    item: &Item,
    context: &mut Context,
) -> Result<Evaluated, NotEvaluated> {
    let fail = |error_code, details: String| NotEvaluated {
        key: key.to_owned(),
        error_code,
        error_details: details.chars().take(ERROR_CHARS_MAX).collect(),
    };
    let flag: Flag = serde_json::from_value(plain(item)).map_err(|error| {
        fail(
            "PARSE_ERROR",
            format!("{EXPECTED}; this one is not: {error}"),
        )
    })?;
    let Flag {
        state,
        mut variants,
        default_variant,
        targeting,
        metadata,
    } = flag;
    let key = key.to_owned();
    if state == State::Disabled {
        return Ok(Evaluated {
            key,
            value: None,
            variant: None,
            reason: "DISABLED",
            metadata,
        });
    }
    let has_rule = !targeting.is_null() && targeting != json!({});
    let decided = if has_rule {
        let scope = context.of_flag(&key);
        apply_rule(&targeting, scope).and_then(|decided| scope.copy(decided))
    } else {
        Ok(Value::Null)
    };
    let decided = decided.map_err(|error| fail("PARSE_ERROR", format!("targeting: {error}")))?;
    let (variant, reason) = match decided {
        Value::Null if has_rule || default_variant.is_none() => (default_variant, "DEFAULT"),
        Value::Null => (default_variant, "STATIC"),
        Value::String(variant) => (Some(variant), "TARGETING_MATCH"),
        other => (Some(other.to_string()), "TARGETING_MATCH"),
    };
    let Some(variant) = variant else {
        return Ok(Evaluated {
            key,
            value: None,
            variant: None,
            reason,
            metadata,
        });
    };
    match variants.remove(&variant) {
        Some(value) => Ok(Evaluated {
            key,
            value: Some(value),
            variant: Some(variant),
            reason,
            metadata,
        }),
        None => Err(fail("GENERAL", format!("there is no variant {variant:?}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(flag: &Value) -> Item {
        Item {
            value: flag.to_string().into(),
            content_type: Some("application/json".to_owned()),
        }
    }

    /// Value and reason, or the error's code, of a flag with variants `on` and `off`, and `change`
    /// in it, for a client in zone a.
    fn value_and_reason(change: Value) -> Result<(Value, &'static str), &'static str> {
        let mut flag = json!({"state": "ENABLED", "variants": {"on": 1, "off": 0, "true": 2}, "defaultVariant": "off"});
        flag.as_object_mut()
            .unwrap()
            .extend(change.as_object().unwrap().clone());
        let mut context = Context::new(
            Map::from_iter([("zone".to_owned(), json!("a"))]),
            1_800_000_000,
        );
        let evaluated =
            evaluate("f", &item(&flag), &mut context).map_err(|error| error.error_code)?;
        Ok((evaluated.value.into(), evaluated.reason))
    }

    #[test]
    fn a_flag_has_the_variant_of_its_rule_or_its_default() {
        let in_zone = |zone: &str| json!({"==": [{"var": "zone"}, zone]});
        for (change, expected) in [
            (json!({}), Ok((json!(0), "STATIC"))),
            (json!({"targeting": {}}), Ok((json!(0), "STATIC"))),
            (
                json!({"targeting": {"if": [in_zone("a"), "on"]}}),
                Ok((json!(1), "TARGETING_MATCH")),
            ),
            (
                json!({"targeting": {"if": [in_zone("b"), "on"]}}),
                Ok((json!(0), "DEFAULT")),
            ),
            (
                json!({"targeting": in_zone("a")}),
                Ok((json!(2), "TARGETING_MATCH")),
            ),
            (json!({"targeting": in_zone("b")}), Err("GENERAL")),
            (
                json!({"targeting": {"if": [{"==": [{"var": "$flagd.flagKey"}, "f"]}, "on"]}}),
                Ok((json!(1), "TARGETING_MATCH")),
            ),
            (
                json!({"targeting": {"if": [{"<": [{"var": "$flagd.timestamp"}, 1]}, "on"]}}),
                Ok((json!(0), "DEFAULT")),
            ),
            (json!({"targeting": {"none": []}}), Err("PARSE_ERROR")),
            (
                json!({"defaultVariant": null}),
                Ok((json!(null), "DEFAULT")),
            ),
            (json!({"defaultVariant": "none"}), Err("GENERAL")),
            (
                json!({"state": "DISABLED", "targeting": {"none": []}}),
                Ok((json!(null), "DISABLED")),
            ),
            (json!({"state": "enabled"}), Err("PARSE_ERROR")),
        ] {
            assert_eq!(value_and_reason(change.clone()), expected, "{change}");
        }
    }

    #[test]
    fn an_error_quotes_little_of_a_long_value() {
        let long = "x".repeat(60_000);
        for rule in [
            json!({"fractional": ["key", ["a", {"var": "x"}]]}),
            json!({"var": "x"}),
            json!({&long: []}),
        ] {
            let flag = json!({"state": "ENABLED", "variants": {"a": 1}, "targeting": rule});
            let mut context = Context::new(Map::from_iter([("x".to_owned(), json!(long))]), 0);
            let error = evaluate("f", &item(&flag), &mut context).unwrap_err();
            assert!(error.error_details.len() <= ERROR_CHARS_MAX);
        }
    }

    #[test]
    fn a_flag_is_json_with_variants() {
        let flag = json!({"variants": {}});
        assert!(is_flag(&item(&flag)) && !is_flag(&item(&json!({"pool": 7}))));
        let text = Item {
            content_type: Some("text/plain".to_owned()),
            ..item(&flag)
        };
        assert!(!is_flag(&text));
    }
}
