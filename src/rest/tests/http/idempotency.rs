//! Tests that a request retried with the same `Idempotency-Key` takes effect once and always gets
//! the same response.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use model::{Identity, LeaseId, Rejection};
use node::RequestKey;
use recipes::queue::{Take, TakeOutcome};
use recipes::session::Session;
use serde_json::json;

use crate::support::{Client, RestMember, TestResponse, key_path};

async fn post(client: Client, key: &str, path: &str, document: &str) -> TestResponse {
    let headers = [
        ("content-type", "application/json"),
        ("idempotency-key", key),
    ];
    client
        .call(Method::POST, path, &headers, document.to_owned())
        .await
}

/// If a client could revoke the lease on the stored responses, retried requests would execute
/// twice.
#[tokio::test]
async fn clients_cannot_modify_the_lease_that_holds_stored_responses() {
    let member = RestMember::start().await;
    let client = member.client;
    let handle = member.handle();
    let minute = u32::try_from(handle.wall_clock_ms() / 60_000 % (1 << 20)).expect("few bits");
    let nobody = Identity::default;
    for lease in [minute, minute + 1].map(LeaseId::from_internal_number) {
        let granted = handle.leases().grant(nobody(), lease, 3).await;
        assert_eq!(granted, Err(Rejection::LeaseExists.into()));
        client
            .put(
                &format!("/v1/sessions/{:x}", lease.get()),
                r#"{"ttl":"3s"}"#,
            )
            .await
            .problem(400, "invalid-request");
    }
    let increment = async || {
        post(
            client,
            "once",
            "/v1/counters/stock/increments",
            r#"{"by":100}"#,
        )
        .await
        .expect(200)
    };
    increment().await;
    let kept = handle
        .leases()
        .list()
        .into_iter()
        .find(|lease| lease.is_of_the_cluster())
        .expect("the response's lease");
    assert_eq!(
        handle.leases().revoke(nobody(), kept).await,
        Err(Rejection::PermissionDenied.into())
    );
    assert_eq!(
        handle.auth().permit_renewal(&nobody(), kept),
        Err(Rejection::PermissionDenied)
    );
    let attached = client
        .put(&format!("/v1/kv/mine?session={:x}", kept.get()), "1")
        .await;
    attached.problem(403, "permission-denied");
    let put = json!({"request_put": {"key": "YQ==", "lease": kept.to_string()}});
    for (path, document) in [
        ("put", put["request_put"].clone()),
        ("txn", json!({"success": [put]})),
    ] {
        let refused = client
            .send_request(
                Method::POST,
                &format!("/v3/kv/{path}"),
                &[],
                document.to_string(),
            )
            .await;
        assert_eq!(
            refused.expect(403)["message"],
            "etcdserver: permission denied",
            "{path}"
        );
    }
    let session = format!("/v1/sessions/{:x}", kept.get());
    for (method, path) in [
        (Method::DELETE, ""),
        (Method::POST, "/keepalive"),
        (Method::GET, "/events"),
    ] {
        client
            .call(method, &format!("{session}{path}"), &[], "")
            .await
            .problem(404, "session-not-found");
    }
    increment().await;
    assert_eq!(
        client.get("/v1/counters/stock").await.expect(200)["value"],
        100
    );
    member.stop().await;
}

