//! Checks the decisions against the table that all of the SDKs share.

use std::fmt::Debug;

use serde_json::{Map, Value};

use super::{Action, Cause, Kind, Phase, Routing, decide};

type Case = Map<String, Value>;

const KINDS: [Kind; 3] = [Kind::Repeatable, Kind::Unrepeatable, Kind::Keepalive];
const PHASES: [Phase; 4] = [Phase::Pending, Phase::InDoubt, Phase::Open, Phase::Resuming];
const CAUSES: [Cause; 9] = [
    Cause::Unauthorized,
    Cause::Rejected,
    Cause::Untrusted,
    Cause::Throttled,
    Cause::Unavailable,
    Cause::Broken,
    Cause::Timeout,
    Cause::Shed,
    Cause::Closed,
];
const ACTIONS: [Action; 5] = [
    Action::Retry,
    Action::LogIn,
    Action::Report,
    Action::Raise,
    Action::GiveUp,
];

#[test]
fn decisions_match_shared_table() {
    let table: Value =
        serde_json::from_str(include_str!("../../../../tests/decisions.json")).unwrap();
    let cases = combinations(table["columns"].as_object().unwrap());
    assert!(!cases.is_empty());
    for case in cases {
        let action = named(&ACTIONS, &only_match(&table["actions"], &case)["action"]);
        let route = &only_match(&table["routes"], &case)["route"];
        // Every move aborts long polls and streams.
        let routing = if route == "abandon" {
            Routing::Move
        } else {
            named(&[Routing::Stay, Routing::Detour, Routing::Move], route)
        };
        let decision = decide(
            named(&KINDS, &case["kind"]),
            named(&PHASES, &case["phase"]),
            named(&CAUSES, &case["result"]),
            case["has_session"] == true,
        );
        assert_eq!(decision, (action, routing), "{case:?}");
    }
}

fn combinations(columns: &Case) -> Vec<Case> {
    let mut cases = vec![Case::new()];
    for (column, values) in columns {
        let mut extended = Vec::new();
        for mut case in cases {
            for value in values.as_array().unwrap() {
                case.insert(column.clone(), value.clone());
                extended.push(case.clone());
            }
        }
        cases = extended;
    }
    cases
}

fn only_match<'a>(rows: &'a Value, case: &Case) -> &'a Value {
    let matches = |row: &&Value| {
        case.iter().all(|(column, value)| {
            row[column]
                .as_array()
                .is_none_or(|values| values.contains(value))
        })
    };
    let found: Vec<_> = rows.as_array().unwrap().iter().filter(matches).collect();
    assert_eq!(found.len(), 1, "rows that match {case:?}");
    found[0]
}

fn named<T: Copy + Debug>(values: &[T], name: &Value) -> T {
    let name = name.as_str().unwrap().replace('-', "");
    let has_name = |value: &&T| format!("{value:?}").eq_ignore_ascii_case(&name);
    *values.iter().find(has_name).expect(&name)
}
