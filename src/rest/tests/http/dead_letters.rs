//! Tests moving a dead letter back to its queue.

use http::Method;
use model::ClusterVersion;
use serde_json::json;
use testkit::Poller;

use crate::operations::text_of;
use crate::service_tokens::{self, Service};
use crate::support::RestMember;

/// Starts a secured member whose queue `jobs` has one dead letter, and returns the letter's ID.
async fn start() -> (RestMember, Service, String) {
    let (member, admin) = service_tokens::start().await;
    let poller = Poller::start();
    while member.handle().cluster().cluster_version() < ClusterVersion::V2 {
        poller.wait("cluster version 2").await;
    }
    let sent = admin.send(r#"POST queues/jobs/messages "ann""#).await;
    let take = r#"POST queues/jobs/claims {"ttl":"1m","max_attempts":1}"#;
    let claim = text_of(&admin.send(take).await.expect(201)["claim"]);
    let nack = format!(r#"POST queues/jobs/claims/{claim}/nack {{"delay":"0s"}}"#);
    admin.succeeds(&nack).await;
    admin.send(take).await.expect(204);
    (member, admin, text_of(&sent.expect(201)["message"]))
}

fn retry(id: &str) -> String {
    format!("POST queues/jobs/dead-letters/{id}/retry")
}

async fn lengths(admin: &Service) -> [i64; 2] {
    let length = async |queue| {
        let state = admin.send(&format!("GET queues/{queue}")).await.expect(200);
        state["messages"].as_i64().expect("a count")
    };
    [length("jobs").await, length("jobs.dead").await]
}

#[tokio::test]
async fn default_token_retries_letter_once_and_wakes_a_consumer() {
    let (member, admin, id) = start().await;
    let service = admin.create(json!({"name": "billing"})).await;
    let take = service.send(r#"POST queues/jobs/claims {"ttl":"1m","wait":"1m"}"#);
    let request = retry(&id);
    let (taken, moved) = tokio::join!(take, service.send(&request));
    let (taken, moved) = (taken.expect(201), moved.expect(201));
    assert_eq!(taken["message"], moved["message"]);
    assert_eq!(
        (&taken["value"], &taken["attempt"]),
        (&json!("\"ann\""), &json!(1))
    );
    let again = service.send(&request).await;
    again.problem(404, "message-not-found");
    assert_eq!(lengths(&admin).await, [1, 0]);
    member.stop().await;
}

#[tokio::test]
async fn letter_is_retried_while_delayed_but_not_while_delivered() {
    let (member, admin, id) = start().await;
    let service = admin.create(json!({"name": "billing"})).await;
    let take = admin.send(r#"POST queues/jobs.dead/claims {"ttl":"1m"}"#);
    let claim = text_of(&take.await.expect(201)["claim"]);
    service.send(&retry(&id)).await.problem(409, "in-use");
    assert_eq!(lengths(&admin).await, [0, 1]);
    let nack = format!(r#"POST queues/jobs.dead/claims/{claim}/nack {{"delay":"1h"}}"#);
    admin.succeeds(&nack).await;
    service.send(&retry(&id)).await.expect(201);
    let dead = admin.send("GET queues/jobs.dead").await.expect(200);
    assert_eq!(dead["delayed"], 0);
    assert_eq!(lengths(&admin).await, [1, 0]);
    member.stop().await;
}

#[tokio::test]
async fn retry_needs_permission_on_both_queues() {
    let (member, admin, id) = start().await;
    for request in [
        json!({"name": "dead", "prefix": "jobs.dead"}),
        json!({"name": "reader", "scopes": ["sync:read"]}),
    ] {
        let denied = admin.create(request).await.send(&retry(&id)).await;
        denied.problem(403, "permission-denied");
    }
    // A token's name prefix can't cover `jobs` without `jobs.dead`, but its key prefixes can.
    let keys = ["/default/queues/jobs/", "/default/_meta/queues/jobs/"];
    let live_only = admin.create(json!({"name": "live", "keys": keys})).await;
    let denied = live_only.in_namespace("default").send(&retry(&id)).await;
    denied.problem(403, "permission-denied");
    assert_eq!(lengths(&admin).await, [0, 1]);
    member.stop().await;
}

#[tokio::test]
async fn repeated_retry_with_same_idempotency_key_succeeds_again() {
    let (member, admin, id) = start().await;
    let path = format!("/v1/queues/jobs/dead-letters/{id}/retry");
    let headers = [
        ("authorization", admin.bearer.as_str()),
        ("idempotency-key", "once"),
    ];
    let send = async || {
        let response = member.client.call(Method::POST, &path, &headers, "").await;
        response.expect(201)["message"].take()
    };
    assert_eq!(send().await, send().await);
    assert_eq!(lengths(&admin).await, [1, 0]);
    member.stop().await;
}

#[tokio::test]
async fn naming_the_dead_letter_queue_is_explained() {
    let (member, admin, id) = start().await;
    let request = format!("POST queues/jobs.dead/dead-letters/{id}/retry");
    let problem = admin.send(&request).await.problem(404, "message-not-found");
    assert!(text_of(&problem["detail"]).contains("without .dead"));
    member.stop().await;
}
