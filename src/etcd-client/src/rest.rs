//! Requests to Quorate's REST API, over the same connections as gRPC calls.

use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use http::request::Builder;
use http::{Method, StatusCode};
use http_body_util::{BodyExt, Full};
use percent_encoding::{NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde_json::Value;
use tokio::time::{sleep, timeout};
use tonic::body::Body;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tower_service::Service;

use crate::balance::random;
use crate::call::{Replay, TimeLimit};
use crate::token::{METADATA, is_stale_text};
use crate::{BoxError, Client, Error, Problem};

const JSON: &str = "application/json";
const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// Response of a member in the type that `call.rs` expects for all APIs.
type RestResponse<T> = Result<Response<http::Response<T>>, Status>;

/// A stream of JSON lines.
#[derive(Debug)]
pub struct Lines {
    body: Body,
    text: Vec<u8>,
    silence_max: Duration,
}

impl Lines {
    /// Waits for the next line. A line without JSON, such as a blank one, is null. None: the stream
    /// has ended.
    ///
    /// # Cancel safety
    ///
    /// Nothing is lost.
    pub async fn next(&mut self) -> Option<Value> {
        loop {
            if let Some(end) = self.text.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.text.drain(..=end).collect();
                return Some(serde_json::from_slice(&line).unwrap_or_default());
            }
            let frame = timeout(self.silence_max, self.body.frame())
                .await
                .ok()??
                .ok()?;
            self.text
                .extend_from_slice(frame.data_ref().map_or(&[], |data| data));
        }
    }
}

impl Client {
    /// Sends a request whose URI is a path, such as `/v1/sessions`. The body of the response is
    /// parsed as JSON, or is a string if it is not JSON. Only a `GET` is repeated at the next
    /// member if a member cannot respond now (status 503).
    ///
    /// # Errors
    ///
    /// [`Error::Problem`]: a member refused the request; its code says why. After a timeout or a
    /// lost connection, a write may still commit: check before a retry. A `GET` is safe to retry.
    pub async fn rest(
        &self,
        request: http::Request<Bytes>,
    ) -> Result<http::Response<Value>, Error> {
        self.exchange(TimeLimit::Request, request).await
    }

    /// The same as [`Self::rest`] without a timeout, for requests that wait for an event.
    ///
    /// # Errors
    ///
    /// [`Error::Problem`]: a member refused the request; its code says why. After a timeout or a
    /// lost connection, a write may still commit: check before a retry. A `GET` is safe to retry.
    pub async fn rest_wait(
        &self,
        request: http::Request<Bytes>,
    ) -> Result<http::Response<Value>, Error> {
        self.exchange(TimeLimit::Endless, request).await
    }

    /// Repeats a request until a member gives a final response: a success, or a problem that a
    /// retry cannot solve. A `POST` has an idempotency key, so all attempts together take effect
    /// once. A body that is a string is sent as plain text. The response is parsed as
    /// [`Self::rest`] does.
    ///
    /// # Errors
    ///
    /// [`Error::Problem`]: a member refused the request; its code says why. [`Error::Status`]: a
    /// member refused the credentials. [`Error::TimedOut`]: no final response arrived in time, and
    /// a write may still commit.
    pub async fn request(
        &self,
        request: Builder,
        body: Value,
    ) -> Result<http::Response<Value>, Error> {
        self.request_within(request, body, || Duration::MAX).await
    }

    /// The same as [`Self::request`] with a timeout for each attempt. After it, the client asks the
    /// next member.
    ///
    /// # Errors
    ///
    /// [`Error::Problem`]: a member refused the request; its code says why. [`Error::Status`]: a
    /// member refused the credentials. [`Error::TimedOut`]: no final response arrived in time, and
    /// a write may still commit.
    pub async fn request_within(
        &self,
        request: Builder,
        body: Value,
        limit: impl Fn() -> Duration,
    ) -> Result<http::Response<Value>, Error> {
        let (kind, body) = match body {
            Value::Null => (None, String::new()),
            Value::String(text) => (None, text),
            json => (Some(HeaderValue::from_static(JSON)), json.to_string()),
        };
        let mut request = request
            .body(Bytes::from(body))
            .map_err(|error| Error::Config(error.to_string()))?;
        if let Some(kind) = kind {
            request.headers_mut().entry(CONTENT_TYPE).or_insert(kind);
        }
        if request.method() == Method::POST {
            request
                .headers_mut()
                .entry(IDEMPOTENCY_KEY)
                .or_insert_with(|| random().into());
        }
        let replay = if request.method() == Method::GET {
            Replay::Safe
        } else {
            Replay::Once
        };
        let send = |channel, request| {
            let sent = timeout(limit(), send(channel, request));
            async move { decided(sent.await.map_err(lost)??.into_inner()).await }
        };
        self.caller
            .call(replay, TimeLimit::Connected, request, send)
            .await?
            .map_err(Error::Problem)
    }

