//! Tells from the head of a request whether it keeps or releases something, or opens a stream of
//! events.

use admission::Purpose;
use http::header::ACCEPT;
use http::{Method, Request};
use recipes::ResourceKind;

/// Methods that are exempt from rate limits. They keep or release resources for which other clients
/// wait.
pub(super) const NEVER_REFUSED: [&str; 4] = [
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Lease/LeaseRevoke",
    "/v3lockpb.Lock/Unlock",
    "/v3electionpb.Election/Resign",
];

/// The ends of their paths in the JSON gateway.
const NEVER_REFUSED_IN_JSON: [&str; 4] = [
    "/lease/keepalive",
    "/lease/revoke",
    "/lock/unlock",
    "/election/resign",
];

/// The part of its client's memory in which a request counts.
pub(crate) fn purpose_of<B>(request: &Request<B>) -> Purpose {
    let path = request.uri().path();
    let ends_with = |ends: &[&str]| ends.iter().any(|end| path.ends_with(end));
    let (is_keepalive, is_stream) = if path.starts_with("/v1/") {
        let is_stream = request.method() == Method::GET
            && (accepts_events(request) || ends_with(&["/watch", "/events"]));
        (is_never_refused(request.method(), path), is_stream)
    } else if path.starts_with("/v3") && !path.contains('.') {
        (
            ends_with(&NEVER_REFUSED_IN_JSON),
            ends_with(&["/watch", "/observe"]),
        )
    } else {
        (
            NEVER_REFUSED.contains(&path),
            ends_with(&["/Watch", "/Observe"]),
        )
    };
    if is_keepalive {
        Purpose::Keepalives
    } else if is_stream {
        Purpose::Streams
    } else {
        Purpose::Requests
    }
}

fn accepts_events<B>(request: &Request<B>) -> bool {
    let accepted = request
        .headers()
        .get(ACCEPT)
        .and_then(|value| value.to_str().ok());
    accepted.is_some_and(|types| {
        types.contains("text/event-stream") || types.contains("application/x-ndjson")
    })
}

/// Whether a REST request is exempt from rate limits, because it keeps a session alive or releases
/// something. The prefix `/v1` of `path` is optional.
#[must_use]
pub fn is_never_refused(method: &Method, path: &str) -> bool {
    let path = path.strip_prefix("/v1/").or_else(|| path.strip_prefix('/'));
    let path = path.unwrap_or_default();
    let namespace_segments = if path.starts_with("ns/") { 2 } else { 0 };
    // One more than the longest pattern has, so that no longer path matches.
    let mut segments = [""; 6];
    let mut count = 0;
    for (slot, segment) in segments
        .iter_mut()
        .zip(path.split('/').skip(namespace_segments))
    {
        *slot = segment;
        count += 1;
    }
    match &segments[..count] {
        ["sessions:keepalive"]
        | ["sessions", _, "keepalive" | "events"]
        | ["queues", _, "claims", _, "nack"] => true,
        ["sessions", _] => *method == Method::DELETE,
        [
            folder,
            _,
            "claims" | "candidates" | "members" | "parties",
            _,
        ] => *method == Method::DELETE && ResourceKind::from_folder(folder).is_some(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_apis_have_the_same_purposes() {
        for (purpose, paths) in [
            (
                Purpose::Keepalives,
                [
                    "/v3lockpb.Lock/Unlock",
                    "/v3/lock/unlock",
                    "/v1/sessions/1f/events",
                ],
            ),
            (
                Purpose::Streams,
                ["/etcdserverpb.Watch/Watch", "/v3/watch", "/v1/watch"],
            ),
            (
                Purpose::Requests,
                ["/v3lockpb.Lock/Lock", "/v3/kv/range", "/v1/kv/lease/revoke"],
            ),
        ] {
            for path in paths {
                assert_eq!(
                    purpose_of(&Request::get(path).body(()).unwrap()),
                    purpose,
                    "{path}"
                );
            }
        }
    }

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
            (Method::POST, "/v1/queues/a/claims/7.8/nack/a/b"),
            (Method::GET, "/v1"),
            (Method::GET, ""),
        ] {
            assert!(!is_never_refused(&method, path), "{method} {path}");
        }
    }
}
