//! Tests what REST and the gateway have in common because they share one admission function.

use std::num::NonZeroU32;

use http::Method;
use server::Options;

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
