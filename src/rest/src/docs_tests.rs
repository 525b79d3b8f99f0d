//! Sends every write to an empty member in the order of the page `/docs`, with the values that the
//! page fills in.

use http::Method;
use serde_json::Value;

use crate::all_routes;
use crate::callers_tests::support::Member;
use crate::callers_tests::text_of;
use crate::openapi::{OrderedObject, document, in_order, server_of};
use crate::request::url::escape_in_path;

/// A release that reaches clients in steps. Only such a release can be paused, resumed, promoted
/// and aborted.
const ROLLOUT: &str =
    r#"{"changes":{"pool.size":60},"rollout":{"steps":[{"percent":100,"min_acks":1}]}}"#;

/// The `PUT`, `POST` and `PATCH` operations with their paths, in the order of the page: first by
/// group.
fn writes(api: &Value) -> Vec<(Method, String, Value)> {
    let mut writes = Vec::new();
    for (path, OrderedObject(item)) in in_order(api, &all_routes().operations).0 {
        let path = format!("{}{path}", server_of(&api["paths"][&path]));
        for (method, operation) in item {
            if matches!(method.as_str(), "put" | "post" | "patch") {
                let method = method.to_ascii_uppercase().parse().expect("a method");
                writes.push((method, path.clone(), operation));
            }
        }
    }
    let groups = api["tags"].as_array().expect("groups");
    let place = |group: &Value| groups.iter().position(|known| known["name"] == *group);
    writes.sort_by_key(|(.., operation)| place(&operation["tags"][0]).unwrap_or(groups.len()));
    writes
}

/// Fencing tokens and loans of messages have no fixed examples: they come from the last answer that
/// has one.
#[tokio::test]
async fn every_write_succeeds_with_the_values_that_the_page_fills_in() {
    let api = serde_json::to_value(document()).expect("a description is JSON");
    let writes = writes(&api);
    assert_eq!(
        (&writes[0].0, writes[0].1.as_str()),
        (&Method::PUT, "/v1/sessions/{id}")
    );
    let member = Member::start().await;
    let mut token = String::new();
    let mut loan = String::new();
    let mut refused = Vec::new();
    for (method, mut path, operation) in writes {
        // The promotion before the abort ends the first one.
        if path.ends_with("/rollout/pause") || path.ends_with("/rollout/abort") {
            member
                .client
                .post("/v1/configs/shop/prod/releases", ROLLOUT)
                .await
                .expect(201);
        }
        let mut headers = Vec::new();
        for parameter in operation["parameters"].as_array().into_iter().flatten() {
            let name = parameter["name"].as_str().expect("a name");
            if parameter["in"] == "path" {
                let value = if name == "claim" {
                    loan.clone()
                } else {
                    text_of(&parameter["example"])
                };
                path = path.replace(&format!("{{{name}}}"), &escape_in_path(&value).to_string());
            } else if parameter["required"] == true {
                assert_eq!(name, "If-Match", "of {path}");
                headers.push((name, token.as_str()));
            } else {
                assert!(
                    parameter["example"].is_null(),
                    "the page sends {name} of {path}, which is optional"
                );
            }
        }
        let content = operation["requestBody"]["content"]
            .as_object()
            .and_then(|content| content.iter().next());
        let body = content.map(|(media_type, content)| {
            headers.push(("content-type", media_type.as_str()));
            text_of(&content["example"])
        });
        let answer = member
            .client
            .call(method.clone(), &path, &headers, body.unwrap_or_default())
            .await;
        if answer.status >= 400 {
            refused.push(format!("{method} {path}: {answer:?}"));
        }
        if !answer.header("etag").is_empty() {
            answer.header("etag").clone_into(&mut token);
        }
        let document: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        if let Some(claim) = document["claim"].as_str() {
            claim.clone_into(&mut loan);
        }
    }
    assert!(refused.is_empty(), "{}", refused.join("\n"));
    member.stop().await;
}
