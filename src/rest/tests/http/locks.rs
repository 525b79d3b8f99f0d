//! Tests how lock state is reported and how lock names are handled.

use bytes::Bytes;
use http::Method;
use model::{Identity, LeaseId, PutRequest};
use serde_json::json;

use crate::support::{KEEP, RestMember, SUFFIX};

#[tokio::test]
async fn unclaimed_lock_is_reported_as_free() {
    let member = RestMember::start().await;
    let lock = member.client.get("/v1/locks/orders").await.expect(200);
    assert_eq!(lock["state"], "free");
    assert_eq!((&lock["waiting"], &lock["queue"]), (&0.into(), &json!([])));
    assert!(
        lock["holder"].is_null()
            && lock.get("holder").is_some()
            && lock.get("next_page_token").is_none()
    );
    assert_eq!(
        (&lock["namespace"], &lock["resource"]),
        (&"default".into(), &"/v1/locks/orders".into())
    );
    member.stop().await;
}

#[tokio::test]
async fn wait_queue_pages_form_consistent_snapshot() {
    let member = RestMember::start().await;
    let client = member.client;
    let mut sessions = Vec::new();
    for _ in 0..6 {
        let session = client.session().await;
        client
            .put(&format!("/v1/locks/orders/claims/{session}.{SUFFIX}"), KEEP)
            .await;
        sessions.push(session);
    }
    let (holder, waiters) = sessions.split_first().unwrap();
    let mut shown = Vec::new();
    let mut query = "limit=2".to_owned();
    loop {
        let page = client
            .get(&format!("/v1/locks/orders?{query}"))
            .await
            .expect(200);
        assert_eq!(
            (&page["holder"]["session"], &page["waiting"]),
            (&holder.as_str().into(), &5.into())
        );
        let queue = page["queue"].as_array().unwrap();
        assert!((1..=2).contains(&queue.len()));
        shown.extend(
            queue
                .iter()
                .map(|waiter| waiter["session"].as_str().unwrap().to_owned()),
        );
        // Every page is read at the same revision, so this change won't show up.
        client
            .delete(&format!("/v1/locks/orders/claims/{}.{SUFFIX}", shown[0]))
            .await
            .expect(204);
        let Some(token) = page["next_page_token"].as_str() else {
            break;
        };
        query = format!("limit=2&page_token={token}");
        for cut in 1..12 {
            let path = format!("/v1/locks/orders?{}", &query[..query.len() - cut]);
            client.get(&path).await.problem(400, "invalid-request");
        }
    }
    assert_eq!(shown, waiters);
    member.stop().await;
}

