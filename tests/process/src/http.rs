//! A minimal HTTP client for the REST API. Each request has its own connection.

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A response.
#[derive(Debug)]
pub struct Reply {
    /// The status code.
    pub status: u16,
    /// The JSON document, or null if the body is empty.
    pub body: Value,
}

/// Sends one request to `http://HOST:PORT` and reads its response to the end.
///
/// # Errors
/// The connection fails, or the body is not JSON.
pub async fn request(
    base: &str,
    method: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> std::io::Result<Reply> {
    let response = exchange(base, method, path, headers, body).await?;
    parse(&response).ok_or_else(|| std::io::Error::other("not a response of HTTP"))
}

/// As [`request`], but returns the head and the body as text.
///
/// # Errors
/// The connection fails.
pub async fn exchange(
    base: &str,
    method: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> std::io::Result<String> {
    let host = base.trim_start_matches("http://");
    let mut stream = TcpStream::connect(host).await?;
    let length = body.len();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\nContent-Type: \
         application/json\r\nContent-Length: {length}\r\n{headers}\r\n"
    );
    stream.write_all((head + body).as_bytes()).await?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// Converts an `_ms` field of a response to microseconds.
pub fn micros(milliseconds: &Value) -> Option<u64> {
    Some(milliseconds.as_u64()? * 1000)
}

/// Returns the id of a claim, for a session that has only one claim on its lock at a time.
pub fn claim_id(session: &str) -> String {
    format!("{session}.0123456789abcdef")
}

fn parse(response: &str) -> Option<Reply> {
    let (head, body) = response.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1)?.parse().ok()?;
    // If a member dies during its response, the document is incomplete. Then this returns none.
    let body = if body.is_empty() {
        Value::Null
    } else {
        serde_json::from_str(body).ok()?
    };
    Some(Reply { status, body })
}
