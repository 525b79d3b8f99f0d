//! Tests what happens to a session's claims when a client closes a stream that it opened with
//! `Quorate-On-Close`.

use http::Method;
use model::{DeleteRequest, Identity, KeyRange, PutRequest};
use serde_json::Value;
use testkit::Poller;

use crate::support::{Client, Events, KEEP, RestMember, SUFFIX, log_in, secured};

const WITHDRAW: &[(&str, &str)] = &[("quorate-on-close", "withdraw-queued")];
const SHARED: &str = r#"{"keep_position":true,"mode":"shared"}"#;
const EXCLUSIVE: &str = r#"{"keep_position":true,"mode":"exclusive"}"#;
const TWO_PERMITS: &str = r#"{"keep_position":true,"permits":2}"#;

async fn subscribe(client: Client, session: &str, headers: &[(&str, &str)]) -> Events {
    let path = format!("/v1/sessions/{session}/events");
    let mut events = client.events(Method::GET, &path, headers).await;
    events.expect("session").await;
    events
}

async fn claim(client: Client, claims: &str, session: &str, body: &str, status: u16) {
    let path = format!("/v1/{claims}/{session}.{SUFFIX}");
    client.put(&path, body).await.expect(status);
}

async fn claims_of(client: Client, session: &str) -> Vec<Value> {
    let shown = client.get(&format!("/v1/sessions/{session}")).await;
    let claims = shown.expect(200)["claims"].take();
    serde_json::from_value(claims).expect("a list")
}

async fn until_claims_at_most(client: Client, session: &str, count: usize) {
    let poller = Poller::start();
    while claims_of(client, session).await.len() > count {
        poller.wait("the queued claims are withdrawn").await;
    }
}

/// Closes a new stream that has a waiting claim, and waits until the member has withdrawn that
/// claim, which shows that it has dealt with the stream.
async fn disconnect(client: Client, session: &str) {
    let lock = format!("locks/{session}/claims");
    claim(client, &lock, &client.session().await, "", 201).await;
    let before = claims_of(client, session).await.len();
    claim(client, &lock, session, KEEP, 202).await;
    drop(subscribe(client, session, WITHDRAW).await);
    until_claims_at_most(client, session, before).await;
}

