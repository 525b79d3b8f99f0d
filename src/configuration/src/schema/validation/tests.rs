//! Tests which releases a schema accepts, and how it reports the ones it doesn't.

use serde_json::json;

use super::*;
use crate::item::{Items, plain_item};
use crate::schema::{Candidate, Limits};

const SEALED: &str = "quorate-secret-1:x";

const DRAFT_7: &str = "http://json-schema.org/draft-07/schema#";

fn items(values: &Value) -> Items {
    let values = values.as_object().unwrap().iter();
    values
        .map(|(key, value)| (key.clone(), plain_item(value)))
        .collect()
}

fn run(schema: &Value, candidate: Candidate) -> Vec<Violation> {
    let request = candidate.into_request(schema.to_string(), Limits::with_memory(0));
    let Err(error) = validate(&request) else {
        return Vec::new();
    };
    assert!(!error.violations.is_empty(), "{error:?}");
    error.violations
}

fn violations(schema: &Value, values: &Value) -> Vec<Violation> {
    let candidate = Candidate {
        items: items(values),
        ..Candidate::default()
    };
    run(schema, candidate)
}

fn sorted_pointers(violations: Vec<Violation>) -> Vec<String> {
    let pointers: BTreeSet<_> = violations.into_iter().map(|found| found.pointer).collect();
    pointers.into_iter().collect()
}

fn pointers(schema: &Value, values: &Value) -> Vec<String> {
    sorted_pointers(violations(schema, values))
}

/// Applies `changes` to `live`, which has the same schema. `null` deletes a key.
fn pointers_after(schema: &Value, live: &Value, changes: &Value) -> Vec<String> {
    let mut after = items(live);
    after.extend(items(changes));
    after.retain(|_, item| item.value != "null");
    let candidate = Candidate {
        items: after,
        new_secrets: Items::new(),
        live: Some(items(live)),
    };
    sorted_pointers(run(schema, candidate))
}

#[track_caller]
fn assert_pointers(schema: &Value, cases: &[(Value, &[&str])]) {
    for (values, expected) in cases {
        assert_eq!(pointers(schema, values), *expected, "{values} in {schema}");
    }
}

fn size_limit() -> Value {
    json!({"type": "object", "properties": {"size": {"maximum": 100}}})
}

fn nested() -> Value {
    json!({"type": "object", "properties": {"pool": size_limit()}})
}

fn dotted() -> Value {
    json!({"properties": {"pool.size": {"maximum": 100}}})
}

#[test]
fn limit_is_enforced_however_the_schema_and_the_items_are_nested() {
    let never = json!({"required": ["missing"]});
    let too_large = json!({"required": ["size"], "properties": {"size": {"minimum": 101}}});
    for schema in [
        nested(),
        dotted(),
        json!({"$ref": "#/definitions/a", "definitions": {"a": nested()}}),
        json!({"$schema": DRAFT_7, "$ref": "#/$defs/a", "$defs": {"a": nested()}}),
        json!({"$ref": "#/Settings", "Settings": nested()}),
        json!({"properties": {"pool": {"$ref": "#/$defs/a"}}, "$defs": {"a": size_limit()}}),
        json!({"$ref": "#a", "$defs": {"a": {"$anchor": "a", "allOf": [nested()]}}}),
        json!({"$dynamicRef": "#a", "$defs": {"a": {"$dynamicAnchor": "a", "allOf": [nested()]}}}),
        json!({"$id": "https://example.com/a/root", "$ref": "b/c", "$defs": {
            "c": {"$id": "b/c", "$ref": "#/$defs/d", "$defs": {"d": nested()}},
        }}),
        json!({"$id": "values.json", "$ref": "#/$defs/a", "$defs": {"a": nested()}}),
        json!({"allOf": [nested()]}),
        json!({"anyOf": [never, nested()]}),
        json!({"oneOf": [never, nested()]}),
        json!({"if": true, "then": nested()}),
        json!({"if": never, "else": nested()}),
        json!({"dependentSchemas": {"pool": nested()}}),
        json!({"not": {"required": ["pool"], "properties": {"pool": too_large}}}),
        json!({"additionalProperties": size_limit()}),
        json!({"unevaluatedProperties": size_limit()}),
        json!({"patternProperties": {"^[a-z]+$": size_limit()}}),
        json!({"patternProperties": {".*": size_limit()}}),
        json!({"properties": {"pool": {"additionalProperties": {"maximum": 100}}}}),
        json!({"properties": {"pool": {"patternProperties": {"^s": {"maximum": 100}}}}}),
        json!({"allOf": [nested(), {"properties": {"pool.size": {"type": "integer"}}}]}),
        json!({"allOf": [dotted(), {"required": ["pool"]}]}),
        json!({"allOf": [nested()], "required": ["pool.size"]}),
    ] {
        for (size, is_valid) in [(100, true), (500, false)] {
            for values in [
                json!({"pool.size": size}),
                json!({"pool": {"size": size}}),
                json!({"pool": {"min": 1}, "pool.size": size}),
                json!({"pool": {"size": size}, "pool.min": 1}),
            ] {
                let found = violations(&schema, &values);
                assert_eq!(found.is_empty(), is_valid, "{values} {schema} {found:?}");
            }
        }
    }
}

