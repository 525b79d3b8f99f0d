//! Limits the request rate of an address and of a user. Requests that keep a session alive or
//! release something are exempt.

use std::time::Duration;

use api::Allowance;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use http::Method;
use recipes::ResourceKind;

use crate::problem::{Kind, Problem};

/// Delay before the next try: limits are for one second.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Refuses a request above the rate of its address, unless the request is exempt.
pub(crate) async fn enforce<F>(request: Request, next: impl FnOnce(Request) -> F) -> Response
where
    F: Future<Output = Response>,
{
    let is_one_too_many = |allowance: &Allowance| {
        !is_never_refused(request.method(), request.uri().path()) && !allowance.has_one_more()
    };
    if request
        .extensions()
        .get::<Allowance>()
        .is_some_and(is_one_too_many)
    {
        return refusal("too many requests from this address in a second").into_response();
    }
    next(request).await
}

/// The response to a request above a rate.
pub(crate) fn refusal(detail: &str) -> Problem {
    Problem::new(Kind::TooManyRequests, detail).retry_after(RETRY_AFTER)
}

/// Whether a request is exempt from all limits, because it keeps a session alive or releases
/// something. The prefix `/v1` of `path` is optional.
pub(crate) fn is_never_refused(method: &Method, path: &str) -> bool {
    let segments: Vec<&str> = path.split('/').skip(1).collect();
    let segments = segments.strip_prefix(&["v1"]).unwrap_or(&segments);
    let resource = match segments {
        ["ns", _, resource @ ..] => resource,
        resource => resource,
    };
    match resource {
        ["sessions:keepalive"]
        | ["sessions", _, "keepalive" | "events"]
        | ["queues", _, "claims", _, "nack"] => true,
        ["sessions", _] => *method == Method::DELETE,
        [
            folder,
            _,
            "claims" | "candidates" | "members" | "parties",
            _,
        ] => *method == Method::DELETE && ResourceKind::of_folder(folder).is_some(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A throttled keepalive loses locks.
    #[test]
    fn keepalives_and_releases_are_never_refused() {
        for (method, path) in [
            (Method::POST, "/sessions/1f/keepalive"),
            (Method::POST, "/sessions:keepalive"),
            (Method::GET, "/sessions/1f/events"),
            (Method::DELETE, "/sessions/1f"),
            (Method::DELETE, "/locks/a/claims/1f"),
            (Method::DELETE, "/rw-locks/a/claims/1f"),
            (Method::DELETE, "/semaphores/a/claims/1f"),
            (Method::DELETE, "/lock-sets/a/claims/1f"),
            (Method::DELETE, "/elections/a/candidates/1f"),
            (Method::DELETE, "/elections/a/candidates/1f"),
            (Method::DELETE, "/double-barriers/a/parties/1f"),
            (Method::DELETE, "/groups/a/members/1f"),
            (Method::DELETE, "/cyclic-barriers/a/parties/1f"),
            (Method::DELETE, "/queues/a/claims/7.8"),
            (Method::POST, "/queues/a/claims/7.8/nack"),
        ] {
            for prefix in ["", "/v1", "/v1/ns/payments", "/ns/payments"] {
                assert!(
                    is_never_refused(&method, &format!("{prefix}{path}")),
                    "{method} {prefix}{path}"
                );
            }
        }
    }

    #[test]
    fn other_requests_are_refused_whatever_their_names() {
        for (method, path) in [
            (Method::PUT, "/v1/locks/a/claims/1f"),
            (Method::POST, "/v1/sessions"),
            (Method::POST, "/v1/queues/a/claims"),
            (Method::DELETE, "/v1/kv/locks/a/claims/1f"),
            (Method::DELETE, "/v1/kv/a/claims/1f"),
            (Method::DELETE, "/v1/configs/shop/claims/schema"),
            (Method::PUT, "/v1/kv/sessions/1f/keepalive"),
            (Method::DELETE, "/v1/kv/a"),
            (Method::GET, "/v1"),
            (Method::GET, ""),
        ] {
            assert!(!is_never_refused(&method, path), "{method} {path}");
        }
    }
}
