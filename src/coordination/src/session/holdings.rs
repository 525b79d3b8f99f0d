//! The claims and deliveries of a session, for its keepalives and its document.
//!
//! A client concludes that it has lost a claim if a complete list lacks it, and the list's revision
//! is at least the claim's create revision. So the revision is read before the keys: the keys are
//! then at least as new, and a claim that they lack has really ended. A member that is behind can
//! report a loss late, but never reports a false one.

use bytes::Bytes;
use model::{Identity, Rejection, Revision};
use node::{Error, LeaseInfo};
use recipes::group::is_membership;
use recipes::names::{Namespace, SessionId};
use recipes::read_write_keys_of;
use tokio::task::coop::consume_budget;

use crate::coordinator::Coordinator;
use crate::read_at::ReadAt;
use crate::session::claims::{CLAIMS_MAX, ListedClaim, SessionClaim, claims_among, find_claim};
use crate::session::deliveries::{Delivery, deliveries_of};

/// Maximum number of keys of a session whose keepalives list its holdings. No rate limit applies to
/// keepalives, so each must be cheap.
const LISTED_KEYS_MAX: i64 = 256;

/// Maximum size of these keys with their values, in KiB. The largest `meta` fits in each.
const LISTED_KIB_MAX: i64 = 2048;

/// The claims and deliveries of a session, without those that the caller may not read.
#[derive(Debug)]
pub struct Holdings<C> {
    /// Revision of the store before they were read.
    pub revision: Revision,
    /// Whether the lists have all of them.
    pub is_complete: bool,
    /// Its claims and candidacies, held and waiting.
    pub claims: Vec<C>,
    /// The messages that it has in flight.
    pub deliveries: Vec<Delivery>,
}

/// Lists the holdings for a keepalive, from the local store. It reads no wait queue.
///
/// If the session is too large or a read fails, the lists are empty and incomplete. This is no
/// error, because the session is already renewed by then, and an error would make its client
/// believe that the keepalive failed.
pub async fn list_holdings(
    coordinator: &Coordinator,
    caller: &Identity,
    namespace: &Namespace,
    session: SessionId,
) -> Holdings<ListedClaim> {
    let revision = coordinator.handle.revision();
    let size = coordinator.reader().size_on_lease(session.lease());
    let lists = if size.keys <= LISTED_KEYS_MAX && size.kib <= LISTED_KIB_MAX {
        let at = coordinator.latest(caller);
        list(at, namespace, session).await.ok()
    } else {
        None
    };
    let is_complete = lists.is_some();
    let (claims, deliveries) = lists.unwrap_or_default();
    Holdings {
        revision,
        is_complete,
        claims,
        deliveries,
    }
}

async fn list(
    at: ReadAt<'_>,
    namespace: &Namespace,
    session: SessionId,
) -> Result<(Vec<ListedClaim>, Vec<Delivery>), Error> {
    let keys = at.coordinator.handle.leases().keys(session.lease());
    let mut claims = Vec::new();
    for (resource, id, key) in claims_among(&keys, namespace, session).await {
        match at.key(key).await {
            // The key may have moved to another lease since we listed it.
            Ok(Some(kv)) if kv.lease == session.lease() => claims.push(ListedClaim {
                id,
                resource: resource.url(),
                create_revision: kv.create_revision,
            }),
            Ok(_) | Err(Error::Rejected(Rejection::PermissionDenied)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok((claims, deliveries_of(at, namespace, session, &keys).await?))
}

/// Reads the holdings from the local store, with the state of each claim.
///
/// # Errors
///
/// A rejection, such as an expired token: report it to the client. [`Error::Unavailable`] or
/// [`Error::Fault`]: this member cannot serve the read; retry with backoff, or at another member.
pub async fn read_holdings(
    coordinator: &Coordinator,
    caller: &Identity,
    namespace: &Namespace,
    session: SessionId,
) -> Result<Holdings<SessionClaim>, Error> {
    let revision = coordinator.handle.revision();
    let keys = coordinator.handle.leases().keys(session.lease());
    let all = claims_among(&keys, namespace, session).await;
    let has_all_claims = all.len() <= CLAIMS_MAX;
    let mut claims = Vec::new();
    for (resource, id, _) in all.into_iter().take(CLAIMS_MAX) {
        match find_claim(coordinator, caller, &resource, id).await {
            Ok(Some((claim, state))) => claims.push(SessionClaim::new(&resource, &claim, state)),
            Ok(None) | Err(Error::Rejected(Rejection::PermissionDenied)) => {}
            Err(error) => return Err(error),
        }
        consume_budget().await;
    }
    let deliveries = deliveries_of(coordinator.latest(caller), namespace, session, &keys).await?;
    Ok(Holdings {
        revision,
        is_complete: has_all_claims && deliveries.len() < CLAIMS_MAX,
        claims,
        deliveries,
    })
}

/// Whether a session was opened together with a claim that is gone, by the local state.
///
/// Such a session usually ends with its claim. It stays if the client that broke the claim may not
/// delete the session's other keys, or if it deleted only the key in a read-write lock. The owner
/// learns of the loss only by the end of its session, so the session must not be renewed. A
/// membership is no claim: its session stays on purpose if it holds anything else.
#[must_use]
pub fn has_outlived_its_claim(
    coordinator: &Coordinator,
    session: SessionId,
    lease: &LeaseInfo,
) -> bool {
    let Some(record) = lease.key.as_ref().filter(|key| !is_membership(key)) else {
        return false;
    };
    let positions = read_write_keys_of(record);
    let has_claim = coordinator
        .reader()
        .with_lease_keys(session.lease(), |keys| {
            let has = |key: &Bytes| keys.contains(key);
            has(record) && positions.is_none_or(|positions| positions.iter().any(has))
        });
    has_claim != Some(true)
}
