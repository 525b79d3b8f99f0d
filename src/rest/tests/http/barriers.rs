//! Tests barriers, including parties that restart, retry, or fail.

use futures::future::join_all;
use http::Method;
use model::{Identity, KeyRange};
use serde_json::{Value, json};

use crate::support::{Client, Issuer, RestMember, TestResponse, joined, secured};
use crate::tenants::User;

const STEP: &str = "/v1/barriers/step";
const TESTS: &str = "/v1/barriers/tests";

/// Arrives at `STEP`. The request only succeeds if the round opens within `wait`.
async fn arrive_and_wait(
    client: Client,
    party: &str,
    count: u32,
    round: u64,
    wait: &str,
) -> TestResponse {
    let body = json!({"count": count, "round": round}).to_string();
    let path = format!("{STEP}/parties/{party}?wait={wait}");
    client.put(&path, &body).await
}

/// Arrives at `STEP`. The request only succeeds if the round opens immediately.
async fn arrive(client: Client, party: &str, count: u32, round: u64) -> TestResponse {
    arrive_and_wait(client, party, count, round, "0s").await
}

/// Marks one of the two shards at `TESTS` as done.
async fn finish_shard(client: Client, party: &str) -> TestResponse {
    client
        .put(&format!("{TESTS}/parties/{party}"), r#"{"count":2}"#)
        .await
}

async fn abort(client: Client, path: &str) -> Value {
    client
        .post(&format!("{path}/abort"), r#"{"reason":"no disk"}"#)
        .await
        .expect(200)
}

#[track_caller]
fn timed_out(response: &TestResponse) -> Value {
    let problem = response.problem(409, "wait-timeout");
    assert_eq!(problem["retryable"], false);
    problem
}

/// Returns the URL for resuming a wait that timed out with `response`.
#[track_caller]
fn continued(path: &str, round: u64, response: &TestResponse) -> String {
    let created = &timed_out(response)["create_revision"];
    format!("{path}?round={round}&wait=1ms&create_revision={created}")
}

#[track_caller]
fn assert_mismatch(response: &TestResponse, advice: &str) -> Value {
    let problem = response.problem(409, "barrier-mismatch");
    assert!(problem["detail"].to_string().contains(advice), "{problem}");
    problem
}

#[tokio::test]
async fn fan_in_stays_closed_until_every_shard_has_arrived() {
    let member = RestMember::start().await;
    let client = member.client;
    let poll = format!("{TESTS}?wait=0s");
    assert!(timed_out(&client.get(&poll).await)["create_revision"].is_null());
    assert_eq!(client.get(TESTS).await.expect(200)["open"], false);
    let deployment = member
        .long_poll(async move { client.get(&format!("{TESTS}?wait=5m")).await })
        .await;
    let listed = client.get("/v1/barriers").await.expect(200);
    assert_eq!(listed["items"], json!([]), "waiting creates nothing");
    for _attempt in 0..2 {
        let state = finish_shard(client, "a").await.expect(200);
        assert_eq!(json!([state["open"], state["arrived"]]), json!([false, 1]));
    }
    let again = continued(TESTS, 1, &client.get(&poll).await);
    assert!(!deployment.is_finished());
    let state = finish_shard(client, "b").await.expect(200);
    assert_eq!(json!([state["open"], state["round"]]), json!([true, 2]));
    assert_eq!(joined(deployment).await.expect(200)["open"], true);
    client.get(&again).await.expect(200);
    finish_shard(client, "c").await.problem(409, "barrier-full");
    member.stop().await;
}

#[tokio::test]
async fn barrier_opens_when_its_only_party_arrives_and_stays_open_on_a_retry() {
    let member = RestMember::start().await;
    let client = member.client;
    let pod = || client.get("/v1/barriers/schema-42?wait=5m");
    let early = member
        .long_poll(async move { client.get("/v1/barriers/schema-42?wait=5m").await })
        .await;
    assert!(!early.is_finished());
    for _attempt in 0..2 {
        let arrival = client.put("/v1/barriers/schema-42/parties/migration", r#"{"count":1}"#);
        assert_eq!(arrival.await.expect(200)["open"], true);
    }
    joined(early).await.expect(200);
    pod().await.expect(200);
    member.stop().await;
}

#[tokio::test]
async fn reader_waits_for_later_round() {
    let member = RestMember::start().await;
    let client = member.client;
    let third = move |wait| async move { client.get(&format!("{STEP}?round=3&wait={wait}")).await };
    let reader = member.long_poll(third("5m")).await;
    for round in 1..=3 {
        timed_out(&arrive(client, "a", 2, round).await);
        let detail = timed_out(&third("0s").await)["detail"].to_string();
        let is_behind = detail.contains(&format!("still in round {round}, where 1 of 2"));
        assert_eq!(is_behind, round < 3, "{detail}");
        assert!(!reader.is_finished());
        arrive(client, "b", 2, round).await.expect(200);
    }
    let state = joined(reader).await.expect(200);
    assert_eq!(json!([state["open"], state["round"]]), json!([true, 4]));
    for (query, is_open) in [("", true), ("?round=3", true), ("?round=4", false)] {
        let state = client.get(&format!("{STEP}{query}")).await.expect(200);
        assert_eq!(json!([state["open"], state["round"]]), json!([is_open, 4]));
    }
    member.stop().await;
}

#[tokio::test]
async fn barrier_wait_survives_compaction_and_fails_on_shutdown() {
    let member = RestMember::start().await;
    let client = member.client;
    let waiting = member
        .long_poll(async move { client.get("/v1/barriers/a?wait=1m").await })
        .await;
    let handle = member.handle();
    finish_shard(client, "a").await.expect(200);
    handle
        .maintenance()
        .compact(Identity::default(), handle.revision(), true)
        .await
        .unwrap();
    assert!(!waiting.is_finished());
    member.begin_shutdown();
    joined(waiting).await.problem(503, "not-ready");
    member.stop().await;
}

#[tokio::test]
async fn arrival_interrupted_by_shutdown_reports_that_it_counts() {
    let member = RestMember::start().await;
    let client = member.client;
    let path = "/v1/barriers/a/parties/p?wait=1m";
    let waiting = member
        .long_poll(async move { client.put(path, r#"{"count":2}"#).await })
        .await;
    member.begin_shutdown();
    let problem = joined(waiting).await.problem(503, "not-ready");
    assert_eq!(problem["outcome"], "unknown");
    member.stop().await;
}

#[tokio::test]
async fn wrong_count_or_round_returns_mismatch() {
    let member = RestMember::start().await;
    let client = member.client;
    assert_mismatch(&arrive(client, "a", 1, 2).await, "start with round 1");
    for round in [1, 2, 2] {
        arrive(client, "a", 1, round).await.expect(200);
    }
    assert_mismatch(&arrive(client, "a", 3, 3).await, "a count of 1, not 3");
    for older_or_skipped in [1, 4] {
        let response = arrive(client, "a", 1, older_or_skipped).await;
        let problem = assert_mismatch(&response, "has reached round 2");
        assert_eq!(problem["latest_round"], 2);
    }
    member.stop().await;
}

#[tokio::test]
async fn second_run_requires_new_barrier_name() {
    let member = RestMember::start().await;
    let client = member.client;
    let arrive = async |name: &str, party: &str, round: u64| {
        let body = json!({"count": 2, "round": round}).to_string();
        let path = format!("/v1/barriers/{name}/parties/{party}");
        client.put(&path, &body).await
    };
    for name in ["train-17", "train-17-attempt-2"] {
        for round in [1, 2] {
            assert_eq!(arrive(name, "a", round).await.expect(200)["open"], false);
            assert_eq!(arrive(name, "b", round).await.expect(200)["open"], true);
        }
        for party in ["a", "b"] {
            assert_mismatch(&arrive(name, party, 1).await, "use a new barrier name");
        }
    }
    member.stop().await;
}

#[tokio::test]
async fn restarted_party_counts_once() {
    let member = RestMember::start().await;
    let client = member.client;
    let crashed = member
        .long_poll(arrive_and_wait(client, "a%2F1", 3, 1, "5m"))
        .await;
    crashed.abort();
    let again = continued(STEP, 1, &arrive(client, "b", 3, 1).await);
    let problem = timed_out(&arrive_and_wait(client, "a%2F1", 3, 1, "1ms").await);
    assert_eq!(
        problem["detail"],
        "2 of 3 arrived: a/1, b; your arrival still counts"
    );
    assert_eq!([&problem["arrived"], &problem["count"]], [2, 3]);
    assert_eq!(arrive(client, "c", 3, 1).await.expect(200)["round"], 2);

    // The round opened between two requests from party b. Now we also compact the round's history.
    timed_out(&arrive(client, "c", 3, 2).await);
    let handle = member.handle();
    handle
        .maintenance()
        .compact(Identity::default(), handle.revision(), true)
        .await
        .unwrap();
    client.get(&again).await.expect(200);
    member.stop().await;
}

#[tokio::test]
async fn full_barrier_rejects_extra_parties() {
    let member = RestMember::start().await;
    let client = member.client;
    let call =
        |party| async move { arrive_and_wait(client, &format!("{party}"), 2, 1, "5m").await };
    let mut responses = join_all((0..9).map(call)).await;
    responses.retain(|response| response.status != 200);
    assert_eq!(responses.len(), 7);
    for response in responses {
        response.problem(409, "barrier-full");
    }
    member.stop().await;
}

#[tokio::test]
async fn barrier_timeout_lists_who_arrived_and_a_restarted_party_can_still_finish() {
    let member = RestMember::start().await;
    let client = member.client;
    timed_out(&arrive(client, "a", 2, 1).await);
    arrive(client, "b", 2, 1).await.expect(200);
    let leaving = member
        .long_poll(arrive_and_wait(client, "a", 2, 2, "5m"))
        .await;
    let problem = timed_out(&arrive_and_wait(client, "a", 2, 2, "1ms").await);
    assert_eq!(
        problem["detail"],
        "1 of 2 arrived: a; missing: b; your arrival still counts"
    );
    for document in [problem, client.get(STEP).await.expect(200)] {
        assert_eq!(document["arrived_parties"], json!(["a"]));
        assert_eq!(document["missing_parties"], json!(["b"]));
    }
    assert_eq!(
        client.get("/v1/sessions").await.expect(200)["items"],
        json!([]),
        "an outage has nothing to end"
    );
    for round in [1, 2] {
        arrive(client, "b", 2, round).await.expect(200);
    }
    joined(leaving).await.expect(200);
    member.stop().await;
}

#[tokio::test]
async fn timeout_identifies_missing_party_among_hundreds() {
    let member = RestMember::start().await;
    let client = member.client;
    let handle = member.handle();
    for (round, end) in [(1, 400), (2, 398)] {
        let arrivals = (100..end).map(|party: u32| {
            let arrive = recipes::barrier::Arrive {
                prefix: "/default/_meta/barriers/step/".into(),
                party: party.to_string(),
                count: 300,
                round,
                ttl: None,
            };
            handle.run(Identity::default(), arrive)
        });
        assert!(join_all(arrivals).await.iter().all(Result::is_ok));
    }
    // This request keeps the shared list of names cached in memory. The cache must not hide the
    // next arrival.
    let waiting = member
        .long_poll(arrive_and_wait(client, "100", 300, 2, "5m"))
        .await;
    let problem = timed_out(&arrive(client, "101", 300, 2).await);
    assert_eq!(problem["missing_parties"], json!(["398", "399"]));
    let problem = timed_out(&arrive(client, "398", 300, 2).await);
    assert_eq!(problem["arrived_parties"].as_array().unwrap().len(), 100);
    let detail = problem["detail"].as_str().unwrap();
    assert!(
        detail.contains("109 and 289 more; missing: 399;"),
        "{detail}"
    );
    arrive(client, "399", 300, 2).await.expect(200);
    joined(waiting).await.expect(200);
    member.stop().await;
}

#[tokio::test]
async fn wait_without_round_fails_on_barrier_aborted_after_it_opened() {
    let member = RestMember::start().await;
    let client = member.client;
    for party in ["a", "b"] {
        finish_shard(client, party).await.expect(200);
    }
    let wait = format!("{TESTS}?wait=5m");
    client.get(&wait).await.expect(200);
    abort(client, TESTS).await;
    client.get(&wait).await.problem(409, "barrier-broken");
    let arrival = format!("{TESTS}/parties/a?wait=5m");
    let repeated = client.put(&arrival, r#"{"count":2}"#).await;
    repeated.problem(409, "barrier-broken");
    let named = client.get(&format!("{wait}&round=1")).await.expect(200);
    assert_eq!(named["open"], true);
    member.stop().await;
}

#[tokio::test]
async fn abort_fails_only_unfinished_rounds() {
    let member = RestMember::start().await;
    let client = member.client;
    let again = continued(STEP, 1, &arrive(client, "a", 2, 1).await);
    arrive(client, "b", 2, 1).await.expect(200);
    let waiting = member
        .long_poll(arrive_and_wait(client, "b", 2, 2, "5m"))
        .await;
    assert_eq!(abort(client, STEP).await["abort_reason"], "no disk");
    let problem = joined(waiting).await.problem(409, "barrier-broken");
    assert_eq!(problem["detail"], "step was aborted: no disk");
    client.get(&again).await.expect(200);
    arrive(client, "a", 2, 2)
        .await
        .problem(409, "barrier-broken");
    arrive(client, "a", 2, 1).await.expect(200);

    assert_eq!(abort(client, TESTS).await["open"], false);
    finish_shard(client, "a")
        .await
        .problem(409, "barrier-broken");
    client
        .get(&format!("{TESTS}?wait=5m"))
        .await
        .problem(409, "barrier-broken");
    member.stop().await;
}

#[tokio::test]
async fn wait_on_deleted_or_replaced_barrier_returns_404() {
    let member = RestMember::start().await;
    let client = member.client;
    let again = continued(STEP, 1, &arrive(client, "a", 2, 1).await);
    let waiting = member
        .long_poll(arrive_and_wait(client, "a", 2, 1, "5m"))
        .await;
    client.delete(STEP).await.expect(204);
    joined(waiting).await.problem(404, "barrier-not-found");
    client.get(&again).await.problem(404, "barrier-not-found");
    assert!(client.get(STEP).await.expect(200)["create_revision"].is_null());
    arrive(client, "a", 1, 1).await.expect(200);
    client.get(&again).await.problem(404, "barrier-not-found");
    member.stop().await;
}

#[tokio::test]
#[ignore = "slow: waits for a lease TTL to elapse"]
async fn wait_fails_when_barrier_expires() {
    let member = RestMember::start().await;
    let client = member.client;
    let state = client
        .put(&format!("{TESTS}/parties/a"), r#"{"count":2,"ttl":"1s"}"#)
        .await
        .expect(200);
    let wait = format!(
        "{TESTS}?wait=5m&create_revision={}",
        state["create_revision"]
    );
    for _ in 0..2 {
        client.get(&wait).await.problem(404, "barrier-not-found");
    }
    assert_eq!(
        client.get("/v1/kv?prefix=/default/").await.expect(200)["items"],
        json!([])
    );
    member.stop().await;
}

#[tokio::test]
async fn arrivals_count_against_write_quotas_but_continued_waits_count_as_reads() {
    let member = RestMember::start().await;
    let client = member.client;
    let limit = async |quota| {
        client
            .put("/v1/namespaces/default/quota", quota)
            .await
            .expect(200)
    };
    limit(r#"{"waiters":0,"keys":3}"#).await;
    let again = continued(STEP, 1, &arrive(client, "a", 2, 1).await);
    for (response, policy) in [
        (arrive_and_wait(client, "a", 2, 1, "1s").await, "waiters"),
        (client.get(&again).await, "waiters"),
        (arrive(client, "b", 2, 1).await, "keys"),
    ] {
        let problem = response.problem(429, "quota-exceeded");
        assert_eq!(problem["violated-policies"], json!([policy]));
    }
    limit(r#"{"writes_per_second":1}"#).await;
    for _ in 0..10 {
        timed_out(&client.get(&again).await);
    }
    assert_eq!(client.get(STEP).await.expect(200)["arrived"], 1);
    member.stop().await;
}

/// The barrier's lease belongs to the first user, and an ordinary lease only accepts 500 keys from
/// other users.
#[tokio::test]
#[ignore = "slow: signs and checks 600 tokens"]
async fn barrier_with_ttl_accepts_600_distinct_users() {
    let issuer = Issuer::new("pay");
    let member = secured(issuer.access_tokens()).await;
    let arrive = async |party: u32, scope| {
        let user = User::with(&member, issuer.token(&format!("user-{party}"), scope));
        let path = format!("/v1/ns/pay/barriers/start/parties/{party}");
        user.call(Method::PUT, &path, r#"{"count":600,"ttl":"1h"}"#)
            .await
    };
    for party in 1..600 {
        assert_eq!(
            arrive(party, "sync:acquire").await.expect(200)["arrived"],
            party
        );
    }
    for party in [1, 600] {
        arrive(party, "sync:read")
            .await
            .problem(403, "permission-denied");
    }
    assert_eq!(arrive(600, "sync:acquire").await.expect(200)["open"], true);
    member.stop().await;
}

#[tokio::test]
async fn every_synchronizer_kind_can_be_listed() {
    let member = RestMember::start().await;
    let client = member.client;
    for kind in ["barriers", "counters", "groups", "queues"] {
        assert_eq!(
            client.get(&format!("/v1/{kind}")).await.expect(200)["items"],
            json!([]),
            "{kind}"
        );
    }
    client
        .put("/v1/barriers/a%2Fb/parties/a", r#"{"count":2}"#)
        .await
        .expect(200);
    client
        .put("/v1/counters/a%2Fb", r#"{"value":7}"#)
        .await
        .expect(200);
    client
        .post("/v1/groups/a%2Fb/members", r#"{"ttl":"1m"}"#)
        .await
        .expect(201);
    client
        .call(Method::POST, "/v1/queues/a%2Fb/messages", &[], "job")
        .await
        .expect(201);
    for kind in ["barriers", "counters", "groups", "queues"] {
        let resource = client.get(&format!("/v1/{kind}/a%2Fb")).await.expect(200);
        let named = (
            &resource["name"],
            &resource["namespace"],
            &resource["resource"],
        );
        assert_eq!(
            named,
            (
                &"a/b".into(),
                &"default".into(),
                &format!("/v1/{kind}/a%2Fb").into()
            )
        );
        let listed = client
            .get(&format!("/v1/{kind}?prefix=a"))
            .await
            .expect(200);
        let [item] = &listed["items"].as_array().expect("a list")[..] else {
            panic!("{kind}: {listed}")
        };
        for (field, value) in item.as_object().expect("an object") {
            assert_eq!(*value, resource[field], "{kind}: {field}");
        }
    }
    member.stop().await;
}

#[tokio::test]
async fn invalid_barrier_requests_are_rejected() {
    let member = RestMember::start().await;
    let client = member.client;
    for query in ["create_revision=1", "round=0", "wait=1h"] {
        client
            .get(&format!("{STEP}?{query}"))
            .await
            .problem(400, "invalid-request");
    }
    client
        .post(&format!("{STEP}/abort"), "{}")
        .await
        .problem(400, "invalid-request");
    for (path, document) in [
        (format!("{STEP}/parties/a"), r#"{"count":1,"round":0}"#),
        (
            format!("{STEP}/parties/a?wait=1h"),
            r#"{"count":1,"round":1}"#,
        ),
        (format!("{TESTS}/parties/a"), "{}"),
        (format!("{TESTS}/parties/a"), r#"{"count":4001}"#),
        (format!("{TESTS}/parties/a"), r#"{"count":1,"ttl":"0s"}"#),
        (
            format!("{TESTS}/parties/a?wait=1s&create_revision=1"),
            r#"{"count":1}"#,
        ),
        (format!("{TESTS}/parties/%0A"), r#"{"count":1}"#),
        ("/v1/ns/-/barriers/a/parties/a".to_owned(), r#"{"count":1}"#),
    ] {
        client
            .put(&path, document)
            .await
            .problem(400, "invalid-request");
    }
    let below = KeyRange::prefix("/default/".into());
    let left = member
        .coordinator()
        .keys(&Identity::default(), below)
        .await
        .unwrap();
    assert!(left.is_empty());
    member.stop().await;
}
