//! Tests the REST API's metrics.

use http::Method;
use model::AuthCommand;
use serde_json::json;
use server::{Options, TrustedProxies};
use testkit::Poller;
use tokio::time::Instant;

use crate::access::call;
use crate::auth_switch::switch;
use crate::support::{Client, Issuer, KEEP, RestMember, SUFFIX, joined, log_in, options, secured};

const CLAIM: &str = r#"namespace="default",method="PUT",route="/v1/locks/{name}/claims/{id}""#;

async fn page(client: Client) -> String {
    let response = client.send_request(Method::GET, "/metrics", &[], "").await;
    String::from_utf8(response.body.into()).expect("text")
}

/// Returns the value of `series`, or `None` if the page doesn't have that series.
fn number(page: &str, series: &str) -> Option<f64> {
    let line = page
        .lines()
        .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))?;
    Some(line.parse().expect("a number"))
}

/// Waits until `series` has the expected value.
async fn until(client: Client, series: &str, expected: f64) {
    let poller = Poller::start();
    loop {
        let page = page(client).await;
        if number(&page, series).is_some_and(|number| (number - expected).abs() < 0.5) {
            return;
        }
        poller
            .wait(&format!("{series} shall be {expected}\n{page}"))
            .await;
    }
}

#[tokio::test]
async fn request_latency_excludes_lock_wait_time() {
    let member = RestMember::start().await;
    let client = member.client;
    let claim = async || {
        format!(
            "/v1/locks/orders/claims/{}.{SUFFIX}",
            client.session().await
        )
    };
    let holds = claim().await;
    let waits = claim().await;
    client.put(&holds, "").await.expect(201);
    let took = format!("quorate_rest_request_duration_seconds_sum{{{CLAIM}}}");
    let before = number(&page(client).await, &took).expect("a claim was made");

    let begun = Instant::now();
    let waiting = tokio::spawn(async move { client.put(&waits, r#"{"wait":"1m"}"#).await });
    client.until_waiting("orders", 1).await;
    let waits_since = Instant::now();
    until(client, "quorate_claims_waiting", 1.0).await;
    client
        .get("/v1/kv/nothing?wait=300ms")
        .await
        .problem(404, "key-not-found");
    let waited = waits_since.elapsed();
    client.delete(&holds).await.expect(204);
    joined(waiting).await.expect(201);
    let all = begun.elapsed();

    let page = page(client).await;
    let worked = number(&page, &took).expect("a number") - before;
    assert!(
        worked < (all - waited / 2).as_secs_f64(),
        "{worked} s of {all:?}, of which it waited {waited:?}"
    );
    let made = format!("quorate_rest_requests_total{{{CLAIM},code=\"201\",problem=\"\"}}");
    for (series, expected) in [
        (&*made, 2.0),
        ("quorate_claim_wait_seconds_count", 1.0),
        ("quorate_locks_held", 1.0),
        ("quorate_sessions", 2.0),
        ("quorate_elections", 0.0),
    ] {
        assert_eq!(number(&page, series), Some(expected), "{series}\n{page}");
    }
    member.stop().await;
}

#[tokio::test]
async fn metric_labels_name_namespaces_but_no_other_resources() {
    let member = RestMember::start().await;
    let client = member.client;
    client
        .get("/v1/ns/pay/sessions/1f")
        .await
        .problem(404, "session-not-found");
    client
        .get("/v1/kv/zebra/key")
        .await
        .problem(404, "key-not-found");
    client.get("/v1/zebra").await.problem(404, "not-found");
    client
        .call(
            Method::from_bytes(b"ZEBRA").expect("a token"),
            "/v1/cluster",
            &[],
            "",
        )
        .await
        .expect(405);
    let events = client.watch("prefix=zebra", &[]).await;
    let page = page(client).await;
    for (namespace, method, route, code, problem) in [
        (
            "pay",
            "GET",
            "/v1/sessions/{id}",
            "404",
            "session-not-found",
        ),
        ("", "GET", "/v1/kv/{key}", "404", "key-not-found"),
        ("", "GET", "other", "404", "not-found"),
        ("", "other", "/v1/cluster", "405", "method-not-allowed"),
        ("", "GET", "/v1/watch", "200", ""),
    ] {
        let labels =
            format!(r#"method="{method}",route="{route}",code="{code}",problem="{problem}""#);
        let series = format!("quorate_rest_requests_total{{namespace={namespace:?},{labels}}}");
        assert_eq!(number(&page, &series), Some(1.0), "{series}\n{page}");
    }
    assert!(!page.to_lowercase().contains("zebra"), "{page}");
    let streams = r#"quorate_rest_streams{namespace="",route="/v1/watch"}"#;
    assert_eq!(number(&page, streams), Some(1.0));
    drop(events);
    until(client, streams, 0.0).await;
    member.stop().await;
}

/// Returns the name of the series that counts successful lock reads in `namespace`.
fn lock_reads(namespace: &str) -> String {
    let labels = r#"method="GET",route="/v1/locks/{name}",code="200",problem="""#;
    format!("quorate_rest_requests_total{{namespace={namespace:?},{labels}}}")
}

#[tokio::test]
async fn namespace_metrics_count_only_callers_with_permissions() {
    let issuer = Issuer::limited_to("pay");
    let member = secured(issuer.access_tokens()).await;
    let client = member.client;
    let pay = issuer.token("billing", "locks:read");
    let alice = log_in(&member, "alice").await;
    for (token, path, status) in [
        (&pay, "/v1/ns/pay/locks/a", 200),
        (&alice, "/v1/ns/alice/locks/a", 200),
        (&alice, "/v1/ns/pay/locks/a", 403),
        (&pay, "/v1/ns/zebra/locks/a", 403),
        (&pay, "/v1/kv/%2Fzebra/kv/a", 403),
    ] {
        call(client, token, Method::GET, path, "")
            .await
            .expect(status);
    }
    for path in ["/v1/ns/pay/locks/a", "/v1/ns/zebra/locks/a"] {
        client.get(path).await.expect(401);
    }
    assert!(!page(client).await.contains("alice"));
    switch(&member, AuthCommand::Disable).await;
    let page = page(client).await;
    for namespace in ["pay", "alice"] {
        assert_eq!(number(&page, &lock_reads(namespace)), Some(1.0), "{page}");
    }
    let of_pay = page.matches(r#"requests_total{namespace="pay""#);
    assert_eq!(of_pay.count(), 1, "{page}");
    assert!(!page.contains("zebra"), "{page}");
    member.stop().await;
}

#[tokio::test]
async fn one_client_cannot_exhaust_namespace_labels() {
    let member = RestMember::start_with(Options {
        trusted_proxies: TrustedProxies::parse(&["127.0.0.1".to_owned()]).expect("an address"),
        ..options()
    })
    .await;
    let client = member.client;
    let read = async |from: &str, namespace: &str| {
        let path = format!("/v1/ns/{namespace}/locks/a");
        let headers = [("x-forwarded-for", from)];
        client
            .call(Method::GET, &path, &headers, "")
            .await
            .expect(200);
    };
    for number in 0..53 {
        read("10.0.0.1", &format!("flood-{number}")).await;
    }
    read("10.0.0.2", "pay").await;
    let page = page(client).await;
    assert_eq!(number(&page, &lock_reads("_other")), Some(3.0), "{page}");
    assert_eq!(number(&page, &lock_reads("pay")), Some(1.0), "{page}");
    member.stop().await;
}

#[tokio::test]
async fn contended_locks_are_reported_per_namespace() {
    let member = RestMember::start().await;
    let client = member.client;
    for (session, status) in [(1, 201), (2, 202)] {
        let path = format!("/v1/ns/pay/sessions/{session}");
        client.put(&path, r#"{"ttl":"5m"}"#).await.expect(201);
        let path = format!("/v1/ns/pay/locks/a/claims/{session}.{SUFFIX}");
        client.put(&path, KEEP).await.expect(status);
    }
    let series = r#"quorate_lock_contended_hold_seconds{namespace="pay"}"#;
    let poller = Poller::start();
    while number(&page(client).await, series).is_none() {
        poller.wait(series).await;
    }
    member.stop().await;
}

#[tokio::test]
async fn messages_dead_letters_and_skipped_ticks_are_counted() {
    let member = RestMember::start().await;
    let client = member.client;
    for queue in [
        "queues/a",
        "queues/a",
        "ns/pay/queues/a",
        "ns/pay/queues/a.dead",
    ] {
        client
            .post(&format!("/v1/{queue}/messages"), "1")
            .await
            .expect(201);
    }
    until(client, "quorate_queue_messages", 3.0).await;
    until(client, "quorate_queue_longest_messages", 2.0).await;
    until(client, "quorate_queue_dead_letters", 1.0).await;

    client
        .put("/v1/schedules/b", r#"{"cron":"* * * * * *"}"#)
        .await
        .expect(201);
    let poller = Poller::start();
    while number(&page(client).await, "quorate_schedule_skipped_ticks_total") < Some(1.0) {
        poller.wait("a skipped tick").await;
    }
    member.stop().await;
}

#[tokio::test]
async fn failed_and_outdated_config_clients_are_counted() {
    let member = RestMember::start().await;
    let client = member.client;
    let set = "/v1/configs/shop/prod";
    let releases = format!("{set}/releases");
    for _ in 1..=2 {
        client
            .post(&releases, r#"{"changes":{}}"#)
            .await
            .expect(201);
    }
    let session = client.session().await;
    for (name, version, status) in [
        ("current", 2, "applied"),
        ("old", 1, "applied"),
        ("old-canary", 2, "applied"),
        ("broken", 2, "failed"),
    ] {
        let body = json!({"session": session, "version": version, "status": status});
        let path = format!("{set}/clients/{name}");
        client.put(&path, &body.to_string()).await.expect(201);
    }
    let rollout = r#"{"changes":{},"rollout":{"canaries":["old-canary"]}}"#;
    client.post(&releases, rollout).await.expect(201);
    for (state, expected) in [("failed", 1.0), ("outdated", 2.0)] {
        let labels = format!(r#"namespace="default",state="{state}""#);
        let series = format!("quorate_config_clients_behind{{{labels}}}");
        until(client, &series, expected).await;
    }
    member.stop().await;
}
