//! Defines requests, responses, and resource names.

use std::fmt::{self, Display};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::decision::Kind;
use super::encoding::{escape, millis, random_id};
use super::time::Limit;
use crate::error::{Error, Result};

/// The timeout for a first attempt when members are responding quickly.
pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// The paths under `/v1` that aren't namespaced.
const GLOBAL: [&str; 9] = [
    "ns",
    "kv",
    "kv-entries",
    "watch",
    "cluster",
    "me",
    "namespaces",
    "tokens",
    "stream-tickets",
];

/// A named object in the client's namespace, such as a lock or a queue.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Hash)]
#[serde(from = "String")]
pub(crate) struct Resource {
    /// The REST collection, such as `locks`.
    pub(crate) kind: String,
    pub(crate) name: String,
}

impl Resource {
    pub(crate) fn new(kind: &str, name: &str) -> Self {
        Self {
            kind: kind.to_owned(),
            name: name.to_owned(),
        }
    }

    pub(crate) fn is_election(&self) -> bool {
        self.kind == "elections"
    }

    pub(crate) fn validate(&self) -> Result<()> {
        if self.name.is_empty() {
            return Err(Error::Invalid(format!(
                "resource name must not be empty ({})",
                self.kind
            )));
        }
        Ok(())
    }

    pub(crate) fn request(&self, method: Method, suffix: &str) -> Request {
        Request {
            validity: self.validate(),
            ..Request::new(
                method,
                format!("{}/{}{suffix}", self.kind, escape(&self.name)),
            )
        }
    }

    /// Builds a request for the claim or candidacy with the given ID.
    pub(crate) fn claim_request(&self, method: Method, id: &str) -> Request {
        let collection = if self.is_election() {
            "candidates"
        } else {
            "claims"
        };
        self.request(method, &format!("/{collection}/{}", escape(id)))
    }
}

impl From<String> for Resource {
    /// Parses a path such as `/v1/ns/shop/locks/stock`.
    fn from(path: String) -> Self {
        let mut segments = path.rsplit('/');
        let name = percent_decode_str(segments.next().unwrap_or_default());
        Self::new(
            segments.next().unwrap_or_default(),
            &name.decode_utf8_lossy(),
        )
    }
}

impl Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind, self.name)
    }
}

/// Limits how long a retry may be delayed when members are overloaded.
#[derive(Clone, Debug)]
pub(crate) enum Pacing {
    /// Delay for at most half of the call's remaining time.
    Call,
    /// Stop delaying as soon as this signal is notified. The task that opens a session has no
    /// deadline of its own, so a call that's waiting for the session uses this signal to cut the
    /// delay short.
    Opening(Arc<Notify>),
    /// Don't delay at all. A late keepalive can cost us our locks, and a late release blocks other
    /// clients.
    Never,
}

/// A request, along with the state that all of its attempts share.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// The error from an invalid argument. We defer it until the request is sent, so that building
    /// a request can't fail.
    pub(crate) validity: Result<()>,
    /// How long the server may wait before responding to a long poll.
    pub(crate) poll: Duration,
    /// If set, each attempt sends a `wait` parameter that ends no later than this.
    pub(crate) poll_limit: Option<Limit>,
    /// The timeout for each attempt. It's set from the observed response time on the first attempt,
    /// and doubles whenever an attempt times out.
    pub(crate) attempt_timeout: Option<Duration>,
    /// When the current attempt started. This is only set if the attempt's duration reflects the
    /// member's response time.
    pub(crate) measured_from: Option<Instant>,
    /// Whether the request bypasses the concurrency limit, so that a burst of other requests can't
    /// delay it.
    pub(crate) is_urgent: bool,
    pub(crate) is_stream: bool,
    pub(crate) kind: Kind,
    pub(crate) pacing: Pacing,
    /// Once this is canceled, the current attempt may finish, but it won't be retried.
    pub(crate) retry_until: Option<CancellationToken>,
    /// Whether the member should verify the password locally, so that the read doesn't need a
    /// quorum.
    pub(crate) logs_in_locally: bool,
    /// The number of attempts that may have taken effect, meaning that they were sent and weren't
    /// rejected.
    pub(crate) effects: Arc<AtomicI32>,
}

