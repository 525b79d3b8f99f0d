//! The TTL of a session, the times for its keepalives, and its remaining lifetime.

use std::time::Duration;

use coordination::Coordinator;
use coordination::session::{self, SessionRecord};
use model::{Identity, KeyValue, LeaseId};
use node::LeaseLifetime;
use recipes::names::{Namespace, SessionId};
use serde::Serialize;
use tokio::time::timeout;
use utoipa::ToSchema;

use crate::request::duration::ApiDuration;
use crate::state::Rest;

/// Longest wait for the leader, which has the remaining lifetimes.
const LIFETIME_DEADLINE: Duration = Duration::from_secs(1);

/// Lifetime of a session, and the times for its keepalives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
#[schema(example = json!({"ttl": "300s", "keepalive_interval": "100s", "client_deadline": "200s"}))]
pub(crate) struct Lifetime {
    /// Lifetime of the session without a keepalive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ttl: Option<ApiDuration>,
    /// Recommended interval of keepalives: half of `client_deadline`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keepalive_interval: Option<ApiDuration>,
    /// Time after which the client must consider the session lost, counted from the moment when it
    /// *sent* its last acknowledged keepalive. It is 2/3 of the TTL, and at most 5/6 of the
    /// `disconnect_grace`. A grace of 0 counts as 1 s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_deadline: Option<ApiDuration>,
}

impl Lifetime {
    /// The lifetime for a TTL and a disconnect grace in seconds. A stream can break unnoticed
    /// directly after a keepalive, so the grace counts from there too. The client gives the session
    /// up before the server does, as a reserve to stop its work and for clocks with different
    /// speeds.
    pub(crate) fn new(ttl_s: i64, grace_s: Option<u64>) -> Self {
        let ttl_s = u64::try_from(ttl_s).unwrap_or(0);
        let by_ttl = ttl_s.saturating_mul(1000) / 3;
        let by_grace = grace_s.map_or(u64::MAX, |grace| grace.max(1).saturating_mul(5000) / 12);
        let interval = Duration::from_millis(by_ttl.min(by_grace));
        Self {
            ttl: Some(Duration::from_secs(ttl_s).into()),
            keepalive_interval: Some(interval.into()),
            client_deadline: Some((2 * interval).into()),
        }
    }

    /// The lifetime of a session with this TTL, and with the grace in its record. It is empty if
    /// the store cannot be read, because a deadline without the grace could be too long.
    pub(crate) fn read(rest: &Rest, namespace: &Namespace, lease: LeaseId, ttl_s: i64) -> Self {
        let key = namespace.session_record(SessionId::from_lease(lease));
        let Ok(record) = session::local_record(&rest.coordinator, lease, key) else {
            return Self::default();
        };
        Self::new(
            ttl_s,
            record.and_then(|kv| SessionRecord::from_kv(&kv).disconnect_grace_s),
        )
    }

    /// The lifetime of a session whose id comes from a path or from the name of a key. It is empty
    /// if the caller may not read it.
    pub(crate) fn from_lease(
        rest: &Rest,
        caller: &Identity,
        namespace: &Namespace,
        lease: LeaseId,
    ) -> Self {
        rest.handle()
            .leases()
            .ttl_for(caller, lease)
            .map(|ttl| Self::read(rest, namespace, lease, ttl))
            .unwrap_or_default()
    }

    /// The lifetime of the session of a key that the caller may read or use. It is empty if the key
    /// has left the session.
    pub(crate) fn from_key(rest: &Rest, namespace: &Namespace, kv: &KeyValue) -> Self {
        rest.handle()
            .leases()
            .ttl_of_key(kv)
            .map(|ttl| Self::read(rest, namespace, kv.lease, ttl))
            .unwrap_or_default()
    }
}

/// Time until the session of a key expires, if the leader responds in time. The caller must have
/// the right to read or use the key.
///
/// It waits for the leader, and thousands of requests can wait together. So call it before you copy
/// a large value into a document.
pub(crate) async fn expires_in(coordinator: &Coordinator, kv: &KeyValue) -> Option<ApiDuration> {
    // On the heap, because most callers rarely get here.
    let lifetime = Box::pin(coordinator.handle().leases().lifetime_of_key(kv));
    timeout(LIFETIME_DEADLINE, lifetime)
        .await
        .ok()?
        .ok()?
        .map(remaining)
}

/// Lifetimes of sessions in the order of `leases`, if the leader responds in time. A lifetime is
/// `None` if its session has ended, or if the caller may not read it.
pub(crate) async fn lifetimes(
    coordinator: &Coordinator,
    caller: &Identity,
    leases: &[LeaseId],
) -> Option<Vec<Option<LeaseLifetime>>> {
    timeout(
        LIFETIME_DEADLINE,
        coordinator.handle().leases().lifetimes_for(caller, leases),
    )
    .await
    .ok()?
    .ok()
}

/// Remaining lifetime of a session.
pub(crate) fn remaining(lifetime: LeaseLifetime) -> ApiDuration {
    Duration::from_secs(u64::try_from(lifetime.remaining).unwrap_or(0)).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_gives_up_before_the_server_does() {
        let lifetime = serde_json::to_value(Lifetime::new(10, None)).unwrap();
        assert_eq!(
            lifetime,
            serde_json::json!({
                "ttl": "10s",
                "keepalive_interval": "3.333s",
                "client_deadline": "6.666s"
            })
        );
    }

    #[test]
    fn a_grace_limits_the_deadline() {
        for (grace, deadline) in [(0, "0.832s"), (1, "0.832s"), (6, "5s"), (10, "6.666s")] {
            let lifetime = serde_json::to_value(Lifetime::new(10, Some(grace))).unwrap();
            assert_eq!(lifetime["client_deadline"], deadline);
        }
    }
}
