//! Tests claims and candidacies that a client keeps by repeating one request.

use std::time::Duration;

use futures::future::join_all;
use http::Method;
use model::{Identity, Revision};
use serde_json::{Value, json};
use testkit::Poller;
use tokio::time::{Instant, sleep};

use crate::rate_limits::set_rate;
use crate::support::{Client, Issuer, RestMember, SUFFIX, TestResponse, joined, secured};

const LOCK: &str = "/v1/locks/a/claims";
const ELECTION: &str = "/v1/elections/a/candidates";
const SEMAPHORE: &str = "/v1/semaphores/a/claims";
const RW_LOCK: &str = "/v1/rw-locks/a/claims";
const KINDS: [&str; 4] = [LOCK, RW_LOCK, SEMAPHORE, ELECTION];

const TRY: &str = r#"{"ttl":"10m"}"#;
const QUEUE: &str = r#"{"ttl":"10m","wait":"1ms"}"#;
const WAIT: &str = r#"{"ttl":"10m","wait":"1m"}"#;

/// A client with a claim ID of its own.
#[derive(Clone)]
struct Caller {
    client: Client,
    path: String,
    authorization: Option<String>,
}

impl Caller {
    fn new(client: Client, collection: &str, number: u8) -> Self {
        Self {
            client,
            path: format!("{collection}/0b7c5a1e-93d4-4f6b-8a20-5e1f7c3d9b{number:02}"),
            authorization: None,
        }
    }

    fn signed_in(&self, authorization: String) -> Self {
        Self {
            authorization: Some(authorization),
            ..self.clone()
        }
    }

    async fn send(&self, method: Method, tag: Option<&str>, body: &str) -> TestResponse {
        let headers = [
            (!body.is_empty()).then_some(("content-type", "application/json")),
            tag.map(|tag| ("if-match", tag)),
            (self.authorization.as_deref()).map(|token| ("authorization", token)),
        ];
        let headers: Vec<_> = headers.into_iter().flatten().collect();
        let (client, body) = (self.client, body.to_owned());
        client.call(method, &self.path, &headers, body).await
    }

    async fn put(&self, body: &str) -> TestResponse {
        self.send(Method::PUT, None, body).await
    }

    async fn renew(&self, held: &Value, body: &str) -> TestResponse {
        let tag = format!("\"{}\"", held["create_revision"]);
        self.send(Method::PUT, Some(&tag), body).await
    }

    async fn get(&self) -> TestResponse {
        self.send(Method::GET, None, "").await
    }

    async fn delete(&self) {
        self.send(Method::DELETE, None, "").await.expect(204);
    }

    async fn until_gone(&self) {
        let poller = Poller::start();
        while self.get().await.status != 404 {
            poller.wait("the claim shall expire").await;
        }
    }
}

