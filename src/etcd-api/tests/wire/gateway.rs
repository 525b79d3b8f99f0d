//! Tests the JSON gateway over real connections, covering both path prefixes, streams, errors,
//! limits, and access control.

use server::{Names, Options};
use testkit::TIMEOUT;
use testkit_member::{Member, read_to_end};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::put;

pub(crate) async fn send(member: &Member, path: &str, headers: &str, body: &str) -> TcpStream {
    let mut stream = member.connect().await;
    let length = body.len();
    let request = format!(
        "POST {path} HTTP/1.1\r\nhost: member\r\nconnection: close\r\ncontent-length: {length}\r\n"
    );
    stream
        .write_all(format!("{request}{headers}\r\n{body}").as_bytes())
        .await
        .expect("a request");
    stream
}

pub(crate) async fn post(member: &Member, path: &str, body: &str) -> String {
    read_to_end(send(member, path, "", body).await).await
}

fn body(response: &str) -> &str {
    response
        .split_once("\r\n\r\n")
        .expect("a head and a body")
        .1
}

pub(crate) async fn read_until(stream: &mut TcpStream, text: &str) -> String {
    let mut read = Vec::new();
    while !String::from_utf8_lossy(&read).contains(text) {
        let count = tokio::time::timeout(TIMEOUT, stream.read_buf(&mut read))
            .await
            .expect("it comes")
            .expect("bytes");
        assert!(
            count > 0,
            "the stream ended without {text}: {}",
            String::from_utf8_lossy(&read)
        );
    }
    String::from_utf8(read).expect("text")
}

