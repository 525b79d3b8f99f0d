//! Tests campaigning, waiting, observing, and resigning in elections.

use http::Method;
use model::{KeyRange, LeaseId, PutRequest};
use serde_json::Value;
use testkit::Poller;

use crate::support::{Client, KEEP, RestMember, SUFFIX, TestResponse, joined};

const SHARDS: &str = "/v1/elections/shards";
const CANDIDATES: &str = "/v1/elections/shards/candidates";

fn candidate(session: &str) -> String {
    format!("{CANDIDATES}/{session}.{SUFFIX}")
}

async fn proclaim(client: Client, token: &str, value: &'static str) -> TestResponse {
    let headers = [("if-match", token), ("content-type", "text/plain")];
    client
        .call(Method::PUT, &format!("{SHARDS}/value"), &headers, value)
        .await
}

async fn resign(client: Client, session: &str, token: &str) -> TestResponse {
    client
        .call(
            Method::DELETE,
            &candidate(session),
            &[("if-match", token)],
            "",
        )
        .await
}

/// Waits until the given number of candidates are queued.
async fn until_waiting(client: Client, waiting: i64) {
    let poller = Poller::start();
    loop {
        let state = client.get(SHARDS).await.expect(200);
        if state["waiting"] == waiting {
            return;
        }
        poller
            .wait(&format!("{waiting} shall wait, but: {state}"))
            .await;
    }
}

#[tokio::test]
async fn one_request_opens_session_and_elects_leader() {
    let member = RestMember::start().await;
    let client = member.client;
    assert_eq!(client.get(SHARDS).await.expect(200)["leader"], Value::Null);
    let document =
        r#"{"value":"10.0.0.7:80","content_type":"text/plain","ttl":"30s","name":"billing-7"}"#;
    let response = client.post(CANDIDATES, document).await;
    let candidacy = response.expect(201);
    let session = candidacy["session"].as_str().unwrap();
    assert_eq!(
        (&candidacy["state"], &candidacy["ttl"]),
        (&"leader".into(), &"30s".into())
    );
    assert_eq!(
        candidacy["etcd_key"],
        format!("/default/elections/shards/{session}")
    );
    let location = format!("{CANDIDATES}/{session}");
    assert_eq!(response.header("location"), location);
    assert_eq!(
        response.header("etag"),
        format!("\"{}\"", candidacy["token"])
    );
    assert_eq!(
        response.header("revision"),
        candidacy["token"].to_string(),
        "one step is one revision"
    );

    let leader = &client.get(SHARDS).await.expect(200)["leader"];
    assert_eq!(
        (&leader["session"], &leader["name"]),
        (&session.into(), &"billing-7".into())
    );
    assert_eq!(
        (&leader["value"], &leader["content_type"]),
        (&"10.0.0.7:80".into(), &"text/plain".into())
    );
    assert_eq!(leader["token"], candidacy["token"]);
    assert!(
        leader["since"].is_string() && leader["expires_in"].is_string(),
        "{leader}"
    );

    let found = client.get(&location).await.expect(200);
    assert_eq!(
        (&found["id"], &found["token"]),
        (&leader["id"], &candidacy["token"])
    );

    client.delete(&location).await.expect(204);
    client
        .get(&format!("/v1/sessions/{session}"))
        .await
        .problem(404, "session-not-found");
    member.stop().await;
}

#[tokio::test]
async fn repeated_candidacy_is_idempotent_and_keeps_fencing_token() {
    let member = RestMember::start().await;
    let client = member.client;
    let path = candidate(&client.session().await);
    let document = r#"{"value":"10.0.0.7:80","content_type":"text/plain"}"#;
    let made = client.put(&path, document).await.expect(201);
    let found = client.put(&path, document).await.expect(200);
    assert_eq!(found["token"], made["token"]);
    assert_eq!(client.put(&path, document).await.expect(200), found);
    member.stop().await;
}