/// A client that lost the response doesn't know whether its request was applied.
#[tokio::test]
async fn retried_request_applies_once_and_returns_same_response() {
    let member = RestMember::start().await;
    let client = member.client;
    let set = "/v1/configs/shop/prod";
    client
        .post(&format!("{set}/releases"), r#"{"changes":{}}"#)
        .await
        .expect(201);
    client.connect_fleet(set, &["web-1"]).await;
    let plan = r#"{"changes":{"a":1},"rollout":{}}"#;
    let requests = [
        ("/v1/sessions", r#"{"name":"worker"}"#),
        ("/v1/counters/stock/increments", r#"{"by":5}"#),
        ("/v1/ns/shop/counters/stock/increments", r#"{"by":5}"#),
        ("/v1/queues/jobs/messages", "work"),
        ("/v1/queues/jobs/claims", r#"{"ttl":"60s","wait":"10s"}"#),
        ("/v1/configs/shop/prod/releases", plan),
        ("/v1/configs/shop/prod/rollout/abort", ""),
    ];
    for (path, document) in requests {
        let first = post(client, path, path, document).await;
        assert!((200..300).contains(&first.status), "{path}: {first:?}");
        let revision = member.handle().revision();
        let again = post(client, path, path, document).await;
        assert_eq!(
            (first.status, &first.body),
            (again.status, &again.body),
            "{path}"
        );
        for header in ["location", "etag", "revision"] {
            assert_eq!(first.header(header), again.header(header), "{path}");
        }
        assert_eq!(
            member.handle().revision(),
            revision,
            "{path}: nothing was written"
        );
    }
    for document in [r#"{"by":6}"#, "{}"] {
        let path = "/v1/counters/stock/increments";
        post(client, path, path, document)
            .await
            .problem(422, "idempotency-key-reused");
    }
    assert_eq!(
        client.get("/v1/counters/stock").await.expect(200)["value"],
        5
    );
    member.stop().await;
}

/// Root can overwrite stored responses, and so can anyone else while authentication is disabled.
#[tokio::test]
async fn stored_response_is_rejected_when_it_does_not_match_the_request() {
    let member = RestMember::start().await;
    let client = member.client;
    let requests = [
        ("/v1/sessions", ""),
        ("/v1/counters/stock/increments", ""),
        ("/v1/queues/jobs/messages", "work"),
        ("/v1/queues/other/messages", "work"),
        ("/v1/queues/jobs/claims", r#"{"ttl":"60s"}"#),
        ("/v1/configs/shop/prod/releases", r#"{"changes":{"a":1}}"#),
    ];
    let mut kept: Vec<(String, Bytes)> = Vec::new();
    for (path, document) in requests {
        let first = post(client, path, path, document).await;
        assert!((200..300).contains(&first.status), "{path}: {first:?}");
        let records = client
            .get("/v1/kv?prefix=%2Fdefault%2F_requests%2F")
            .await
            .expect(200);
        let mut records = records["items"]
            .as_array()
            .expect("a list")
            .iter()
            .map(|item| item["key"].as_str().expect("a key").to_owned());
        let record = records
            .find(|record| kept.iter().all(|(known, _)| known != record))
            .expect("a new one");
        let value = client.get(&key_path(&record)).await.body;
        kept.push((record, value));
    }
    // The record's format byte, followed by the request fingerprint.
    let head = 1 + 16;
    for ((path, document), (record, own)) in requests.into_iter().zip(&kept) {
        for (_, other) in kept.iter().filter(|(other, _)| other != record) {
            let key = record.clone().into();
            let value = [&own[..head], &other[head..]].concat().into();
            let forged = model::PutRequest {
                key,
                value,
                ignore_lease: true,
                ..Default::default()
            };
            member
                .handle()
                .put(Identity::default(), forged)
                .await
                .expect("a put");
            post(client, path, path, document)
                .await
                .problem(422, "idempotency-key-reused");
        }
    }
    member.stop().await;
}

/// The client can't look up the session, because the session ID only appeared in the response that
/// was lost.
#[tokio::test]
async fn retried_claim_with_implicit_session_returns_current_state() {
    let member = RestMember::start().await;
    let client = member.client;
    for (path, document) in [
        ("/v1/locks/orders/claims", r#"{"ttl":"60s"}"#),
        (
            "/v1/rw-locks/catalog/claims",
            r#"{"ttl":"60s","mode":"shared"}"#,
        ),
        ("/v1/elections/shards/candidates", r#"{"ttl":"60s"}"#),
        ("/v1/groups/workers/members", r#"{"ttl":"60s","value":"a"}"#),
    ] {
        let made = post(client, path, path, document).await.expect(201);
        let found = post(client, path, path, document).await.expect(201);
        for part in ["session", "token", "ttl", "state"] {
            assert_eq!(made[part], found[part], "{path}");
        }
        post(client, path, path, &document.replace("60s", "61s"))
            .await
            .problem(422, "idempotency-key-reused");
        client
            .delete(&format!(
                "/v1/sessions/{}",
                made["session"].as_str().expect("a session")
            ))
            .await
            .expect(204);
        post(client, path, path, document)
            .await
            .problem(409, "claim-lost");
    }
    assert_eq!(
        client.get("/v1/sessions").await.expect(200)["items"],
        json!([]),
        "no repetition opened a session"
    );
    member.stop().await;
}

/// The retry must not report a released claim as held.
#[tokio::test]
async fn rejected_claim_can_be_retried_with_same_idempotency_key() {
    let member = RestMember::start().await;
    let client = member.client;
    let path = "/v1/locks/orders/claims";
    let holder = client
        .post(path, r#"{"ttl":"60s"}"#)
        .await
        .header("location")
        .to_owned();
    let document = r#"{"ttl":"60s","wait":"20ms"}"#;
    post(client, "mine", path, document)
        .await
        .problem(409, "lock-held");
    client.delete(&holder).await.expect(204);
    assert_eq!(
        post(client, "mine", path, document).await.expect(201)["state"],
        "held"
    );
    member.stop().await;
}

/// A write that was made under a lock remains valid, so its retry gets the stored response even if
/// another client now holds the lock. The exception is a retried claim, which is the only kind of
/// retry that may write, and therefore still needs the lock.
#[tokio::test]
async fn retry_returns_stored_response_after_lock_is_lost() {
    let member = RestMember::start().await;
    let client = member.client;
    let held = client
        .post("/v1/locks/orders/claims", r#"{"ttl":"60s"}"#)
        .await
        .expect(201);
    let session = held["session"].as_str().expect("a session");
    let guard = format!("\"orders\";token={}", held["token"]);
    let guarded = async |key: &str, path: &str, document: &'static str| {
        let headers = [
            ("content-type", "application/json"),
            ("idempotency-key", key),
            ("if-lock", &guard),
        ];
        client.call(Method::POST, path, &headers, document).await
    };
    let increment =
        async |key: &str| guarded(key, "/v1/counters/stock/increments", r#"{"by":5}"#).await;
    let claim = async || guarded("claim", "/v1/locks/stock/claims", r#"{"ttl":"60s"}"#).await;
    let claimed = claim().await;
    claimed.expect(201);
    let first = increment("a").await;
    assert_eq!(first.expect(200)["value"], 5);
    client
        .delete(&format!("/v1/sessions/{session}"))
        .await
        .expect(204);
    let revision = member.handle().revision();
    assert_eq!(increment("a").await.expect(200), first.json());
    increment("b").await.problem(412, "fencing-token-stale");
    let refused = claim().await.problem(412, "fencing-token-stale");
    assert_eq!(
        refused["detail"],
        "/v1/locks/orders is not held with the fencing token in If-Lock; nothing was written by this attempt"
    );
    assert_eq!(
        member.handle().revision(),
        revision,
        "nothing was written for any of them"
    );
    assert_eq!(
        client.get(claimed.header("location")).await.expect(200)["state"],
        "held"
    );
    member.stop().await;
}

#[tokio::test]
async fn error_responses_are_not_stored() {
    let member = RestMember::start().await;
    let client = member.client;
    let increment = r#"{"min":1,"by":0}"#;
    post(client, "a", "/v1/counters/stock/increments", increment)
        .await
        .problem(409, "counter-out-of-bounds");
    client
        .put("/v1/counters/stock", r#"{"value":3}"#)
        .await
        .expect(200);
    assert_eq!(
        post(client, "a", "/v1/counters/stock/increments", increment)
            .await
            .expect(200)["value"],
        3
    );
    for wrong in ["", "\"", "a\tb", &"k".repeat(256)] {
        post(client, wrong, "/v1/counters/stock/increments", "")
            .await
            .problem(400, "invalid-request");
    }
    member.stop().await;
}

/// A client that disconnected can still get the message that it took, but only until that delivery
/// ends.
#[tokio::test]
async fn take_retried_after_a_lost_response_returns_the_same_message() {
    let member = RestMember::start().await;
    let client = member.client;
    client
        .call(Method::POST, "/v1/queues/jobs/messages", &[], "work")
        .await
        .expect(201);
    let request = member.handle().for_request(RequestKey::new(
        "/default/_requests/".into(),
        "mine".to_owned(),
        [7; 16],
    ));
    let coordinator = member.coordinator().with_handle(request.clone());
    let take = || {
        let take = Take {
            messages: "/default/queues/jobs/".into(),
            holds: "/default/_meta/queues/jobs/holds/".into(),
            unhandled: "/default/_meta/queues/jobs/unhandled/".into(),
            consumer_attempts_max: None,
            dead: "/default/queues/jobs.dead/".into(),
            attempts_max: "/default/_meta/queues/jobs/max_attempts".into(),
            session: Session::New(request.leases().new_lease(300).expect("a lease")),
        };
        coordination::queue::take(&coordinator, Identity::default(), take, Duration::ZERO)
    };
    // The client disconnects after the command has been sent.
    assert!(futures::poll!(pin!(take())).is_pending());
    let taken = take().await.expect("a response").1;
    let TakeOutcome::Taken {
        message,
        hold,
        attempt: 1,
        ..
    } = taken
    else {
        panic!("{taken:?}")
    };
    let claim = format!(
        "/v1/queues/jobs/claims/{:016}.{}",
        message.create_revision.get(),
        hold.create_revision
    );
    client.delete(&claim).await.expect(204);
    assert_eq!(take().await.expect("a response").1, TakeOutcome::Over);
    member.stop().await;
}

/// A retry must not undo changes made since the original request.
#[tokio::test]
async fn retry_returns_original_response_despite_later_changes() {
    let member = RestMember::start().await;
    let client = member.client;
    let path = "/v1/configs/shop/prod/releases";
    let publish = |key: &'static str| post(client, key, path, r#"{"changes":{"a":1}}"#);
    let first = publish("release").await.expect(201);
    let later = r#"{"changes":{"a":2},"schema":{"properties":{"a":{"const":2}}}}"#;
    client.post(path, later).await.expect(201);
    publish("another").await.problem(422, "schema-violation");
    assert_eq!(publish("release").await.expect(201), first);
    assert_eq!(
        client.get("/v1/configs/shop/prod/values").await.expect(200)["a"],
        2
    );
    member.stop().await;
}

#[tokio::test]
async fn retried_take_gets_no_new_message_after_delivery_finishes() {
    let member = RestMember::start().await;
    let client = member.client;
    for text in ["one", "two"] {
        client
            .call(Method::POST, "/v1/queues/jobs/messages", &[], text)
            .await
            .expect(201);
    }
    let take = async || post(client, "a", "/v1/queues/jobs/claims", r#"{"ttl":"5m"}"#).await;
    let taken = take().await;
    client.delete(taken.header("location")).await.expect(204);
    take().await.problem(404, "claim-not-found");
    let queue = client.get("/v1/queues/jobs").await.expect(200);
    assert_eq!(
        (&queue["messages"], &queue["in_flight"]),
        (&json!(1), &json!(0))
    );
    member.stop().await;
}
