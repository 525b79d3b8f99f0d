//! Tests the events that a session's stream sends when a claim changes and when the session closes
//! or expires.

use http::Method;
use model::{DeleteRequest, Identity, KeyRange, PutRequest};
use serde_json::{Value, json};

use crate::support::{Client, Events, KEEP, RestMember, SUFFIX};

async fn subscribe(client: Client, session: &str) -> Events {
    client
        .events(Method::GET, &format!("/v1/sessions/{session}/events"), &[])
        .await
}

/// Converts a claim that has no fencing token to the form used in the session's document and
/// events.
fn summary(claim: &Value, state: &str) -> Value {
    json!({
        "id": claim["id"],
        "resource": claim["resource"],
        "create_revision": claim["create_revision"],
        "state": state
    })
}

async fn open(client: Client, document: &str) -> String {
    let opened = client.post("/v1/sessions", document).await.expect(201);
    opened["id"].as_str().expect("a text").to_owned()
}

#[tokio::test]
async fn claims_in_session_stream_count_toward_user_memory_limit() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = member.client.session().await;
    let all = member
        .handle()
        .reserve_watched(
            &Identity::default(),
            b"default",
            admission::WATCHED_BYTES_MAX + 1,
        )
        .expect("the first reservation");
    let mut events = subscribe(client, &session).await;
    events.expect("session").await;
    // The last claim pushes the stream past the amount of memory it may use without a reservation.
    for lock in 0..15 {
        client
            .put(&format!("/v1/locks/{lock}/claims/{session}.{SUFFIX}"), "")
            .await
            .expect(201);
        events.expect("granted").await;
    }
    assert!(events.is_over().await);
    assert_eq!(
        client
            .get(&format!("/v1/sessions/{session}/events"))
            .await
            .status,
        429
    );
    drop(all);
    subscribe(client, &session).await.expect("session").await;
    member.stop().await;
}

#[tokio::test]
#[ignore = "slow: fills a session with claims"]
async fn session_lists_all_its_claims_even_when_it_holds_the_maximum_number() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = open(member.client, r#"{"ttl":"600s"}"#).await;
    let lease = model::LeaseId::new(i64::from_str_radix(&session, 16).expect("an id"));
    for part in 0..50 {
        let key = |number| format!("/default/locks/{part}.{number}/{session}").into();
        let put = |number| {
            model::Op::Put(PutRequest {
                key: key(number),
                lease,
                ..PutRequest::default()
            })
        };
        let txn = model::TxnRequest {
            success: (0..100).map(put).collect(),
            ..model::TxnRequest::default()
        };
        member
            .handle()
            .txn(Identity::default(), txn)
            .await
            .expect("claims");
    }
    let shown = client
        .get(&format!("/v1/sessions/{session}"))
        .await
        .expect(200);
    let watched = subscribe(client, &session)
        .await
        .expect("session")
        .await
        .data;
    assert_eq!(
        [shown, watched].map(|state| state["claims"].as_array().map(Vec::len)),
        [Some(5000); 2]
    );
    member.stop().await;
}

