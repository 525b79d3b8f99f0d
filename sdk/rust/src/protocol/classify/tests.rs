//! Checks the classification against the table that all of the SDKs share.

use serde_json::Value;

use super::{Expected, classify, classify_line};
use crate::protocol::failure::Failure;

fn cases(name: &str) -> Vec<Value> {
    let table: Value =
        serde_json::from_str(include_str!("../../../../tests/responses.json")).unwrap();
    let cases = table[name].as_array().unwrap();
    assert!(!cases.is_empty());
    cases.clone()
}

fn result_of(failure: &Failure) -> String {
    format!("{:?}", failure.cause).to_lowercase()
}

#[test]
fn responses_match_shared_table() {
    for case in cases("responses") {
        let expected = match case["request"].as_str().unwrap() {
            "call" => Expected::Call,
            "stream" => Expected::Stream("/v1/watch"),
            _ => Expected::Other,
        };
        let status = u16::try_from(case["status"].as_u64().unwrap()).unwrap();
        let mut response = http::Response::builder().status(status);
        for (name, value) in case["headers"].as_object().unwrap() {
            response = response.header(name, value.as_str().unwrap());
        }
        let (head, ()) = response.body(()).unwrap().into_parts();
        let Err(failure) = classify(expected, &head, case["body"].as_str().unwrap().as_bytes())
        else {
            assert_eq!(case["result"], "success", "{case}");
            continue;
        };
        assert_eq!(case["result"], result_of(&failure), "{case}");
        assert_eq!(case["code"].as_str(), failure.error.code(), "{case}");
        assert_eq!(case["unknown"] == true, failure.is_in_doubt(), "{case}");
        let word = case["mentions"].as_str().unwrap_or_default();
        assert!(failure.reason().contains(word), "{case}");
    }
}

#[test]
fn lines_match_shared_table() {
    for case in cases("lines") {
        let result = match classify_line(case["line"].as_str().unwrap()) {
            Ok(event) if event.name.is_empty() => "heartbeat".to_owned(),
            Ok(_) => "event".to_owned(),
            Err(failure) => result_of(&failure),
        };
        assert_eq!(case["result"], result, "{case}");
    }
}