#[test]
fn violation_points_at_the_item_as_it_was_written() {
    let tls = json!({"properties": {"tls.port": {"maximum": 9}}, "required": ["host"]});
    assert_pointers(
        &json!({"properties": {"db": tls, "a/b": {"items": {"type": "string"}}}}),
        &[
            (json!({"db.host": 1, "db.tls.port": 10}), &["/db.tls.port"]),
            (
                json!({"db.host": 1, "db.tls": {"port": 10}}),
                &["/db.tls/port"],
            ),
            (
                json!({"db": {"host": 1, "tls": {"port": 10}}}),
                &["/db/tls/port"],
            ),
            (json!({"db.tls.port": 1}), &["/db"]),
            (json!({"a/b": ["x", 1]}), &["/a~1b/1"]),
        ],
    );
}

#[test]
fn closed_schema_rejects_only_the_keys_it_does_not_list() {
    for keyword in ["additionalProperties", "unevaluatedProperties"] {
        let pool = json!({"properties": {"size": true}, "required": ["size"], keyword: false});
        let properties = json!({"pool": pool, "log.level": true, "none": {keyword: false}});
        assert_pointers(
            &json!({"properties": properties, "required": ["pool"], keyword: false}),
            &[
                (json!({"pool.size": 1, "log.level": 1}), &[]),
                (json!({"pool": {"size": 1}, "log": {"level": 1}}), &[]),
                (json!({"pool.size": 1, "pool.szie": 1}), &["/pool.szie"]),
                (json!({"pool.size": 1, "log.file": 1}), &["/log.file"]),
                (json!({"pool.size": 1, "none.a": 1}), &["/none.a"]),
                (json!({"pool.size": 1, "other": {}}), &["/other"]),
                (json!({"log.level": 1}), &[""]),
            ],
        );
    }
}

#[test]
fn condition_may_spell_a_key_differently_from_its_declaration() {
    let enabled = json!({"properties": {"enabled": {"const": true}}, "required": ["enabled"]});
    let schema = json!({
        "properties": {"tls.enabled": {"type": "boolean"}, "tls.cert": {"type": "string"}},
        "additionalProperties": false,
        "if": {"properties": {"tls": enabled}, "required": ["tls"]},
        "then": {"required": ["tls.cert"]},
    });
    assert_pointers(
        &schema,
        &[
            (json!({"tls.enabled": false}), &[]),
            (json!({"tls.enabled": true}), &[""]),
            (json!({"tls.enabled": true, "tls.cert": "a"}), &[]),
            (json!({"tls.enabled": false, "tls.crt": "a"}), &["/tls.crt"]),
        ],
    );
}

