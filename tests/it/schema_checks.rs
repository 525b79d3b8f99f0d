//! Tests the binary in its role as a schema checker. Its limits must stop hostile schemas, and it
//! must not leave any processes behind.

use std::hint::black_box;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use configuration::Error;
use configuration::item::plain_item;
use configuration::schema::{Candidate, Checker, Limits};
use serde_json::{Map, Value, json};
use testkit::TIMEOUT;

const PROGRAM: &str = env!("CARGO_BIN_EXE_quorate");

/// The CPU budget for tests that we expect to exhaust it.
const SHORT: Duration = Duration::from_millis(200);

fn checker(cpu_time: Duration) -> Checker {
    Checker {
        program: PROGRAM.into(),
        limits: Limits {
            cpu_time,
            memory_mib: 128,
        },
        timeout: TIMEOUT,
    }
}

/// Checks a set whose only item, `x`, has the given value.
fn check(checker: &Checker, schema: &Value, value: Value) -> Result<(), Error> {
    let candidate = Candidate {
        items: [("x".to_owned(), plain_item(&value))].into(),
        ..Candidate::default()
    };
    checker.check(schema.to_string().as_bytes(), candidate)
}

/// Builds a chain of definitions that ends in the type `string`. `link` creates each definition
/// from a reference to the next one.
fn chain(length: usize, link: impl Fn(Value) -> Value) -> Value {
    let reference = |index: usize| json!({"$ref": format!("#/$defs/{index}")});
    let mut definitions: Map<_, _> = (0..length)
        .map(|index| (index.to_string(), link(reference(index + 1))))
        .collect();
    definitions.insert(length.to_string(), json!({"type": "string"}));
    json!({"$defs": definitions, "additionalProperties": reference(0)})
}

/// Returns a schema and a value that take minutes to check but use little memory.
fn slow_check() -> (Value, Value) {
    let parts: Vec<_> = (0..5000)
        .map(|index| json!({"items": {"not": {"const": index}}}))
        .collect();
    (
        json!({"additionalProperties": {"allOf": parts}}),
        json!(vec![-1; 500_000]),
    )
}

#[test]
fn check_aborts_at_cpu_time_limit() {
    let (schema, value) = slow_check();
    let error = check(&checker(SHORT), &schema, value).unwrap_err();
    assert!(error.to_string().contains("200ms of CPU time"), "{error:?}");
}

#[test]
fn check_aborts_at_memory_limit() {
    // Each violation copies the long name.
    let schema = json!({"additionalProperties": {"additionalProperties": {"items": false}}});
    let value = json!({"a".repeat(50_000): vec![0; 10_000]});
    let error = check(&checker(TIMEOUT), &schema, value).unwrap_err();
    assert!(error.to_string().contains("128 MiB of memory"), "{error:?}");
}

#[test]
fn member_memory_does_not_count_toward_check_limit() {
    let _resident = black_box(vec![1_u8; 200 * 1024 * 1024]);
    let (schema, value) = slow_check();
    let error = check(&checker(SHORT), &schema, value).unwrap_err();
    assert!(error.to_string().contains("CPU time"), "{error:?}");
}

#[test]
fn stack_overflow_is_reported_as_schema_error() {
    // The library walks the entire chain for each level of nesting in the value.
    let mut schema = chain(4000, |next| json!({"allOf": [next], "minItems": 1}));
    schema["$defs"]["4000"] = json!({"items": {"$ref": "#/$defs/0"}});
    let value = (0..120).fold(json!(0), |inner, _| json!([inner]));
    // Filling the stack takes an unoptimized build several seconds of CPU time.
    let patient = Checker {
        timeout: 5 * TIMEOUT,
        ..checker(TIMEOUT)
    };
    let error = check(&patient, &schema, value).unwrap_err();
    assert!(error.to_string().contains("out of stack"), "{error:?}");
}

#[test]
fn member_times_out_waiting_for_checker() {
    let impatient = Checker {
        timeout: SHORT,
        ..checker(TIMEOUT)
    };
    let (schema, value) = slow_check();
    let error = check(&impatient, &schema, value).unwrap_err();
    assert!(matches!(error, Error::CheckerTimeout), "{error:?}");
}

