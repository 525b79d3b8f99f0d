//! Checks schemas of JSON Schema 2020-12, and values against them.
//!
//! A schema cannot refer to other documents. Patterns are matched in linear time. Time and memory
//! have limits (`work_limits.rs`, `child_process.rs`). The library `jsonschema` is generic, but no
//! function here is. So its code is compiled only in this crate.

mod child_process;
mod patterns;
mod subschema_cost;
mod unique_items;
mod work_limits;

use std::sync::Arc;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{Draft as Dialect, PatternOptions, ValidationError, Validator};
use serde_json::Value;

pub use child_process::{CHILD_NAME, in_child, serve_parent};
use work_limits::{Counts, LimitError, PATTERN_BYTES_MAX, PATTERNS_BYTES_MAX, bounded, wrapped};

/// Maximum number of violations in an error.
const VIOLATIONS_MAX: usize = 50;

/// Maximum length of a violation's description in characters. It may contain a list from the
/// schema.
const DETAIL_CHARS_MAX: usize = 500;

/// Error of a schema that cannot be used, or of a value that does not satisfy its schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The general reason.
    pub reason: String,
    /// The first violations; empty if the reason concerns no single place.
    pub violations: Vec<Violation>,
}

/// A defect at one place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The place, as a JSON Pointer into the value, or into an invalid schema.
    pub pointer: String,
    /// Description of the defect, without values.
    pub detail: String,
}

impl Violation {
    fn of(error: &ValidationError<'_>) -> Self {
        let detail = match error.kind() {
            // The library's text would contain the subschema in its wrapped form.
            ValidationErrorKind::Not { .. } => "value satisfies the schema in 'not'".to_owned(),
            _ => error
                .masked()
                .to_string()
                .chars()
                .take(DETAIL_CHARS_MAX)
                .collect(),
        };
        Self {
            pointer: error.instance_path().to_string(),
            detail,
        }
    }
}

/// Checks that `schema` can be used.
///
/// # Errors
///
/// The schema is invalid, has an invalid reference, or exceeds a limit.
pub fn check(schema: &Value) -> Result<(), Refusal> {
    bounded(|| compile(schema).map(drop))?
}

/// Checks that `instance` satisfies `schema`.
///
/// # Errors
///
/// As [`check`]; the violations.
pub fn validate(schema: &Value, instance: &Value) -> Result<(), Refusal> {
    bounded(|| {
        let (validator, counts) = compile(schema)?;
        // This needs no memory. The library creates all violations before it returns the first one.
        if validator.is_valid(instance) {
            return Ok(());
        }
        counts.begin_listing(instance);
        let errors = validator.iter_errors(instance).take(VIOLATIONS_MAX);
        let violations = errors.map(|error| Violation::of(&error)).collect();
        Err(Refusal {
            reason: "the items do not satisfy the schema of their set".to_owned(),
            violations,
        })
    })?
}

/// Compiles a schema for one use, and returns it with its counters. Call this only in [`bounded`]
/// work.
fn compile(schema: &Value) -> Result<(Validator, Arc<Counts>), Refusal> {
    let (wrapped, totals) = wrapped(schema.clone())?;
    let no_schema = |error: ValidationError<'_>| Refusal {
        reason: "this is no schema of JSON Schema 2020-12".to_owned(),
        violations: vec![Violation::of(&error)],
    };
    // The library also checks the wrapped schema, but its errors would name other places.
    jsonschema::draft202012::meta::validate(schema).map_err(no_schema)?;
    let bytes_max = (PATTERNS_BYTES_MAX / totals.patterns.max(1)).min(PATTERN_BYTES_MAX);
    let patterns = PatternOptions::regex()
        .size_limit(bytes_max)
        .dfa_size_limit(bytes_max);
    let options = jsonschema::options()
        .with_draft(Dialect::Draft202012)
        .with_pattern_options(patterns);
    let counts = Counts::begin(totals.costs);
    let validator = counts
        .add_keyword(unique_items::add_keyword(options))
        .build(&wrapped)
        .map_err(no_schema)?;
    Ok((validator, counts))
}

