//! Implements a config subscriber that only scans the bytes of its stream.
//!
//! The load generator shares a machine with the servers, so thousands of full clients would slow
//! them down.

use bytes::{Buf, Bytes, BytesMut};
use http::Method;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::connection::{Endpoint, Protocol, RestStreams, Stream};
use crate::sample::Failure;

const EVENTS: &str = "/v1/configs/bench/prod/events";
/// The initial read size. It's large enough for a release event with one item.
const READ_BYTES: usize = 1024;
/// Reads grow up to this size when events are large.
const READ_BYTES_MAX: usize = 64 * 1024;
/// How many bytes we keep after scanning them. We need them because a match may span two reads, and
/// they also show why a stream closed.
const KEPT_BYTES: usize = 512;

#[derive(Clone)]
pub(super) enum Route {
    /// A new HTTP/1.1 connection.
    Own(Endpoint),
    /// A shared HTTP/2 connection.
    Shared(RestStreams),
}

pub(super) struct Subscriber {
    response: Response,
    unread: BytesMut,
    read_bytes: usize,
}

enum Response {
    /// The raw bytes, including the HTTP framing.
    Http1(Box<Stream>),
    Http2(Incoming),
}

impl Subscriber {
    pub(super) async fn open(route: Route) -> Result<Self, Failure> {
        let response = match route {
            Route::Own(endpoint) => {
                let authorization = endpoint
                    .token()
                    .map(|token| format!("authorization: {token}\r\n"))
                    .unwrap_or_default();
                // With `connection: close`, the connection will close if the response isn't a
                // stream.
                let headers = format!("host: localhost\r\nconnection: close\r\n{authorization}");
                let request = format!("GET {EVENTS} HTTP/1.1\r\n{headers}\r\n");
                let mut stream = endpoint.connect(Protocol::Http1).await?;
                stream.write_all(request.as_bytes()).await?;
                stream.flush().await?;
                Response::Http1(Box::new(stream))
            }
            Route::Shared(connection) => {
                let response = connection.send(Method::GET, EVENTS, Bytes::new()).await?;
                Response::Http2(response.into_body())
            }
        };
        Ok(Self {
            response,
            unread: BytesMut::new(),
            read_bytes: READ_BYTES,
        })
    }

    /// Reads up to the end of the event for release `version`.
    pub(super) async fn receive(&mut self, version: u64) -> Result<(), Failure> {
        self.skip_past(&format!("\"version\":{version},")).await?;
        self.skip_past("\n\n").await
    }

    /// Discards everything up to and including `text`.
    async fn skip_past(&mut self, text: &str) -> Result<(), Failure> {
        loop {
            if let Some(at) = find(&self.unread, text.as_bytes()) {
                self.unread.advance(at + text.len());
                return Ok(());
            }
            let searched = self.unread.len().saturating_sub(KEPT_BYTES);
            self.unread.advance(searched);
            if !self.read().await? {
                let last = String::from_utf8_lossy(&self.unread);
                return Err(Failure::broken(format!(
                    "an event stream closed unexpectedly: {last}"
                )));
            }
        }
    }

    /// Reads more of the stream, returning `false` at EOF.
    async fn read(&mut self) -> Result<bool, Failure> {
        match &mut self.response {
            Response::Http1(stream) => {
                self.unread.reserve(self.read_bytes);
                let count = stream.read_buf(&mut self.unread).await?;
                if count >= self.read_bytes {
                    self.read_bytes = (2 * self.read_bytes).min(READ_BYTES_MAX);
                }
                Ok(count > 0)
            }
            Response::Http2(body) => {
                let Some(frame) = body.frame().await else {
                    return Ok(false);
                };
                let data = frame?.into_data().unwrap_or_default();
                self.unread.extend_from_slice(&data);
                Ok(true)
            }
        }
    }
}

fn find(bytes: &[u8], what: &[u8]) -> Option<usize> {
    // `contains` is many times faster than the search below, and it rules out most of a large
    // event.
    if !bytes.contains(what.first()?) {
        return None;
    }
    bytes.windows(what.len()).position(|window| window == what)
}
