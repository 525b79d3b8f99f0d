//! Tests which requests are retried, using a fake member with scripted responses.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use http::Method;

use crate::{Builder, Error, Quorate};

const SUCCESS: &str = "HTTP/1.1 204 No Content\r\nrevision: 1\r\n\r\n";
/// Stands for a connection that closes without a response.
const LOST: &str = "";

fn start() -> (TcpListener, Quorate) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let builder = Builder::default().endpoints([listener.local_addr().unwrap().to_string()]);
    (listener, builder.build().unwrap())
}

/// Accepts one connection and answers each request with the next of `responses`.
fn serve(listener: &TcpListener, responses: &[&str]) -> TcpStream {
    let (mut stream, _) = listener.accept().unwrap();
    for response in responses {
        let mut lines = BufReader::new(&stream).lines();
        while !lines.next().unwrap().unwrap().is_empty() {}
        stream.write_all(response.as_bytes()).unwrap();
    }
    stream
}

/// Returns a client whose next request gets `response` on its pooled connection. A retry would
/// succeed.
async fn client_that_gets(response: String) -> Quorate {
    let (listener, q) = start();
    thread::spawn(move || {
        serve(&listener, &[SUCCESS, &response]);
        serve(&listener, &[SUCCESS]);
    });
    q.request(Method::GET, "me").await.unwrap();
    q
}

fn has_unknown_outcome<T>(result: Result<T, Error>) -> bool {
    match result {
        Ok(_) => false,
        Err(Error::Unavailable {
            outcome_unknown: true,
            ..
        }) => true,
        Err(error) => panic!("{error:?}"),
    }
}

#[tokio::test]
async fn closed_idle_connection_does_not_trigger_failover() {
    let q = client_that_gets(LOST.into()).await;
    let moved = q.context.transport.endpoints.current().left.clone();
    q.request(Method::GET, "me").await.unwrap();
    assert!(!moved.is_cancelled());
}

#[tokio::test]
async fn kv_write_is_retried_only_after_definite_rejection() {
    let problem = |fields: &str| {
        let head = "HTTP/1.1 503 Unavailable\r\ncontent-type: application/problem+json";
        format!("{head}\r\n\r\n{{\"code\":\"unavailable\",{fields}}}")
    };
    for (response, is_unknown) in [
        (LOST.into(), true),
        ("HTTP/1.1 204 No Content\r\n\r\n".into(), true),
        ("HTTP/1.1 502 Bad Gateway\r\n\r\n".into(), true),
        (problem(r#""retryable":true,"outcome":"unknown""#), true),
        (problem(r#""retryable":false,"outcome":"unknown""#), true),
        (problem(r#""retryable":true"#), false),
        ("HTTP/1.1 401 Unauthorized\r\n\r\n".into(), false),
    ] {
        let q = client_that_gets(response.clone()).await;
        let result = q.kv().delete("a").await;
        assert_eq!(has_unknown_outcome(result), is_unknown, "{response}");
    }
}

#[tokio::test]
async fn raw_write_is_resent_only_with_supported_idempotency_key() {
    for (method, path, header, is_unknown) in [
        (Method::POST, "counters/a/increments", "other", false),
        (Method::PUT, "counters/a", "idempotency-key", false),
        (Method::PUT, "counters/a", "other", true),
        (Method::POST, "/v1/tokens", "other", true),
        (Method::POST, "/v3/kv/put", "idempotency-key", true),
    ] {
        let q = client_that_gets(LOST.into()).await;
        let result = q.request(method, path).header(header, "1").await;
        assert_eq!(has_unknown_outcome(result), is_unknown, "{path} {header}");
    }
}

#[tokio::test]
async fn write_detects_connection_closed_while_runtime_was_stalled() {
    let (listener, q) = start();
    let member = thread::spawn(move || (serve(&listener, &[SUCCESS]), listener));
    q.kv().delete("a").await.unwrap();
    let (idle, listener) = member.join().unwrap();
    drop(idle);
    thread::spawn(move || serve(&listener, &[SUCCESS]));
    q.kv().delete("a").await.unwrap();
}

#[tokio::test]
async fn in_flight_write_waits_for_slow_member() {
    let (listener, q) = start();
    let write = tokio::spawn(q.kv().delete("a").into_future());
    let reading = tokio::task::spawn_blocking(move || serve(&listener, &[""]));
    let mut stream = reading.await.unwrap();
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(10)).await;
    tokio::time::resume();
    stream.write_all(SUCCESS.as_bytes()).unwrap();
    write.await.unwrap().unwrap();
}
