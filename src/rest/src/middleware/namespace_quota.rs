//! Enforces the quotas of a namespace that limit requests: writes in a second, streams, and
//! requests that wait. The store enforces the others.
//!
//! ```text
//! RateLimit-Policy: "writes";q=500;w=1, "waiters";q=100;qu="concurrent-requests"      draft-ietf-httpapi-ratelimit-headers
//! RateLimit: "writes";a=312;w=1, "waiters";a=97
//! ```
//!
//! Each member grants an equal share of a quota, rounded up, without a call to the other
//! members. Keepalives and releases are never refused and never counted, because a throttled
//! keepalive loses locks. While authentication is on, only the requests of callers with a right in
//! the namespace count, so a stranger cannot use up a share. A refused write counts only for its
//! subject.

use std::borrow::Cow;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use api::TokenGrant;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use model::{Identity, KeyRange, Quota, Right, namespace_of};
use percent_encoding::percent_decode_str;

use crate::events::framing::{Framing, keep_with_stream};
use crate::middleware::audit;
use crate::middleware::quota_usage::{NamespaceUsage, Slot, take_slot};
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::caller;
use crate::request::query::Query;
use crate::state::Rest;

const RATE_LIMIT: HeaderName = HeaderName::from_static("ratelimit");
const RATE_LIMIT_POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");

/// The policy for the writes of all subjects together.
const WRITES: &str = "writes";

