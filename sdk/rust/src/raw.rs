//! Provides raw access to any request or event stream in the REST API.

use std::time::Duration;

use futures::future::BoxFuture;
use http::Method;
use serde_json::Value;

use crate::client::Quorate;
use crate::error::Result;
use crate::protocol::event::Event;
use crate::protocol::request::{Request, Response};
use crate::protocol::stream::Updates;

impl Quorate {
    /// Sends an arbitrary REST request. Paths such as `counters/hits` and `/v1/counters/hits` are
    /// resolved within the client's namespace.
    ///
    /// Writes are applied at most once. A namespaced `POST` automatically gets an `Idempotency-Key`
    /// header, which allows the client to retry it. The client can also retry a write to `/v1` if
    /// you supply the key yourself. Any other write fails if its response is lost, just like a
    /// [`Write`](crate::Write).
    pub fn request(&self, method: Method, path: &str) -> RawRequest {
        RawRequest {
            client: self.clone(),
            request: Request::new(method, path),
        }
    }

    /// Subscribes to an arbitrary event stream. The `path` is resolved as in [`Self::request`].
    pub fn events(&self, path: &str) -> Updates<Event> {
        self.context
            .watch_stream(Request::new(Method::GET, path), Ok)
    }
}

/// A pending [`Quorate::request`].
#[derive(Debug)]
#[must_use = "this call does nothing unless you `.await` it"]
pub struct RawRequest {
    client: Quorate,
    request: Request,
}

impl RawRequest {
    /// Sets a request header.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.request = self.request.header(name, value);
        self
    }

    /// Sets the request body to the given bytes.
    pub fn body(mut self, body: impl Into<Vec<u8>>) -> Self {
        self.request = self.request.body(body.into());
        self
    }

    /// Sets the request body to the given JSON value.
    pub fn json(mut self, body: &Value) -> Self {
        self.request = self.request.json(body);
        self
    }

    /// Sets how long to wait before the first retry on another endpoint. The default is 3 seconds,
    /// rising to as much as 20 seconds while members are slow.
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.request.attempt_timeout = Some(timeout);
        self
    }

    /// Extends the timeouts by `wait`, which should match the wait time you specified in the query
    /// or body.
    pub fn long_poll(mut self, wait: Duration) -> Self {
        self.request = self.request.polling(wait);
        self
    }
}

impl IntoFuture for RawRequest {
    type Output = Result<Response>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { self.client.context.call(self.request.at_most_once()).await })
    }
}