#[tokio::test]
async fn nested_lock_name_is_independent_of_parent() {
    let member = RestMember::start().await;
    let client = member.client;
    let claim = client
        .post("/v1/locks/a%2Fb/claims", r#"{"ttl":"1m"}"#)
        .await
        .expect(201);
    assert_eq!(claim["lock"], "a/b");
    client
        .post("/v1/locks/a/claims", r#"{"ttl":"1m"}"#)
        .await
        .expect(201);
    let lock = client.get("/v1/locks/a%2Fb").await.expect(200);
    assert_eq!(
        (&lock["holder"]["session"], &lock["name"]),
        (&claim["session"], &"a/b".into())
    );
    assert_eq!(lock["etcd_prefix"], "/default/locks/a%2Fb");
    member.stop().await;
}

#[tokio::test]
async fn locks_are_isolated_by_namespace() {
    let member = RestMember::start().await;
    let client = member.client;
    let response = client
        .post("/v1/ns/shop/locks/orders/claims", r#"{"ttl":"1m"}"#)
        .await;
    let claim = response.expect(201);
    let session = claim["session"].as_str().unwrap();
    assert_eq!(
        response.header("location"),
        format!("/v1/ns/shop/locks/orders/claims/{session}")
    );
    assert_eq!(claim["etcd_key"], format!("/shop/locks/orders/{session}"));
    assert_eq!(
        client.get("/v1/locks/orders").await.expect(200)["state"],
        "free"
    );
    assert_eq!(
        client.get("/v1/ns/default/locks/orders").await.expect(200)["state"],
        "free"
    );
    assert_eq!(
        client.get("/v1/ns/shop/sessions").await.expect(200)["items"][0]["id"],
        session
    );
    assert_eq!(
        client.get("/v1/sessions").await.expect(200)["items"],
        json!([])
    );
    member.stop().await;
}

/// We create the contender the way an etcd client would, as a key under the lock's prefix with a
/// lease and no value.
#[tokio::test]
async fn etcd_and_rest_contenders_share_wait_queue() {
    let member = RestMember::start().await;
    let client = member.client;
    let handle = member.handle();
    let (_, lease, _) = handle
        .leases()
        .grant(Identity::default(), LeaseId::NONE, 60)
        .await
        .unwrap();
    let key = Bytes::from(format!("/default/locks/job/{:x}", lease.get()));
    let put = PutRequest {
        key,
        lease,
        ..PutRequest::default()
    };
    let token = handle.put(Identity::default(), put).await.unwrap().revision;
    let path = "/v1/locks/job";
    let lock = client.get(path).await.expect(200);
    assert_eq!(lock["holder"]["session"], format!("{:x}", lease.get()));
    assert_eq!(lock["holder"]["token"], token.get());
    assert_eq!(
        (&lock["etcd_prefix"], &lock["resource"]),
        (&"/default/locks/job".into(), &path.into())
    );
    client
        .post(
            &format!("{path}/claims"),
            r#"{"ttl":"1m","keep_position":true}"#,
        )
        .await
        .expect(202);
    handle
        .leases()
        .revoke(Identity::default(), lease)
        .await
        .unwrap();
    let lock = client.get(path).await.expect(200);
    assert_eq!(
        (&lock["waiting"], &lock["state"]),
        (&0.into(), &"held".into())
    );
    // A raw prefix would refer to a different lock if it were treated as a name, so it's rejected.
    let rejected = client
        .get("/v1/locks/%2Fmy%2Fapp%2Flock")
        .await
        .problem(400, "invalid-request");
    assert!(
        rejected["detail"].as_str().unwrap().contains("/v3"),
        "{rejected}"
    );
    member.stop().await;
}

#[tokio::test]
async fn lock_list_pages_form_snapshot_sorted_by_name() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = client.session().await;
    let names = ["a", "a!", "a/b", "a0", "b"];
    for name in names {
        client
            .put(
                &format!(
                    "/v1/locks/{}/claims/{session}.{SUFFIX}",
                    name.replace('/', "%2F")
                ),
                "",
            )
            .await
            .expect(201);
    }
    let waiting = client.session().await;
    client
        .put(&format!("/v1/locks/a/claims/{waiting}.{SUFFIX}"), KEEP)
        .await
        .expect(202);
    let mut found = Vec::new();
    let mut query = "prefix=a&limit=2".to_owned();
    loop {
        let page = client.get(&format!("/v1/locks?{query}")).await.expect(200);
        for item in page["items"].as_array().unwrap() {
            assert_eq!(item["holder"]["session"], session.as_str());
            assert_eq!(item["waiting"], if item["name"] == "a" { 1 } else { 0 });
            assert!(
                item.get("queue").is_none() && item["holder"].get("expires_in").is_none(),
                "{item}"
            );
            found.push(item["name"].as_str().unwrap().to_owned());
        }
        // Every page is read at the same revision, so this change won't show up.
        client
            .delete(&format!("/v1/locks/a0/claims/{session}.{SUFFIX}"))
            .await
            .expect(204);
        let Some(token) = page["next_page_token"].as_str() else {
            break;
        };
        query = format!("prefix=a&limit=2&page_token={token}");
    }
    found.sort();
    assert_eq!(found, names[..4]);
    let rest = client.get("/v1/locks").await.expect(200)["items"]
        .as_array()
        .unwrap()
        .len();
    assert_eq!(rest, 4);

    client
        .put("/v1/semaphores/idle", r#"{"limit":2}"#)
        .await
        .expect(201);
    let semaphore = client.get("/v1/semaphores").await.expect(200)["items"][0].clone();
    assert_eq!(
        (&semaphore["name"], &semaphore["resource"]),
        (&"idle".into(), &"/v1/semaphores/idle".into())
    );
    assert_eq!(
        (&semaphore["limit"], &semaphore["holding"]),
        (&2.into(), &0.into())
    );
    client
        .put(
            &format!("/v1/rw-locks/catalog/claims/{session}.{SUFFIX}"),
            "",
        )
        .await
        .expect(201);
    let page = client.get("/v1/rw-locks").await.expect(200);
    assert_eq!(
        (
            &page["items"][0]["name"],
            page["items"].as_array().unwrap().len()
        ),
        (&"catalog".into(), 1)
    );
    client
        .get("/v1/ns/-/locks")
        .await
        .problem(400, "invalid-request");
    member.stop().await;
}

#[tokio::test]
async fn lock_stream_reports_holder_and_queue_changes() {
    let member = RestMember::start().await;
    let client = member.client;
    let mut events = client
        .events(Method::GET, "/v1/locks/orders/events", &[])
        .await;
    events.expect("free").await;
    assert_eq!(events.expect("queue").await.data["waiting"], 0);
    let first = client.session().await;
    let second = client.session().await;
    let claim = |session: &str| format!("/v1/locks/orders/claims/{session}.{SUFFIX}");
    client.put(&claim(&first), "").await.expect(201);
    let held = events.expect("held").await;
    assert_eq!(held.data["holder"]["session"], first.as_str());
    client.put(&claim(&second), KEEP).await.expect(202);
    let queue = events.expect("queue").await.data["queue"].clone();
    assert_eq!(
        (&queue[0]["session"], queue[0].get("token")),
        (&second.as_str().into(), None)
    );
    client.delete(&claim(&first)).await.expect(204);
    assert_eq!(
        events.expect("held").await.data["holder"]["session"],
        second.as_str()
    );
    assert_eq!(events.expect("queue").await.data["waiting"], 0);
    client.delete(&claim(&second)).await.expect(204);
    let free = events.expect("free").await;

    let mut again = client
        .events(
            Method::GET,
            &format!("/v1/locks/orders/events?cursor={}", held.id),
            &[],
        )
        .await;
    assert_eq!(
        again.expect("queue").await.data["waiting"],
        1,
        "the changes after the cursor, each once"
    );
    for expected in ["held", "queue"] {
        again.expect(expected).await;
    }
    assert_eq!(again.expect("free").await.id, free.id);
    member.stop().await;
}

#[tokio::test]
async fn lock_stream_preserves_order_of_truncated_queue() {
    let member = RestMember::start().await;
    let client = member.client;
    let handle = member.handle();
    // Make older keys sort later in byte order.
    let key = |nth: usize| Bytes::from(format!("/default/locks/long/{:x}", 0xfff - nth));
    for nth in 0..130 {
        handle
            .put(
                Identity::default(),
                PutRequest {
                    key: key(nth),
                    ..PutRequest::default()
                },
            )
            .await
            .unwrap();
    }
    let mut events = client
        .events(Method::GET, "/v1/locks/long/events", &[])
        .await;
    for nth in 0..5 {
        let session = |nth: usize| format!("{:x}", 0xfff - nth);
        let holder = events.expect("held").await.data["holder"]["session"].clone();
        assert!(
            holder.as_str().unwrap().ends_with(&session(nth)),
            "{holder}"
        );
        let queue = events.expect("queue").await.data;
        assert_eq!(
            (&queue["waiting"], queue["queue"].as_array().unwrap().len()),
            (&json!(129 - nth), 100)
        );
        assert!(
            queue["queue"][99]["session"]
                .as_str()
                .unwrap()
                .ends_with(&session(nth + 100)),
            "{queue}"
        );
        let first = model::DeleteRequest {
            range: model::KeyRange::Single(key(nth)),
            prev_kv: false,
        };
        handle.delete(Identity::default(), first).await.unwrap();
    }
    member.stop().await;
}

#[tokio::test]
async fn claim_meta_keeps_its_digits_or_is_rejected() {
    let member = RestMember::start().await;
    let claim = async |number: &str| {
        let body = format!(r#"{{"ttl":"5m","meta":{{"id":{number}}}}}"#);
        member.client.post("/v1/locks/meta/claims", &body).await
    };
    let rejected = claim("12345678901234567890123").await;
    assert_eq!(rejected.problem(400, "invalid-request")["column"], 26);
    claim("0.10000000000000001").await.expect(201);
    member.stop().await;
}
