//! Tests locks that can have several holders: read-write locks and semaphores.

use http::Method;

use crate::support::{Client, KEEP, RestMember, SUFFIX, joined};

/// The request body for a reader that keeps its position in the wait queue.
const WAITING_READER: &str = r#"{"mode":"shared","keep_position":true}"#;

/// Opens a new session and returns the path for that session's claim on `resource`.
async fn claim_path(client: Client, resource: &str) -> String {
    format!("/v1/{resource}/claims/{}.{SUFFIX}", client.session().await)
}

#[tokio::test]
async fn readers_share_lock_and_writer_is_exclusive() {
    let member = RestMember::start().await;
    let client = member.client;
    let a = claim_path(client, "rw-locks/catalog").await;
    let b = claim_path(client, "rw-locks/catalog").await;
    let writer = claim_path(client, "rw-locks/catalog").await;
    let late = claim_path(client, "rw-locks/catalog").await;
    let shared = r#"{"mode":"shared"}"#;
    let first = client.put(&a, shared).await.expect(201);
    assert_eq!(
        (&first["mode"], &first["lock"]),
        (&"shared".into(), &"catalog".into())
    );
    assert!(
        first["etcd_key"]
            .as_str()
            .unwrap()
            .starts_with("/default/rw-locks/catalog/read/")
    );
    client.put(&b, shared).await.expect(201);
    assert_eq!(client.put(&writer, KEEP).await.expect(202)["position"], 2);
    client.put(&late, WAITING_READER).await.expect(202);
    let lock = client.get("/v1/rw-locks/catalog").await.expect(200);
    assert_eq!((&lock["holding"], &lock["waiting"]), (&2.into(), &2.into()));
    let modes = |field: &str| -> Vec<_> {
        lock[field]
            .as_array()
            .unwrap()
            .iter()
            .map(|claim| claim["mode"].clone())
            .collect()
    };
    assert_eq!(
        (modes("holders"), modes("queue")),
        (
            vec!["shared".into(); 2],
            vec!["exclusive".into(), "shared".into()]
        )
    );
    client
        .put(&a, r#"{"mode":"exclusive"}"#)
        .await
        .problem(409, "claim-conflict");

    let waiting = writer.clone();
    let waiting = member
        .long_poll(async move { client.put(&waiting, r#"{"wait":"1m"}"#).await })
        .await;
    client.delete(&a).await.expect(204);
    assert_eq!(client.get(&writer).await.expect(200)["position"], 1);
    client.delete(&b).await.expect(204);
    assert_eq!(joined(waiting).await.expect(201)["state"], "held");
    assert_eq!(client.get(&late).await.expect(200)["state"], "queued");
    member.stop().await;
}

#[tokio::test]
async fn waiter_above_lowered_limit_is_not_reported_as_holder() {
    let member = RestMember::start().await;
    let client = member.client;
    let gpu = "/v1/semaphores/gpu";
    let holder = claim_path(client, "semaphores/gpu").await;
    let large = claim_path(client, "semaphores/gpu").await;
    let small = claim_path(client, "semaphores/gpu").await;
    client.put(gpu, r#"{"limit":2}"#).await.expect(201);
    let held = client.put(&holder, "").await.expect(201);
    let two = r#"{"permits":2,"keep_position":true}"#;
    client.put(&large, two).await.expect(202);
    client.put(gpu, r#"{"limit":1}"#).await.expect(200);
    let rejected = client.put(&small, "").await.problem(409, "lock-held");
    assert_eq!(rejected["holder"]["token"], held["token"]);

    client.delete(&holder).await.expect(204);
    for request in ["", r#"{"wait":"10ms"}"#] {
        let rejected = client.put(&small, request).await.problem(409, "lock-held");
        assert!(rejected["holder"].is_null(), "{rejected}");
        assert_eq!(rejected["detail"], "gpu is not available");
    }
    assert!(client.put(&small, KEEP).await.expect(202)["holder"].is_null());
    assert!(client.get(&small).await.expect(200)["holder"].is_null());
    member.stop().await;
}

#[tokio::test]
async fn conditional_put_does_not_overwrite_existing_semaphore_limit() {
    let member = RestMember::start().await;
    let client = member.client;
    let gpu = "/v1/semaphores/gpu";
    let put = async |tag: &str, body: &'static str| {
        let headers = [("content-type", "application/json"), ("if-none-match", tag)];
        client.call(Method::PUT, gpu, &headers, body).await
    };
    put("*", r#"{"limit":0}"#).await.expect(201);
    put("*", r#"{"limit":4}"#)
        .await
        .problem(412, "version-conflict");
    put(r#""7""#, r#"{"limit":4}"#)
        .await
        .problem(400, "invalid-request");
    assert_eq!(client.get(gpu).await.expect(200)["limit"], 0);
    member.stop().await;
}

#[tokio::test]
async fn declared_limit_applies_unless_overridden() {
    let member = RestMember::start().await;
    let client = member.client;
    let gpu = "/v1/semaphores/gpu";
    let limits = |state: serde_json::Value| {
        ["limit", "declared_limit", "override_limit"].map(|field| state[field].as_u64())
    };
    client.put(gpu, r#"{"declared_limit":4}"#).await.expect(201);
    let holder = claim_path(client, "semaphores/gpu").await;
    client.put(&holder, r#"{"permits":2}"#).await.expect(201);
    let lowered = client.put(gpu, r#"{"declared_limit":1}"#).await.expect(200);
    assert_eq!(limits(lowered), [Some(1), Some(1), None]);
    assert_eq!(client.get(&holder).await.expect(200)["state"], "held");
    let waiter = claim_path(client, "semaphores/gpu").await;
    client.put(&waiter, KEEP).await.expect(202);

    client.put(gpu, r#"{"limit":2}"#).await.expect(200);
    let overridden = [Some(2), Some(3), Some(2)];
    let declared = client.put(gpu, r#"{"declared_limit":3}"#).await.expect(200);
    assert_eq!(limits(declared), overridden);
    assert_eq!(limits(client.get(gpu).await.expect(200)), overridden);
    let mut listed = client.get("/v1/resources").await.expect(200);
    assert_eq!(limits(listed["items"][0]["state"].take()), overridden);

    let granted = member
        .long_poll(async move { client.get(&format!("{waiter}?wait=1m")).await })
        .await;
    let cleared = client.delete(&format!("{gpu}/override")).await.expect(200);
    assert_eq!(limits(cleared), [Some(3), Some(3), None]);
    assert_eq!(joined(granted).await.expect(200)["state"], "held");
    member.stop().await;
}

#[tokio::test]
async fn limit_request_that_cannot_be_honored_is_rejected() {
    let member = RestMember::start().await;
    let client = member.client;
    let (gpu, clear) = ("/v1/semaphores/gpu", "/v1/semaphores/gpu/override");
    for body in ["{}", r#"{"limit":1,"declared_limit":1}"#] {
        client.put(gpu, body).await.problem(400, "invalid-request");
    }
    let headers = [("content-type", "application/json"), ("if-none-match", "*")];
    let conditional = client.call(Method::PUT, gpu, &headers, r#"{"declared_limit":1}"#);
    conditional.await.problem(400, "invalid-request");
    let missing = client.delete(clear).await;
    missing.problem(404, "semaphore-not-found");
    client.put(gpu, r#"{"limit":0}"#).await.expect(201);
    client.delete(clear).await.problem(409, "no-declared-limit");
    assert_eq!(client.get(gpu).await.expect(200)["override_limit"], 0);
    member.stop().await;
}

#[tokio::test]
async fn semaphore_grants_claims_in_fifo_order_and_never_partially() {
    let member = RestMember::start().await;
    let client = member.client;
    let claim = claim_path(client, "semaphores/workers").await;
    client
        .put(&claim, "")
        .await
        .problem(404, "semaphore-not-found");
    client
        .get("/v1/semaphores/workers")
        .await
        .problem(404, "semaphore-not-found");
    client
        .put("/v1/semaphores/workers", r#"{"limit":3}"#)
        .await
        .expect(201);
    client
        .put(&claim, r#"{"permits":4}"#)
        .await
        .problem(409, "permits-exceed-limit");
    assert_eq!(
        client.put(&claim, r#"{"permits":2}"#).await.expect(201)["permits"],
        2
    );
    let large = claim_path(client, "semaphores/workers").await;
    let small = claim_path(client, "semaphores/workers").await;
    client
        .put(&large, r#"{"permits":2,"keep_position":true}"#)
        .await
        .expect(202);
    client.put(&small, KEEP).await.expect(202);
    let queue = client.get("/v1/semaphores/workers").await.expect(200)["queue"].clone();
    assert_eq!(
        (&queue[0]["permits"], &queue[1]["permits"]),
        (&2.into(), &1.into())
    );
    let path = large.clone();
    let other = small.clone();
    let large_waits = member
        .long_poll(async move { client.get(&format!("{path}?wait=1m")).await })
        .await;
    let small_waits = member
        .another_long_poll(async move { client.get(&format!("{other}?wait=1m")).await })
        .await;
    let raised = client
        .put("/v1/semaphores/workers", r#"{"limit":5}"#)
        .await
        .expect(200);
    assert_eq!(raised["previous"], 3);
    assert_eq!(joined(large_waits).await.expect(200)["state"], "held");
    assert_eq!(joined(small_waits).await.expect(200)["state"], "held");

    client
        .put("/v1/semaphores/workers", r#"{"limit":1}"#)
        .await
        .expect(200);
    let state = client.get("/v1/semaphores/workers").await.expect(200);
    assert_eq!(
        (&state["holding"], &state["limit"]),
        (&3.into(), &1.into()),
        "a lower limit revokes no permit"
    );
    let late = claim_path(client, "semaphores/workers").await;
    client.put(&late, KEEP).await.expect(202);
    for path in [&claim, &large] {
        client.delete(path).await.expect(204);
        assert_eq!(
            client.get(&late).await.expect(200)["state"],
            "queued",
            "it drains"
        );
    }
    client.delete(&small).await.expect(204);
    assert_eq!(client.get(&late).await.expect(200)["state"], "held");
    member.stop().await;
}
