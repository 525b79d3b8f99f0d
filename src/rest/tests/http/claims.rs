//! Tests how claims are acquired, queued, handed over, released, and lost.

use http::Method;
use serde_json::{Value, json};

use crate::support::{Client, KEEP, RestMember, SUFFIX, TestResponse, joined};

const ORDERS: &str = "/v1/locks/orders";
const CLAIMS: &str = "/v1/locks/orders/claims";

async fn release(client: Client, path: &str, token: &str) -> TestResponse {
    client
        .call(Method::DELETE, path, &[("if-match", token)], "")
        .await
}

/// Opens a new session and returns the path for a claim in it.
async fn claim(client: Client) -> String {
    format!("{CLAIMS}/{}.{SUFFIX}", client.session().await)
}

#[tokio::test]
async fn one_request_opens_session_and_acquires_lock() {
    let member = RestMember::start().await;
    let client = member.client;
    let response = client
        .post(
            CLAIMS,
            r#"{"ttl":"30s","name":"billing-7","meta":{"pod":"a"}}"#,
        )
        .await;
    let claim = response.expect(201);
    let session = claim["session"].as_str().unwrap();
    assert_eq!(
        (&claim["lock"], &claim["state"]),
        (&"orders".into(), &"held".into())
    );
    assert_eq!(
        (&claim["ttl"], &claim["client_deadline_ms"]),
        (&"30s".into(), &20_000.into())
    );
    assert_eq!(
        claim["etcd_key"],
        format!("/default/locks/orders/{session}")
    );
    for absent in ["position", "holder"] {
        assert!(claim.get(absent).is_none(), "{absent}");
    }
    assert_eq!(response.header("location"), format!("{CLAIMS}/{session}"));
    assert_eq!(response.header("etag"), format!("\"{}\"", claim["token"]));
    assert_eq!(
        response.header("revision"),
        claim["token"].to_string(),
        "one step is one revision"
    );

    let again = client.get(response.header("location")).await.expect(200);
    assert_eq!(again["token"], claim["token"]);
    assert_eq!(again["id"], session);
    assert_eq!(again["meta"], json!({"pod": "a"}));

    let lock = client.get(ORDERS).await.expect(200);
    assert_eq!(lock["holder"]["session"], session);
    assert_eq!(lock["holder"]["name"], "billing-7");
    assert_eq!(lock["holder"]["meta"], json!({"pod": "a"}));
    assert_eq!(
        lock["holder"]["token"], claim["token"],
        "the response has both token and holder"
    );
    member.stop().await;
}

