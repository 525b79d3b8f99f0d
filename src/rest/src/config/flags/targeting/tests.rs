//! Targeting rules and their values, as flagd documents them.

use serde_json::json;

use super::*;

fn apply_rule<'v>(rule: &'v Value, context: &'v Value) -> RuleValue<'v> {
    super::apply_rule(rule, Scope::new(context, &Cell::default()))
}

/// A rule of some kilobytes could otherwise copy a large context thousands of times.
#[test]
fn rules_take_a_bounded_effort() {
    let context = json!({"large": "x".repeat(100_000)});
    let same = json!({"==": [{"var": "large"}, {"var": "large"}]});
    assert_eq!(value_of(&same, &context), json!(true));
    for repeated in [
        json!({"and": vec![&same; 1000]}),
        json!({"in": [1, vec![json!({"var": "large"}); 1000]]}),
    ] {
        assert!(apply_rule(&repeated, &context).is_err());
    }
}

#[test]
fn a_number_counts_as_its_text() {
    let context = json!({"x": vec![1e15; 1000]});
    let compared =
        |count| json!({"or": vec![json!({"sem_ver": [{"var": "x"}, "=", {"var": "x"}]}); count]});
    assert!(apply_rule(&compared(10), &context).is_ok());
    assert!(apply_rule(&compared(400), &context).is_err());
}

/// A small object needs a hundred times the memory of its text.
#[test]
fn a_copy_counts_with_its_memory() {
    let context = json!({"x": vec![json!({"": {"": 0}}); 100]});
    let copies = |count: usize| json!(vec![json!({"var": "x"}); count]);
    assert!(apply_rule(&copies(2), &context).is_ok());
    assert!(apply_rule(&copies(100), &context).is_err());
}

fn value_of(rule: &Value, context: &Value) -> Value {
    apply_rule(rule, context)
        .unwrap_or_else(|error| panic!("{rule}: {error}"))
        .into_owned()
}

#[test]
fn flagds_documented_rules_work() {
    let context = json!({"email": "ada@example.com", "version": "2.1.0", "age": 36, "user": {"tiers": ["gold"]}});
    for (rule, expected) in [
        (
            json!({"if": [{"ends_with": [{"var": "email"}, "@example.com"]}, "on", "off"]}),
            json!("on"),
        ),
        (
            json!({"if": [false, "a", {"==": [{"var": "age"}, "36"]}, "b", "c"]}),
            json!("b"),
        ),
        (json!({"if": [false, "a", false, "b", "c"]}), json!("c")),
        (json!({"if": [false, "a"]}), json!(null)),
        (
            json!({"starts_with": [{"var": "email"}, "ada"]}),
            json!(true),
        ),
        (json!({"starts_with": [{"var": "age"}, "3"]}), json!(null)),
        (
            json!({"in": [{"var": "user.tiers.0"}, ["gold", "silver"]]}),
            json!(true),
        ),
        (json!({"in": ["example", {"var": "email"}]}), json!(true)),
        (json!({"in": ["gold", {"var": "user.tiers"}]}), json!(true)),
        (json!({"<": [18, {"var": "age"}, 65]}), json!(true)),
        (json!({">=": [{"var": "age"}, "37"]}), json!(false)),
        (
            json!({"and": [{"!": {"var": "none"}}, {"!!": [{"var": "age"}]}]}),
            json!(true),
        ),
        (json!({"or": [{"var": "none"}, "on"]}), json!("on")),
        (json!({"and": [1, "", "on"]}), json!("")),
        (json!({"===": [1, 1.0]}), json!(true)),
        (json!({"!==": [1, "1"]}), json!(true)),
        (json!({"!=": [null, 0]}), json!(true)),
        (json!({"var": ["none", "on"]}), json!("on")),
        (
            json!({"cat": ["a", 1, {"var": "none"}, true]}),
            json!("a1true"),
        ),
    ] {
        assert_eq!(value_of(&rule, &context), expected, "{rule}");
    }
}

#[test]
fn versions_are_compared_as_such() {
    for (one, comparison, other, expected) in [
        (json!("2.0.0-alpha"), "<", "2.0.0", json!(true)),
        (json!("10.0.0"), ">", "9.0.0", json!(true)),
        (json!("v1.2"), "=", "1.2.0+build", json!(true)),
        (json!(1), "^", "1.9.9", json!(true)),
        (json!(1.2), "~", "1.2.7", json!(true)),
        (json!("3.1.0"), "~", "3.0.0", json!(false)),
        (json!("2.0.0.0"), "=", "2.0.0", json!(null)),
        (json!("1.0.0"), "===", "1.0.0", json!(null)),
        (json!(null), "!=", "1.0.0", json!(null)),
    ] {
        let rule = json!({"sem_ver": [one, comparison, other]});
        assert_eq!(value_of(&rule, &json!({})), expected, "{rule}");
    }
}

/// Only mistakes of a rule's author are errors. An unexpected context takes the rule's other
/// branch.
#[test]
fn only_the_rule_can_be_wrong() {
    let adult = json!({"if": [{">=": [{"var": "age"}, 18]}, "on", "off"]});
    for age in [
        json!("unknown"),
        json!({}),
        json!([18]),
        json!(null),
        json!(17),
    ] {
        assert_eq!(value_of(&adult, &json!({"age": age})), "off", "{age}");
    }
    let wrong = [
        json!({"reduce": [[1], {"var": ""}, 0]}),
        json!({"$ref": "others"}),
        json!({}),
        json!({"==": [1, 1], "!": 1}),
        json!({"if": [true, {"none": 1}]}),
    ];
    for rule in wrong {
        assert!(apply_rule(&rule, &json!({})).is_err(), "{rule}");
    }
    let long = json!({"var": "text"});
    let rule = json!({"cat": [long, long]});
    assert!(apply_rule(&rule, &json!({"text": "x".repeat(TEXT_BYTES_MAX)})).is_err());
}

#[test]
fn targeting_rules_fuzzed() {
    let rules = [
        json!({"if": [{"sem_ver": [{"var": "version"}, "^", "1"]}, {"cat": ["a", {"var": ["x", 1]}]}, null]}),
        json!({"fractional": [{"var": "version"}, ["a", 50], [{"var": "x"}, {"var": "age"}]]}),
        json!({"and": [{"<": [1, {"var": "age"}, 9e99]}, {"in": ["a", ["a", "b"]]}, {"==": [{"var": ""}, "1"]}]}),
    ];
    let context =
        json!({"version": "1.2.3", "age": i64::MAX, "x": [["y", -1], {}], "targetingKey": "a"});
    fuzz::run(
        "targeting rules",
        rules.map(|rule| rule.to_string().into_bytes()).to_vec(),
        |input| {
            let Ok(rule) = serde_json::from_slice::<Value>(input) else {
                return "no JSON".to_owned();
            };
            match apply_rule(&rule, &context) {
                Ok(value) => format!("{:?}", std::mem::discriminant(&*value)),
                Err(error) => error
                    .chars()
                    .take_while(|char| char.is_alphabetic())
                    .collect(),
            }
        },
    );
}
