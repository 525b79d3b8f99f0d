//! Reports a session's TTL, its keepalive timing, and how long it has left.

use std::time::Duration;

use coordination::Coordinator;
use coordination::lock::Claim;
use model::{Identity, KeyValue, LeaseId};
use node::LeaseLifetime;
use rest_model::{ApiDuration, Lifetime};
use tokio::time::timeout;

use crate::state::Rest;

/// How long we wait for the leader, which is the only member that knows how long sessions have
/// left.
const LIFETIME_DEADLINE: Duration = Duration::from_secs(1);

/// Returns the timing for a claim's session. The result is empty if the caller isn't allowed to read
/// the session.
pub(crate) fn timing_of_claim(rest: &Rest, caller: &Identity, claim: &Claim) -> Lifetime {
    let current = || rest.handle().leases().ttl_for(caller, claim.id.lease());
    let ttl = claim.renewed_ttl.or_else(current);
    ttl.map(Lifetime::new).unwrap_or_default()
}

/// Returns the timing for a key's session. The caller must have permission to read or use the
/// key. The result is empty if the key is no longer attached to the session.
pub(crate) fn timing_of_key(rest: &Rest, kv: &KeyValue) -> Lifetime {
    let ttl = rest.handle().leases().ttl_of_key(kv);
    ttl.map(Lifetime::new).unwrap_or_default()
}

/// Returns the time until a key's session expires, or `None` if the leader doesn't answer in time.
/// The caller must have permission to read or use the key.
///
/// Thousands of requests may be waiting on the leader at once, so call this before copying a large
/// value into a document.
pub(crate) async fn expires_in(coordinator: &Coordinator, kv: &KeyValue) -> Option<ApiDuration> {
    // We box this because callers rarely get this far.
    let lifetime = Box::pin(coordinator.handle().leases().lifetime_of_key(kv));
    timeout(LIFETIME_DEADLINE, lifetime)
        .await
        .ok()?
        .ok()?
        .map(remaining)
}

/// Returns the lifetimes of `leases` in the same order, or `None` if the leader doesn't answer in
/// time. An entry is `None` if its session is gone or the caller isn't allowed to read it.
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

pub(crate) fn remaining(lifetime: LeaseLifetime) -> ApiDuration {
    Duration::from_secs(u64::try_from(lifetime.remaining).unwrap_or(0)).into()
}