#[test]
fn schema_for_flat_keys_sees_them_whole() {
    assert_pointers(
        &json!({"additionalProperties": {"type": "string"}}),
        &[(json!({"a.b": "x", "a.c": 1}), &["/a.c"])],
    );
    assert_pointers(
        &json!({"patternProperties": {"^pool\\.": {"maximum": 5}}, "additionalProperties": false}),
        &[(json!({"pool.min": 1, "pool.max": 9}), &["/pool.max"])],
    );
    let flag = json!({"type": "object", "required": ["state"]});
    assert_pointers(
        &json!({"additionalProperties": {"anyOf": [{"type": "string"}, flag]}}),
        &[(
            json!({"a.b": "x", "new.cart": {"state": 1}, "c.d": 1}),
            &["/c.d"],
        )],
    );
    assert_pointers(
        &json!({"properties": {"log": {"type": "string"}, "log.root": {"type": "string"}}}),
        &[
            (json!({"log": "a", "log.root": "b", "log.web": "c"}), &[]),
            (json!({"log.root": "b"}), &[]),
            (json!({"log.web": "c"}), &[]),
        ],
    );
}

#[test]
fn rule_for_a_scalar_does_not_block_longer_keys() {
    for rule in [json!({"type": "string"}), json!({"enum": ["INFO"]})] {
        assert_pointers(
            &json!({"properties": {"log.level": rule, "hosts": {"type": "array"}}}),
            &[
                (json!({"log.level.web": "DEBUG", "hosts.timeout": 1}), &[]),
                (json!({"log.level[web]": "DEBUG", "LOG.LEVEL.db": 1}), &[]),
                (json!({"log.level": {"web": "DEBUG"}}), &["/log.level"]),
            ],
        );
    }
}

#[test]
fn limit_is_enforced_inside_arrays() {
    for element in [nested(), dotted()] {
        for routes in [
            json!({"items": element}),
            json!({"prefixItems": [true, element]}),
        ] {
            assert_pointers(
                &json!({"properties": {"routes": routes}}),
                &[
                    (
                        json!({"routes": [{"pool.size": 1}, {"pool": {"size": 1}}]}),
                        &[],
                    ),
                    (
                        json!({"routes": [{}, {"pool.size": 500}]}),
                        &["/routes/1/pool.size"],
                    ),
                    (
                        json!({"routes": [{}, {"pool": {"size": 500}}]}),
                        &["/routes/1/pool/size"],
                    ),
                    (
                        json!({"routes[1].pool.size": 500}),
                        &["/routes[1].pool.size"],
                    ),
                ],
            );
        }
    }
}

#[test]
fn pattern_for_dotted_keys_applies_inside_objects() {
    assert_pointers(
        &json!({"patternProperties": {"^db\\.pool\\.": {"maximum": 100}}}),
        &[
            (json!({"db": {"pool": {"size": 100}, "port": 500}}), &[]),
            (json!({"db.pool": {"size": 500}}), &["/db.pool/size"]),
            (json!({"db": {"pool": {"size": 500}}}), &["/db/pool/size"]),
        ],
    );
}

#[test]
fn other_spelling_of_a_property_is_rejected() {
    for schema in [nested(), dotted()] {
        for values in [
            json!({"Pool.Size": 500}),
            json!({"POOL_SIZE": 500}),
            json!({"poolSize": 500}),
            json!({"pool": {"Size": 500}}),
            json!({"Pool": {"size": 500}}),
            json!({"pool[size]": 500}),
        ] {
            assert_eq!(pointers(&schema, &values).len(), 1, "{values} {schema}");
        }
        let live = json!({"POOL_SIZE": 500});
        let detail = &violations(&schema, &live)[0].detail;
        assert!(detail.contains("spelling pool.size;"), "{detail}");
        let unrelated = json!({"POOL_MIN": 500, "pools": 500});
        assert!(pointers_after(&schema, &live, &unrelated).is_empty());
    }
    let limits = json!({"additionalProperties": {"maximum": 100}});
    let properties = json!({"hosts.a.port": true, "limits": limits, "a_b": true, "A_B": true});
    assert_pointers(
        &json!({"properties": properties}),
        &[
            (json!({"hosts[a].port": 500}), &["/hosts[a].port"]),
            (json!({"Limits.a": 500}), &["/Limits.a"]),
            (
                json!({"a_b": 1, "A_B": 1, "limits.A": 1, "hosts[b].port": 1}),
                &[],
            ),
        ],
    );
}