#[tokio::test]
async fn closing_the_stream_withdraws_every_kind_of_queued_claim() {
    let member = RestMember::start().await;
    let client = member.client;
    let (holder, waiter) = (client.session().await, client.session().await);
    let limit = client.put("/v1/semaphores/a", r#"{"limit":3}"#).await;
    limit.expect(201);
    let mut events = subscribe(client, &waiter, WITHDRAW).await;
    for (claims, held, queued) in [
        ("locks/a/claims", KEEP, KEEP),
        ("rw-locks/a/claims", SHARED, EXCLUSIVE),
        ("rw-locks/b/claims", EXCLUSIVE, SHARED),
        ("semaphores/a/claims", TWO_PERMITS, TWO_PERMITS),
        ("elections/a/candidates", KEEP, KEEP),
    ] {
        claim(client, claims, &holder, held, 201).await;
        claim(client, claims, &waiter, queued, 202).await;
        events.expect("queued").await;
    }
    drop(events);
    until_claims_at_most(client, &waiter, 0).await;
    assert_eq!(claims_of(client, &holder).await.len(), 5);
    member.stop().await;
}

#[tokio::test]
async fn closing_the_stream_keeps_every_kind_of_held_claim() {
    let member = RestMember::start().await;
    let client = member.client;
    let (first, second) = (client.session().await, client.session().await);
    claim(client, "locks/a/claims", &second, KEEP, 201).await;
    for session in [&first, &second] {
        claim(client, "rw-locks/a/claims", session, SHARED, 201).await;
    }
    for name in ["intact", "lowered", "overwritten", "deleted", "recreated"] {
        let path = format!("/v1/semaphores/{name}");
        client.put(&path, r#"{"limit":2}"#).await.expect(201);
        for session in [&first, &second] {
            let claims = format!("semaphores/{name}/claims");
            claim(client, &claims, session, KEEP, 201).await;
        }
    }
    let lower = async |name: &str| {
        let path = format!("/v1/semaphores/{name}");
        client.put(&path, r#"{"limit":1}"#).await
    };
    lower("lowered").await.expect(200);
    let put = PutRequest {
        key: "/default/_meta/semaphores/overwritten".into(),
        value: r#"{"limit":1}"#.into(),
        ..PutRequest::default()
    };
    let overwritten = member.handle().put(Identity::default(), put).await;
    overwritten.expect("a put");
    for name in ["deleted", "recreated"] {
        let request = DeleteRequest {
            range: KeyRange::Single(format!("/default/_meta/semaphores/{name}").into()),
            prev_kv: false,
        };
        let deleted = member.handle().delete(Identity::default(), request).await;
        assert_eq!(deleted.expect("a delete").deleted, 1);
    }
    lower("recreated").await.expect(201);
    let before = claims_of(client, &second).await;
    disconnect(client, &second).await;
    assert_eq!(claims_of(client, &second).await, before);
    member.stop().await;
}

#[tokio::test]
async fn closing_the_stream_withdraws_waiter_after_semaphore_is_resized() {
    let member = RestMember::start().await;
    let client = member.client;
    let (holder, waiter) = (client.session().await, client.session().await);
    let mut events = subscribe(client, &waiter, WITHDRAW).await;
    for (name, limits) in [
        ("raised", &[3][..]),
        ("lowered", &[1]),
        ("both", &[3, 0, 2]),
    ] {
        let (path, claims) = (
            format!("/v1/semaphores/{name}"),
            format!("semaphores/{name}/claims"),
        );
        client.put(&path, r#"{"limit":2}"#).await.expect(201);
        claim(client, &claims, &holder, TWO_PERMITS, 201).await;
        claim(client, &claims, &waiter, TWO_PERMITS, 202).await;
        events.expect("queued").await;
        for limit in limits {
            let body = format!(r#"{{"limit":{limit}}}"#);
            client.put(&path, &body).await.expect(200);
        }
    }
    drop(events);
    until_claims_at_most(client, &waiter, 0).await;
    assert_eq!(claims_of(client, &holder).await.len(), 3);
    member.stop().await;
}

#[tokio::test]
async fn closing_a_stream_without_the_header_changes_nothing() {
    let member = RestMember::start().await;
    let client = member.client;
    let (holder, waiter) = (client.session().await, client.session().await);
    claim(client, "locks/a/claims", &holder, KEEP, 201).await;
    claim(client, "locks/a/claims", &waiter, KEEP, 202).await;
    drop(subscribe(client, &waiter, &[]).await);
    disconnect(client, &holder).await;
    assert_eq!(claims_of(client, &waiter).await.len(), 1);
    member.stop().await;
}

#[tokio::test]
async fn waiter_keeps_its_place_if_the_member_ends_the_stream() {
    let member = RestMember::start().await;
    let client = member.client;
    let (holder, waiter) = (client.session().await, client.session().await);
    claim(client, "locks/a/claims", &holder, KEEP, 201).await;
    claim(client, "locks/a/claims", &waiter, KEEP, 202).await;
    let mut events = subscribe(client, &waiter, WITHDRAW).await;
    let handle = member.handle();
    let revision = handle.revision();
    member.begin_shutdown();
    events.expect("goaway").await;
    assert!(events.is_over().await);
    drop(events);
    // A withdrawal would have been proposed when the stream ended, so it would precede this write.
    let put = PutRequest {
        key: "later".into(),
        ..PutRequest::default()
    };
    handle.put(Identity::default(), put).await.expect("a put");
    assert_eq!(handle.revision().get(), revision.get() + 1);
    member.stop().await;
}

#[tokio::test]
async fn header_is_rejected_with_another_value_or_for_anothers_session() {
    let member = secured(None).await;
    let client = member.client;
    let (owner, reader) = (
        log_in(&member, "svc").await,
        log_in(&member, "reader").await,
    );
    let json = ("content-type", "application/json");
    let headers = [("authorization", owner.as_str()), json];
    let opened = client.call(Method::POST, "/v1/sessions", &headers, r#"{"ttl":"60s"}"#);
    let session = opened.await.expect(201)["id"].take();
    let path = format!("/v1/sessions/{}/events", session.as_str().expect("an ID"));
    for (token, value, status, code) in [
        (&owner, "release", 400, "invalid-request"),
        (&reader, "withdraw-queued", 403, "permission-denied"),
    ] {
        let headers = [
            ("authorization", token.as_str()),
            ("quorate-on-close", value),
        ];
        let response = client.call(Method::GET, &path, &headers, "").await;
        response.problem(status, code);
    }
    member.stop().await;
}
