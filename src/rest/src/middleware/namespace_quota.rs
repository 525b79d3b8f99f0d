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

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use model::{Identity, KeyRange, Quota, Right, namespace_of};
use server::{Effect, Holds, TokenGrant};

use crate::events::framing::keep_with_stream;
use crate::middleware::quota_usage::{NamespaceUsage, Slot, take_slot};
use crate::operation::{Facts, Operation, Target, namespace_in};
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::caller;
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
    operation: Option<&Operation>,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response
where
    F: Future<Output = Response>,
{
    let Some(operation) = operation.filter(|operation| !operation.facts.effect.is_exempt()) else {
        return next(request).await;
    };
    let quota = namespace_requested(operation, &request).and_then(|name| {
        rest.handle()
            .namespaces()
            .quota_account(&name)
            .map(|account| (name, account.quota))
    });
    let Some((namespace, quota)) = quota else {
        return next(request).await;
    };
    let (parts, body) = request.into_parts();
    let subject = caller::identify(&parts, rest).await;
    let request = Request::from_parts(parts, body);
    let Ok((subject, _)) = subject else {
        return next(request).await;
    };
    let facts = operation.facts_for(request.uri());
    if !may_use(rest, &subject, &namespace, facts) {
        return next(request).await;
    }
    let members = rest.handle().cluster().serving_count().max(1) as u64;
    let quota = share_of(quota, members);
    let mut states = Vec::new();
    let usage = rest.quota_usage.get(&namespace);
    let admitted = admit(&usage, &quota, facts, &subject.user, &mut states);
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
fn may_use(rest: &Rest, subject: &Identity, namespace: &str, facts: Facts) -> bool {
    const TO_CHANGE: &[Right] = &[
        Right::Write,
        Right::Participate,
        Right::Acknowledge,
        Right::Edit,
        Right::Publish,
    ];
    let keys = KeyRange::prefix(format!("/{namespace}/").into());
    let is_write = facts.effect == Effect::Write;
    let rights = if is_write { TO_CHANGE } else { &[Right::Read] };
    rights.iter().any(|right| {
        rest.handle()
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
    facts: Facts,
    subject: &str,
    states: &mut Vec<QuotaState>,
) -> Result<Option<Slot>, &'static str> {
    let is_write = facts.effect == Effect::Write;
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
    let (policy, limit, slots) = match facts.holds {
        Holds::Nothing => return Ok(None),
        Holds::Stream => ("streams", quota.streams, &usage.streams),
        Holds::Waiter => {
            // Reads leave a quarter of the slots free, so that readers cannot stop all claims.
            let limit = quota
                .waiters
                .map(|limit| if is_write { limit } else { limit - limit / 4 });
            ("waiters", limit, &usage.waiters)
        }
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
fn namespace_requested(operation: &Operation, request: &Request) -> Option<String> {
    let target = operation.facts.target;
    if target == Target::Keys {
        let keys = operation.keys(request.uri())?;
        return String::from_utf8(namespace_of(&keys)?.0.to_vec()).ok();
    }
    if !target.is_in_namespace() {
        return None;
    }
    let token_grant = request.extensions().get::<Arc<TokenGrant>>();
    let home = token_grant
        .map(|token_grant| token_grant.home.clone())
        .unwrap_or_default();
    Some(namespace_in(request.uri(), home)?.as_str().to_owned())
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
    use crate::operation::tests::operation_at;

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
            ("/v1/kv/ns/pay/a", None),
            ("/v1/kv/color?prefix=/pay/", None),
            ("/v1/cluster", None),
            ("/problems", None),
        ] {
            let request = Request::get(uri).body(Body::empty()).unwrap();
            let (operation, _) = operation_at(&format!("GET {uri}"));
            assert_eq!(
                namespace_requested(operation, &request).as_deref(),
                namespace,
                "{uri}"
            );
        }
    }
}
