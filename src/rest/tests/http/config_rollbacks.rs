//! Tests that a rollback only changes secrets when the caller asks it to.

use http::Method;
use serde_json::{Value, json};

use crate::support::{Client, Issuer, RestMember, TestResponse, secured};
use crate::tenants::User;

const SET: &str = "/v1/ns/default/configs/shop/prod";

async fn post(client: Client, path: &str, request: Value) -> TestResponse {
    client
        .post(&format!("{SET}/{path}"), &request.to_string())
        .await
}

async fn release(client: Client, request: Value) -> Value {
    post(client, "releases", request).await.expect(201)
}

async fn revealed(client: Client) -> Value {
    let path = format!("{SET}/values?secrets=reveal");
    client.get(&path).await.expect(200)
}

#[tokio::test]
async fn rollback_that_changes_secrets_needs_a_choice() {
    let member = RestMember::start().await;
    let client = member.client;
    let old = json!({"size": 1, "same": 1, "rotated": 1, "deleted": 1, "hidden": 1});
    let secret = ["same", "rotated", "deleted"];
    release(client, json!({"changes": old, "secret": secret})).await;
    let changes = json!({"size": 2, "rotated": 2, "deleted": null, "hidden": 2, "added": 2});
    let secret = ["hidden", "added"];
    release(client, json!({"changes": changes, "secret": secret})).await;
    let affected = json!(["added", "deleted", "hidden", "rotated"]);
    for path in ["release-checks", "releases"] {
        let response = post(client, path, json!({"rollback_to": 1})).await;
        let problem = response.problem(409, "rollback-changes-secrets");
        assert_eq!(problem["keys"], affected);
    }

    let keep = json!({"rollback_to": 1, "rollback_secrets": "keep"});
    let kept = release(client, keep).await;
    assert_eq!(kept["version"], 3);
    assert_eq!(kept["changed_secrets"], Value::Null);
    assert_eq!(
        revealed(client).await,
        json!({"size": 1, "same": 1, "rotated": 2, "hidden": 2, "added": 2})
    );

    let restore = json!({"rollback_to": 1, "rollback_secrets": "restore"});
    assert_eq!(release(client, restore).await["changed_secrets"], affected);
    assert_eq!(revealed(client).await, old);
    let live = client.get(SET).await.expect(200);
    assert_eq!(live["values"], json!({"size": 1}));
    member.stop().await;
}

#[tokio::test]
async fn aborting_a_rollout_that_changes_a_secret_needs_no_choice() {
    let member = RestMember::start().await;
    let client = member.client;
    release(client, json!({"changes": {"pin": 1}, "secret": ["pin"]})).await;
    client.connect_fleet(SET, &["web-1"]).await;
    for (path, request, status) in [
        ("rollout/abort", json!({}), 200),
        (
            "releases",
            json!({"rollback_to": 1, "abort_rollout": true}),
            201,
        ),
    ] {
        release(client, json!({"changes": {"pin": 2}, "rollout": {}})).await;
        post(client, path, request).await.expect(status);
        assert_eq!(revealed(client).await, json!({"pin": 1}));
    }
    member.stop().await;
}

#[tokio::test]
async fn rewritten_secret_counts_as_unchanged_only_if_caller_may_read_it() {
    let issuer = Issuer::limited_to("default");
    let member = secured(issuer.access_tokens()).await;
    let user = |scope: &str| User::with(&member, issuer.token("ci", scope));
    let publisher = user("config:read config:publish");
    let reader = user("config:read config:publish config:secrets");
    let path = format!("{SET}/releases");
    for _ in 0..2 {
        let body = r#"{"changes":{"pin":1},"secret":["pin"]}"#;
        publisher.call(Method::POST, &path, body).await.expect(201);
    }
    let rollback = r#"{"rollback_to":1}"#;
    let rejected = publisher.call(Method::POST, &path, rollback).await;
    rejected.problem(409, "rollback-changes-secrets");
    let released = reader.call(Method::POST, &path, rollback).await;
    assert_eq!(released.expect(201)["changed_secrets"], Value::Null);
    member.stop().await;
}

#[tokio::test]
async fn choice_that_would_be_ignored_is_rejected() {
    let member = RestMember::start().await;
    let client = member.client;
    release(client, json!({"changes": {"size": 1}})).await;
    for request in [
        json!({"changes": {"size": 2}, "rollback_secrets": "keep"}),
        json!({"rollback_to": 1, "rollback_secrets": "both"}),
        json!({"rollback_to": 1, "allow_exposed": true}),
    ] {
        let response = post(client, "releases", request).await;
        response.problem(400, "invalid-request");
    }
    member.stop().await;
}
