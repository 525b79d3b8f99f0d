//! Priority elections: order of succession, and named successors.

use http::Method;
use serde_json::Value;
use tokio::time::Instant;

use crate::support::{Client, Member, PATIENCE, joined};

const PRIMARY: &str = "/v1/priority-elections/primary";

fn candidate(session: &str) -> String {
    format!("{PRIMARY}/candidates/{session}")
}

/// Campaigns with a priority; returns the session.
async fn stand(client: Client, priority: i32, status: u16) -> String {
    let session = client.session().await;
    client
        .put(
            &candidate(&session),
            &format!(r#"{{"priority":{priority}}}"#),
        )
        .await
        .expect(status);
    session
}

/// Returns when this many candidates are waiting.
async fn until_waiting(client: Client, waiting: usize) {
    let deadline = Instant::now() + PATIENCE;
    while client.get(PRIMARY).await.expect(200)["waiting"] != waiting {
        assert!(Instant::now() < deadline, "{waiting} shall wait");
    }
}

#[tokio::test]
async fn a_leader_stays_and_the_highest_priority_comes_next() {
    let member = Member::start().await;
    let client = member.client;
    let mut events = client
        .events(Method::GET, &format!("{PRIMARY}/events"), &[])
        .await;
    events.expect("no-leader").await;
    events.expect("candidates").await;
    let document = r#"{"value":"a","content_type":"text/plain","ttl":"60s"}"#;
    let answer = client
        .post(&format!("{PRIMARY}/candidates"), document)
        .await;
    let first = answer.expect(201);
    assert_eq!(
        (&first["state"], &first["ttl"]),
        (&"leader".into(), &"60s".into())
    );
    assert_eq!(answer.header("etag"), format!("\"{}\"", first["token"]));
    let leader = events.expect("leader").await.data;
    assert_eq!(
        (&leader["value"], &leader["content_type"]),
        (&"a".into(), &"text/plain".into())
    );

    let low = stand(client, 1, 202).await;
    events.expect("candidates").await;
    let high = client.session().await;
    let path = candidate(&high);
    let waiting =
        tokio::spawn(async move { client.put(&path, r#"{"priority":7,"wait":"1m"}"#).await });
    let line = events.expect("candidates").await.data["candidates"].clone();
    assert_eq!(
        (&line[0]["session"], &line[1]["session"]),
        (&high.as_str().into(), &low.as_str().into())
    );
    let queued = client.get(&candidate(&low)).await.expect(200);
    assert_eq!(
        (&queued["position"], queued.get("token")),
        (&2.into(), None)
    );
    assert_eq!(
        (&queued["leader"]["token"], &queued["leader"]["priority"]),
        (&first["token"], &0.into())
    );

    client
        .delete(&format!(
            "/v1/sessions/{}",
            first["session"].as_str().unwrap()
        ))
        .await
        .expect(204);
    let elected = joined(waiting).await.expect(201);
    assert_eq!(elected["state"], "leader");
    assert!(
        elected["token"].as_i64() > first["token"].as_i64(),
        "tokens rise with every change of the leader"
    );
    let seen = events.expect("leader").await.data;
    assert_eq!(
        (&seen["session"], &seen["token"]),
        (&elected["session"], &elected["token"])
    );
    let leader = client.get(PRIMARY).await.expect(200)["leader"].clone();
    assert_eq!(
        (&leader["token"], &leader["since"]),
        (&seen["token"], &seen["since"])
    );
    assert!(leader["since"].is_string());
    let listed = client.get("/v1/priority-elections").await.expect(200)["items"].clone();
    assert_eq!(
        (&listed[0]["leader"]["token"], &listed[0]["waiting"]),
        (&seen["token"], &1.into())
    );
    member.stop().await;
}

#[tokio::test]
async fn a_leader_hands_over_to_the_candidate_that_it_names() {
    let member = Member::start().await;
    let client = member.client;
    let first = stand(client, 0, 201).await;
    let low = stand(client, 1, 202).await;
    let high = stand(client, 9, 202).await;
    let token = client.get(PRIMARY).await.expect(200)["leader"]["token"].clone();
    let transfer = |from: &str, to: &str| format!("{}?transfer_to={to}", candidate(from));
    client
        .delete(&transfer(&first, "1"))
        .await
        .problem(404, "claim-not-found");
    client
        .delete(&transfer(&low, &high))
        .await
        .problem(412, "not-leader");
    let late = client
        .call(
            Method::DELETE,
            &transfer(&first, &low),
            &[("if-match", "\"1\"")],
            "",
        )
        .await;
    assert_eq!(late.problem(412, "not-leader")["current_token"], token);
    client.delete(&transfer(&first, &low)).await.expect(204);
    assert_eq!(
        client.get(PRIMARY).await.expect(200)["leader"]["session"],
        low.as_str()
    );
    client.delete(&transfer(&first, &low)).await.expect(204);
    client.delete(&candidate(&low)).await.expect(204);
    assert_eq!(
        client.get(PRIMARY).await.expect(200)["leader"]["session"],
        high.as_str()
    );
    member.stop().await;
}

#[tokio::test]
async fn a_leader_proclaims_and_keeps_its_priority() {
    let member = Member::start().await;
    let client = member.client;
    let first = stand(client, 3, 201).await;
    let _ = stand(client, 9, 202).await;
    let token = client
        .get(&candidate(&first))
        .await
        .header("etag")
        .to_owned();
    let value = format!("{PRIMARY}/value");
    let proclaim = async |token: &str| {
        client
            .call(
                Method::PUT,
                &value,
                &[("if-match", token), ("content-type", "text/plain")],
                "new",
            )
            .await
    };
    client
        .call(Method::PUT, &value, &[], "x")
        .await
        .problem(428, "precondition-required");
    proclaim("\"1\"").await.problem(412, "not-leader");
    proclaim(&token).await.expect(200);
    let leader: Value = client.get(PRIMARY).await.expect(200)["leader"].clone();
    assert_eq!(
        (&leader["value"], &leader["priority"]),
        (&"new".into(), &3.into())
    );
    assert_eq!(
        (&leader["content_type"], &leader["session"]),
        (&"text/plain".into(), &first.as_str().into())
    );
    member.stop().await;
}

/// Deleting a leader's keys by hand leaves a vacancy. A waiting candidate fills it.
#[tokio::test]
async fn a_candidate_that_hangs_up_withdraws_and_a_vacancy_is_filled() {
    let member = Member::start().await;
    let client = member.client;
    let first = stand(client, 0, 201).await;
    let path = candidate(&client.session().await);
    let waiting =
        tokio::spawn(async move { client.put(&path, r#"{"priority":5,"wait":"1m"}"#).await });
    let path = candidate(&client.session().await);
    let patient = tokio::spawn(async move { client.put(&path, r#"{"wait":"1m"}"#).await });
    until_waiting(client, 2).await;
    waiting.abort();
    until_waiting(client, 1).await;
    let key = format!("/v1/kv/%2Fdefault%2Fpriority-elections%2Fprimary%2Fcandidates%2F{first}");
    client.delete(&key).await;
    assert_eq!(joined(patient).await.expect(201)["state"], "leader");
    member.stop().await;
}

#[tokio::test]
async fn a_read_that_waits_fills_a_vacancy() {
    let member = Member::start().await;
    let client = member.client;
    let first = stand(client, 0, 201).await;
    let second = stand(client, 0, 202).await;
    client
        .delete(&format!(
            "/v1/kv/%2Fdefault%2Fpriority-elections%2Fprimary%2Fcandidates%2F{first}"
        ))
        .await;
    assert_eq!(
        client
            .get(&format!("{}?wait=1m", candidate(&second)))
            .await
            .expect(200)["state"],
        "leader"
    );
    member.stop().await;
}

#[tokio::test]
async fn invalid_requests_are_refused() {
    let member = Member::start().await;
    let client = member.client;
    let session = client.session().await;
    for document in [
        r#"{"priority":"high"}"#,
        r#"{"priority":3000000000}"#,
        r#"{"ttl":"10s"}"#,
        r#"{"wait":"601s"}"#,
    ] {
        client
            .put(&candidate(&session), document)
            .await
            .problem(400, "invalid-request");
    }
    client
        .post(
            "/v1/ns/-/priority-elections/a/candidates",
            r#"{"ttl":"1m"}"#,
        )
        .await
        .problem(400, "invalid-request");
    client
        .put(&candidate("1"), "")
        .await
        .problem(404, "session-not-found");
    client.delete(&candidate(&session)).await.expect(204);
    member.stop().await;
}
