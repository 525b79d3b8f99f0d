//! Tests group membership and the events that report changes to it.

use bytes::Bytes;
use http::Method;
use model::{Identity, Op, PutRequest, TxnRequest};
use serde_json::Value;

use crate::support::{Client, Events, RestMember, key_path};

const WORKERS: &str = "/v1/groups/workers";
const CHANGES: (&str, &str) = ("quorate-members", "changes");

#[tokio::test]
async fn each_group_event_lists_all_members() {
    let member = RestMember::start().await;
    let client = member.client;
    let mut events = client
        .events(Method::GET, &format!("{WORKERS}/events"), &[])
        .await;
    assert_eq!(
        events.expect("members").await.data["members"],
        serde_json::json!([])
    );
    let first = client.session().await;
    let second = client.session().await;
    let of = |session: &str| format!("{WORKERS}/members/{session}");
    let joined = client
        .put(&of(&first), r#"{"value":"a"}"#)
        .await
        .expect(201);
    assert_eq!(
        (&joined["session"], &joined["value"]),
        (&first.as_str().into(), &"a".into())
    );
    let one = events.expect("members").await;
    client
        .put(&of(&second), r#"{"value":"/w==","encoding":"base64"}"#)
        .await
        .expect(201);
    let two = events.expect("members").await;
    let sessions = |data: &serde_json::Value| {
        let members = data["members"].as_array().unwrap().iter();
        members
            .map(|member| member["session"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(sessions(&two.data), [first.clone(), second.clone()]);
    assert_eq!(two.data["members"][1]["encoding"], "base64");
    let revision = member.handle().revision();
    client
        .put(&of(&first), r#"{"value":"a"}"#)
        .await
        .expect(200);
    assert_eq!(
        member.handle().revision(),
        revision,
        "joining again writes nothing"
    );
    client
        .put(&of(&first), r#"{"value":"b"}"#)
        .await
        .problem(409, "claim-conflict");
    client
        .delete(&format!("/v1/sessions/{first}"))
        .await
        .expect(204);
    let left = events.expect("members").await;
    assert_eq!(sessions(&left.data), std::slice::from_ref(&second));
    assert_eq!(
        client.get(WORKERS).await.expect(200)["revision"],
        left.data["revision"]
    );

    let path = format!("{WORKERS}/events?cursor={}", one.id);
    let mut again = client.events(Method::GET, &path, &[]).await;
    assert_eq!(
        again.expect("members").await.id,
        two.id,
        "the changes after the cursor, each once"
    );
    client
        .put(&of(&first), "")
        .await
        .problem(404, "session-not-found");
    client.delete(&of(&second)).await.expect(204);
    client.delete(&of(&second)).await.expect(204);
    assert_eq!(
        sessions(&client.get(WORKERS).await.expect(200)),
        Vec::<String>::new()
    );
    member.stop().await;
}

async fn subscribe(client: Client, headers: &[(&str, &str)]) -> Events {
    let path = format!("{WORKERS}/events");
    client.events(Method::GET, &path, headers).await
}

/// Applies the next event to `list`, and checks it against a stream of whole lists.
async fn follow(list: &mut Vec<Value>, changes: &mut Events, lists: &mut Events, name: &str) {
    let (mut event, whole) = (changes.expect(name).await, lists.expect("members").await);
    match name {
        "joined" => list.push(event.data),
        "left" => list.retain(|member| *member != event.data),
        _ => *list = serde_json::from_value(event.data["members"].take()).expect("a list"),
    }
    assert_eq!(Value::from(list.clone()), whole.data["members"]);
    assert_eq!(event.id, whole.id);
}

#[tokio::test]
async fn joins_and_departures_add_up_to_the_whole_list() {
    let member = RestMember::start().await;
    let client = member.client;
    let sessions = [client.session().await, client.session().await];
    let mut changes = subscribe(client, &[CHANGES]).await;
    let mut lists = subscribe(client, &[]).await;
    let mut list = Vec::new();
    let mut expect = async |name| follow(&mut list, &mut changes, &mut lists, name).await;
    expect("members").await;
    for session in &sessions {
        let path = format!("{WORKERS}/members/{session}");
        client.put(&path, r#"{"value":"a"}"#).await.expect(201);
        expect("joined").await;
    }
    let first = format!("/v1/sessions/{}", sessions[0]);
    client.delete(&first).await.expect(204);
    expect("left").await;

    // Raw writes can do what no single join or departure describes.
    let keys = client.get("/v1/kv?prefix=").await.expect(200);
    let mut names = keys["items"].as_array().unwrap().iter();
    let key = names.find_map(|item| item["key"].as_str().filter(|key| key.contains("workers")));
    let key = key.unwrap();
    let put = |key: String| {
        Op::Put(PutRequest {
            key: key.into(),
            value: "b".into(),
            ..PutRequest::default()
        })
    };
    let write = async |success| {
        let txn = TxnRequest {
            success,
            ..TxnRequest::default()
        };
        member.handle().txn(Identity::default(), txn).await.unwrap();
    };
    write(vec![put(key.to_owned())]).await;
    expect("members").await;
    write(vec![put(format!("{key}/x/a")), put(format!("{key}/y/a"))]).await;
    expect("members").await;
    client.delete(&key_path(&format!("{key}/x/a"))).await;
    expect("members").await;
    client.delete(&key_path(&format!("{key}/y/a"))).await;
    expect("left").await;
    member.stop().await;
}

#[tokio::test]
async fn resumed_stream_of_changes_starts_with_the_first_missed_revision() {
    let member = RestMember::start().await;
    let client = member.client;
    let seen = subscribe(client, &[CHANGES]).await.expect("members").await;
    let mut last = String::new();
    for value in ["a", "b"] {
        let body = format!(r#"{{"ttl":"1m","value":"{value}"}}"#);
        let joined = client.post(&format!("{WORKERS}/members"), &body).await;
        joined.expect(201);
        last = joined.header("location").to_owned();
    }
    client.delete(&last).await.expect(204);
    let mut events = subscribe(client, &[CHANGES, ("last-event-id", &seen.id)]).await;
    assert_eq!(events.expect("members").await.data["size"], 1);
    let joined = events.expect("joined").await.data;
    assert_eq!(joined["value"], "b");
    assert_eq!(events.expect("left").await.data, joined);

    let handle = member.handle();
    handle
        .maintenance()
        .compact(Identity::default(), handle.revision(), true)
        .await
        .unwrap();
    let mut events = subscribe(client, &[CHANGES, ("last-event-id", &seen.id)]).await;
    assert_eq!(events.expect("reset").await.data["reason"], "compacted");
    assert_eq!(events.expect("members").await.data["size"], 1);
    member.stop().await;
}

/// Between them, these subscribers would exceed the limit on watched keys if each kept a copy.
#[tokio::test]
async fn subscribers_do_not_each_keep_the_group_in_memory() {
    let member = RestMember::start().await;
    let client = member.client;
    let body = serde_json::json!({"ttl": "1m", "value": "a".repeat(60_000)}).to_string();
    for _ in 0..16 {
        let joined = client.post(&format!("{WORKERS}/members"), &body).await;
        joined.expect(201);
    }
    let seen = subscribe(client, &[]).await.expect("members").await;
    let resume = [CHANGES, ("last-event-id", &seen.id)];
    let mut streams = Vec::new();
    for _ in 0..300 {
        streams.push(subscribe(client, &resume).await);
    }
    let joined = client.post(&format!("{WORKERS}/members"), &body).await;
    joined.expect(201);
    let last = streams.last_mut().unwrap().expect("members").await;
    assert_eq!(last.data["size"], 17);
    member.stop().await;
}

#[tokio::test]
async fn invalid_stream_headers_are_rejected() {
    let member = RestMember::start().await;
    let path = format!("{WORKERS}/events");
    for (name, value) in [
        ("Quorate-Members", "all"),
        ("Quorate-Heartbeat", "soon"),
        ("Quorate-Heartbeat", "1s"),
        ("Quorate-Heartbeat", "31s"),
    ] {
        let headers = [(name, value)];
        let response = member
            .client
            .call(Method::GET, &path, &headers, Bytes::new());
        let problem = response.await.problem(400, "invalid-request");
        assert!(problem["detail"].as_str().unwrap().contains(name));
    }
    member.stop().await;
}

#[tokio::test]
async fn implicit_session_closes_with_its_membership() {
    let member = RestMember::start().await;
    let client = member.client;
    let members = format!("{WORKERS}/members");
    let response = client.post(&members, r#"{"ttl":"1m","value":"a"}"#).await;
    let joined = response.expect(201);
    assert_eq!(
        (&joined["group"], &joined["value"], &joined["ttl"]),
        (&"workers".into(), &"a".into(), &"60s".into())
    );
    let session = joined["session"].as_str().expect("a session");
    assert_eq!(response.header("location"), format!("{members}/{session}"));
    let group = client.get(WORKERS).await.expect(200);
    assert_eq!(
        (&group["size"], &group["members"][0]["create_revision"]),
        (&1.into(), &joined["create_revision"])
    );
    client.delete(response.header("location")).await.expect(204);
    client
        .get(&format!("/v1/sessions/{session}"))
        .await
        .problem(404, "session-not-found");
    client
        .post(&members, "")
        .await
        .problem(400, "invalid-request");
    client
        .put(&format!("{members}/new"), "")
        .await
        .problem(400, "invalid-request");
    member.stop().await;
}

#[tokio::test]
async fn removing_member_closes_session_only_if_implicit_and_otherwise_empty() {
    let member = RestMember::start().await;
    let client = member.client;
    for (ends_session, has_lock, status) in
        [(true, false, 404), (true, true, 200), (false, false, 200)]
    {
        let session = client.session().await;
        let membership = format!("{WORKERS}/members/{session}");
        let body = serde_json::json!({"ends_session": ends_session}).to_string();
        client.put(&membership, &body).await.expect(201);
        if has_lock {
            let claim = format!("/v1/locks/a/claims/{session}.kwqxmrptvnwzyhfu");
            client.put(&claim, "").await.expect(201);
        }
        client.delete(&membership).await.expect(204);
        let keepalive = format!("/v1/sessions/{session}/keepalive");
        client.post(&keepalive, "").await.expect(status);
    }
    member.stop().await;
}

#[tokio::test]
async fn setting_ends_session_on_one_membership_does_not_affect_later_ones() {
    let member = RestMember::start().await;
    let client = member.client;
    for (group, ends_session, status) in [(WORKERS, false, 200), ("/v1/groups/other", true, 404)] {
        let session = client.session().await;
        let first = format!("{WORKERS}/members/{session}");
        let claim = format!("/v1/locks/a/claims/{session}.kwqxmrptvnwzyhfu");
        client
            .put(&first, r#"{"ends_session":true}"#)
            .await
            .expect(201);
        client.put(&claim, "").await.expect(201);
        client.delete(&first).await.expect(204);
        client.delete(&claim).await.expect(204);

        let second = format!("{group}/members/{session}");
        let body = serde_json::json!({"ends_session": ends_session}).to_string();
        client.put(&second, &body).await.expect(201);
        client.delete(&second).await.expect(204);
        let keepalive = format!("/v1/sessions/{session}/keepalive");
        client.post(&keepalive, "").await.expect(status);
    }
    member.stop().await;
}