#[tokio::test]
async fn gateway_put_is_readable_over_json_and_grpc() {
    let member = Member::start().await;
    let response = post(&member, "/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#).await;
    assert!(response.starts_with("HTTP/1.1 200 OK\r\n"), "{response}");
    for header in [
        "content-type: application/json",
        "grpc-metadata-content-type: application/grpc",
    ] {
        assert!(
            response.contains(&format!("\r\n{header}\r\n")),
            "{response}"
        );
    }
    assert!(body(&response).contains(r#""revision":"2""#), "{response}");
    for prefix in ["/v3", "/v3beta"] {
        let response = post(&member, &format!("{prefix}/kv/range"), r#"{"key":"Zm9v"}"#).await;
        assert!(body(&response).contains(r#""value":"YmFy""#), "{response}");
    }
    member
        .kv()
        .await
        .put(put("foo", "baz"))
        .await
        .expect("a put");
    let response = post(&member, "/v3/kv/range", r#"{"key":"Zm9v"}"#).await;
    assert!(body(&response).contains(r#""value":"YmF6""#), "{response}");
    member.stop().await;
}

#[tokio::test]
async fn gateway_accepts_path_with_leading_double_slash() {
    let member = Member::start().await;
    let response = post(&member, "//v3/kv/range", r#"{"key":"Zm9v"}"#).await;
    assert!(
        response.starts_with("HTTP/1.1 200 OK\r\n") && response.contains("revision"),
        "{response}"
    );
    member.stop().await;
}

/// etcd scripts expect these fields, and JSON would omit them if they were zero.
#[tokio::test]
async fn empty_store_reports_nonzero_values_for_size_and_hashes() {
    let member = Member::start().await;
    for (method, field) in [
        ("status", "dbSizeInUse"),
        ("hash", "hash"),
        ("hashkv", "hash"),
    ] {
        let response = post(&member, &format!("/v3/maintenance/{method}"), "{}").await;
        assert!(
            body(&response).contains(&format!(r#""{field}":"#)),
            "{method}: {response}"
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn gateway_errors_match_etcd_format_and_codes() {
    let member = Member::start().await;
    let rejection = |code: u32, text: &str| {
        format!(r#"{{"error":"{text}","code":{code},"message":"{text}","details":[]}}"#)
    };
    for (path, request, status, expected) in [
        (
            "/v3/kv/range",
            "",
            400,
            rejection(3, "etcdserver: key is not provided"),
        ),
        (
            "/v3/kv/put",
            r#"{"key":"Zm9v","lease":"77"}"#,
            404,
            rejection(5, "etcdserver: requested lease not found"),
        ),
        ("/v3/kv/nothing", "{}", 404, rejection(5, "Not Found")),
        ("/v3/kv/range/", "{}", 404, rejection(5, "Not Found")),
    ] {
        let response = post(&member, path, request).await;
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status} ")),
            "{path}: {response}"
        );
        assert_eq!(body(&response), expected, "{path}");
    }
    let response = post(&member, "/v3/kv/range", "nonsense").await;
    assert!(
        response.starts_with("HTTP/1.1 400 ") && body(&response).contains(r#""code":3"#),
        "{response}"
    );
    let response = member.http("GET /v3/kv/range HTTP/1.1").await;
    assert!(response.starts_with("HTTP/1.1 405 "), "{response}");
    assert_eq!(body(&response), rejection(12, "Method Not Allowed"));
    member.stop().await;
}

#[tokio::test]
async fn gateway_watch_keeps_streaming_after_request_body_completes() {
    let member = Member::start().await;
    let mut watch = send(
        &member,
        "/v3/watch",
        "",
        r#"{"create_request":{"key":"Zm9v"}}"#,
    )
    .await;
    let created = read_until(&mut watch, "}\n").await;
    assert!(
        created.contains(r#"{"result":{"header":{"#) && created.contains(r#""created":true"#),
        "{created}"
    );
    member
        .kv()
        .await
        .put(put("foo", "bar"))
        .await
        .expect("a put");
    let event = read_until(&mut watch, "}\n").await;
    assert!(
        event.contains(r#""events":[{"kv":{"key":"Zm9v","#),
        "{event}"
    );
    member.begin_shutdown();
    let end = read_to_end(watch).await;
    assert!(
        end.contains(
            r#"{"error":{"grpc_code":14,"http_code":503,"message":"etcdserver: server stopped""#
        ),
        "{end}"
    );
    member.stop().await;
}

#[tokio::test]
async fn gateway_streams_keepalives_until_request_body_completes() {
    let member = Member::start().await;
    post(&member, "/v3/lease/grant", r#"{"ID":7,"TTL":60}"#).await;
    let response = post(&member, "/v3/lease/keepalive", r#"{"ID":7} {"ID":"8"}"#).await;
    let lines: Vec<_> = response
        .lines()
        .filter(|line| line.starts_with(r#"{"result""#))
        .collect();
    assert_eq!(lines.len(), 2, "{response}");
    assert!(lines[0].ends_with(r#""ID":"7","TTL":"60"}}"#), "{response}");
    assert!(
        lines[1].ends_with(r#""ID":"8"}}"#),
        "a lease that is not there has no TTL: {response}"
    );
    let response = post(&member, "/v3/lease/keepalive", "nonsense").await;
    assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
    member.stop().await;
}

#[tokio::test]
async fn gateway_applies_message_size_limit_to_bodies() {
    let member = Member::start_with(Options {
        message_bytes_max: 1000,
        ..Options::default()
    })
    .await;
    let put = |bytes: usize| format!(r#"{{"key":"Zm9v","value":"{}"}}"#, "A".repeat(bytes));
    let response = post(&member, "/v3/kv/put", &put(1200)).await;
    assert!(
        response.starts_with("HTTP/1.1 200 "),
        "900 bytes as a message: {response}"
    );
    let response = post(&member, "/v3/kv/put", &put(1600)).await;
    assert!(response.starts_with("HTTP/1.1 429 "), "{response}");
    assert!(
        body(&response).contains("grpc: received message larger than max (1208 vs. 1000)"),
        "{response}"
    );
    let response = post(&member, "/v3/kv/put", &put(2400)).await;
    assert!(
        response.starts_with("HTTP/1.1 429 ") && body(&response).contains("limit of 2000 bytes"),
        "{response}"
    );
    member.stop().await;
}

#[tokio::test]
async fn disabled_methods_return_404() {
    let member = Member::start_with(Options {
        serves_gateway: false,
        ..Options::default()
    })
    .await;
    let response = post(&member, "/v3/kv/range", r#"{"key":"Zm9v"}"#).await;
    assert!(response.starts_with("HTTP/1.1 404 "), "{response}");
    member.stop().await;
}

#[tokio::test]
async fn cross_origin_requests_follow_cors_allowlist() {
    let member = Member::start().await;
    for line in [
        "POST /v1/locks/a/claims HTTP/1.1",
        "GET /v1/kv/foo HTTP/1.1",
        "OPTIONS /v1/kv/foo HTTP/1.1",
        "POST /v3/kv/range HTTP/1.1\r\ncontent-type: text/plain",
        "OPTIONS /v3/kv/range HTTP/1.1",
    ] {
        for sent_by in ["origin: https://site", "sec-fetch-site: cross-site"] {
            let response = member.http(&format!("{line}\r\n{sent_by}")).await;
            assert!(
                response.starts_with("HTTP/1.1 403 ") && response.contains("--cors"),
                "{line} {sent_by}: {response}"
            );
            assert!(!response.contains("access-control"), "{response}");
            assert_eq!(
                response.contains("\"code\":\"origin-not-allowed\""),
                line.contains("/v1/"),
                "{response}"
            );
        }
    }
    let response = member
        .http("GET /console HTTP/1.1\r\nsec-fetch-site: cross-site")
        .await;
    assert!(
        response.starts_with("HTTP/1.1 200 ") && response.contains("frame-ancestors 'none'"),
        "{response}"
    );
    member.stop().await;
    let origins = Names::new(&["https://site".to_owned()]);
    let member = Member::start_with(Options {
        origins,
        ..Options::default()
    })
    .await;
    let response = member
        .http("GET /v1/kv/foo HTTP/1.1\r\norigin: https://site")
        .await;
    assert!(
        response.contains("access-control-allow-origin: https://site\r\n"),
        "{response}"
    );
    assert!(
        response.contains("access-control-expose-headers: etag,location,revision,request-id"),
        "{response}"
    );
    let preflight = "OPTIONS /v1/locks/a/claims HTTP/1.1\r\norigin: https://site\r\n\
        access-control-request-method: PATCH";
    let response = member.http(preflight).await;
    assert!(
        response.starts_with("HTTP/1.1 200 ") && response.contains("access-control-max-age: 600"),
        "{response}"
    );
    for allowed in [
        "PATCH",
        "if-lock",
        "idempotency-key",
        "last-event-id",
        "quorate-namespace",
        "traceparent",
        "x-request-id",
    ] {
        assert!(response.contains(allowed), "{allowed}: {response}");
    }
    let response = member
        .http("GET /v1/kv/foo HTTP/1.1\r\norigin: https://other")
        .await;
    assert!(
        response.starts_with("HTTP/1.1 403 ") && !response.contains("access-control"),
        "{response}"
    );
    member.stop().await;
}

/// In a DNS rebinding attack, a page's own hostname resolves to the member, so the browser treats
/// the member as the same site.
#[tokio::test]
async fn browser_requests_require_known_host_when_auth_is_disabled() {
    let member = Member::start().await;
    for (method, path) in [("GET", "/v1/kv/foo"), ("POST", "/v3/kv/range")] {
        let request = async |target: &str| {
            member
                .http(&format!(
                    "{method} {target} HTTP/1.1\r\nsec-fetch-site: same-origin"
                ))
                .await
        };
        let response = request(&format!("http://evil.example{path}")).await;
        assert!(
            response.starts_with("HTTP/1.1 403 ") && response.contains("--host-whitelist"),
            "{response}"
        );
        let response = request(&format!("http://localhost{path}")).await;
        assert!(!response.starts_with("HTTP/1.1 403 "), "{response}");
    }
    member.stop().await;
}

#[tokio::test]
async fn http_request_for_unlisted_host_returns_421() {
    let hosts = Names::new(&["quorate.local".to_owned()]);
    let member = Member::start_with(Options {
        hosts,
        ..Options::default()
    })
    .await;
    let response = member.http("GET /version HTTP/1.1").await;
    assert!(
        response.starts_with("HTTP/1.1 421 ") && response.contains("--host-whitelist"),
        "{response}"
    );
    member
        .kv()
        .await
        .put(put("k", "v"))
        .await
        .expect("gRPC is not asked for a name");
    member.stop().await;
}

#[tokio::test]
async fn gateway_honors_client_timeout() {
    let member = Member::start().await;
    let held = post(&member, "/v3/lock/lock", r#"{"name":"bA=="}"#).await;
    assert!(held.starts_with("HTTP/1.1 200 OK"), "{held}");
    let late = r#"{"error":"context deadline exceeded","code":4,"message":"context deadline exceeded","details":[]}"#;
    let waits = send(
        &member,
        "/v3/lock/lock",
        "grpc-timeout: 50m\r\n",
        r#"{"name":"bA=="}"#,
    )
    .await;
    let response = read_to_end(waits).await;
    assert!(
        response.starts_with("HTTP/1.1 504 ") && body(&response) == late,
        "{response}"
    );
    let watches = send(
        &member,
        "/v3/watch",
        "grpc-timeout: 1000m\r\n",
        r#"{"create_request":{"key":"YQ=="}}"#,
    )
    .await;
    let response = read_to_end(watches).await;
    let created = response.find(r#""created":true"#);
    let ended = response.find("context deadline exceeded");
    assert!(created.is_some() && created < ended, "{response}");
    let response = read_to_end(
        send(
            &member,
            "/v3/kv/range",
            "grpc-timeout: soon\r\n",
            r#"{"key":"YQ=="}"#,
        )
        .await,
    )
    .await;
    assert!(
        response.starts_with("HTTP/1.1 400 ") && response.contains("invalid grpc-timeout"),
        "{response}"
    );
    member.stop().await;
}

#[tokio::test]
async fn conditional_headers_are_rejected_instead_of_ignored() {
    let member = Member::start().await;
    let mut kv = member.kv().await;
    for name in ["if-lock", "if-match", "if-none-match"] {
        for prefix in ["", "grpc-metadata-"] {
            let header = format!("{prefix}{name}: \"1\"\r\n");
            let sent = send(&member, "/v3/kv/put", &header, r#"{"key":"Zm9v"}"#).await;
            let response = read_to_end(sent).await;
            assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
            assert!(body(&response).contains(name), "{response}");
        }
        let mut request = tonic::Request::new(put("foo", "bar"));
        let value = "\"1\"".parse().expect("ASCII");
        request.metadata_mut().insert(name, value);
        let status = kv.put(request).await.expect_err("a rejection");
        assert_eq!(status.code(), tonic::Code::InvalidArgument, "{status}");
    }
    let response = post(&member, "/v3/kv/range", r#"{"key":"Zm9v"}"#).await;
    assert!(body(&response).contains(r#""revision":"1""#), "{response}");
    member.stop().await;
}