/// Delay before the next try: writes are counted by the second, and the end of a stream or a wait
/// cannot be predicted.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The state of a quota, for the headers of a response.
struct QuotaState {
    policy: &'static str,
    limit: u64,
    left: u64,
    /// Parameters after the limit, and after the remainder.
    units: [&'static str; 2],
}

const IN_A_SECOND: [&str; 2] = [";w=1", ";w=1"];
const AT_A_TIME: [&str; 2] = [";qu=\"concurrent-requests\"", ""];

/// Refuses requests beyond the namespace's share, and adds the remainder to responses.
pub(crate) async fn enforce<F>(
    rest: &Rest,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response
where
    F: Future<Output = Response>,
{
    let quota = namespace_requested(&request).and_then(|name| {
        rest.handle
            .namespaces()
            .tenant(&name)
            .map(|tenant| (name, tenant.quota))
    });
    let Some((namespace, quota)) = quota else {
        return next(request).await;
    };
    if api::is_never_refused(request.method(), request.uri().path()) {
        return next(request).await;
    }
    let (parts, body) = request.into_parts();
    let subject = caller::identify(&parts, rest).await;
    let request = Request::from_parts(parts, body);
    let Ok((subject, _)) = subject else {
        return next(request).await;
    };
    if !may_use(rest, &subject, &namespace, &request) {
        return next(request).await;
    }
    let members = rest.handle.cluster().serving_count().max(1) as u64;
    let quota = share_of(quota, members);
    let mut states = Vec::new();
    let usage = rest.quota_usage.of(&namespace);
    let admitted = admit(&usage, &quota, &request, &subject.user, &mut states);
    let is_counted = admitted.as_ref().err() != Some(&WRITES)
        && states.iter().any(|state| state.policy == WRITES);
    let mut response = match admitted {
        // Only a stream keeps its slot after the response has begun.
        Ok(slot) => {
            let response = next(request).await;
            match slot {
                Some(slot) => keep_with_stream(response, || slot),
                None => response,
            }
        }
        Err(policy) => exceeded(&namespace, policy, &states).into_response(),
    };
    if let Some(limit) = quota
        .writes_per_second
        .filter(|_| is_counted && is_refusal(response.status()))
    {
        usage.writes.refund(limit);
    }
    write_headers(&states, response.headers_mut());
    response
}

/// Whether a write was refused for its own defects or rights. One that only lost against another
/// write was not.
fn is_refusal(status: StatusCode) -> bool {
    status.is_client_error()
        && !matches!(
            status,
            StatusCode::CONFLICT | StatusCode::PRECONDITION_FAILED
        )
}

/// Whether the caller may read or change some keys of the namespace. Requests of others are
/// refused, and must not use up its quotas.
fn may_use(rest: &Rest, subject: &Identity, namespace: &str, request: &Request) -> bool {
    const TO_CHANGE: &[Right] = &[
        Right::Write,
        Right::TakePart,
        Right::Acknowledge,
        Right::Edit,
        Right::Publish,
    ];
    let keys = KeyRange::prefix(format!("/{namespace}/").into());
    let is_write = audit::changes_something(request.method(), request.uri().path());
    let rights = if is_write { TO_CHANGE } else { &[Right::Read] };
    rights.iter().any(|right| {
        rest.handle
            .auth()
            .permit_some(subject, *right, &keys)
            .is_ok()
    })
}

/// The share of a quota that one of `members` members grants.
fn share_of(quota: Quota, members: u64) -> Quota {
    let share = |limit: Option<u64>| limit.map(|limit| limit.div_ceil(members));
    Quota {
        streams: share(quota.streams),
        waiters: share(quota.waiters),
        writes_per_second: share(quota.writes_per_second),
        writes_per_second_per_subject: share(quota.writes_per_second_per_subject),
        ..quota
    }
}

/// Counts a request. Returns the slot that it takes, if any.
///
/// # Errors
///
/// A quota is used up, and the error is its name. The caller refuses the request.
fn admit(
    usage: &NamespaceUsage,
    quota: &Quota,
    request: &Request,
    subject: &str,
    states: &mut Vec<QuotaState>,
) -> Result<Option<Slot>, &'static str> {
    let is_write = audit::changes_something(request.method(), request.uri().path());
    // The quota of the subject comes first, so that a greedy subject does not use up the quota of
    // all.
    for (policy, limit, writes, who) in [
        (
            "writes-of-subject",
            quota.writes_per_second_per_subject,
            &usage.writes_of_subjects,
            subject,
        ),
        (WRITES, quota.writes_per_second, &usage.writes, ""),
    ] {
        let Some(limit) = limit.filter(|_| is_write) else {
            continue;
        };
        let left = writes.count(limit, who);
        states.push(QuotaState {
            policy,
            limit,
            left: left.unwrap_or(0).into(),
            units: IN_A_SECOND,
        });
        left.ok_or(policy)?;
    }
    let (policy, limit, slots) = if is_stream(request) {
        ("streams", quota.streams, &usage.streams)
    } else if may_wait(request) {
        // Reads leave a quarter of the slots free, so that readers cannot stop all claims.
        let limit = quota
            .waiters
            .map(|limit| if is_write { limit } else { limit - limit / 4 });
        ("waiters", limit, &usage.waiters)
    } else {
        return Ok(None);
    };
    let Some(limit) = limit else { return Ok(None) };
    let taken = take_slot(slots, limit);
    let left = taken.as_ref().map_or(0, |(_, left)| *left);
    states.push(QuotaState {
        policy,
        limit,
        left,
        units: AT_A_TIME,
    });
    taken.map(|(slot, _)| Some(slot)).ok_or(policy)
}

/// The namespace of a request, if it has one.
fn namespace_requested(request: &Request) -> Option<String> {
    let of_key = |key: &[u8]| String::from_utf8(namespace_of(key)?.0.to_vec()).ok();
    let path = request.uri().path().strip_prefix("/v1/")?;
    let (folder, rest) = path.split_once('/').unwrap_or((path, ""));
    match folder {
        "namespaces" | "tokens" => None,
        "ns" => Some(
            percent_decode_str(rest.split('/').next()?)
                .decode_utf8()
                .ok()?
                .into_owned(),
        ),
        "kv" if !rest.is_empty() => of_key(&Cow::from(percent_decode_str(rest))),
        "kv" | "watch" => {
            let mut query = Query::parse(request.uri().query()?).ok()?;
            of_key(&query.bytes("prefix").or_else(|| query.bytes("key"))?)
        }
        _ => {
            let token_grant = request.extensions().get::<Arc<TokenGrant>>();
            Some(
                token_grant
                    .map(|token_grant| token_grant.home.clone())
                    .unwrap_or_default()
                    .as_str()
                    .to_owned(),
            )
        }
    }
}

/// Whether a request opens a stream of events.
fn is_stream(request: &Request) -> bool {
    let last = request.uri().path().rsplit('/').next();
    Framing::accepted(request.headers()).is_some() || matches!(last, Some("watch" | "events"))
}

/// Whether a request may have to wait for other clients: for a lock, for a message, for a change.
fn may_wait(request: &Request) -> bool {
    let mut segments = request.uri().path().rsplit('/');
    let part = match *request.method() {
        Method::GET => {
            // Parsed, because a client can escape the name.
            let query = request
                .uri()
                .query()
                .and_then(|query| Query::parse(query).ok());
            return query.is_some_and(|mut query| query.bytes("wait").is_some());
        }
        Method::POST => segments.next(),
        Method::PUT => segments.nth(1),
        _ => None,
    };
    matches!(part, Some("claims" | "candidates" | "members" | "parties"))
}

fn exceeded(namespace: &str, policy: &'static str, states: &[QuotaState]) -> Problem {
    let limit = states.last().map_or(0, |state| state.limit);
    let detail = format!(
        "namespace {namespace:?} has used up its quota {policy:?}: this member grants {limit}; try \
         again later, or ask an administrator for a higher quota"
    );
    let extensions = ProblemExtensions {
        violated_policies: Some(vec![policy]),
        ..ProblemExtensions::default()
    };
    Problem::new(Kind::QuotaExceeded, detail)
        .retry_after(RETRY_AFTER)
        .with(extensions)
}

fn write_headers(states: &[QuotaState], headers: &mut HeaderMap) {
    let mut policies = String::new();
    let mut limits = String::new();
    for QuotaState {
        policy,
        limit,
        left,
        units: [of_policy, of_limit],
    } in states
    {
        let comma = if policies.is_empty() { "" } else { ", " };
        let written = write!(policies, "{comma}\"{policy}\";q={limit}{of_policy}")
            .and_then(|()| write!(limits, "{comma}\"{policy}\";a={left}{of_limit}"));
        written.expect("a text takes what is written");
    }
    for (name, text) in [(RATE_LIMIT_POLICY, policies), (RATE_LIMIT, limits)] {
        if !text.is_empty() {
            headers.insert(
                name,
                HeaderValue::try_from(text).expect("names and numbers are a header value"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    fn request(method: Method, uri: &str) -> Request {
        Request::builder()
            .method(method)
            .uri(uri)
            .body(Body::empty())
            .expect("a request")
    }

    #[test]
    fn a_request_counts_for_its_namespace() {
        for (uri, namespace) in [
            ("/v1/locks/a", Some("default")),
            ("/v1/ns/pay/locks/a", Some("pay")),
            ("/v1/ns/%70ay/locks/a", Some("pay")),
            ("/v1/kv/%2Fpay%2Fkv%2Fa", Some("pay")),
            ("/v1/kv//pay/kv/a", Some("pay")),
            ("/v1/kv/color", None),
            ("/v1/kv?prefix=/pay/", Some("pay")),
            ("/v1/watch?prefix=%2Fpay%2Fkv%2F", Some("pay")),
            ("/v1/watch?prefix=", None),
            ("/v1/namespaces/pay", None),
            ("/docs", None),
        ] {
            assert_eq!(
                namespace_requested(&request(Method::GET, uri)).as_deref(),
                namespace,
                "{uri}"
            );
        }
    }

    #[test]
    fn method_and_path_decide_whether_a_request_may_wait() {
        for (method, uri, expected) in [
            (Method::PUT, "/v1/locks/a/claims/1f", true),
            (Method::POST, "/v1/ns/pay/elections/a/candidates", true),
            (Method::POST, "/v1/queues/a/claims", true),
            (Method::GET, "/v1/barriers/a?wait=30s", true),
            (Method::GET, "/v1/barriers/a", false),
            (Method::PUT, "/v1/barriers/a", false),
            (
                Method::POST,
                "/v1/locks/a/claims/1f/revocation-requests",
                false,
            ),
            (Method::POST, "/v1/queues/a/messages", false),
        ] {
            assert_eq!(may_wait(&request(method, uri)), expected, "{uri}");
        }
    }
}
