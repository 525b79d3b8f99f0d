//! Barriers of all kinds and latches, with parties that restart, repeat and fail.

use futures::future::join_all;
use http::Method;
use model::{Identity, KeyRange};
use serde_json::{Value, json};

use crate::support::{Client, Issuer, RestMember, TestResponse, joined, secured};
use crate::tenants::User;

const STEP: &str = "/v1/cyclic-barriers/step";
const LATCH: &str = "/v1/latches/start";

/// `party` can end with a query.
async fn arrive(client: Client, party: &str, count: u32, round: u64) -> TestResponse {
    let body = json!({"count": count, "round": round}).to_string();
    client.put(&format!("{STEP}/parties/{party}"), &body).await
}

async fn count_down(client: Client, party: &str) -> TestResponse {
    client
        .put(&format!("{LATCH}/parties/{party}"), r#"{"count":2}"#)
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

/// `path` with the query that continues the wait of `response`.
#[track_caller]
fn continued(path: &str, response: &TestResponse) -> String {
    let created = &timed_out(response)["create_revision"];
    format!("{path}?wait=1ms&create_revision={created}")
}

#[tokio::test]
async fn a_released_barrier_lets_waiting_clients_continue() {
    let member = RestMember::start().await;
    let client = member.client;
    let path = "/v1/barriers/a";
    assert_eq!(
        client.get(&format!("{path}?wait=1m")).await.expect(200)["held"],
        false,
        "nothing to wait for"
    );
    let held = client.put(path, "").await.expect(201);
    assert_eq!(
        (&held["held"], &held["etcd_key"]),
        (&true.into(), &"/default/barriers/a".into())
    );
    assert_eq!(
        client.put(path, "").await.expect(200)["create_revision"],
        held["create_revision"]
    );
    client.put("/v1/barriers/a0", "").await.expect(201);
    timed_out(&client.get(&format!("{path}?wait=20ms")).await);
    assert_eq!(client.get(path).await.expect(200)["held"], true);
    let waiting = member
        .long_poll(async move { client.get(&format!("{path}?wait=1m")).await })
        .await;
    client.delete(path).await.expect(204);
    assert_eq!(
        joined(waiting).await.expect(200)["held"],
        false,
        "a barrier with a longer name does not count"
    );
    client.delete(path).await.expect(204);
    member.stop().await;
}

#[tokio::test]
async fn waiting_ends_unmet_when_the_member_stops_and_is_not_met_by_compaction() {
    let member = RestMember::start().await;
    let client = member.client;
    client.put("/v1/barriers/a", "").await.expect(201);
    let waiting = member
        .long_poll(async move { client.get("/v1/barriers/a?wait=1m").await })
        .await;
    let handle = member.handle();
    client.put("/v1/barriers/b", "").await.expect(201);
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
async fn a_waiter_misses_no_release_between_its_requests() {
    let member = RestMember::start().await;
    let client = member.client;
    let gate = "/v1/barriers/a";
    client.put(gate, "").await.expect(201);
    let again = continued(gate, &client.get(&format!("{gate}?wait=0s")).await);
    timed_out(&client.get(&again).await);
    client.delete(gate).await.expect(204);
    client.put(gate, "").await.expect(201);
    client.get(&again).await.expect(200);
    member.stop().await;
}

#[track_caller]
fn assert_mismatch(response: &TestResponse, advice: &str) {
    let detail = response.problem(409, "barrier-mismatch")["detail"].to_string();
    assert!(detail.contains(advice), "{detail}");
}

#[tokio::test]
async fn a_wait_or_an_abort_of_the_wrong_kind_is_refused() {
    let member = RestMember::start().await;
    let client = member.client;
    timed_out(&arrive(client, "a", 2, 1).await);
    count_down(client, "a").await.expect(200);
    client.put("/v1/barriers/gate", "").await.expect(201);
    for (name, advice) in [("step", "barrier arrive"), ("start", "quorate latch")] {
        let gate = format!("/v1/barriers/{name}");
        assert_mismatch(&client.get(&format!("{gate}?wait=0s")).await, advice);
        client.get(&gate).await.expect(200);
    }
    for (name, advice) in [("gate", "barrier release"), ("start", "quorate latch")] {
        let path = format!("/v1/cyclic-barriers/{name}/abort");
        assert_mismatch(&client.post(&path, r#"{"reason":"x"}"#).await, advice);
    }

    // Whatever exists works, also if another kind has its name.
    let gate = "/v1/barriers/step";
    client.put(gate, "").await.expect(201);
    abort(client, STEP).await;
    abort(client, "/v1/latches/step").await;
    let again = continued(gate, &client.get(&format!("{gate}?wait=0s")).await);
    client.delete(gate).await.expect(204);
    client.get(&again).await.expect(200);
    member.stop().await;
}

#[tokio::test]
async fn a_mismatch_says_what_is_wrong() {
    let member = RestMember::start().await;
    let client = member.client;
    assert_mismatch(&arrive(client, "a", 1, 2).await, "begin with round 1");
    arrive(client, "a", 1, 1).await.expect(200);
    assert_mismatch(&arrive(client, "a", 3, 2).await, "the count 1, not 3");
    assert_mismatch(&arrive(client, "a", 1, 3).await, "has reached round 1");
    member.stop().await;
}

#[tokio::test]
async fn a_restarted_party_counts_once() {
    let member = RestMember::start().await;
    let client = member.client;
    let crashed = member
        .long_poll(arrive(client, "a%2F1?wait=5m", 3, 1))
        .await;
    crashed.abort();
    let again = continued("b", &arrive(client, "b", 3, 1).await);
    let problem = timed_out(&arrive(client, "a%2F1?wait=1ms", 3, 1).await);
    assert_eq!(problem["detail"], "2 of 3 arrived: a/1, b");
    assert_eq!([&problem["arrived"], &problem["count"]], [2, 3]);
    assert_eq!(arrive(client, "c", 3, 1).await.expect(200)["round"], 2);

    // The round has opened between two requests of b, and its history is gone.
    timed_out(&arrive(client, "c", 3, 2).await);
    let handle = member.handle();
    handle
        .maintenance()
        .compact(Identity::default(), handle.revision(), true)
        .await
        .unwrap();
    arrive(client, &again, 3, 1).await.expect(200);
    member.stop().await;
}

#[tokio::test]
async fn a_barrier_of_two_lets_two_of_nine_callers_pass() {
    let member = RestMember::start().await;
    let client = member.client;
    let call = |party| async move { arrive(client, &format!("{party}?wait=5m"), 2, 1).await };
    let mut responses = join_all((0..9).map(call)).await;
    responses.retain(|response| response.status != 200);
    assert_eq!(responses.len(), 7);
    for response in responses {
        response.problem(409, "barrier-full");
    }
    member.stop().await;
}

#[tokio::test]
async fn a_timeout_names_a_dead_party_and_its_restart_may_finish() {
    let member = RestMember::start().await;
    let client = member.client;
    timed_out(&arrive(client, "a", 2, 1).await);
    arrive(client, "b", 2, 1).await.expect(200);
    let leaving = member.long_poll(arrive(client, "a?wait=5m", 2, 2)).await;
    let problem = timed_out(&arrive(client, "a?wait=1ms", 2, 2).await);
    assert_eq!(problem["detail"], "1 of 2 arrived: a; missing: b");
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
    let reentered = arrive(client, "b", 2, 1).await;
    assert_eq!(
        reentered.problem(409, "barrier-mismatch")["latest_round"],
        2
    );
    member.stop().await;
}

#[tokio::test]
async fn a_timeout_finds_the_missing_party_among_hundreds() {
    let member = RestMember::start().await;
    let client = member.client;
    let handle = member.handle();
    for (round, end) in [(1, 400), (2, 398)] {
        let arrivals = (100..end).map(|party: u32| {
            let arrive = recipes::barrier::Arrive {
                prefix: "/default/_meta/cyclic-barriers/step/".into(),
                party: party.to_string(),
                count: 300,
                round,
                ttl: None,
            };
            handle.run(Identity::default(), arrive)
        });
        assert!(join_all(arrivals).await.iter().all(Result::is_ok));
    }
    // This request keeps the shared names in memory, which must not hide the next arrival.
    let waiting = member
        .long_poll(arrive(client, "100?wait=5m", 300, 2))
        .await;
    let problem = timed_out(&arrive(client, "101", 300, 2).await);
    assert_eq!(problem["missing_parties"], json!(["398", "399"]));
    let problem = timed_out(&arrive(client, "398", 300, 2).await);
    assert_eq!(problem["arrived_parties"].as_array().unwrap().len(), 100);
    let detail = problem["detail"].as_str().unwrap();
    assert!(
        detail.ends_with("109 and 289 more; missing: 399"),
        "{detail}"
    );
    arrive(client, "399", 300, 2).await.expect(200);
    joined(waiting).await.expect(200);
    member.stop().await;
}

#[tokio::test]
async fn an_abort_breaks_only_unfinished_rounds() {
    let member = RestMember::start().await;
    let client = member.client;
    let again = continued("a", &arrive(client, "a", 2, 1).await);
    arrive(client, "b", 2, 1).await.expect(200);
    let waiting = member.long_poll(arrive(client, "b?wait=5m", 2, 2)).await;
    assert_eq!(abort(client, STEP).await["abort_reason"], "no disk");
    let problem = joined(waiting).await.problem(409, "barrier-broken");
    assert_eq!(problem["detail"], "step was aborted: no disk");
    arrive(client, &again, 2, 1).await.expect(200);
    arrive(client, "a", 2, 2)
        .await
        .problem(409, "barrier-broken");

    abort(client, LATCH).await;
    count_down(client, "a").await.problem(409, "barrier-broken");
    client
        .get(&format!("{LATCH}?wait=5m"))
        .await
        .problem(409, "barrier-broken");
    member.stop().await;
}

#[tokio::test]
async fn a_deleted_or_replaced_barrier_is_not_found() {
    let member = RestMember::start().await;
    let client = member.client;
    let again = continued("a", &arrive(client, "a", 2, 1).await);
    let waiting = member.long_poll(arrive(client, "a?wait=5m", 2, 1)).await;
    client.delete(STEP).await.expect(204);
    joined(waiting).await.problem(404, "barrier-not-found");
    arrive(client, &again, 2, 1)
        .await
        .problem(404, "barrier-not-found");
    assert!(client.get(STEP).await.expect(200)["create_revision"].is_null());
    arrive(client, "a", 1, 1).await.expect(200);
    arrive(client, &again, 2, 1)
        .await
        .problem(404, "barrier-not-found");
    member.stop().await;
}

#[tokio::test]
#[ignore = "slow: waits for the TTL of a lease"]
async fn an_expired_latch_is_not_found() {
    let member = RestMember::start().await;
    let client = member.client;
    let latch = client
        .put(&format!("{LATCH}/parties/a"), r#"{"count":2,"ttl":"1s"}"#)
        .await
        .expect(200);
    let wait = format!(
        "{LATCH}?wait=5m&create_revision={}",
        latch["create_revision"]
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
async fn a_latch_is_closed_while_absent_and_stays_open() {
    let member = RestMember::start().await;
    let client = member.client;
    let poll = format!("{LATCH}?wait=0s");
    assert!(timed_out(&client.get(&poll).await)["create_revision"].is_null());
    let waiting = member
        .long_poll(async move { client.get(&format!("{LATCH}?wait=5m")).await })
        .await;
    assert_eq!(
        client.get("/v1/latches").await.expect(200)["items"],
        json!([])
    );
    for _ in 0..2 {
        assert_eq!(count_down(client, "a").await.expect(200)["open"], false);
    }
    client
        .put(&format!("{LATCH}/parties/b"), r#"{"count":3}"#)
        .await
        .problem(409, "barrier-mismatch");
    let again = continued(LATCH, &client.get(&poll).await);
    count_down(client, "b").await.expect(200);
    assert_eq!(joined(waiting).await.expect(200)["open"], true);
    assert!(abort(client, LATCH).await["abort_reason"].is_null());
    assert_eq!(
        count_down(client, "surplus").await.expect(200)["arrived"],
        2
    );
    client.get(&again).await.expect(200);
    assert_eq!(
        client.get(LATCH).await.expect(200)["arrived_parties"],
        json!(["a", "b"])
    );
    member.stop().await;
}

#[tokio::test]
async fn quotas_count_arrivals_as_writes_and_continued_waits_as_reads() {
    let member = RestMember::start().await;
    let client = member.client;
    let limit = async |quota| {
        client
            .put("/v1/namespaces/default/quota", quota)
            .await
            .expect(200)
    };
    limit(r#"{"waiters":0,"keys":3}"#).await;
    let first = arrive(client, "a?wait=0s", 2, 1).await;
    let again = continued("a", &first);
    for (party, policy) in [("a?wait=1s", "waiters"), (&again, "waiters"), ("b", "keys")] {
        let refused = arrive(client, party, 2, 1)
            .await
            .problem(429, "quota-exceeded");
        assert_eq!(refused["violated-policies"], json!([policy]));
    }
    limit(r#"{"writes_per_second":1}"#).await;
    for _ in 0..10 {
        timed_out(&arrive(client, &again, 2, 1).await);
    }
    arrive(client, &continued("b", &first), 2, 1)
        .await
        .problem(409, "barrier-mismatch");
    assert_eq!(client.get(STEP).await.expect(200)["arrived"], 1);
    member.stop().await;
}

/// The lease belongs to the first user, and an ordinary lease takes only 500 keys of others.
#[tokio::test]
#[ignore = "slow: signs and checks 600 tokens"]
async fn six_hundred_users_arrive_at_a_latch_with_a_ttl() {
    let issuer = Issuer::new("pay");
    let member = secured(issuer.access_tokens()).await;
    let count_down = async |party: u32, scope| {
        let user = User::with(&member, issuer.token(&format!("user-{party}"), scope));
        let path = format!("/v1/ns/pay/latches/start/parties/{party}");
        user.call(Method::PUT, &path, r#"{"count":600,"ttl":"1h"}"#)
            .await
    };
    for party in 1..600 {
        assert_eq!(
            count_down(party, "sync:acquire").await.expect(200)["arrived"],
            party
        );
    }
    for party in [1, 600] {
        count_down(party, "sync:read")
            .await
            .problem(403, "permission-denied");
    }
    assert_eq!(
        count_down(600, "sync:acquire").await.expect(200)["open"],
        true
    );
    member.stop().await;
}

#[tokio::test]
async fn every_kind_of_synchroniser_can_be_listed() {
    let member = RestMember::start().await;
    let client = member.client;
    for kind in [
        "barriers",
        "cyclic-barriers",
        "latches",
        "counters",
        "groups",
        "queues",
    ] {
        assert_eq!(
            client.get(&format!("/v1/{kind}")).await.expect(200)["items"],
            json!([]),
            "{kind}"
        );
    }
    client.put("/v1/barriers/a%2Fb", "").await.expect(201);
    client
        .put(
            "/v1/cyclic-barriers/a%2Fb/parties/a",
            r#"{"count":1,"round":1}"#,
        )
        .await
        .expect(200);
    client
        .put("/v1/latches/a%2Fb/parties/a", r#"{"count":2}"#)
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
    for kind in [
        "barriers",
        "cyclic-barriers",
        "latches",
        "counters",
        "groups",
        "queues",
    ] {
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
async fn invalid_requests_are_refused() {
    let member = RestMember::start().await;
    let client = member.client;
    for path in [LATCH, "/v1/barriers/a"] {
        client
            .get(&format!("{path}?create_revision=1"))
            .await
            .problem(400, "invalid-request");
    }
    client
        .get(&format!("{STEP}?wait=1s"))
        .await
        .problem(400, "invalid-request");
    client
        .post(&format!("{STEP}/abort"), "{}")
        .await
        .problem(400, "invalid-request");
    for (path, document) in [
        (format!("{STEP}/parties/a"), r#"{"count":1}"#),
        (format!("{STEP}/parties/a"), r#"{"count":1,"round":0}"#),
        (
            format!("{STEP}/parties/a?wait=1h"),
            r#"{"count":1,"round":1}"#,
        ),
        (format!("{LATCH}/parties/a"), "{}"),
        (format!("{LATCH}/parties/a"), r#"{"count":4001}"#),
        (format!("{LATCH}/parties/a"), r#"{"count":1,"ttl":"0s"}"#),
        (format!("{LATCH}/parties/a?wait=1s"), r#"{"count":1}"#),
        (format!("{LATCH}/parties/%0A"), r#"{"count":1}"#),
        ("/v1/ns/-/barriers/a".to_owned(), ""),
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