/// Briefly acquiring a lock 300 times must not leave 300 sessions behind.
#[tokio::test]
async fn implicit_session_closes_with_its_claim() {
    let member = RestMember::start().await;
    let client = member.client;
    let open = async || {
        client.get("/v1/sessions").await.expect(200)["items"]
            .as_array()
            .unwrap()
            .len()
    };
    let taken = client.post(CLAIMS, r#"{"ttl":"5m"}"#).await;
    let claim = taken.header("location").to_owned();
    let session = taken.expect(201)["session"].clone();
    client
        .put(
            &format!("/v1/kv/note?session={}", session.as_str().unwrap()),
            "mine",
        )
        .await
        .expect(201);
    client
        .post(CLAIMS, r#"{"ttl":"5m"}"#)
        .await
        .problem(409, "lock-held");
    client
        .post(CLAIMS, r#"{"ttl":"5m","wait":"20ms"}"#)
        .await
        .problem(409, "lock-held");
    assert_eq!(open().await, 1, "a refused claim leaves no session");
    client
        .delete(&format!("{claim}?force=true"))
        .await
        .expect(204);
    assert_eq!(open().await, 0);
    client
        .get("/v1/kv/note")
        .await
        .problem(404, "key-not-found");

    let own = format!("{CLAIMS}/{}.{SUFFIX}", client.session().await);
    client.put(&own, "").await.expect(201);
    client.delete(&own).await.expect(204);
    assert_eq!(open().await, 1, "a session that a client opened stays open");
    member.stop().await;
}

#[tokio::test]
async fn released_lock_passes_to_next_waiter() {
    let member = RestMember::start().await;
    let client = member.client;
    let first = claim(client).await;
    let second = claim(client).await;
    let held = client.put(&first, "").await.expect(201);
    let queued = client.put(&second, KEEP).await;
    assert_eq!(queued.header("retry-after"), "1");
    assert_eq!(
        (queued.header("location"), queued.header("etag")),
        (&*second, ""),
        "a waiting claim has no token"
    );
    let queued = queued.expect(202);
    assert_eq!(
        (&queued["state"], &queued["position"], queued.get("token")),
        (&"queued".into(), &1.into(), None)
    );
    assert_eq!(queued["holder"]["token"], held["token"]);

    let path = second.clone();
    let waiting = member
        .long_poll(async move { client.put(&path, r#"{"wait":"1m"}"#).await })
        .await;
    release(client, &first, "\"1\"")
        .await
        .problem(412, "fencing-token-stale");
    release(client, &first, &format!("\"{}\"", held["token"]))
        .await
        .expect(204);
    let granted = joined(waiting).await.expect(201);
    assert_eq!(granted["state"], "held");
    assert!(
        granted["token"].as_i64() > held["token"].as_i64(),
        "tokens rise with every change of the holder"
    );
    let holder = client.get(ORDERS).await.expect(200)["holder"].clone();
    assert_eq!(holder["token"], granted["token"]);
    assert!(
        holder["since"].is_string(),
        "the time of the hand-off, which no key has"
    );
    assert_eq!(
        client.put(&second, "").await.expect(200)["token"],
        granted["token"]
    );
    member.stop().await;
}

#[tokio::test]
async fn repeated_release_does_not_affect_newer_claim() {
    let member = RestMember::start().await;
    let client = member.client;
    let claim = claim(client).await;
    let first = client.put(&claim, "").await.expect(201);
    let tag = format!("\"{}\"", first["token"]);
    release(client, &claim, &tag).await.expect(204);
    release(client, &claim, &tag).await.expect(204);
    client.put(&claim, "").await.expect(201);
    release(client, &claim, &tag)
        .await
        .problem(412, "fencing-token-stale");
    assert_eq!(client.get(&claim).await.expect(200)["state"], "held");
    client.delete(&claim).await.expect(204);
    client.get(&claim).await.problem(404, "claim-not-found");
    member.stop().await;
}

#[tokio::test]
async fn failed_acquire_leaves_no_state_behind() {
    let member = RestMember::start().await;
    let client = member.client;
    let holder = client.put(&claim(client).await, "").await.expect(201);
    let other = claim(client).await;
    let revision = member.handle().revision();
    for response in [
        client.put(&other, "").await,
        client.post(CLAIMS, r#"{"ttl":"5s"}"#).await,
    ] {
        let problem = response.problem(409, "lock-held");
        assert_eq!(
            (&problem["holder"]["session"], &problem["retryable"]),
            (&holder["session"], &false.into())
        );
    }
    assert_eq!(member.handle().revision(), revision, "nothing was written");
    member.stop().await;
}

#[tokio::test]
async fn timed_out_wait_keeps_position_only_when_requested() {
    let member = RestMember::start().await;
    let client = member.client;
    client.put(&claim(client).await, "").await.expect(201);
    let mine = claim(client).await;
    let busy = client
        .put(&mine, r#"{"wait":"20ms"}"#)
        .await
        .problem(409, "lock-held");
    assert!(busy["holder"].is_object());
    client.until_waiting("orders", 0).await;
    client
        .put(&mine, r#"{"wait":"20ms","keep_position":true}"#)
        .await
        .expect(202);
    assert_eq!(client.get(&mine).await.expect(200)["position"], 1);
    assert_eq!(client.put(&mine, KEEP).await.expect(202)["position"], 1);
    client.put(&mine, "").await.problem(409, "lock-held");
    client.get(&mine).await.problem(404, "claim-not-found");
    member.stop().await;
}

/// A waiter must not get the lock just because the claim directly ahead of it has left.
#[tokio::test]
async fn waiter_acquires_lock_only_after_all_predecessors_leave() {
    let member = RestMember::start().await;
    let client = member.client;
    let claims = [
        claim(client).await,
        claim(client).await,
        claim(client).await,
    ];
    for (claim, status) in claims.iter().zip([201, 202, 202]) {
        client.put(claim, KEEP).await.expect(status);
    }
    let last = format!("{}?wait=1m", claims[2]);
    let waiting = member
        .long_poll(async move { client.get(&last).await })
        .await;
    client.delete(&claims[1]).await.expect(204);
    assert_eq!(client.get(&claims[2]).await.expect(200)["position"], 1);
    client.delete(&claims[0]).await.expect(204);
    assert_eq!(joined(waiting).await.expect(200)["state"], "held");
    member.stop().await;
}

#[tokio::test]
async fn disconnected_waiter_loses_its_place_unless_keep_position_is_set() {
    let member = RestMember::start().await;
    let client = member.client;
    client.put(&claim(client).await, "").await.expect(201);
    let waiting = tokio::spawn(async move {
        client
            .post(CLAIMS, r#"{"ttl":"5m","wait":"5m","keep_position":true}"#)
            .await
    });
    client.until_waiting("orders", 1).await;
    waiting.abort();
    client.until_waiting("orders", 0).await;
    let mine = claim(client).await;
    for (document, left) in [
        (r#"{"wait":"5m"}"#, 0),
        (r#"{"wait":"5m","keep_position":true}"#, 1),
    ] {
        let path = mine.clone();
        let waiting = tokio::spawn(async move { client.put(&path, document).await });
        client.until_waiting("orders", 1).await;
        waiting.abort();
        let _ = waiting.await;
        client.until_waiting("orders", left).await;
    }
    let path = mine.clone();
    let waiting = tokio::spawn(async move { client.put(&path, r#"{"wait":"5m"}"#).await });
    assert_eq!(client.get(&mine).await.expect(200)["state"], "queued");
    waiting.abort();
    let _ = waiting.await;
    assert_eq!(
        client.get(&mine).await.expect(200)["state"],
        "queued",
        "an earlier claim stays"
    );
    member.stop().await;
}

#[tokio::test]
async fn waiter_fails_immediately_when_its_session_closes() {
    let member = RestMember::start().await;
    let client = member.client;
    client.put(&claim(client).await, "").await.expect(201);
    let session = client.session().await;
    let path = format!("{CLAIMS}/{session}.{SUFFIX}");
    let waiting = tokio::spawn(async move { client.put(&path, r#"{"wait":"5m"}"#).await });
    client.until_waiting("orders", 1).await;
    client
        .delete(&format!("/v1/sessions/{session}"))
        .await
        .expect(204);
    joined(waiting).await.problem(409, "claim-lost");
    client
        .put(&format!("{CLAIMS}/{session}.{SUFFIX}"), "")
        .await
        .problem(404, "session-not-found");
    member.stop().await;
}

#[tokio::test]
async fn lock_wait_fails_on_member_shutdown() {
    let member = RestMember::start().await;
    let client = member.client;
    client.put(&claim(client).await, "").await.expect(201);
    let waiting =
        tokio::spawn(async move { client.post(CLAIMS, r#"{"ttl":"1m","wait":"5m"}"#).await });
    client.until_waiting("orders", 1).await;
    member.begin_shutdown();
    let stopped: Value = joined(waiting).await.problem(503, "not-ready");
    assert_eq!(stopped["retryable"], true);
    assert_eq!(stopped["outcome"], Value::Null, "the claim was withdrawn");
    member.stop().await;
}

#[tokio::test]
async fn responses_never_embed_json_too_deep_to_parse() {
    let member = RestMember::start().await;
    let client = member.client;
    let nested = |levels: usize| r#"{"a":"#.repeat(levels) + "1" + &"}".repeat(levels);
    let claim = |levels| format!(r#"{{"ttl":"5m","meta":{}}}"#, nested(levels));
    let rejected = client.post(CLAIMS, &claim(101)).await;
    rejected.problem(400, "invalid-request");
    client.post(CLAIMS, &claim(100)).await.expect(201);
    assert!(client.get(ORDERS).await.expect(200)["holder"]["meta"].is_object());

    for (levels, encoding) in [(100, "json"), (126, "utf8")] {
        client.put("/v1/kv/deep", &nested(levels)).await;
        let page = client.get("/v1/kv?prefix=deep&encoding=json").await;
        assert_eq!(page.expect(200)["items"][0]["encoding"], encoding);
    }
    member.stop().await;
}