    /// Opens a stream of JSON lines, such as `/v1/sessions/ID/events`. It ends when nothing has
    /// come for `silence_max`.
    ///
    /// # Errors
    ///
    /// [`Error::Problem`], without its document: a member refuses the request. For all others,
    /// [`Error::may_have_happened`] shows whether a member may have opened the stream.
    pub async fn lines(&self, path: &str, silence_max: Duration) -> Result<Lines, Error> {
        let request = http::Request::get(path)
            .header(ACCEPT, "application/x-ndjson")
            .body(Bytes::new());
        let request = request.map_err(|error| Error::Config(error.to_string()))?;
        let send = |channel, request| async move {
            timeout(silence_max, open(channel, request))
                .await
                .map_err(lost)?
        };
        let response = self
            .caller
            .call(Replay::Unsafe, TimeLimit::Connected, request, send)
            .await?;
        match response.status() {
            StatusCode::OK => Ok(Lines {
                body: response.into_body(),
                text: Vec::new(),
                silence_max,
            }),
            status => Err(Error::Problem(Problem {
                status,
                document: Value::Null,
            })),
        }
    }

    async fn exchange(
        &self,
        time_limit: TimeLimit,
        request: http::Request<Bytes>,
    ) -> Result<http::Response<Value>, Error> {
        let replay = if request.method() == Method::GET {
            Replay::Safe
        } else {
            Replay::Unsafe
        };
        parsed(self.caller.call(replay, time_limit, request, send).await?).map_err(Error::Problem)
    }
}

/// Sends a request, and returns as soon as the head of the response is there.
async fn open(mut channel: Channel, request: Request<http::Request<Bytes>>) -> RestResponse<Body> {
    let (metadata, _, request) = request.into_parts();
    let mut request = request.map(|body| Body::new(Full::new(body)));
    if let Some(token) = metadata.into_headers().remove(METADATA) {
        request.headers_mut().insert(AUTHORIZATION, token);
    }
    poll_fn(|context| channel.poll_ready(context))
        .await
        .map_err(lost)?;
    Ok(Response::new(channel.call(request).await.map_err(lost)?))
}

async fn send(channel: Channel, request: Request<http::Request<Bytes>>) -> RestResponse<Bytes> {
    let is_read = request.get_ref().method() == Method::GET;
    let has_token = request.metadata().contains_key(METADATA);
    let (head, body) = open(channel, request).await?.into_inner().into_parts();
    let body = body.collect().await?.to_bytes();
    match head.status {
        StatusCode::UNAUTHORIZED if has_token && is_stale_text(&String::from_utf8_lossy(&body)) => {
            Err(Status::unauthenticated("etcdserver: invalid auth token"))
        }
        StatusCode::SERVICE_UNAVAILABLE if is_read => {
            Err(Status::unavailable("the member cannot respond now"))
        }
        _ => Ok(Response::new(http::Response::from_parts(head, body))),
    }
}

/// Parses the body of a response as JSON, or as a string if it is not JSON. A status from 400 on is
/// a problem.
fn parsed(response: http::Response<Bytes>) -> Result<http::Response<Value>, Problem> {
    let kind = response
        .headers()
        .get(CONTENT_TYPE)
        .and_then(|kind| kind.to_str().ok());
    let is_json = kind.is_some_and(|kind| kind.contains("json"));
    let response = response.map(|body| match serde_json::from_slice(&body) {
        Ok(json) if is_json => json,
        _ => String::from_utf8_lossy(&body).into(),
    });
    if response.status().as_u16() < 400 {
        return Ok(response);
    }
    Err(Problem {
        status: response.status(),
        document: response.into_body(),
    })
}

/// Parses a response. Returns an error for a problem that a retry can solve.
async fn decided(
    response: http::Response<Bytes>,
) -> Result<Response<Result<http::Response<Value>, Problem>>, Status> {
    let problem = match parsed(response) {
        Ok(response) => return Ok(Response::new(Ok(response))),
        Err(problem) => problem,
    };
    // Responses of proxies have no problem document.
    let is_transient = problem.document["retryable"]
        .as_bool()
        .unwrap_or(matches!(problem.status.as_u16(), 502..=504));
    if problem.status == StatusCode::UNAUTHORIZED {
        return Err(Status::unauthenticated(problem.detail()));
    }
    if !is_transient {
        return Ok(Response::new(Err(problem)));
    }
    sleep(seconds(&problem.document["retry_after"])).await;
    Err(Status::unavailable(problem.detail()))
}

/// Escapes a name, so that it is one segment of a path.
#[must_use]
pub fn escaped(name: &str) -> PercentEncode<'_> {
    utf8_percent_encode(name, NON_ALPHANUMERIC)
}

/// Parses a duration in a response, such as "6.666s". Returns zero if there is none.
#[must_use]
pub fn seconds(duration: &Value) -> Duration {
    let seconds = duration
        .as_str()
        .and_then(|text| text.strip_suffix('s')?.parse().ok());
    Duration::try_from_secs_f64(seconds.unwrap_or(0.0)).unwrap_or_default()
}

fn lost(error: impl Into<BoxError>) -> Status {
    Status::from_error(error.into())
}
