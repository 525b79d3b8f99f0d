//! Requests for features that this API does not have get advice, and change nothing.

use http::Method;
use serde_json::json;

use crate::support::{RestMember, SUFFIX, TestResponse};

const ORDERS: &str = "/v1/locks/orders";

#[tokio::test]
async fn a_request_for_what_was_removed_learns_what_to_do_instead() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = client.session().await;
    let revision = member.handle().revision();
    let old = format!("{ORDERS}/claims/{session}");
    let claim = format!("{old}.{SUFFIX}");
    let candidacy = format!("/v1/elections/a/candidates/{session}");
    let grace = r#"{"ttl":"5m","disconnect_grace":"0s"}"#;
    for (response, status, advice) in [
        (client.put(&old, "").await, 400, ".SUFFIX"),
        (client.put(&candidacy, "").await, 400, ".SUFFIX"),
        (client.put(&format!("{old}.1"), "").await, 400, "16 to 36"),
        (
            client.put(&claim, r#"{"hold":"a"}"#).await,
            400,
            "not reentrant",
        ),
        (
            client.delete(&format!("{claim}?hold=a")).await,
            400,
            "not reentrant",
        ),
        (
            client.put(&claim, r#"{"locks":["a"]}"#).await,
            400,
            "one by one",
        ),
        (client.get("/v1/lock-sets").await, 404, "one by one"),
        (
            client.post("/v1/ns/a/lock-sets/b/claims", "").await,
            404,
            "one by one",
        ),
        (client.post("/v1/sessions", grace).await, 400, "shorter ttl"),
        (
            client.post("/v1/locks/a/claims", grace).await,
            400,
            "shorter ttl",
        ),
    ] {
        assert_advice(&response, status, advice);
    }
    assert_eq!(member.handle().revision(), revision, "nothing was written");
    member.stop().await;
}

#[tokio::test]
async fn a_revocation_request_leaves_the_claim_alone() {
    let member = RestMember::start().await;
    let client = member.client;
    client
        .put("/v1/semaphores/a", r#"{"limit":1}"#)
        .await
        .expect(201);
    let session = client.session().await;
    for folder in ["locks", "ns/default/rw-locks", "semaphores"] {
        let claim = format!("/v1/{folder}/a/claims/{session}.{SUFFIX}");
        client.put(&claim, "").await.expect(201);
        let revision = member.handle().revision();
        let requests = format!("{claim}/revocation-requests");
        let response = client.post(&requests, r#"{"reason":"please"}"#).await;
        assert_advice(&response, 404, "force=true");
        assert_eq!(member.handle().revision(), revision, "nothing was written");
    }
    member.stop().await;
}

#[tokio::test]
async fn the_mode_of_a_claim_cannot_change() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = client.session().await;
    for (mode, other) in [("shared", "exclusive"), ("exclusive", "shared")] {
        let claim = format!("/v1/rw-locks/{mode}/claims/{session}.{SUFFIX}");
        client
            .put(&claim, &json!({"mode": mode}).to_string())
            .await
            .expect(201);
        let revision = member.handle().revision();
        for body in [json!({"mode": other}), json!({"meta": {}, "mode": other})] {
            let body = body.to_string();
            assert_advice(&client.put(&claim, &body).await, 409, "release it");
        }
        assert_eq!(member.handle().revision(), revision, "nothing was written");
    }
    member.stop().await;
}

#[tokio::test]
async fn a_list_has_no_event_stream() {
    let member = RestMember::start().await;
    for path in ["/v1/events?kind=locks", "/v1/ns/a/events?kind=sessions"] {
        for accept in ["*/*", "text/event-stream", "application/x-ndjson"] {
            let headers = [("accept", accept)];
            let response = member.client.call(Method::GET, path, &headers, "").await;
            assert_advice(&response, 404, "poll the list");
        }
    }
    member.stop().await;
}

#[track_caller]
fn assert_advice(response: &TestResponse, status: u16, advice: &str) {
    let detail = response.expect(status)["detail"].to_string();
    assert!(detail.contains(advice), "{detail}");
}
