//! Lets the pages of the origins in `--cors` call the APIs.

use std::time::Duration;

use http::{HeaderName, Method};
use tower_http::cors::{AllowOrigin, CorsLayer};

/// The request headers that pages may send, covering both the etcd API and the REST API.
const ALLOWED: [&str; 15] = [
    "accept",
    "content-type",
    "authorization",
    "if-match",
    "if-none-match",
    "if-lock",
    "idempotency-key",
    "last-event-id",
    "quorate-heartbeat",
    "quorate-members",
    "quorate-namespace",
    "quorate-on-close",
    "traceparent",
    "tracestate",
    "x-request-id",
];

/// The response headers that pages may read, which are all the headers that the REST API sends.
const EXPOSED: [&str; 12] = [
    "etag",
    "location",
    "revision",
    "request-id",
    "retry-after",
    "config-version",
    "config-rollout",
    "ratelimit",
    "ratelimit-policy",
    "www-authenticate",
    "quorate-stale",
    "quorate-deleted",
];

/// How long a browser may cache these rules.
const MAX_AGE: Duration = Duration::from_secs(600);

/// Returns the layer for requests whose origin is listed. It allows any origin, so other requests
/// must bypass it.
pub(crate) fn for_listed_origins() -> CorsLayer {
    let methods = [
        Method::POST,
        Method::GET,
        Method::OPTIONS,
        Method::PUT,
        Method::DELETE,
        Method::PATCH,
    ];
    CorsLayer::new()
        .allow_origin(AllowOrigin::mirror_request())
        .allow_methods(methods)
        .allow_headers(ALLOWED.map(HeaderName::from_static))
        .expose_headers(EXPOSED.map(HeaderName::from_static))
        .max_age(MAX_AGE)
}