impl Request {
    pub(crate) fn new(method: Method, path: impl Into<String>) -> Self {
        let request = Self {
            method,
            path: path.into(),
            headers: HeaderMap::new(),
            body: Bytes::new(),
            validity: Ok(()),
            poll: Duration::ZERO,
            poll_limit: None,
            attempt_timeout: None,
            measured_from: None,
            is_urgent: false,
            is_stream: false,
            kind: Kind::Repeatable,
            pacing: Pacing::Call,
            retry_until: None,
            logs_in_locally: false,
            effects: Arc::default(),
        };
        if request.method == Method::POST && request.is_below("/v1/ns/") {
            request.with_idempotency_key()
        } else {
            request
        }
    }

    pub(crate) fn with_idempotency_key(self) -> Self {
        self.header(IDEMPOTENCY_KEY, &random_id())
    }

    /// Disables retries after an unknown outcome, unless the request is a read or has an
    /// idempotency key.
    ///
    /// We can rely on the key for paths under `/v1`, because if one of those operations needs the
    /// key but can't honor it, the request is rejected.
    pub(crate) fn at_most_once(mut self) -> Self {
        let has_key = self.headers.contains_key(IDEMPOTENCY_KEY) && self.is_below("/v1/");
        if !self.method.is_safe() && !has_key {
            self.kind = Kind::Unrepeatable;
        }
        self
    }

    /// Returns `true` if an attempt may have taken effect and we aren't allowed to retry.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.kind == Kind::Unrepeatable && self.effects.load(Ordering::SeqCst) > 0
    }

    fn is_below(&self, prefix: &str) -> bool {
        self.absolute_path(Some("any")).starts_with(prefix)
    }

    pub(crate) fn header(mut self, name: &str, value: &str) -> Self {
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::try_from(value)) {
            self.headers.insert(name, value);
        } else {
            self.validity = Err(Error::Invalid(format!(
                "invalid name or value for header {name}"
            )));
        }
        self
    }

    pub(super) fn paced(self, pacing: Pacing) -> Self {
        Self { pacing, ..self }
    }

    pub(super) fn count_effects(&self, change: i32) {
        self.effects.fetch_add(change, Ordering::SeqCst);
    }

    pub(crate) fn query(mut self, name: &str, value: &str) -> Self {
        let separator = if self.path.contains('?') { '&' } else { '?' };
        self.path += &format!("{separator}{name}={}", escape(value));
        self
    }

    pub(crate) fn body(mut self, body: Vec<u8>) -> Self {
        self.body = body.into();
        self
    }

    pub(crate) fn json(self, body: &Value) -> Self {
        self.header("content-type", "application/json")
            .body(body.to_string().into())
    }

    pub(crate) fn polling(mut self, wait: Duration) -> Self {
        self.poll = wait;
        self
    }

    /// Returns the request to send in the next attempt, if it differs from this one.
    pub(super) fn with_remaining_wait(&self) -> Option<Self> {
        let wait = self.poll.min(self.poll_limit?.remaining());
        Some(self.clone().polling(wait).query("wait", &millis(wait)))
    }

    /// Returns the request's full path, adding the namespace unless the path is global.
    pub(crate) fn absolute_path(&self, namespace: Option<&str>) -> String {
        let path = self.path.strip_prefix("/v1/").unwrap_or(&self.path);
        let collection = path.split(['/', '?']).next().unwrap_or_default();
        match namespace {
            _ if path.starts_with('/') => path.to_owned(),
            Some(namespace) if !GLOBAL.contains(&collection) => {
                format!("/v1/ns/{}/{path}", escape(namespace))
            }
            _ => format!("/v1/{path}"),
        }
    }
}

/// A successful response.
#[derive(Clone, Debug)]
pub struct Response {
    /// The HTTP status, which is either 2xx or 304.
    pub status: StatusCode,
    /// The response headers.
    pub headers: HeaderMap,
    /// The raw response body.
    pub body: Bytes,
    /// The uptime at which the successful attempt started.
    pub(crate) sent_at: Duration,
}

impl Response {
    /// Deserializes the body as JSON.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Invalid`] if the body doesn't match the type `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_slice(&self.body).map_err(unexpected)
    }

    pub(crate) fn field<T: DeserializeOwned>(&self, name: &str) -> Result<T> {
        parse(&self.json::<Value>()?[name])
    }
}

pub(crate) fn parse<T: DeserializeOwned>(document: &Value) -> Result<T> {
    T::deserialize(document).map_err(unexpected)
}

pub(crate) fn unexpected(error: impl Display) -> Error {
    Error::Invalid(format!("unexpected response: {error}"))
}
