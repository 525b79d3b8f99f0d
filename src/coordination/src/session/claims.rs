//! Claims and candidacies of a session. The keys on its lease lead to them, so claims of etcd
//! clients are included.

use std::collections::BTreeSet;

use bytes::Bytes;
use model::{Rejection, Revision};
use node::Error;
use recipes::lock::ClaimRecord;
use recipes::names::{Namespace, SessionId};
use recipes::{Resource, ResourceKind, claim_of_key};
use tokio::task::coop::consume_budget;

use crate::lock::outcome::Claim;
use crate::lock::status::known_claim_of;
use crate::read_at::ReadAt;

/// Maximum number of claims in the document of a session, and in its stream. Only root can attach
/// so many keys to a lease.
#[expect(clippy::cast_possible_truncation, reason = "a small positive constant")]
pub(crate) const CLAIMS_MAX: usize = node::DataSize::USER_LEASE_KEYS_MAX as usize + 1000;

/// A session's claim on a lock, or its candidacy in an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionClaim {
    /// [Path](Resource::url) of the lock or the election, as notices have it.
    pub resource: String,
    /// State of the claim.
    pub state: ClaimState,
}

/// State of a session's claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimState {
    /// It holds or leads, with this fencing token.
    Held(Revision),
    /// It waits.
    Queued,
    /// It exists, but its wait queue exceeds a limit of the member.
    Unknown,
}

impl SessionClaim {
    /// A claim on `resource` that the member could not read because of a [limit](is_limit).
    pub(crate) fn unknown(resource: &Resource) -> Self {
        Self {
            resource: resource.url(),
            state: ClaimState::Unknown,
        }
    }

    /// The claim on `resource`.
    pub(crate) fn new(resource: &Resource, claim: &Claim) -> Self {
        let state = if claim.is_held() {
            ClaimState::Held(claim.token)
        } else {
            ClaimState::Queued
        };
        Self {
            resource: resource.url(),
            state,
        }
    }
}

/// Whether a limit has stopped the read of a claim. Other writers of its queue can cause this, so
/// it must not hide the session's other claims.
pub(crate) const fn is_limit(error: &Error) -> bool {
    !matches!(error.limit(), None | Some(node::Limit::Backlog))
}

/// The claims of a session, without claims that the caller may not read.
///
/// # Errors
///
/// A rejection, such as a missing permission: report it to the client. [`Error::Unavailable`] or
/// [`Error::Fault`]: this member cannot serve the read; retry with backoff, or at another member.
pub async fn claims_of(
    at: ReadAt<'_>,
    namespace: &Namespace,
    session: SessionId,
) -> Result<Vec<SessionClaim>, Error> {
    let mut claims = Vec::new();
    for resource in claimed_resources(at, namespace, session)
        .await
        .into_iter()
        .take(CLAIMS_MAX)
    {
        match known_claim_of(
            at.coordinator,
            at.caller,
            &resource.claimable(),
            session.lease(),
        )
        .await
        {
            Ok(claim) => claims.extend(claim.map(|claim| SessionClaim::new(&resource, &claim))),
            Err(Error::Rejected(Rejection::PermissionDenied)) => {}
            Err(error) if is_limit(&error) => claims.push(SessionClaim::unknown(&resource)),
            Err(error) => return Err(error),
        }
        consume_budget().await;
    }
    Ok(claims)
}

/// The resources on which the session has claims. For a claim on a lock set this is the set,
/// without its locks.
pub(crate) async fn claimed_resources(
    at: ReadAt<'_>,
    namespace: &Namespace,
    session: SessionId,
) -> Vec<Resource> {
    let mut in_records = BTreeSet::new();
    let mut claims: Vec<(Bytes, Resource)> = Vec::new();
    for key in at.coordinator.handle.leases().keys(session.lease()) {
        consume_budget().await;
        let found = claim_of_key(namespace, &key).filter(|(_, of)| *of == session);
        let Some((resource, _)) = found else { continue };
        if resource.kind == ResourceKind::LockSets {
            in_records.extend(
                record_of(at, key.clone())
                    .await
                    .keys
                    .into_iter()
                    .map(Bytes::from),
            );
        }
        claims.push((key, resource));
    }
    claims.retain(|(key, _)| !in_records.contains(key));
    claims.into_iter().map(|(_, resource)| resource).collect()
}

/// The record in a claim's key.
async fn record_of(at: ReadAt<'_>, key: Bytes) -> ClaimRecord {
    let Some(kv) = at.key(key).await.ok().flatten() else {
        return ClaimRecord::default();
    };
    ClaimRecord::from_kv(&kv)
}
