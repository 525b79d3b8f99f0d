//! Tests releases that change values, files, and the schema in a single request.

use futures::future::join_all;
use serde_json::json;

use crate::support::RestMember;

const SET: &str = "/v1/configs/shop/prod";
const RELEASES: &str = "/v1/configs/shop/prod/releases";

#[tokio::test]
async fn number_keeps_its_digits_or_is_rejected() {
    let member = RestMember::start().await;
    let client = member.client;
    let publish = async |number: &str| {
        let body = format!("{{\"changes\":\n{{\"id\":[{number}]}}}}");
        client.post(RELEASES, &body).await
    };
    for number in [
        "18446744073709551615",
        "-9223372036854775808",
        "0.9856906946328695",
        r#""12345678901234567890123""#,
    ] {
        publish(number).await.expect(201);
        let values = client.get(&format!("{SET}/values")).await;
        let text = String::from_utf8_lossy(&values.body);
        assert_eq!(text.trim(), format!(r#"{{"id":[{number}]}}"#));
    }
    for number in ["12345678901234567890123", "3.14159265358979323846"] {
        let problem = publish(number).await.problem(400, "invalid-request");
        assert_eq!([&problem["line"], &problem["column"]], [2, 8]);
        assert!(!problem.to_string().contains(number), "{problem}");
    }
    assert_eq!(client.get(SET).await.expect(200)["version"], 4);
    member.stop().await;
}

#[tokio::test]
async fn list_element_cannot_be_overridden_by_another_item() {
    let member = RestMember::start().await;
    for (status, changes) in [
        (
            201,
            json!({"hosts": ["a", "b"], "db": {"ports": [1]}, "ids[0]": 1}),
        ),
        (400, json!({"hosts[1]": "c"})),
        (400, json!({"HOSTS[2].name": "c"})),
        (400, json!({"db.ports[0]": 2})),
        (400, json!({"ids": [2]})),
        (201, json!({"ids[1]": 2, "hosts1": "c", "hosts.timeout": 1})),
        (201, json!({"hosts": ["a", "b"], "hosts[1]": "c"})),
        (201, json!({"color": "red"})),
        (201, json!({"hosts": ["d"]})),
        (201, json!({"hosts[1]": null})),
    ] {
        let body = json!({"changes": changes}).to_string();
        let response = member.client.post(RELEASES, &body).await;
        assert_eq!(response.status, status, "{body}");
    }
    member.stop().await;
}

#[tokio::test]
async fn release_body_may_start_with_byte_order_mark() {
    let member = RestMember::start().await;
    let body = "\u{feff}{\"changes\": {\"city\": \"Zürich\"}}\r\n";
    member.client.post(RELEASES, body).await.expect(201);
    let values = member.client.get(&format!("{SET}/values")).await;
    assert_eq!(values.expect(200), json!({"city": "Zürich"}));
    member.stop().await;
}

#[tokio::test]
async fn publish_requires_matching_base_version() {
    let member = RestMember::start().await;
    let client = member.client;
    let publish = async |base: u64| {
        let body = json!({"base": base, "changes": {"a": base}});
        client.post(RELEASES, &body.to_string()).await
    };
    publish(0).await.expect(201);
    publish(0).await.problem(412, "version-conflict");
    publish(1).await.expect(201);
    publish(1).await.problem(412, "version-conflict");
    member.stop().await;
}

#[tokio::test]
async fn files_are_published_atomically_with_release() {
    let member = RestMember::start().await;
    let client = member.client;
    let before = member.handle().revision();
    for body in [
        json!({"changes": {"b": 1}, "files": {"a": "?"}}),
        json!({"changes": {"a": 1}, "files": {"a": ""}}),
        json!({"changes": {}, "files": {"../a": ""}}),
    ] {
        client.post(RELEASES, &body.to_string()).await.expect(400);
    }
    let body = json!({"changes": {"a": 1}, "files": {"b": "/w=="}});
    let released = client.post(RELEASES, &body.to_string()).await.expect(201);
    assert_eq!(released["revision"], before.get() + 1);
    let live = client.get(&format!("{SET}?view=full")).await.expect(200);
    assert_eq!(live["items"]["b"]["encoding"], "base64");
    member.stop().await;
}

#[tokio::test]
async fn release_deletes_items_and_schema_via_explicit_fields() {
    let member = RestMember::start().await;
    let client = member.client;
    let first = r#"{"changes":{"a":1,"b":2},"schema":{}}"#;
    client.post(RELEASES, first).await.expect(201);
    for body in [
        r#"{"delete":["a"],"changes":{"a":2}}"#,
        r#"{"delete":["a"],"files":{"a":"AA=="}}"#,
        r#"{"delete":["a"],"rollback_to":1}"#,
        r#"{"delete_schema":true,"schema":{}}"#,
    ] {
        let response = client.post(RELEASES, body).await;
        assert_eq!(response.status, 400, "{body}");
    }
    let deleted = client
        .post(RELEASES, r#"{"delete":["a"],"schema":null}"#)
        .await
        .expect(201);
    assert_eq!(deleted["has_schema"], true, "null leaves the schema alone");
    let deleted = client
        .post(RELEASES, r#"{"delete_schema":true}"#)
        .await
        .expect(201);
    assert_eq!(deleted["has_schema"], false);
    let values = client.get(&format!("{SET}/values")).await.expect(200);
    assert_eq!(values, json!({"b": 2}));
    member.stop().await;
}

#[tokio::test]
async fn check_and_dry_run_do_not_publish() {
    let member = RestMember::start().await;
    let client = member.client;
    let body = r#"{"changes":{"a":1}}"#;
    let revision = member.handle().revision();
    let checked = client.post(&format!("{SET}/release-checks"), body).await;
    assert_eq!(
        checked.expect(200)["changes"],
        json!([{"op": "add", "path": "/a", "value": 1}])
    );
    for (query, body) in [("?dry_run=true", body), ("", r#"{"dry_run":true}"#)] {
        let rejected = client.post(&format!("{RELEASES}{query}"), body).await;
        let detail = rejected.problem(400, "invalid-request")["detail"].to_string();
        assert!(detail.contains("dry_run"), "{detail}");
    }
    assert_eq!(member.handle().revision(), revision);
    member.stop().await;
}

#[tokio::test]
async fn concurrent_releases_of_different_keys_all_succeed() {
    let member = RestMember::start().await;
    let client = member.client;
    let publish = async |number: usize| {
        let body = json!({"changes": {format!("k{number}"): number}});
        client.post(RELEASES, &body.to_string()).await.expect(201);
    };
    join_all((0..30).map(publish)).await;
    let live = client.get(SET).await.expect(200);
    assert_eq!(live["version"], 30);
    assert_eq!(live["values"].as_object().expect("values").len(), 30);
    member.stop().await;
}

#[tokio::test]
async fn release_without_valid_content_is_rejected() {
    let member = RestMember::start().await;
    let client = member.client;
    let before = member.handle().revision();
    for body in [
        "",
        "{}",
        r#"{"message":"a","base":0,"abort_rollout":true}"#,
        r#"{"changes":null,"delete":[],"files":{},"secret":[]}"#,
        r#"{"changes":{"a":1,"a//b":1}}"#,
        r#"{"changes":{"a":1},"rollback_to":1}"#,
        r#"{"secret":["a"],"rollback_to":1}"#,
        r#"{"changes":{"password":"a"},"secret":["pasword"]}"#,
        r#"{"changes":{"a":1},"secret":["a"],"not_secret":["a"]}"#,
        r#"{"not_secret":["a"],"rollout":{}}"#,
    ] {
        for path in [RELEASES, &format!("{SET}/release-checks")] {
            assert_eq!(client.post(path, body).await.status, 400, "{body}");
        }
    }
    assert_eq!(member.handle().revision(), before);
    member.stop().await;
}

#[tokio::test]
async fn alternate_key_spelling_is_rejected_unless_request_has_both_spellings() {
    let member = RestMember::start().await;
    let client = member.client;
    let values = json!({"max-size": 7, "db": {"pool-size": 1}, "log.level": "info", "pin": "1"});
    let first = json!({"changes": values, "secret": ["pin"]});
    client.post(RELEASES, &first.to_string()).await.expect(201);
    for (body, other) in [
        (r#"{"changes":{"maxSize":9}}"#, "max-size"),
        (r#"{"files":{"MAX_SIZE":"OQ=="}}"#, "max-size"),
        (r#"{"changes":{"db.poolSize":2}}"#, "db"),
        (r#"{"changes":{"log":{"level":"debug"}}}"#, "log.level"),
        (r#"{"changes":{"max.size":9}}"#, "max-size"),
        (r#"{"changes":{"LOG_LEVEL":"debug"}}"#, "log.level"),
        // Accepting a correct guess would confirm the secret's value.
        (r#"{"changes":{"PIN":"1"}}"#, "pin"),
    ] {
        let rejected = client.post(RELEASES, body).await;
        let detail = rejected.problem(400, "invalid-request")["detail"].to_string();
        let reason = match other {
            "pin" => "another spelling of the secret pin".to_owned(),
            _ => format!("and {other} may set the same key"),
        };
        assert!(detail.contains(&reason), "{detail}");
    }
    for body in [
        r#"{"changes":{"db.poolSize":1,"v1.11":1}}"#,
        r#"{"changes":{"v11.1":2}}"#,
        r#"{"changes":{"maxSize":9,"max-size":7}}"#,
        r#"{"changes":{"maxSize":10}}"#,
        r#"{"changes":{"max_size":9},"delete":["maxSize","max-size"]}"#,
        r#"{"rollback_to":3}"#,
    ] {
        assert_eq!(client.post(RELEASES, body).await.status, 201, "{body}");
    }
    member.stop().await;
}

#[tokio::test]
async fn key_spellings_cannot_silently_diverge_or_expose_secrets() {
    let member = RestMember::start().await;
    for (status, body) in [
        (201, r#"{"changes":{"a-b":1,"aB":1,"mq.pin":1}}"#),
        (400, r#"{"changes":{"aB":2}}"#),
        (400, r#"{"secret":["aB"]}"#),
        (201, r#"{"changes":{"a-b":1,"aB":2}}"#),
        (400, r#"{"changes":{"mq":{"pin":1}},"secret":["mq"]}"#),
        (201, r#"{"changes":{"db":{"pin":1}},"secret":["db"]}"#),
        // The response must not reveal a secret's values or its field names.
        (400, r#"{"changes":{"db.pin":1}}"#),
        (400, r#"{"changes":{"db.host":1}}"#),
        (201, r#"{"changes":{"db.host":1},"secret":["db"]}"#),
        (201, r#"{"changes":{"db.host":2}}"#),
        (201, r#"{"changes":{"db":{"pin":2}}}"#),
        (400, r#"{"changes":{"db":null,"DB":{"pin":2}}}"#),
        (201, r#"{"changes":{"api-key":"a"},"secret":["api-key"]}"#),
        (400, r#"{"changes":{"api-key":null,"apiKey":"a"}}"#),
        (201, r#"{"delete":["api-key"]}"#),
        (400, r#"{"changes":{"api":{"key":"a"}}}"#),
        (201, r#"{"changes":{"apiKey":"a"},"not_secret":["apiKey"]}"#),
        (201, r#"{"changes":{"apiKey":"b"}}"#),
    ] {
        let response = member.client.post(RELEASES, body).await;
        assert_eq!(response.status, status, "{body}");
    }
    member.stop().await;
}
