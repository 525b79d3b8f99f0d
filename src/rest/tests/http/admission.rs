//! Tests what REST and the gateway have in common because they share one admission function.

use std::num::NonZeroU32;

use admission::Purpose;
use http::Method;
use server::{Names, Options};

use crate::support::{RestMember, options, secured};

const REQUESTS: [(Method, &str); 2] =
    [(Method::GET, "/v1/locks/a"), (Method::POST, "/v3/kv/range")];

#[tokio::test]
async fn origin_is_checked_before_address_rate_and_each_rejection_is_counted_once() {
    let member = RestMember::start_with(Options {
        requests_per_second: NonZeroU32::new(1),
        ..options()
    })
    .await;
    let client = member.client;
    let mut rejected = 0;
    for (method, path) in REQUESTS {
        let status = async |headers: &[(&str, &str)]| {
            let response = client.send_request(method.clone(), path, headers, "").await;
            response.status
        };
        while status(&[]).await != 429 {}
        rejected += 1;
        assert_eq!(status(&[("origin", "https://other")]).await, 403, "{path}");
    }
    let metrics = client.send_request(Method::GET, "/metrics", &[], "").await;
    let line = format!("quorate_limit_refusals_total{{limit=\"address-rate\"}} {rejected}\n");
    assert!(
        String::from_utf8_lossy(&metrics.body).contains(&line),
        "{line}"
    );
    member.stop().await;
}

#[tokio::test]
async fn caller_is_identified_before_handler_reads_any_input() {
    let member = secured(None).await;
    for (method, path, headers, body) in [
        (Method::PUT, "/v1/kv/", &[][..], ""),
        (Method::PUT, "/v1/kv/a", &[("if-lock", "malformed")], ""),
        (
            Method::GET,
            "/v1/locks/a",
            &[],
            "a body that isn't expected",
        ),
        (Method::GET, "/v1/ns/NOT%20VALID/locks/a/events", &[], ""),
    ] {
        let response = member.client.call(method, path, headers, body).await;
        response.problem(401, "unauthenticated");
    }
    member.stop().await;
}

#[tokio::test]
async fn preflight_from_listed_origin_still_needs_an_allowed_host() {
    for (allowed_host, status) in [("localhost", 200), ("other", 421)] {
        let member = RestMember::start_with(Options {
            origins: Names::new(&["https://site".to_owned()]),
            hosts: Names::new(&[allowed_host.to_owned()]),
            ..options()
        })
        .await;
        for (_, path) in REQUESTS {
            let origin = [("origin", "https://site")];
            let response = member
                .client
                .send_request(Method::OPTIONS, path, &origin, "")
                .await;
            assert_eq!(response.status, status, "{path}");
        }
        member.stop().await;
    }
}

#[tokio::test]
async fn stream_is_charged_for_its_url() {
    const CURSOR_BYTES: usize = 50_000;
    let member = RestMember::start().await;
    let query = format!("prefix=a&cursor={}", "z".repeat(CURSOR_BYTES));
    let stream = member.client.watch(&query, &[]).await;
    assert!(member.handle().memory().used(Purpose::Streams) > CURSOR_BYTES);
    drop(stream);
    member.stop().await;
}