#[test]
fn map_keys_may_contain_dots() {
    let host = json!({"type": "object", "properties": {"port": {"maximum": 9}}});
    let schema = json!({"properties": {
        "limits": {"additionalProperties": {"type": "integer"}},
        "hosts": {"additionalProperties": host},
    }});
    assert_pointers(
        &schema,
        &[
            (json!({"limits.a.com": 5, "hosts.a.com.port": 9}), &[]),
            (
                json!({"limits": {"a.com": 5}, "hosts.a.com": {"port": 9}}),
                &[],
            ),
            (json!({"limits.a.com": "5"}), &["/limits.a.com"]),
            (json!({"hosts.a.com.port": 10}), &["/hosts.a.com.port"]),
        ],
    );
}

#[test]
fn key_in_brackets_is_checked_as_a_map_key() {
    let host = json!({"properties": {"port": {"maximum": 9}}, "required": ["port"]});
    let schema = json!({"properties": {
        "net": {"properties": {"hosts": {"additionalProperties": host}}},
        "limits": {"properties": {"a.com": {"maximum": 9}, "[::1]": {"maximum": 1}}},
        "limits[flat]": {"maximum": 1},
        "list": {"type": "array"},
    }});
    assert_pointers(
        &schema,
        &[
            (json!({"net.hosts[a.com].port": 9, "other[a]": 10}), &[]),
            (
                json!({"net.hosts[a.com].port": 10}),
                &["/net.hosts[a.com].port"],
            ),
            (json!({"limits[a.com]": 10}), &["/limits[a.com]"]),
            (json!({"limits[flat]": 2}), &["/limits[flat]"]),
            (json!({"limits": {"[::1]": 2}}), &["/limits/[::1]"]),
            (json!({"list[0]": 1}), &["/list"]),
        ],
    );
}

#[test]
fn overlapping_keys_cannot_hide_a_value_from_the_schema() {
    let untyped = json!({"properties": {"pool": {"properties": {"size": {"maximum": 100}}}}});
    assert_pointers(
        &untyped,
        &[
            (
                json!({"pool": 1, "pool.size": 500}),
                &["/pool", "/pool.size"],
            ),
            (
                json!({"pool": {"size": 1}, "pool.size": 2}),
                &["/pool.size", "/pool/size"],
            ),
            (json!({"pool": {"size": 1}, "pool.size": 1}), &[]),
            (json!({"log": 1, "log.root": 2}), &[]),
        ],
    );
}

#[test]
fn existing_violation_only_blocks_changes_to_its_own_key() {
    let mut schema = nested();
    schema["properties"]["pool"]["additionalProperties"] = false.into();
    schema["properties"]["pool"]["properties"]["min"] = json!({"minimum": 1});
    schema["properties"]["db"] = json!({"required": ["host", "port"]});
    let live = json!({"pool.size": 500, "pool.a": 1, "pool.b": 1, "db.port": 1});
    for (changes, expected) in [
        (json!({"color": "red", "pool.min": 1, "db.port": 2}), None),
        (json!({"pool.a": null}), None),
        (json!({"pool.size": 50}), None),
        (json!({"pool.size": 500}), None),
        (json!({"pool.size": 600}), Some("/pool.size")),
        (json!({"pool.min": 0}), Some("/pool.min")),
        (json!({"pool.a": 2}), Some("/pool.a")),
        (json!({"pool.c": 1}), Some("/pool.c")),
        (json!({"db.port": null, "db.user": 1}), Some("/db")),
    ] {
        let found = pointers_after(&schema, &live, &changes);
        assert_eq!(found, Vec::from_iter(expected), "{changes}");
    }
    let small = json!({"properties": {"pool.size": {"maximum": 1}, "pool.min": {"minimum": 1}}});
    let alternatives = json!({"anyOf": [small, schema]});
    assert!(pointers_after(&alternatives, &live, &json!({"color": "red"})).is_empty());
    assert_eq!(
        pointers_after(&alternatives, &live, &json!({"pool.min": 0})),
        [""]
    );
}