#[tokio::test]
async fn repeated_candidacy_must_have_the_original_or_current_value() {
    let member = RestMember::start().await;
    let client = member.client;
    let path = candidate(&client.session().await);
    let with = |value: &str| format!(r#"{{"value":"{value}"}}"#);
    let made = client.put(&path, &with("first")).await.expect(201);
    let conflict = client.put(&path, &with("other")).await;
    conflict.problem(409, "claim-conflict");
    assert_eq!(made["revision"], member.handle().revision().get());

    let token = format!("\"{}\"", made["token"]);
    for value in ["second", "third"] {
        proclaim(client, &token, value).await.expect(200);
    }
    for (value, status) in [("first", 200), ("second", 409), ("third", 200), ("", 409)] {
        let response = client.put(&path, &with(value)).await;
        assert_eq!(response.status, status, "{value}");
    }
    client.put(&path, "{}").await.expect(200);

    let handle = member.handle();
    let maintenance = handle.maintenance();
    let compacted = maintenance.compact(model::Identity::default(), handle.revision(), false);
    compacted.await.unwrap();
    client.put(&path, &with("third")).await.expect(200);
    let conflict = client.put(&path, &with("other")).await;
    conflict.problem(409, "claim-conflict");
    let election = client.get(SHARDS).await.expect(200);
    assert_eq!(election["leader"]["value"], "third");
    member.stop().await;
}

#[tokio::test]
async fn conflicting_repeat_leaves_a_waiting_candidate_in_line() {
    let member = RestMember::start().await;
    let client = member.client;
    client.post(CANDIDATES, r#"{"ttl":"5m"}"#).await.expect(201);
    let path = candidate(&client.session().await);
    let queued = r#"{"value":"a","keep_position":true}"#;
    client.put(&path, queued).await.expect(202);
    let conflict = client.put(&path, r#"{"value":"b","wait":"10m"}"#).await;
    conflict.problem(409, "claim-conflict");
    assert_eq!(client.get(&path).await.expect(200)["position"], 1);
    member.stop().await;
}

#[tokio::test]
async fn losing_candidate_gets_409_with_current_leader() {
    let member = RestMember::start().await;
    let client = member.client;
    // This value looks like a claim record, but it must not be parsed as one.
    let value = r#"{"meta":{"pod":"a"}}"#;
    let body = serde_json::json!({"ttl": "5m", "name": "east", "value": value}).to_string();
    let led = client.post(CANDIDATES, &body).await.expect(201);
    let in_session = candidate(&client.session().await);
    for response in [
        client.post(CANDIDATES, r#"{"ttl":"5m"}"#).await,
        client
            .post(CANDIDATES, r#"{"ttl":"5m","wait":"1ms"}"#)
            .await,
        client.put(&in_session, "").await,
    ] {
        let problem = response.problem(409, "lock-held");
        assert_eq!(
            problem["detail"],
            "shards is led by east; set `keep_position` to stay in line"
        );
        let holder = &problem["holder"];
        assert_eq!(
            (&holder["token"], &holder["value"]),
            (&led["token"], &value.into())
        );
        assert!(holder.get("meta").is_none());
    }
    assert_eq!(client.get(SHARDS).await.expect(200)["waiting"], 0);
    member.stop().await;
}

#[tokio::test]
async fn leadership_passes_to_next_candidate() {
    let member = RestMember::start().await;
    let client = member.client;
    let first = client.session().await;
    let second = client.session().await;
    let led = client
        .put(&candidate(&first), r#"{"value":"one"}"#)
        .await
        .expect(201);
    let queued = client
        .put(
            &candidate(&second),
            r#"{"value":"two","keep_position":true}"#,
        )
        .await;
    assert_eq!(
        (queued.header("retry-after"), queued.header("etag")),
        ("1", "")
    );
    let queued = queued.expect(202);
    assert_eq!(
        (&queued["state"], &queued["position"], queued.get("token")),
        (&"candidate".into(), &1.into(), None)
    );
    assert_eq!(
        (&queued["leader"]["value"], &queued["leader"]["token"]),
        (&"one".into(), &led["token"])
    );
    assert_eq!(
        client.get(&candidate(&second)).await.expect(200)["position"],
        1
    );

    let path = format!("{}?wait=1m", candidate(&second));
    let waiting = member
        .long_poll(async move { client.get(&path).await })
        .await;
    resign(client, &first, "\"1\"")
        .await
        .problem(412, "not-leader");
    resign(client, &first, &format!("\"{}\"", led["token"]))
        .await
        .expect(204);
    let elected = joined(waiting).await.expect(200);
    assert_eq!(elected["state"], "leader");
    assert!(
        elected["token"].as_i64() > led["token"].as_i64(),
        "tokens rise with every change of the leader"
    );
    assert_eq!(
        client.get(SHARDS).await.expect(200)["leader"]["token"],
        elected["token"]
    );
    member.stop().await;
}

#[tokio::test]
async fn removed_candidate_fails_immediately_and_never_leads() {
    let member = RestMember::start().await;
    let client = member.client;
    let first = client.session().await;
    client.put(&candidate(&first), "").await.expect(201);
    for withdraws in [true, false] {
        let second = client.session().await;
        let path = candidate(&second);
        let waiting = tokio::spawn(async move { client.put(&path, r#"{"wait":"5m"}"#).await });
        until_waiting(client, 1).await;
        let gone = if withdraws {
            candidate(&second)
        } else {
            format!("/v1/sessions/{second}")
        };
        client.delete(&gone).await.expect(204);
        joined(waiting).await.problem(409, "claim-lost");
    }
    client
        .delete(&format!("/v1/sessions/{first}"))
        .await
        .expect(204);
    assert_eq!(client.get(SHARDS).await.expect(200)["leader"], Value::Null);
    member.stop().await;
}

#[tokio::test]
async fn disconnected_candidate_is_withdrawn() {
    let member = RestMember::start().await;
    let client = member.client;
    client
        .put(&candidate(&client.session().await), "")
        .await
        .expect(201);
    let path = candidate(&client.session().await);
    let waiting = tokio::spawn(async move { client.put(&path, r#"{"wait":"5m"}"#).await });
    until_waiting(client, 1).await;
    waiting.abort();
    until_waiting(client, 0).await;
    member.stop().await;
}

#[tokio::test]
async fn only_current_leader_can_proclaim() {
    let member = RestMember::start().await;
    let client = member.client;
    let first = client.session().await;
    let second = client.session().await;
    let old = client
        .put(&candidate(&first), r#"{"value":"one"}"#)
        .await
        .expect(201)["token"]
        .to_string();
    client
        .put(
            &candidate(&second),
            r#"{"value":"two","keep_position":true}"#,
        )
        .await
        .expect(202);
    let quoted = |token: &str| format!("\"{token}\"");
    let value = format!("{SHARDS}/value");
    client
        .call(Method::PUT, &value, &[], "x")
        .await
        .problem(428, "precondition-required");
    client
        .call(Method::PUT, &value, &[("if-match", "*")], "x")
        .await
        .problem(400, "invalid-request");
    proclaim(client, "\"1\"", "early")
        .await
        .problem(412, "not-leader");
    let response = proclaim(client, &quoted(&old), "uno").await;
    let leader = response.expect(200);
    assert_eq!(
        (&leader["value"], &leader["content_type"]),
        (&"uno".into(), &"text/plain".into())
    );
    assert_eq!(
        (leader["token"].to_string(), response.header("etag")),
        (old.clone(), &*quoted(&old))
    );

    client.delete(&candidate(&first)).await.expect(204);
    let late = proclaim(client, &quoted(&old), "late")
        .await
        .problem(412, "not-leader");
    let leader = client.get(SHARDS).await.expect(200)["leader"].clone();
    assert_eq!(
        (&late["current_token"], &leader["value"]),
        (&leader["token"], &"two".into())
    );
    member.stop().await;
}

#[tokio::test]
async fn election_stream_reports_every_leader_and_vacancy() {
    let member = RestMember::start().await;
    let client = member.client;
    let mut events = client
        .events(Method::GET, &format!("{SHARDS}/events"), &[])
        .await;
    events.expect("no-leader").await;
    let known = events.expect("candidates").await;
    assert_eq!(known.data["candidates"], serde_json::json!([]));

    let first = client.session().await;
    let second = client.session().await;
    let token = client
        .put(&candidate(&first), r#"{"value":"one"}"#)
        .await
        .expect(201)["token"]
        .clone();
    let leader = events.expect("leader").await;
    assert_eq!(
        (&leader.data["value"], &leader.data["token"]),
        (&"one".into(), &token)
    );
    client
        .put(
            &candidate(&second),
            r#"{"value":"two","keep_position":true}"#,
        )
        .await
        .expect(202);
    let candidates = events.expect("candidates").await;
    assert_eq!(candidates.data["candidates"][0]["session"], second);
    proclaim(client, &format!("\"{token}\""), "uno")
        .await
        .expect(200);
    assert_eq!(events.expect("proclaimed").await.data["value"], "uno");

    client
        .delete(&format!("/v1/sessions/{first}"))
        .await
        .expect(204);
    let taken_over = events.expect("leader").await;
    assert_eq!(
        (taken_over.data["value"].as_str(), taken_over.id.as_str()),
        (Some("two"), ""),
        "not complete yet"
    );
    events.expect("candidates").await;
    client.delete(&candidate(&second)).await.expect(204);
    events.expect("no-leader").await;

    let mut again = client
        .events(
            Method::GET,
            &format!("{SHARDS}/events"),
            &[("last-event-id", &leader.id)],
        )
        .await;
    assert_eq!(
        again.expect("candidates").await.id,
        candidates.id,
        "the changes after the cursor, each once"
    );
    again.expect("proclaimed").await;
    member.stop().await;
}

#[tokio::test]
async fn unusable_cursor_triggers_reset_event() {
    let member = RestMember::start().await;
    let client = member.client;
    client
        .put(&candidate(&client.session().await), r#"{"value":"one"}"#)
        .await
        .expect(201);
    let revision = member.handle().revision();
    member
        .handle()
        .maintenance()
        .compact(model::Identity::default(), revision, false)
        .await
        .unwrap();
    let compacted = format!("{}.1", crate::support::EPOCH);
    for (cursor, reason) in [
        (compacted.as_str(), "compacted"),
        ("7.1", "epoch"),
        ("x", "unknown"),
    ] {
        let path = format!("{SHARDS}/events?cursor={cursor}");
        let mut events = client.events(Method::GET, &path, &[]).await;
        assert_eq!(events.expect("reset").await.data["reason"], reason);
        assert_eq!(events.expect("leader").await.data["value"], "one");
        assert_ne!(events.expect("candidates").await.id, "");
    }
    member.stop().await;
}

#[tokio::test]
async fn etcd_and_rest_candidates_share_wait_queue() {
    let member = RestMember::start().await;
    let client = member.client;
    let handle = member.handle();
    let (_, lease, _) = handle
        .leases()
        .grant(model::Identity::default(), LeaseId::new(0xbeef), 60)
        .await
        .unwrap();
    let key = "/default/elections/shards/beef";
    let put = PutRequest {
        key: key.into(),
        value: vec![0xff].into(),
        lease,
        ..PutRequest::default()
    };
    handle.put(model::Identity::default(), put).await.unwrap();
    let leader = client.get(SHARDS).await.expect(200)["leader"].clone();
    assert_eq!(
        (&leader["session"], &leader["value"]),
        (&"beef".into(), &"/w==".into())
    );
    assert_eq!(leader["encoding"], "base64");
    client
        .put(&candidate(&client.session().await), KEEP)
        .await
        .expect(202);
    let gone = model::DeleteRequest {
        range: KeyRange::Single(key.into()),
        prev_kv: false,
    };
    handle
        .delete(model::Identity::default(), gone)
        .await
        .unwrap();
    assert_ne!(
        client.get(SHARDS).await.expect(200)["leader"]["session"],
        "beef"
    );
    member.stop().await;
}

#[tokio::test]
async fn if_lock_accepts_only_the_fencing_token_of_the_current_leader() {
    let member = RestMember::start().await;
    let client = member.client;
    let first = client.session().await;
    let second = client.session().await;
    let old = client.put(&candidate(&first), "").await.expect(201);
    let waiting = client.put(&candidate(&second), KEEP).await.expect(202);
    let write = async |kind: &str, token: &Value| {
        let header = format!(r#""shards";kind="{kind}";token={token}"#);
        client
            .call(Method::PUT, "/v1/kv/k", &[("if-lock", &header)], "v")
            .await
    };
    write("lock", &old["token"])
        .await
        .problem(412, "fencing-token-stale");
    // The revision at which a candidacy is created becomes its fencing token once it's the leader.
    let next = &waiting["revision"];
    write("election", next)
        .await
        .problem(412, "fencing-token-stale");
    write("election", &old["token"]).await.expect(201);

    client.delete(&candidate(&first)).await.expect(204);
    let stale = write("election", &old["token"])
        .await
        .problem(412, "fencing-token-stale");
    assert_eq!(&stale["current_token"], next);
    write("election", next).await.expect(200);
    member.stop().await;
}

#[tokio::test]
async fn invalid_election_requests_are_rejected() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = client.session().await;
    for document in [
        r#"{"wait":"601s"}"#,
        r#"{"ttl":"10s"}"#,
        r#"{"value":"%","encoding":"base64"}"#,
        r#"{"content_type":""}"#,
        r#"{"priority":1}"#,
        r#"{"auto_requeue":true}"#,
    ] {
        client
            .put(&candidate(&session), document)
            .await
            .problem(400, "invalid-request");
    }
    client
        .put(&candidate("new"), "")
        .await
        .problem(400, "invalid-request");
    client
        .post(CANDIDATES, r#"{"value":"a"}"#)
        .await
        .problem(400, "invalid-request");
    client
        .put(&candidate("1"), "")
        .await
        .problem(404, "session-not-found");
    client
        .get(&candidate(&session))
        .await
        .problem(404, "claim-not-found");
    client.delete(&candidate(&session)).await.expect(204);
    member.stop().await;
}

/// Writes a candidate and its media type record directly to the store.
async fn forge_leader(member: &RestMember, value: Vec<u8>, media_type: Vec<u8>) {
    let put = |key: &'static str, value: Vec<u8>| {
        model::Op::Put(PutRequest {
            key: key.into(),
            value: value.into(),
            ..PutRequest::default()
        })
    };
    let success = vec![
        put("/default/elections/shards/0", value),
        put("/default/_meta/elections/shards/0", media_type),
    ];
    let txn = model::TxnRequest {
        success,
        ..Default::default()
    };
    member
        .handle()
        .txn(model::Identity::default(), txn)
        .await
        .expect("a transaction");
}

#[tokio::test]
async fn oversized_content_type_from_direct_write_is_omitted() {
    let member = RestMember::start().await;
    for (bytes, is_shown) in [(256, true), (257, false)] {
        forge_leader(&member, Vec::new(), vec![b'a'; bytes]).await;
        let election = member.client.get(SHARDS).await.expect(200);
        assert_eq!(
            election["leader"]["content_type"].is_string(),
            is_shown,
            "{election}"
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn initial_stream_event_counts_toward_user_memory_limit() {
    let member = RestMember::start().await;
    let path = format!("{SHARDS}/events");
    forge_leader(&member, vec![b'v'; 100_000], Vec::new()).await;
    // Leave enough room for the request itself, but not for the keys it loads.
    let most = member
        .handle()
        .reserve_watched(
            &model::Identity::default(),
            b"default",
            (256 << 20) - 50_000,
        )
        .expect("the first reservation");
    member.client.get(&path).await.expect(429);
    drop(most);
    member
        .client
        .events(Method::GET, &path, &[])
        .await
        .line()
        .await;
    member.stop().await;
}

#[tokio::test]
async fn content_type_is_rejected_if_over_256_bytes_or_it_has_control_characters() {
    let member = RestMember::start().await;
    let client = member.client;
    let path = candidate(&client.session().await);
    let campaign = async |content_type: &str| {
        let document = serde_json::json!({"value": "a", "content_type": content_type});
        client.put(&path, &document.to_string()).await
    };
    let longest = format!("text/{}", "x".repeat(251));
    for wrong in [&format!("{longest}x"), "text/plain\r\nset-cookie: a"] {
        campaign(wrong).await.problem(400, "invalid-request");
    }
    campaign(&longest).await.expect(201);
    assert_eq!(
        client.get(SHARDS).await.expect(200)["leader"]["content_type"],
        longest
    );
    member.stop().await;
}

#[tokio::test]
async fn keep_position_controls_whether_candidacy_survives_timeout() {
    let member = RestMember::start().await;
    let client = member.client;
    let candidates = "/v1/elections/e/candidates";
    let leaves = r#"{"ttl":"10m","keep_position":false}"#;
    let stays = r#"{"ttl":"10m","keep_position":true}"#;
    client.post(candidates, leaves).await.expect(201);
    client
        .post(candidates, leaves)
        .await
        .problem(409, "lock-held");
    client.post(candidates, stays).await.expect(202);
    assert_eq!(
        client.get("/v1/elections/e").await.expect(200)["waiting"],
        1
    );
    member.stop().await;
}
