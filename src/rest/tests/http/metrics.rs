//! Metrics of the REST API.

use http::Method;
use testkit::Poller;
use tokio::time::Instant;

use crate::support::{Client, RestMember, joined};

const CLAIM: &str = r#"method="PUT",route="/v1/locks/{name}/claims/{session}""#;

async fn page(client: Client) -> String {
    let response = client.send_request(Method::GET, "/metrics", &[], "").await;
    String::from_utf8(response.body.into()).expect("text")
}

/// The value of a series, if it exists.
fn number(page: &str, series: &str) -> Option<f64> {
    let line = page
        .lines()
        .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))?;
    Some(line.parse().expect("a number"))
}

/// Returns when a series has this value.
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
async fn a_request_that_waits_for_a_lock_is_not_slow() {
    let member = RestMember::start().await;
    let client = member.client;
    let claim = async || format!("/v1/locks/orders/claims/{}", client.session().await);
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
async fn no_name_that_a_client_chose_is_a_label() {
    let member = RestMember::start().await;
    let client = member.client;
    client
        .get("/v1/ns/zebra/sessions/1f")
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
    for (method, route, code, problem) in [
        ("GET", "/v1/sessions/{id}", "404", "session-not-found"),
        ("GET", "/v1/kv/{key}", "404", "key-not-found"),
        ("GET", "other", "404", "not-found"),
        ("other", "/v1/cluster", "405", "method-not-allowed"),
        ("GET", "/v1/watch", "200", ""),
    ] {
        let labels =
            format!(r#"method="{method}",route="{route}",code="{code}",problem="{problem}""#);
        let series = format!("quorate_rest_requests_total{{{labels}}}");
        assert_eq!(number(&page, &series), Some(1.0), "{series}\n{page}");
    }
    assert!(!page.to_lowercase().contains("zebra"), "{page}");
    assert_eq!(
        number(&page, r#"quorate_rest_streams{route="/v1/watch"}"#),
        Some(1.0)
    );
    drop(events);
    until(client, r#"quorate_rest_streams{route="/v1/watch"}"#, 0.0).await;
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