#[test]
fn stored_schema_loads_even_if_it_would_now_be_rejected() {
    let live = json!({"a": 1});
    for extra in [
        json!({"$schema": "https://example.com/dialect"}),
        json!({"$schema": "http://json-schema.org/draft-04/schema#", "exclusiveMinimum": 1}),
        json!({"$schema": DRAFT_7, "dependentRequired": {}}),
        json!({"$schema": DRAFT_7, "$ref": "#/definitions/a", "definitions": {"a": {}}}),
        json!({"format": "int32"}),
        json!({"b": {"type": "string"}}),
    ] {
        let mut schema = extra;
        schema["properties"] = json!({"a": {"maximum": 5}, "url": {"format": "uri"}});
        assert_eq!(pointers(&schema, &live).len(), 1, "{schema}");
        assert!(pointers_after(&schema, &live, &json!({"a": 2})).is_empty());
        assert_eq!(
            pointers_after(&schema, &live, &json!({"a": 6, "url": "not a url"})),
            ["/a", "/url"]
        );
    }
}

#[test]
fn declared_draft_is_honored() {
    let tuple = json!({"$id": "#/properties/a", "items": [{"type": "string"}]});
    assert_pointers(
        &json!({"$schema": DRAFT_7, "properties": {"a": tuple, "id": {"format": "uuid"}}}),
        &[
            (json!({"a": ["x", 1]}), &[]),
            (json!({"a": [1], "id": "x"}), &["/a/0", "/id"]),
        ],
    );
    let schema = json!({
        "$schema": "http://json-schema.org/draft-04/schema#",
        "properties": {"a": {"maximum": 5, "exclusiveMaximum": true}},
    });
    assert_pointers(
        &schema,
        &[(json!({"a": 4}), &[]), (json!({"a": 5}), &["/a"])],
    );
}

#[test]
fn rule_that_would_be_ignored_is_rejected() {
    let reference = json!({"$ref": "#", "maximum": 5});
    for (schema, location) in [
        (
            json!({"$schema": "https://example.com/dialect"}),
            "/$schema",
        ),
        (
            json!({"$schema": DRAFT_7, "prefixItems": [true]}),
            "/prefixItems",
        ),
        (
            json!({"$schema": DRAFT_7, "items": reference}),
            "/items/maximum",
        ),
        (
            json!({"items": {"$recursiveRef": "#"}}),
            "/items/$recursiveRef",
        ),
        (
            json!({"properties": {"a": {"format": "url"}}}),
            "/properties/a/format",
        ),
        (json!({"pool.size": {"maximum": 100}}), "/pool.size"),
    ] {
        assert_eq!(pointers(&schema, &json!({})), [location], "{schema}");
    }
    let annotated = json!({
        "$schema": DRAFT_7,
        "default": {"type": "a"},
        "x-ui": {"type": "slider"},
        "form": true,
        "items": {"$ref": "#", "description": "a"},
    });
    assert_eq!(violations(&annotated, &json!({})), []);
}

#[test]
fn violation_names_the_type_but_not_the_value() {
    let schema = json!({"properties": {"a": {"maximum": 5}, "port": {"type": "integer"}}});
    let found = violations(&schema, &json!({"a": 7777, "port": "7777"}));
    assert_eq!(found.len(), 2);
    assert!(!format!("{found:?}").contains("7777"), "{found:?}");
    assert_eq!(
        found[1].detail,
        r#"value is not of type "integer" (found a string)"#
    );
}

#[test]
fn new_secret_is_validated_without_being_revealed() {
    for (rule, value) in [
        (json!({"type": "boolean"}), json!("hunter2")),
        (json!({"minLength": 9}), json!("hunter2")),
        (json!({"format": "uri"}), json!("hunter2")),
        (json!({"enum": ["a"]}), json!("hunter2")),
        (
            json!({"additionalProperties": false}),
            json!({"hunter2": 1}),
        ),
        (
            json!({"unevaluatedProperties": false}),
            json!({"hunter2": 1}),
        ),
        (
            json!({"additionalProperties": {"type": "string"}}),
            json!({"hunter2": 1}),
        ),
        (
            json!({"additionalProperties": {"required": ["a"]}}),
            json!({"hunter2.b": 1}),
        ),
        (
            json!({"propertyNames": {"maxLength": 1}}),
            json!({"hunter2": 1}),
        ),
        (json!({"unevaluatedItems": false}), json!(["hunter2"])),
    ] {
        for properties in [
            json!({"pin": rule}),
            json!({"pin": rule, "pin.other": true}),
        ] {
            let candidate = Candidate {
                items: items(&json!({"pin": SEALED})),
                new_secrets: items(&json!({"pin": value})),
                live: Some(items(&json!({"pin": format!("{SEALED}y")}))),
            };
            let found = run(&json!({"properties": properties}), candidate);
            assert!(!format!("{found:?}").contains("hunter2"), "{found:?}");
            assert_eq!(sorted_pointers(found), ["/pin"], "{properties}");
        }
    }
}