async fn start() -> (RestMember, Client) {
    let member = RestMember::start().await;
    let client = member.client;
    let limit = client.put("/v1/semaphores/a", r#"{"limit":1}"#).await;
    limit.expect(201);
    (member, client)
}

fn callers(client: Client, collection: &str) -> [Caller; 3] {
    [1, 2, 3].map(|number| Caller::new(client, collection, number))
}

#[track_caller]
fn assert_advises(response: &TestResponse, status: u16, advice: &str) {
    let problem = response.expect(status);
    let detail = problem["detail"].as_str().expect("a detail");
    assert!(detail.contains(advice), "{detail}");
}

#[tokio::test]
async fn every_kind_is_queued_for_held_and_released_through_one_url() {
    let (member, client) = start().await;
    for kind in KINDS {
        let [first, second, third] = callers(client, kind);
        let response = first.put(WAIT).await;
        let held = response.expect(201);
        assert_eq!(response.header("location"), first.path);
        assert_eq!(response.header("etag"), format!("\"{}\"", held["token"]));
        assert_eq!(held["client_deadline_ms"], 400_000);

        second.put(TRY).await.problem(409, "lock-held");
        second.get().await.problem(404, "claim-not-found");
        let queued = second.put(QUEUE).await.expect(202);
        assert_eq!(third.put(QUEUE).await.expect(202)["position"], 2);

        let logged = member.handle().status().applied;
        for repeated in [first.renew(&held, WAIT).await, first.put(WAIT).await] {
            assert_eq!(repeated.header("etag"), response.header("etag"));
            assert_eq!(repeated.expect(200)["client_deadline_ms"], 400_000);
        }
        for body in [QUEUE, TRY] {
            assert_eq!(second.put(body).await.expect(202)["position"], 1, "{kind}");
        }
        assert_eq!(member.handle().status().applied, logged, "{kind}");

        let waiter = second.clone();
        let waiting = member.long_poll(async move { waiter.put(WAIT).await });
        let waiting = waiting.await;
        first.delete().await;
        let next = joined(waiting).await.expect(201);
        assert_eq!(next["token"], queued["create_revision"]);
        assert_eq!(next["client_deadline_ms"], 400_000);
        second.delete().await;
        third.delete().await;
    }
    assert_eq!(client.get("/v1/sessions").await.json()["items"], json!([]));
    member.stop().await;
}

#[tokio::test]
async fn full_id_in_a_response_works_like_the_chosen_one() {
    let (member, client) = start().await;
    for kind in KINDS {
        let [caller, ..] = callers(client, kind);
        let held = caller.put(TRY).await.expect(201);
        let full = Caller {
            path: format!("{kind}/{}", held["id"].as_str().unwrap()),
            ..caller
        };
        full.renew(&held, TRY).await.expect(200);
        full.put(TRY).await.expect(200);
        // As a claim in a shared session, this would say `held` without renewing anything.
        assert_advises(&full.put("").await, 400, "`ttl` is required");
    }
    member.stop().await;
}

#[tokio::test]
async fn grant_does_not_carry_over_to_a_later_claim_with_the_same_id() {
    let (member, client) = start().await;
    for kind in KINDS {
        let [first, second, _] = callers(client, kind);
        let held = first.put(TRY).await.expect(201);
        second.put(QUEUE).await.expect(202);
        first.renew(&held, TRY).await.expect(200);
        first.delete().await;
        let queued = first.put(QUEUE).await.expect(202);
        first.put(QUEUE).await.expect(202);
        first.renew(&queued, TRY).await.problem(409, "claim-lost");
    }
    member.stop().await;
}

#[tokio::test]
async fn repeat_with_if_match_never_creates_a_claim_or_waits() {
    let (member, client) = start().await;
    for kind in KINDS {
        let [first, second, _] = callers(client, kind);
        let held = first.put(WAIT).await.expect(201);
        let queued = second.put(QUEUE).await.expect(202);
        second.renew(&queued, WAIT).await.problem(409, "claim-lost");
        second.delete().await;

        first.delete().await;
        let late = first.renew(&held, WAIT).await;
        late.problem(409, "claim-lost");
        assert_advises(&late, 409, "stop working, then start over with a new ID");
        first.get().await.problem(404, "claim-not-found");

        // A late request without the header makes a new claim, which isn't the one that was held.
        let unused = first.put(WAIT).await.expect(201);
        assert!(unused["token"].as_i64() > held["token"].as_i64());
        first.renew(&held, WAIT).await.problem(409, "claim-lost");

        let by_force = format!("{kind}/{}?force=true", unused["id"].as_str().unwrap());
        client.delete(&by_force).await.expect(204);
        first.renew(&unused, WAIT).await.problem(409, "claim-lost");
    }
    member.stop().await;
}

#[tokio::test]
async fn waiter_keeps_its_place_when_it_disconnects() {
    let (member, client) = start().await;
    for kind in KINDS {
        let [first, second, third] = callers(client, kind);
        first.put(TRY).await.expect(201);
        let waiter = second.clone();
        let waiting = member.long_poll(async move { waiter.put(WAIT).await });
        waiting.await.abort();
        // This only starts once the member has dropped the other request.
        let waiter = third.clone();
        let waiting = member.long_poll(async move { waiter.put(WAIT).await });
        let waiting = waiting.await;
        assert_eq!(third.get().await.expect(200)["position"], 2, "{kind}");

        // The second caller never got a response, but it knows what to delete.
        first.delete().await;
        second.delete().await;
        joined(waiting).await.expect(201);
        third.delete().await;
    }
    member.stop().await;
}

#[tokio::test]
async fn repeat_cannot_change_its_claim() {
    let (member, client) = start().await;
    let limit = client.put("/v1/semaphores/a", r#"{"limit":2}"#).await;
    limit.expect(200);
    let [caller, ..] = callers(client, LOCK);
    let held = caller.put(r#"{"ttl":"10m","meta":{"a":1}}"#).await.json();
    let other = r#"{"ttl":"1h","meta":{"a":2},"name":"other"}"#;
    for response in [
        caller.put(other).await,
        caller.renew(&held, other).await,
        caller.renew(&held, "").await,
    ] {
        let claim = response.expect(200);
        assert_eq!(
            (&claim["ttl"], &claim["meta"]),
            (&held["ttl"], &held["meta"])
        );
    }
    for (kind, body, other) in [
        (
            RW_LOCK,
            r#"{"ttl":"10m","mode":"shared"}"#,
            r#"{"mode":"exclusive"}"#,
        ),
        (
            SEMAPHORE,
            r#"{"ttl":"10m","permits":2}"#,
            r#"{"permits":1}"#,
        ),
    ] {
        let [caller, ..] = callers(client, kind);
        let held = caller.put(body).await.expect(201);
        caller.put(TRY).await.problem(409, "claim-conflict");
        caller
            .renew(&held, other)
            .await
            .problem(409, "claim-conflict");
        caller.renew(&held, "").await.expect(200);
        caller.renew(&held, body).await.expect(200);
    }
    member.stop().await;
}

#[tokio::test]
async fn leader_can_repeat_after_changing_its_value() {
    let (member, client) = start().await;
    let [leader, ..] = callers(client, ELECTION);
    let body = r#"{"ttl":"10m","value":"first"}"#;
    let response = leader.put(body).await;
    let tag = [("if-match", response.header("etag"))];
    let changed = client.call(Method::PUT, "/v1/elections/a/value", &tag, "second");
    let revision: i64 = changed.await.header("revision").parse().unwrap();
    let handle = member.handle();
    let compacted =
        handle
            .maintenance()
            .compact(Identity::default(), Revision::new(revision), true);
    compacted.await.unwrap();

    leader.put(body).await.expect(200);
    leader.renew(&response.json(), body).await.expect(200);
    let election = client.get("/v1/elections/a").await.json();
    assert_eq!(election["leader"]["value"], "second");
    drop(handle);
    member.stop().await;
}

#[tokio::test]
async fn mistakes_are_rejected_with_advice() {
    let (member, client) = start().await;
    let shared = format!("{}.{SUFFIX}", client.session().await);
    let before = member.handle().revision();
    for kind in KINDS {
        let [caller, ..] = callers(client, kind);
        let at = |id: &str| Caller {
            path: format!("{kind}/{id}"),
            ..caller.clone()
        };
        for (id, advice) in [
            ("job-1", "too short to be unique; use a new random UUID"),
            ("1f", "too short to be unique; use a new random UUID"),
            (&"a".repeat(37), "too long; use a new random UUID"),
            (&"_".repeat(32), "invalid character; use a new random UUID"),
            (&shared, "`ttl` isn't supported with an ID of the form"),
        ] {
            assert_advises(&at(id).put(WAIT).await, 400, advice);
        }
        let renewal = at(&shared).send(Method::PUT, Some("\"1\""), "").await;
        assert_advises(&renewal, 400, "If-Match isn't supported");
        for (body, advice) in [
            ("", "`ttl` is required; send a body"),
            (r#"{"wait":"1s"}"#, "`ttl` is required; send a body"),
            (r#"{"ttl":9,"wait":1,"keep_position":false}"#, "send DELETE"),
        ] {
            assert_advises(&caller.put(body).await, 400, advice);
        }
        for tag in ["*", "", "7", "\"queued-1\""] {
            let response = caller.send(Method::PUT, Some(tag), WAIT).await;
            assert_advises(&response, 400, "must be");
        }
        let forced = client.delete(&format!("{}?force=true", caller.path)).await;
        assert_advises(&forced, 400, "needs the full `id`");
    }
    assert_eq!(member.handle().revision(), before);
    member.stop().await;
}

#[tokio::test]
async fn claim_belongs_to_its_owner_whichever_token_it_sends() {
    let issuer = Issuer::new("pay");
    let member = secured(issuer.access_tokens()).await;
    let [anonymous, ..] = callers(member.client, "/v1/ns/pay/locks/a/claims");
    let owner = anonymous.signed_in(issuer.token("billing", "locks:acquire"));
    let held = owner.put(TRY).await.expect(201);

    let stranger = anonymous.signed_in(issuer.token("shipping", "locks:acquire"));
    stranger.put(TRY).await.problem(409, "lock-held");
    stranger.renew(&held, TRY).await.problem(409, "claim-lost");
    stranger.delete().await;
    anonymous.renew(&held, TRY).await.expect(401);
    let reader = anonymous.signed_in(issuer.token("billing", "locks:read"));
    reader.renew(&held, TRY).await.expect(403);

    let rotated = issuer.token_for("billing", "locks:acquire kv:read", 900);
    let rotated = anonymous.signed_in(rotated);
    assert_eq!(
        rotated.renew(&held, TRY).await.expect(200)["id"],
        held["id"]
    );
    rotated.delete().await;
    owner.get().await.problem(404, "claim-not-found");
    member.stop().await;
}

#[tokio::test]
async fn quota_rejects_waiters_but_not_holders() {
    let issuer = Issuer::new("pay");
    let member = secured(issuer.access_tokens()).await;
    let [holder, waiter, _] = callers(member.client, "/v1/ns/pay/locks/a/claims")
        .map(|caller| caller.signed_in(issuer.token("billing", "locks:acquire")));
    let held = holder.put(WAIT).await.expect(201);
    waiter.put(QUEUE).await.expect(202);

    set_rate(&member, 0).await;
    waiter.put(QUEUE).await.problem(429, "quota-exceeded");
    holder.renew(&held, WAIT).await.expect(200);
    holder.delete().await;
    member.stop().await;
}

#[tokio::test]
#[ignore = "slow: waits for a lease TTL to elapse"]
async fn claim_lasts_as_long_as_its_request_is_repeated() {
    const SHORT: &str = r#"{"ttl":"6s","wait":"10m"}"#;
    let (member, client) = start().await;
    let kinds = KINDS.map(|kind| async move {
        let [first, second, third] = callers(client, kind);
        let held = first.put(SHORT).await.expect(201);
        let queued = second.put(SHORT).await.expect(202);
        // Each wait ends when the next repeat is due, or neither claim would last.
        let end = Instant::now() + Duration::from_secs(8);
        while Instant::now() < end {
            first.renew(&held, SHORT).await.expect(200);
            let again = second.put(SHORT).await.expect(202);
            assert_eq!(again["create_revision"], queued["create_revision"]);
        }

        third.put(QUEUE).await.expect(202);
        first.until_gone().await;
        second.until_gone().await;
        first.renew(&held, SHORT).await.problem(409, "claim-lost");
        let again = second.put(QUEUE).await.expect(202);
        let next = third.put(QUEUE).await.expect(200);
        assert!(again["create_revision"].as_i64() > next["token"].as_i64());
    });
    join_all(kinds).await;
    member.stop().await;
}

#[tokio::test]
#[ignore = "slow: waits for a lease TTL to elapse"]
async fn repeated_post_renews_the_session_that_it_opened() {
    let (member, client) = start().await;
    client.post("/v1/locks/busy/claims", TRY).await.expect(201);
    let sent = client.post("/v1/queues/a/messages", r#"{"value":"a"}"#);
    sent.await.expect(201);
    let short = r#"{"ttl":"5s"}"#;
    let others = [
        "/v1/sessions",
        "/v1/groups/a/members",
        "/v1/queues/a/claims",
    ];
    let requests = KINDS.iter().chain(&others).map(|path| (*path, short, 201));
    let queued = r#"{"ttl":"5s","keep_position":true}"#;
    let requests = requests.chain([("/v1/locks/busy/claims", queued, 202)]);
    let repeats = requests.map(|(path, body, status)| async move {
        let headers = [
            ("content-type", "application/json"),
            ("idempotency-key", path),
        ];
        let post = async || client.call(Method::POST, path, &headers, body).await;
        let first = post().await.expect(status);
        for _ in 0..8 {
            sleep(Duration::from_secs(1)).await;
            assert_eq!(post().await.expect(status)["id"], first["id"], "{path}");
        }
        let session = first.get("session").unwrap_or(&first["id"]);
        let session = format!("/v1/sessions/{}", session.as_str().unwrap());
        client.get(&session).await.expect(200);
    });
    join_all(repeats).await;
    member.stop().await;
}