/// We spell out the request literally because a member running an older version may send it.
#[test]
fn checker_exits_when_member_is_gone() {
    let (schema, value) = slow_check();
    let request = json!({
        "limits": {"cpu_time": {"secs": 60, "nanos": 0}, "memory_mib": 768},
        "schema": schema.to_string(),
        "items": {"x": value.to_string()},
    });
    let mut supervisor = Command::new(PROGRAM)
        .arg("--schema-check=1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = supervisor.stdin.take().unwrap();
    writeln!(input, "{request}").unwrap();
    drop(input);
    let output = supervisor.wait_with_output().unwrap();
    assert!(output.status.success());
    assert_eq!(output.stdout, b"", "the check ran to its end or its limit");
}

#[test]
fn checker_accepts_the_most_deeply_nested_value_a_member_can_parse() {
    let deepest = serde_json::from_str(&("[".repeat(127) + &"]".repeat(127))).unwrap();
    check(&checker(TIMEOUT), &json!({"required": ["x"]}), deepest).unwrap();
}

/// Returns schemas and values that were slow or used a lot of memory in at least one version of the
/// library.
fn hostile_checks() -> Vec<(Value, Value)> {
    let mut checks = Vec::new();
    for list in ["allOf", "anyOf", "oneOf"] {
        checks.push((chain(40, |next| json!({list: [next, next]})), json!(7)));
        for unevaluated in ["unevaluatedProperties", "unevaluatedItems"] {
            let link = |next| json!({list: [next, next], unevaluated: false});
            checks.push((chain(40, link), json!({"a": 1})));
        }
    }
    let dependent =
        |next| json!({"dependentSchemas": {"a": next, "b": next}, "unevaluatedProperties": false});
    checks.push((chain(40, dependent), json!({"a": 1, "b": 1})));
    checks.push((chain(1500, |next| next), json!(7)));

    let references: Map<_, _> = (0..14)
        .map(|at| (at.to_string(), json!({"$ref": format!("#a{at}")})))
        .collect();
    let anchor = |inner, at| json!({"$anchor": format!("a{at}"), "dependentSchemas": {"z": inner}});
    let anchors = (0..14).fold(json!({"dependentSchemas": references}), anchor);
    let anchored = json!({"unevaluatedProperties": false, "dependentSchemas": {"z": anchors}});
    checks.push((anchored, json!(7)));

    let constants: Vec<_> = (0..1000).map(|index| json!({"const": index})).collect();
    let patterns: Map<_, _> = (0..400)
        .map(|index| (format!("\\w{{9000}}{index}"), json!(true)))
        .collect();
    let nest = |depth| (0..depth).fold(json!([]), |inner, _| json!([inner]));
    let nests: Vec<_> = (0..8000)
        .map(|index| json!([nest(index % 20), nest(index / 20 % 20), nest(index / 400)]))
        .collect();
    let many = vec![json!({}); 3000];
    for (schema, value) in [
        (
            json!({"items": {"anyOf": constants}}),
            json!(vec!["text"; 1000]),
        ),
        (
            json!({"anyOf": vec![json!({"type": "integer"}); 1000]}),
            json!(vec![0; 10_000]),
        ),
        (
            json!({"pattern": "[ab]*a[ab]{2000}c"}),
            json!("a".repeat(100_000)),
        ),
        (json!({"pattern": "\\d".repeat(50_000)}), json!("a")),
        (json!({"patternProperties": patterns}), json!({"a": 1})),
        (json!({"uniqueItems": true}), json!(nests)),
        (
            json!({"properties": {"a".repeat(20_000): {"anyOf": many}}}),
            json!({}),
        ),
    ] {
        checks.push((json!({"additionalProperties": schema}), value));
    }
    checks
}

#[test]
fn hostile_schema_returns_violations_or_limit_error() {
    for (index, (mut schema, value)) in hostile_checks().into_iter().enumerate() {
        // Make sure the check fails even in cases where the library is now fast.
        schema["required"] = json!(["missing"]);
        let result = check(&checker(SHORT), &schema, value);
        assert!(
            matches!(result, Err(Error::Schema(_))),
            "{index}: {result:?}"
        );
    }
}
