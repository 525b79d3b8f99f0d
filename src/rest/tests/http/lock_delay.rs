//! Lock delay: a lock remains taken for a while after its holder's session has expired.

use http::Method;

use crate::support::{Client, Events, KEEP, RestMember, SUFFIX, joined};

const ORDERS: &str = "/v1/locks/orders";

async fn open(client: Client, document: &str) -> String {
    let opened = client.post("/v1/sessions", document).await.expect(201);
    opened["id"].as_str().expect("a text").to_owned()
}

/// Lets a session expire soon, as if its client had died.
async fn let_end(client: Client, session: &str) {
    let close = format!("/v1/sessions/{session}?after=1ms");
    client.delete(&close).await.expect(204);
}

/// The event stream of a session with claims.
async fn follow(client: Client, session: &str) -> Events {
    let mut events = client
        .events(Method::GET, &format!("/v1/sessions/{session}/events"), &[])
        .await;
    events.expect("session").await;
    events
}

#[tokio::test]
#[ignore = "slow: waits for the TTL of a lease"]
async fn a_lock_whose_holder_died_is_granted_when_its_delay_is_over() {
    let member = RestMember::start().await;
    let client = member.client;
    let waiting = client.session().await;
    let dying = open(client, r#"{"ttl":"60s","lock_delay":"1s"}"#).await;
    let held = client
        .put(&format!("{ORDERS}/claims/{dying}.{SUFFIX}"), "")
        .await
        .expect(201);
    let mut events = follow(client, &dying).await;
    let_end(client, &dying).await;
    let claim = format!("{ORDERS}/claims/{waiting}.{SUFFIX}");
    let path_of_next = claim.clone();
    let body = r#"{"wait":"60s"}"#;
    let next = tokio::spawn(async move { client.put(&path_of_next, body).await });
    assert_eq!(events.expect("lost").await.data["reason"], "session-ended");
    let granted = joined(next).await.expect(201);
    assert!(granted["token"].as_i64() > held["token"].as_i64());
    member.stop().await;
}

#[tokio::test]
async fn a_dead_holder_holds_nothing_and_its_lock_can_be_freed() {
    let member = RestMember::start().await;
    let client = member.client;
    let waiting = format!("{ORDERS}/claims/{}.{SUFFIX}", client.session().await);
    let dying = open(client, r#"{"ttl":"60s","lock_delay":"60s"}"#).await;
    let path = format!("{ORDERS}/claims/{dying}.{SUFFIX}");
    let token = client.put(&path, "").await.expect(201)["token"].to_string();
    client.put(&waiting, KEEP).await.expect(202);
    let mut events = follow(client, &dying).await;
    let_end(client, &dying).await;
    events.expect("lost").await;

    let lock = client.get(ORDERS).await.expect(200);
    assert_eq!(
        (&lock["state"], &lock["holder"]["session_ended"]),
        (&"held".into(), &true.into())
    );
    assert_eq!(client.get(&waiting).await.expect(200)["state"], "queued");
    client.get(&path).await.problem(404, "claim-not-found");
    client
        .put(&path, "")
        .await
        .problem(404, "session-not-found");
    let guard = format!("\"orders\";token={token}");
    let late = client
        .call(
            Method::PUT,
            "/v1/kv/guarded",
            &[("if-lock", &guard)],
            "late",
        )
        .await;
    late.problem(412, "fencing-token-stale");

    client
        .delete(&format!("{path}?force=true"))
        .await
        .expect(204);
    let granted = client.get(&format!("{waiting}?wait=1m")).await.expect(200);
    assert_eq!(granted["state"], "held");
    member.stop().await;
}