#[tokio::test]
#[ignore = "slow: fills a wait queue beyond its limit"]
async fn stream_marks_claim_unknown_if_its_queue_is_too_long_but_tracks_others() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = open(client, r#"{"ttl":"600s"}"#).await;
    let repeated = format!("/v1/locks/long/claims/{SUFFIX}{SUFFIX}");
    let held = client.put(&repeated, r#"{"ttl":"600s"}"#).await.expect(201);
    let holder = held["session"].as_str().unwrap();
    let second = open(client, r#"{"ttl":"600s"}"#).await;
    client
        .put(&format!("/v1/locks/long/claims/{second}.{SUFFIX}"), KEEP)
        .await
        .expect(202);
    let queued = client
        .put(&format!("/v1/locks/long/claims/{session}.{SUFFIX}"), KEEP)
        .await
        .expect(202);
    let mut events = subscribe(client, &session).await;
    events.expect("session").await;
    // Each KiB of a queued key counts as an extra key.
    let handle = member.handle();
    for number in 0..200 {
        let key = format!("/default/locks/long/x{number}").into();
        let value = vec![0; 1_400_000].into();
        handle
            .put(
                Identity::default(),
                PutRequest {
                    key,
                    value,
                    ..PutRequest::default()
                },
            )
            .await
            .expect("a put");
    }
    let unknown = |claim: &Value| summary(claim, "unknown");
    assert_eq!(events.expect("unknown").await.data, unknown(&queued));
    assert_eq!(
        client
            .get(&format!("/v1/sessions/{session}"))
            .await
            .expect(200)["claims"],
        json!([unknown(&queued)])
    );
    // We can tell who is first in line without reading the queue.
    client.put(&repeated, r#"{"ttl":"600s"}"#).await.expect(200);
    let mut expected = summary(&held, "held");
    expected["token"] = held["token"].clone();
    let mut of_holder = subscribe(client, holder).await;
    assert_eq!(
        of_holder.expect("session").await.data["claims"],
        json!([expected])
    );
    let range = KeyRange::Single(held["etcd_key"].as_str().unwrap().to_owned().into());
    handle
        .delete(
            Identity::default(),
            DeleteRequest {
                range,
                prev_kv: false,
            },
        )
        .await
        .expect("a delete");
    assert_eq!(of_holder.expect("lost").await.data["token"], held["token"]);
    client
        .put(&format!("/v1/locks/short/claims/{session}.{SUFFIX}"), "")
        .await
        .expect(201);
    assert_eq!(
        events.expect("granted").await.data["resource"],
        "/v1/locks/short"
    );

    let range = KeyRange::prefix("/default/locks/long/x".into());
    handle
        .delete(
            Identity::default(),
            DeleteRequest {
                range,
                prev_kv: false,
            },
        )
        .await
        .expect("a delete");
    assert_eq!(
        events.expect("queued").await.data["resource"],
        "/v1/locks/long"
    );
    client
        .delete(&format!("/v1/locks/long/claims/{second}.{SUFFIX}"))
        .await
        .expect(204);
    assert_eq!(
        events.expect("granted").await.data["resource"],
        "/v1/locks/long"
    );
    member.stop().await;
}

#[tokio::test]
async fn session_stream_reports_all_claims() {
    let member = RestMember::start().await;
    let client = member.client;
    let mine = open(client, r#"{"ttl":"60s"}"#).await;
    let other = client.session().await;
    let first = client
        .put(&format!("/v1/locks/first/claims/{mine}.{SUFFIX}"), "")
        .await
        .expect(201);
    let mut events = subscribe(client, &mine).await;
    let session = events.expect("session").await.data;
    let mut known = json!([summary(&first, "held")]);
    known[0]["token"] = first["token"].clone();
    assert_eq!(
        (&session["id"], &session["claims"]),
        (&mine.as_str().into(), &known)
    );

    client
        .put(&format!("/v1/locks/orders/claims/{other}.{SUFFIX}"), "")
        .await
        .expect(201);
    let queued = client
        .put(&format!("/v1/locks/orders/claims/{mine}.{SUFFIX}"), KEEP)
        .await
        .expect(202);
    let event = events.expect("queued").await.data;
    assert_eq!(event, summary(&queued, "queued"));
    client
        .delete(&format!("/v1/locks/orders/claims/{other}.{SUFFIX}"))
        .await
        .expect(204);
    let granted = events.expect("granted").await.data;
    let holder = client.get("/v1/locks/orders").await.expect(200)["holder"].clone();
    assert_eq!(
        (&granted["resource"], &granted["token"]),
        (&"/v1/locks/orders".into(), &holder["token"])
    );

    let claim = format!("/v1/locks/orders/claims/{mine}.{SUFFIX}");
    client
        .delete(&format!("{claim}?force=true"))
        .await
        .expect(204);
    let lost = events.expect("lost").await.data;
    assert_eq!(
        (&lost["resource"], &lost["reason"]),
        (&"/v1/locks/orders".into(), &"broken".into())
    );

    let shared = format!("/v1/rw-locks/catalog/claims/{mine}.{SUFFIX}");
    client.put(&shared, "").await.expect(201);
    assert_eq!(
        events.expect("granted").await.data["resource"],
        "/v1/rw-locks/catalog",
        "once, not for each key"
    );
    client.delete(&shared).await.expect(204);
    assert_eq!(events.expect("lost").await.data["reason"], "released");

    let resource = "/v1/elections/shards";
    client
        .put(&format!("{resource}/candidates/{other}.{SUFFIX}"), "")
        .await
        .expect(201);
    client
        .put(&format!("{resource}/candidates/{mine}.{SUFFIX}"), KEEP)
        .await
        .expect(202);
    assert_eq!(events.expect("queued").await.data["resource"], resource);
    client
        .delete(&format!("{resource}/candidates/{other}.{SUFFIX}"))
        .await
        .expect(204);
    let leads = events.expect("granted").await.data;
    assert_eq!(
        leads["token"],
        client.get(resource).await.expect(200)["leader"]["token"],
        "{resource}"
    );

    let shown = client
        .get(&format!("/v1/sessions/{mine}"))
        .await
        .expect(200);
    assert_eq!(
        shown["claims"].as_array().expect("a list").len(),
        2,
        "{shown}"
    );
    client
        .delete(&format!("/v1/sessions/{mine}"))
        .await
        .expect(204);
    for _ in 0..2 {
        assert_eq!(events.expect("lost").await.data["reason"], "session-ended");
    }
    events.expect("ended").await;
    assert!(events.is_over().await);
    member.stop().await;
}

async fn delete_key(member: &RestMember, key: String) {
    let delete = DeleteRequest {
        range: KeyRange::Single(key.into()),
        prev_kv: false,
    };
    member
        .handle()
        .delete(Identity::cluster(), delete)
        .await
        .expect("a deletion");
}

#[tokio::test]
async fn rw_lock_is_lost_when_any_key_is_deleted() {
    let member = RestMember::start().await;
    let client = member.client;
    for (base, folder) in [
        ("/v1", "/default/_meta/rw-locks/file"),
        ("/v1/ns/pay", "/pay/rw-locks/file/read"),
    ] {
        let opened = client
            .post(&format!("{base}/sessions"), r#"{"ttl":"60s"}"#)
            .await
            .expect(201);
        let mine = opened["id"].as_str().expect("a text");
        let mut events = client
            .events(Method::GET, &format!("{base}/sessions/{mine}/events"), &[])
            .await;
        events.expect("session").await;
        let lock = format!("{base}/rw-locks/file");
        let claim = format!("{lock}/claims/{mine}.{SUFFIX}");
        client.put(&claim, r#"{"mode":"shared"}"#).await.expect(201);
        events.expect("granted").await;
        // The retry rewrites the record without emitting an event, so the next event is for a
        // different lock.
        client.put(&claim, r#"{"mode":"shared"}"#).await.expect(200);
        let next = format!("{base}/locks/next");
        client
            .put(&format!("{next}/claims/{mine}.{SUFFIX}"), "")
            .await
            .expect(201);
        assert_eq!(events.expect("granted").await.data["resource"], next);
        delete_key(&member, format!("{folder}/{mine}.{SUFFIX}")).await;
        assert_eq!(events.expect("lost").await.data["resource"], lock);
    }
    member.stop().await;
}

/// A dead client's connection can appear to be open for a long time.
#[tokio::test]
async fn open_stream_does_not_keep_session_alive() {
    let member = RestMember::start().await;
    let session = open(member.client, r#"{"ttl":"2s"}"#).await;
    let mut events = subscribe(member.client, &session).await;
    events.expect("session").await;
    events.expect("ended").await;
    assert!(events.is_over().await);
    member.stop().await;
}

/// The heartbeat lets a client detect a dead stream in time.
#[tokio::test]
async fn stream_sends_heartbeat_within_session_ttl() {
    let member = RestMember::start().await;
    let session = open(member.client, r#"{"ttl":"3s"}"#).await;
    let path = format!("/v1/sessions/{session}/events");
    let mut lines = member
        .client
        .events(Method::GET, &path, &[("accept", "application/x-ndjson")])
        .await;
    assert!(lines.line().await.contains(r#""event":"session""#));
    assert_eq!(lines.line().await, "", "before the session ends");
    member.stop().await;
}

#[tokio::test]
async fn heartbeat_interval_shrinks_when_ttl_is_lowered() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = format!("/v1/sessions/{}", client.session().await);
    let accept = [("accept", "application/x-ndjson")];
    let mut lines = client
        .events(Method::GET, &format!("{session}/events"), &accept)
        .await;
    assert!(lines.line().await.contains(r#""event":"session""#));
    client
        .delete(&format!("{session}?after=3s"))
        .await
        .expect(204);
    assert_eq!(lines.line().await, "", "before the session ends");
    member.stop().await;
}