#[test]
fn stored_secrets_are_validated_only_for_presence() {
    let values = json!({"pin": SEALED, "size": 7, "db.password": SEALED});
    let number = json!({"properties": {"pin": {"type": "integer"}}});
    let both = json!({"additionalProperties": {"const": 1}});
    let other = json!({"required": ["other"]});
    let db = json!({"required": ["password"], "properties": {"password": {"minLength": 4}}});
    let closed = json!({
        "properties": {"pin": {"minLength": 4}, "size": true, "db": db},
        "unevaluatedProperties": false
    });
    for (schema, is_valid) in [
        (json!({"required": ["pin"]}), true),
        (json!({"allOf": [number]}), true),
        (json!({"anyOf": [other, number]}), true),
        (json!({"oneOf": [other, number]}), true),
        (closed, true),
        (json!({"allOf": [number, other]}), false),
        (json!({"anyOf": [other, both]}), false),
        (json!({"properties": {"pin": false}}), false),
        (
            json!({"properties": {"db": {"additionalProperties": false}}}),
            false,
        ),
        (json!({"additionalProperties": false}), false),
        (both, false),
    ] {
        let found = violations(&schema, &values);
        assert_eq!(found.is_empty(), is_valid, "{schema}: {found:?}");
    }
}

#[test]
fn external_schema_references_are_rejected() {
    for reference in [
        "http://127.0.0.1:1/schema.json",
        "file:///etc/passwd",
        "https://json-schema.org/nothing",
    ] {
        assert!(compile(&json!({"$ref": reference})).is_err(), "{reference}");
    }
}

#[test]
fn unique_items_keyword_compares_items_by_value() {
    let schema = json!({"properties": {"a": {"uniqueItems": true}, "b": {"uniqueItems": false}}});
    for items in [
        json!([1, 1.0]),
        json!([0, -0.0]),
        json!([{"x": [2.0], "y": "z"}, 3, {"y": "z", "x": [2]}]),
    ] {
        assert_pointers(&schema, &[(json!({"a": items, "b": items}), &["/a"])]);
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
    assert_eq!(violations(&schema, &json!({"a": different})), []);
}

#[test]
fn pattern_matching_avoids_catastrophic_backtracking() {
    let schema = json!({"properties": {"a": {"pattern": "^(a+)+$"}}});
    let text = "a".repeat(5000) + "!";
    assert_eq!(pointers(&schema, &json!({"a": text})), ["/a"]);
}

#[test]
fn invalid_schema_is_rejected() {
    for schema in [
        json!(7),
        json!({"type": "number?"}),
        json!({"properties": {"a": {"pattern": "("}}}),
    ] {
        assert!(compile(&schema).is_err(), "{schema}");
    }
}

#[test]
fn violation_detail_truncates_long_schema_text() {
    let schema = json!({"properties": {
        "a": {"not": {"type": "string"}},
        "b": {"enum": ["c".repeat(1000), 1]}
    }});
    let found = violations(&schema, &json!({"a": "x", "b": 2}));
    assert_eq!(found[0].detail, "value must not match the schema in 'not'");
    assert_eq!(found[1].detail.len(), 500);
}

#[test]
fn violation_list_is_capped() {
    let schema = json!({"properties": {"a": {"items": {"type": "string"}}}});
    let found = violations(&schema, &json!({"a": vec![0; 1000]}));
    assert_eq!(found.len(), VIOLATIONS_MAX);
}
