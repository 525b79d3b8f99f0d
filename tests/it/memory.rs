//! Tests a member's memory use while it's idle, validating a schema, or parsing nested JSON.

use std::time::Duration;

use serde_json::json;
use testkit_process::http::request;
use testkit_process::{Server, fresh};

/// Twice the measured usage of an idle member, in KiB. Unused statistics would add 32 MiB, and huge
/// pages would add 23 MiB.
const IDLE_KIB_MAX: u64 = 24 * 1024;

/// A member frees the last of its startup memory once it's ready, which can take a while on a busy
/// machine.
const TIMEOUT: Duration = Duration::from_secs(120);

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's /proc")]
async fn idle_member_uses_little_memory() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut held = 0;
    let settled = tokio::time::timeout(TIMEOUT, async {
        let mut ticks = tokio::time::interval(Duration::from_millis(200));
        while {
            ticks.tick().await;
            held = own_memory_kib(&server);
            held > IDLE_KIB_MAX
        } {}
    });
    assert!(settled.await.is_ok(), "an idle member holds {held} KiB");
}

/// Each schema violation copies the long name, for a total of 2 GB.
#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's /proc")]
async fn member_survives_schema_with_unbounded_memory_use() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let send = async |method, path: &str, body: String| {
        request(
            &server.url,
            method,
            &format!("/v1/configs/shop/prod/{path}"),
            "",
            &body,
        )
        .await
        .unwrap()
    };
    let items = json!({"size": {"a".repeat(100_000): vec![0; 20_000]}});
    let publish = async |schema: serde_json::Value| {
        let release = json!({"changes": items, "schema": schema});
        send("POST", "releases", release.to_string()).await
    };
    let endless =
        publish(json!({"properties": {"size": {"additionalProperties": {"items": false}}}})).await;
    let detail = endless.body["detail"].to_string();
    assert!(
        detail.contains("exceeded its limit of") || detail.contains("validation timed out"),
        "{detail}"
    );
    assert!(own_memory_kib(&server) < 10 * IDLE_KIB_MAX);

    let rejected = publish(json!({"properties": {"size": {"const": 0}}})).await;
    assert_eq!(
        rejected.body["errors"][0]["pointer"], "/size",
        "{}",
        rejected.body
    );
    assert_eq!(publish(json!({"required": ["size"]})).await.status, 201);
}

/// With its `raw_value` feature, `serde_json` parses a string under this special key with a fresh
/// depth limit. Any dependency can enable that feature, so we have to test the whole binary.
#[tokio::test]
async fn json_nested_in_strings_does_not_overflow_stack() {
    let wrap = |inner: String, _| {
        let escaped = inner.replace('\\', r"\u005c").replace('"', r"\u0022");
        format!(
            r#"{}{{"$serde_json::private::RawValue":"{escaped}"}}{}"#,
            "[".repeat(120),
            "]".repeat(120)
        )
    };
    let context = format!(
        r#"{{"context":{{"a":{}}}}}"#,
        (0..66).fold("0".to_owned(), wrap)
    );
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let response = request(
        &server.url,
        "POST",
        "/v1/configs/a/b/ofrep/v1/evaluate/flags",
        "",
        &context,
    )
    .await
    .unwrap();
    assert_eq!(response.status, 200, "{}", response.body);
    let plain: serde_json::Value =
        serde_json::from_str(r#"{"$serde_json::private::RawValue":"1"}"#).unwrap();
    assert!(plain.is_object());
}

/// Returns the member's memory use in KiB. This excludes the executable's pages, since their size
/// depends on the build.
fn own_memory_kib(server: &Server) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid()))
        .expect("a running process");
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"))
        .expect("the kernel says it");
    line.split_whitespace()
        .next()
        .and_then(|number| number.parse().ok())
        .expect("a number")
}