impl From<LimitError> for Refusal {
    fn from(error: LimitError) -> Self {
        Self {
            reason: error.to_string(),
            violations: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn violations(schema: Value, instance: Value) -> Vec<String> {
        let refusal = validate(&schema, &instance).unwrap_err();
        refusal
            .violations
            .into_iter()
            .map(|violation| violation.pointer)
            .collect()
    }

    #[test]
    fn violations_have_pointers_but_no_values() {
        let schema = json!({"properties": {"a": {"maximum": 5}, "b/c": {"type": "string"}}, "required": ["d"]});
        let instance = json!({"a": 7777, "b/c": 1});
        let mut found = violations(schema.clone(), instance.clone());
        found.sort();
        assert_eq!(found, ["", "/a", "/b~1c"]);
        let text = format!("{:?}", validate(&schema, &instance).unwrap_err());
        assert!(!text.contains("7777"), "{text}");
        assert!(validate(&schema, &json!({"a": 5, "d": null})).is_ok());
    }

    #[test]
    fn a_schema_refers_to_nothing_outside() {
        for reference in [
            "http://127.0.0.1:1/schema.json",
            "file:///etc/passwd",
            "https://json-schema.org/nothing",
            "https://json-schema.org/draft/2020-12/schema",
        ] {
            let schema = json!({"$ref": reference});
            assert!(validate(&schema, &json!({})).is_err(), "{reference}");
        }
        assert!(
            validate(
                &json!({"$ref": "#/$defs/a", "$defs": {"a": {"type": "object"}}}),
                &json!({})
            )
            .is_ok()
        );
    }

    /// Such a value has no limits.
    #[test]
    fn a_reference_reaches_no_value_that_is_no_schema() {
        let target = json!({"type": "object"});
        for schema in [
            json!({"$ref": "#/default/a", "default": {"a": target}}),
            json!({"$ref": "#/default%2Fa", "default": {"a": target}}),
            json!({"$ref": "#/examples%2f0", "examples": [target]}),
            json!({"$ref": "#/x/$ref", "x": {"$ref": target}}),
        ] {
            assert_eq!(check(&schema), Err(LimitError::Outside.into()), "{schema}");
        }
        assert_eq!(
            check(&json!({"$ref": "#/$defs/a~1b%25", "$defs": {"a/b%": target}})),
            Ok(())
        );
    }

    #[test]
    fn items_are_unique_by_their_values() {
        let schema =
            json!({"properties": {"a": {"uniqueItems": true}, "b": {"uniqueItems": false}}});
        for items in [
            json!([1, 1.0]),
            json!([0, -0.0]),
            json!([{"x": [2.0], "y": "z"}, 3, {"y": "z", "x": [2]}]),
        ] {
            assert_eq!(
                violations(schema.clone(), json!({"a": items, "b": items})),
                ["/a"],
                "{items}"
            );
        }
        let different = json!([
            [],
            [[]],
            [[], []],
            0,
            false,
            1.5,
            1e300,
            2e300,
            u64::MAX,
            u64::MAX - 1
        ]);
        assert_eq!(validate(&schema, &json!({"a": different})), Ok(()));
    }

    #[test]
    fn long_names_count_as_steps() {
        let schema = json!({"allOf": vec![json!({"properties": {"a": true}}); 100]});
        assert_eq!(
            validate(&schema, &json!({"n".repeat(1_000_000): 1})),
            Err(LimitError::Steps.into())
        );
    }

    #[test]
    fn a_pattern_takes_no_longer_than_its_text() {
        let schema = json!({"properties": {"a": {"pattern": "^(a+)+$"}}});
        let text = "a".repeat(5000) + "!";
        assert_eq!(violations(schema, json!({"a": text})), ["/a"]);
    }

    #[test]
    fn what_is_no_schema_is_refused() {
        for schema in [
            json!(7),
            json!({"type": "number?"}),
            json!({"properties": {"a": {"pattern": "("}}}),
        ] {
            assert!(check(&schema).is_err(), "{schema}");
        }
    }

    /// A schema of 2⁴⁰ steps: each of its parts refers twice to the one before. The parts are in
    /// `places`.
    fn multiplying(places: &str, part: impl Fn(Value) -> Value) -> Value {
        let reference = |at: i32| json!({"$ref": format!("#/{places}/a{at}")});
        let mut parts = serde_json::Map::new();
        parts.insert("a0".to_owned(), json!({"type": "string"}));
        parts.extend((1..=40).map(|at| (format!("a{at}"), part(reference(at - 1)))));
        json!({places: parts, "additionalProperties": reference(40)})
    }

    #[test]
    fn a_schema_whose_references_multiply_ends_soon() {
        let draft_7 = "http://json-schema.org/draft-07/schema#";
        for (schema, value) in [
            (
                multiplying("$defs", |part| json!({"allOf": [part, part]})),
                json!("text"),
            ),
            (
                multiplying("x-mine", |part| json!({"anyOf": [part, part]})),
                json!(7),
            ),
            (
                multiplying("properties", |part| json!({"oneOf": [part, part]})),
                json!("text"),
            ),
            (
                multiplying("const", |part| json!({"allOf": [part, part]})),
                json!("text"),
            ),
            (
                multiplying(
                    "$defs",
                    |part| json!({"allOf": [true], "anyOf": [part, part]}),
                ),
                json!(7),
            ),
            (
                multiplying(
                    "$defs",
                    |part| json!({"$schema": draft_7, "allOf": [part, part]}),
                ),
                json!("text"),
            ),
        ] {
            assert_eq!(
                violations(schema.clone(), json!({"x": value})),
                Vec::<String>::new(),
                "{schema}"
            );
        }
        let nested = (0..100).fold(
            json!({"type": "object"}),
            |inner, _| json!({"allOf": [inner], "unevaluatedProperties": {"type": "string"}}),
        );
        let _ended = validate(&nested, &json!({"x": "text"}));
    }

    #[test]
    fn a_schema_whose_references_multiply_is_not_compiled_to_its_end() {
        let mut schema = multiplying(
            "$defs",
            |part| json!({"dependentSchemas": {"a": part, "b": part}}),
        );
        schema["additionalProperties"]["unevaluatedProperties"] = json!(false);
        assert_eq!(violations(schema, json!({})), Vec::<String>::new());
    }

    #[test]
    fn a_long_chain_of_unevaluated_parts_is_refused() {
        for unevaluated in ["unevaluatedProperties", "unevaluatedItems"] {
            let chain = |links: usize| {
                let link = |at: usize| {
                    (
                        at.to_string(),
                        json!({"$ref": format!("#/$defs/{}", at + 1), unevaluated: false}),
                    )
                };
                let parts: serde_json::Map<_, _> = (0..links)
                    .map(link)
                    .chain([(links.to_string(), json!({}))])
                    .collect();
                json!({"properties": {"a": {"$ref": "#/$defs/0"}}, "$defs": parts})
            };
            assert_eq!(check(&chain(10)), Ok(()));
            assert_eq!(check(&chain(60)), Err(Refusal::from(LimitError::Repeats)));
        }
    }

    #[test]
    fn a_subschema_is_not_compiled_very_often() {
        let too_often = Err(Refusal::from(LimitError::Repeats));
        for unevaluated in ["unevaluatedProperties", "unevaluatedItems"] {
            for list in ["allOf", "anyOf", "oneOf"] {
                let mut schema = multiplying(
                    "$defs",
                    |part| json!({list: [part, part], unevaluated: false}),
                );
                schema["additionalProperties"] = json!({"$ref": "#/$defs/a14"});
                assert_eq!(check(&schema), too_often, "{unevaluated}, {list}");
            }
        }
        let shared = |base: Value, uses: usize| {
            let uses = vec![json!({"$ref": "#/$defs/base", "unevaluatedProperties": false}); uses];
            check(&json!({"$defs": {"base": base}, "prefixItems": uses}))
        };
        assert_eq!(shared(json!({"properties": {"a": {}}}), 100), Ok(()));
        assert_eq!(shared(json!({"allOf": vec![true; 5000]}), 100), too_often);
    }

    #[test]
    fn a_recursive_reference_of_an_older_dialect_is_not_followed() {
        let schema = json!({"properties": {"a": {}, "x": {"$recursiveRef": "#", "unevaluatedProperties": false}}});
        assert_eq!(violations(schema, json!({"x": {"a": 1}})), ["/x"]);
    }

    #[test]
    fn parts_that_fail_at_once_count_as_well() {
        let parts: Vec<Value> = (0..1000).map(|at| json!({"const": at})).collect();
        let schema = json!({"properties": {"x": {"items": {"anyOf": parts}}}});
        let values: Vec<Value> = (0..1000).map(|_| json!("text")).collect();
        assert_eq!(
            violations(schema, json!({"x": values})),
            Vec::<String>::new()
        );
    }

    #[test]
    fn a_long_way_of_references_takes_no_more_than_the_stack() {
        let parts = (1..1500).map(|at| {
            (
                format!("a{at}"),
                json!({"$ref": format!("#/$defs/a{}", at - 1)}),
            )
        });
        let mut parts: serde_json::Map<String, Value> = parts.collect();
        parts.insert("a0".to_owned(), json!({"type": "object"}));
        let _ended = validate(
            &json!({"$defs": parts, "$ref": "#/$defs/a1499"}),
            &json!({}),
        );
    }

    #[test]
    fn values_keep_their_meaning() {
        let value =
            json!({"const": {"a": {"b": [1, {}]}}, "$defs": {"default": {"type": "integer"}}});
        let schema =
            json!({"properties": {"x": value, "y": {"$ref": "#/properties/x/$defs/default"}}});
        assert!(validate(&schema, &json!({"x": {"a": {"b": [1, {}]}}, "y": 7})).is_ok());
        assert_eq!(
            violations(schema, json!({"x": {"a": {"b": [1]}}, "y": 7})),
            ["/x"]
        );
    }

    /// In the worst case, each byte is compared with each state of a pattern.
    #[test]
    fn a_large_pattern_is_not_matched_with_a_long_text() {
        let schema = json!({"properties": {"a": {"pattern": "[ab]*a[ab]{2000}c"}}});
        assert_eq!(violations(schema.clone(), json!({"a": "ab"})), ["/a"]);
        assert_eq!(
            violations(schema, json!({"a": "a".repeat(100_000)})),
            Vec::<String>::new()
        );
    }

    /// The library stores the path of each part.
    #[test]
    fn long_names_with_many_parts_below_are_refused() {
        let schema = |name: String| json!({"properties": {name: {"anyOf": vec![json!({}); 3000]}}});
        assert_eq!(check(&schema("a".to_owned())), Ok(()));
        assert!(check(&schema("a".repeat(20_000))).is_err());
    }

    /// The library stores the path of each violation, and copies the value into those of each
    /// alternative.
    #[test]
    fn violations_that_take_much_memory_are_not_listed() {
        let of_alternatives =
            json!({"additionalProperties": {"anyOf": vec![json!({"type": "integer"}); 1000]}});
        let of_elements = json!({"additionalProperties": {"additionalProperties": {"items": {"type": "string"}}}});
        let value = |name: &str, count: usize| json!({"x": {name: vec![0; count]}});
        assert_eq!(violations(of_alternatives.clone(), value("a", 1)), ["/x"]);
        assert_eq!(
            violations(of_alternatives, value("a", 10_000)),
            Vec::<String>::new()
        );
        assert_eq!(
            violations(of_elements.clone(), value("a", 10_000)).len(),
            VIOLATIONS_MAX
        );
        assert_eq!(
            violations(of_elements, value(&"a".repeat(50_000), 10_000)),
            Vec::<String>::new()
        );
    }

    #[test]
    fn a_violation_does_not_repeat_the_schema() {
        let schema = json!({"properties": {"a": {"not": {"type": "string"}}, "b": {"enum": ["c".repeat(1000), 1]}}});
        let refusal = validate(&schema, &json!({"a": "x", "b": 2})).unwrap_err();
        assert_eq!(
            refusal.violations[0].detail,
            "value satisfies the schema in 'not'"
        );
        assert_eq!(refusal.violations[1].detail.len(), DETAIL_CHARS_MAX);
    }

    #[test]
    fn long_patterns_are_refused() {
        let of = |count: usize, length: usize| {
            check(&json!({"allOf": vec![json!({"pattern": "a".repeat(length)}); count]}))
        };
        let too_long = Err(Refusal::from(LimitError::PatternLength));
        assert_eq!(of(2, 4096), Ok(()));
        assert_eq!(of(1, 4097), too_long);
        assert_eq!(of(9, 4096), too_long);
    }

    #[test]
    fn patterns_have_a_bound_together() {
        let with_patterns = |count: usize, pattern: &str| {
            let by_pattern = (0..count).map(|at| (format!("{pattern}{at}"), json!(true)));
            json!({"patternProperties": by_pattern.collect::<serde_json::Map<_, _>>()})
        };
        let refusal = check(&with_patterns(501, "^a")).unwrap_err();
        assert_eq!(refusal.reason, "a schema may have at most 500 patterns");
        assert!(check(&with_patterns(1, "\\w{9000}")).is_ok());
        assert!(check(&with_patterns(400, "\\w{9000}")).is_err());
        assert!(check(&json!({"properties": {"a": {"pattern": "^\\w{1,63}$"}}})).is_ok());
    }
}
