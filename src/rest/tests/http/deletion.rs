//! Tests that resources that aren't tied to a session can all be deleted without leaving any keys
//! behind.

use http::Method;
use model::{Identity, KeyRange, RangeRequest};
use serde_json::{Map, Value, json};

use crate::support::{Client, Issuer, RestMember, secured};
use crate::tenants::User;

const SET: &str = "/v1/configs/shop/prod";

async fn assert_empty(member: &RestMember) {
    let all = RangeRequest::new(KeyRange::prefix("/".into()));
    let read = member.handle().range(&Identity::default(), all).await;
    assert_eq!(read.expect("a read").kvs, []);
}

async fn publish(client: Client, set: &str, changes: Value) {
    let request = json!({"changes": changes}).to_string();
    client
        .post(&format!("{set}/releases"), &request)
        .await
        .expect(201);
}

#[tokio::test]
async fn deleting_a_claim_or_session_twice_says_that_nothing_was_deleted() {
    let member = RestMember::start().await;
    let client = member.client;
    for query in ["", "?force=true"] {
        for (claims, body) in [
            ("locks/a/claims", r#"{"ttl":"1m"}"#),
            ("rw-locks/a/claims", r#"{"ttl":"1m","mode":"shared"}"#),
            ("elections/a/candidates", r#"{"ttl":"1m","value":""}"#),
            ("sessions", "{}"),
        ] {
            let created = client.post(&format!("/v1/{claims}"), body).await;
            let id = created.expect(201)["id"].take();
            let query = if claims == "sessions" { "" } else { query };
            let path = format!("/v1/{claims}/{}{query}", id.as_str().unwrap());
            for expected in ["", "false"] {
                let response = client.delete(&path).await;
                let found = (response.status, response.header("quorate-deleted"));
                assert_eq!(found, (204, expected), "{path}");
            }
        }
    }
    member.stop().await;
}

#[tokio::test]
async fn deleted_resources_leave_no_keys() {
    let member = RestMember::start().await;
    let client = member.client;
    let items: Map<_, _> = (0..1100).map(|n| (format!("k{n}"), json!(n))).collect();
    publish(client, SET, items.into()).await;
    let session = client.connect_fleet(SET, &["a"]).await;
    let baking = r#"{"changes":{"a":1},"rollout":{"bake":"1h"}}"#;
    let report = json!({"session": session, "version": 2, "status": "applied"}).to_string();
    for (method, path, body) in [
        (Method::PUT, "counters/a", r#"{"value":1}"#),
        (Method::PUT, "queues/a", r#"{"max_attempts":2}"#),
        (Method::POST, "queues/a/messages", "1"),
        (Method::POST, "queues/a/messages?delay=1h", "2"),
        (Method::POST, "queues/a/claims", r#"{"ttl":"1h"}"#),
        (Method::PUT, "semaphores/a", r#"{"limit":1}"#),
        (Method::PUT, "semaphores/a/claims/ID.0123456789abcdef", "{}"),
        (
            Method::PUT,
            "barriers/a/parties/a",
            r#"{"count":2,"ttl":"1h"}"#,
        ),
        (Method::PUT, "barriers/b/parties/a", r#"{"count":1}"#),
        (Method::POST, "configs/shop/prod/releases", baking),
        (Method::PUT, "configs/shop/prod/clients/a", &report),
    ] {
        let path = format!("/v1/{}", path.replace("ID", &session));
        let json = [("content-type", "application/json")];
        let response = client.call(method, &path, &json, body.to_owned()).await;
        assert!(response.status < 300, "{path}: {response:?}");
    }
    let used = ["/v1/semaphores/a", SET];
    for path in used {
        client.delete(path).await.problem(409, "in-use");
    }
    client
        .delete(&format!("/v1/sessions/{session}"))
        .await
        .expect(204);
    for _ in 0..2 {
        for path in used.into_iter().chain([
            "/v1/counters/a",
            "/v1/queues/a",
            "/v1/barriers/a",
            "/v1/barriers/b",
        ]) {
            client.delete(path).await.expect(204);
        }
        assert_empty(&member).await;
    }
    assert_eq!(member.handle().leases().list(), []);
    member.stop().await;
}

#[tokio::test]
async fn each_deletion_requires_its_scope() {
    const SET: &str = "/v1/ns/default/configs/shop/prod";
    let issuer = Issuer::new("default");
    let member = secured(issuer.access_tokens()).await;
    let user = |scope| User::with(&member, issuer.token("a", scope));
    let releases = format!("{SET}/releases");
    for _ in 0..2 {
        user("config:admin")
            .call(Method::POST, &releases, r#"{"changes":{"a":1}}"#)
            .await
            .expect(201);
    }
    let schedule = r#"{"cron":"@yearly"}"#;
    user("sync:acquire")
        .call(Method::PUT, "/v1/ns/default/schedules/a", schedule)
        .await
        .expect(201);
    for (path, too_little, needed) in [
        ("/v1/ns/default/counters/a", "sync:read", "sync:acquire"),
        ("/v1/ns/default/semaphores/a", "sync:read", "sync:acquire"),
        ("/v1/ns/default/schedules/a", "sync:read", "sync:acquire"),
        ("/v1/ns/default/queues/a", "sync:acquire", "sync:admin"),
        (&format!("{releases}/1"), "config:schema", "config:publish"),
        (SET, "config:schema config:publish", "config:admin"),
    ] {
        let rejected = user(too_little).call(Method::DELETE, path, "").await;
        assert_eq!(
            rejected.problem(403, "permission-denied")["missing"]["scope"],
            needed
        );
        user(needed)
            .call(Method::DELETE, path, "")
            .await
            .expect(204);
    }
    member.stop().await;
}

#[tokio::test]
async fn release_list_skips_deleted_releases() {
    let member = RestMember::start().await;
    let client = member.client;
    for version in 1..=2 {
        publish(client, SET, json!({"a": version})).await;
    }
    client.connect_fleet(SET, &["web-1"]).await;
    let rollout = json!({"changes": {"a": 3}, "rollout": {}, "abort_rollout": true});
    for _ in 3..=4 {
        client
            .post(&format!("{SET}/releases"), &rollout.to_string())
            .await
            .expect(201);
    }
    for (version, status) in [(1, 204), (1, 204), (2, 409), (3, 204), (4, 409)] {
        client
            .delete(&format!("{SET}/releases/{version}"))
            .await
            .expect(status);
    }
    let page = client
        .get(&format!("{SET}/releases?limit=2"))
        .await
        .expect(200);
    assert_eq!(page["items"][1]["version"], 2);
    assert_eq!(page["next_page_token"], Value::Null);
    member.stop().await;
}

#[tokio::test]
async fn clients_detect_a_recreated_config_even_when_version_numbers_repeat() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, SET, json!({"a": "old"})).await;
    let old = client.get(SET).await;
    let mut events = client
        .events(Method::GET, &format!("{SET}/events"), &[])
        .await;
    events.expect("message").await;
    client.delete(SET).await.expect(204);
    events.expect("absent").await;
    client.get(SET).await.problem(404, "config-not-found");
    publish(client, SET, json!({"a": "new"})).await;
    let known = [("if-none-match", old.header("etag"))];
    let new = client.call(Method::GET, SET, &known, "").await.expect(200);
    assert_eq!(
        (&new["version"], &new["values"]["a"]),
        (&json!(1), &json!("new"))
    );
    assert_eq!(events.expect("message").await.data["values"]["a"], "new");
    member.stop().await;
}
