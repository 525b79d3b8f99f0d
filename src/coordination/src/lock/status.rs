//! Looks up and waits for claims on locks, semaphores, and elections.

use std::time::Duration;

use bytes::Bytes;
use consensus::spawn;
use model::{
    EffectivePermissions, Identity, KeyRange, KeyValue, LeaseId, PermissionKind, RangeRequest,
    Rejection,
};
use node::{Error, PermissionWatch};
use recipes::lock::{
    ClaimId, ClaimRecord, ClaimStatus, ClaimTarget, Claimable, Withdraw, WithdrawExtent,
};
use tokio::time::Instant;

use crate::cache::Key;
use crate::coordinator::Coordinator;
use crate::lock::outcome::Claim;
use crate::wait::client_wait::wait_for_clients;
use crate::wait::local_contenders::WatchedClaim;
use crate::wait::waiters::{ClaimState, ClaimToWatch, ClaimWatch, NotifyOn};

/// Looks up a claim by its ID, returning `None` if it doesn't exist or a restore or recovery has
/// superseded its session.
///
/// # Errors
///
/// A rejection, such as a missing permission, should be reported to the client.
/// [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read, so retry
/// with backoff or try another member.
pub async fn claim_of(
    coordinator: &Coordinator,
    identity: &Identity,
    resource: &Claimable,
    id: ClaimId,
) -> Result<Option<Claim>, Error> {
    let claim = claim_to_break(coordinator, identity, resource, id).await?;
    Ok(claim.filter(|_| !coordinator.reader().is_superseded(id.lease())))
}

/// Looks up a claim like [`claim_of`], but also finds one that only blocks the lock until its
/// superseded session expires.
///
/// # Errors
///
/// Returns the same errors as [`claim_of`].
pub async fn claim_to_break(
    coordinator: &Coordinator,
    identity: &Identity,
    resource: &Claimable,
    id: ClaimId,
) -> Result<Option<Claim>, Error> {
    coordinator.handle.confirm_reads().await?;
    known_claim_of(coordinator, identity, resource, id).await
}

/// Looks up a claim like [`claim_to_break`], but only consults this member's local state.
///
/// # Errors
///
/// A rejection, such as a missing permission, should be reported to the client.
/// [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read, so retry
/// with backoff or try another member.
pub async fn known_claim_of(
    coordinator: &Coordinator,
    identity: &Identity,
    resource: &Claimable,
    id: ClaimId,
) -> Result<Option<Claim>, Error> {
    let Some(claim) = read_claim(coordinator, identity, resource, id).await? else {
        return Ok(None);
    };
    // The waiters task has to read the whole queue, and a limit may stop it. Neither should affect a
    // holder, which is read every time it renews.
    if leads_mutex(coordinator, &claim) || coordinator.shared.cache.has_fact(&grant_of(&claim)) {
        return Ok(Some(Claim {
            status: ClaimStatus::Granted,
            ..claim
        }));
    }
    let found = inspect_claim(coordinator, identity, claim, NotifyOn::Decision).await?;
    Ok(found.map(|(claim, _)| claim))
}

fn leads_mutex(coordinator: &Coordinator, claim: &Claim) -> bool {
    let reader = coordinator.reader();
    matches!(&claim.target, ClaimTarget::Mutex { prefix }
        if reader.is_first_contender(prefix, &claim.key, claim.revision))
}

fn grant_of(claim: &Claim) -> Key {
    Key::Granted(claim.key.clone(), claim.token)
}

/// Makes later lookups of a held claim cheap. A granted claim stays granted for as long as its key
/// exists.
pub(super) fn remember_grant(coordinator: &Coordinator, claim: &Claim) {
    let cache = &coordinator.shared.cache;
    if !leads_mutex(coordinator, claim) && !cache.has_fact(&grant_of(claim)) {
        cache.add_fact(grant_of(claim));
    }
}

/// Waits up to `wait` for a claim to be decided, and then returns the claim.
///
/// `known` is the number of claims that were ahead of this one when the client last looked. If it's
/// given, the wait also ends when that number changes.
///
/// # Errors
///
/// A rejection, such as a missing permission, should be reported to the client. An owner that loses
/// its permissions during the wait may lose the claim as well.
///
/// [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read, so retry
/// with backoff or try another member.
pub async fn wait(
    coordinator: &Coordinator,
    identity: &Identity,
    resource: &Claimable,
    id: ClaimId,
    known: Option<usize>,
    wait: Duration,
) -> Result<Option<Claim>, Error> {
    coordinator.handle.confirm_reads().await?;
    let deadline = Instant::now() + wait;
    wait_locally(coordinator, identity, resource, id, known, deadline).await
}

/// Waits like [`wait`], for a caller that has already caught up with the leader.
pub(super) async fn wait_locally(
    coordinator: &Coordinator,
    identity: &Identity,
    resource: &Claimable,
    id: ClaimId,
    known: Option<usize>,
    deadline: Instant,
) -> Result<Option<Claim>, Error> {
    let lease = id.lease();
    let mut permission = coordinator.handle.auth().watch_permission(identity);
    // If the owner of a waiting claim loses its permissions during the wait, the member withdraws
    // the claim (see `wait_in_queue`). That must never affect another client's claim, so three
    // conditions have to hold:
    //
    // - The caller owns the session (`is_own`).
    // - The caller had permission for the claim when the wait started (`has_position`). Any other
    //   caller is only observing.
    // - The claim is no newer than this check (`since`). A newer one might belong to another
    //   client's session that reused the ID.
    let since = coordinator.handle.revision();
    let is_own = coordinator
        .handle
        .leases()
        .info(lease)
        .is_some_and(|info| !info.owner.is_empty() && identity.owns(&info.owner))
        && coordinator
            .handle
            .auth()
            .permit_renewal(identity, lease)
            .is_ok();
    let auth = coordinator.handle.auth().current();
    let notify_on = if known.is_some() {
        NotifyOn::Moves
    } else {
        NotifyOn::Decision
    };
    let claim = read_claim(coordinator, identity, resource, id).await?;
    let Some(claim) = claim.filter(|_| !coordinator.reader().is_superseded(lease)) else {
        return Ok(None);
    };
    let found = inspect_claim(coordinator, identity, claim, notify_on).await?;
    let Some((mut claim, mut watched)) = found else {
        return Ok(None);
    };
    claim.share_values(coordinator.large_values());
    let has_position = auth
        .current_permissions(identity)
        .and_then(permissions_to(&claim))
        .is_ok();
    drop(auth);
    let update = next_change(&mut watched, known, deadline);
    let state = if is_own && has_position && !claim.is_held() {
        wait_in_queue(
            coordinator,
            &mut permission,
            claim.token <= since,
            &claim,
            update,
        )
        .await?
    } else {
        let may_read = |permissions: &EffectivePermissions| {
            permissions.may_with_key(PermissionKind::Read, &claim.record)
        };
        permission.during(may_read, update).await?
    };
    match state {
        None => Ok(None),
        Some(ClaimStatus::Granted) if claim.is_held() => Ok(Some(claim)),
        Some(ClaimStatus::Granted) => confirm_grant(coordinator, claim),
        // The holder may have changed while we waited, so read it again.
        Some(ClaimStatus::Queued { .. }) => {
            let found = inspect_claim(coordinator, identity, claim, NotifyOn::Decision).await?;
            Ok(found.map(|(claim, _)| claim))
        }
    }
}

/// Confirms a grant that the waiters task has seen. Returns the claim with a revision at which it
/// held the lock, or `None` if the claim has since disappeared.
///
/// The store can be far ahead of the waiters task, especially while the member is catching up. If
/// we simply used the store's revision, the claim might already have ended by then, and a client
/// watching the key from that revision would never see the deletion. A granted claim holds the lock
/// for as long as its key exists, so a single read of the key both proves that the lock is still
/// held and gives us a suitable revision.
pub(super) fn confirm_grant(
    coordinator: &Coordinator,
    claim: Claim,
) -> Result<Option<Claim>, Error> {
    let own = RangeRequest::new(KeyRange::Single(claim.key.clone()));
    let read = coordinator.reader().range(&own)?;
    let is_same = |kv: &KeyValue| kv.create_revision == claim.token;
    if !read.kvs.first().is_some_and(is_same) {
        return Ok(None);
    }
    Ok(Some(Claim {
        status: ClaimStatus::Granted,
        holder: None,
        revision: read.revision,
        ..claim
    }))
}

/// Waits until a claim has been either granted or lost.
///
/// # Errors
///
/// A rejection, such as a missing permission, should be reported to the client.
/// [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read, so retry
/// with backoff or try another member.
pub async fn wait_until_decided(
    coordinator: &Coordinator,
    identity: &Identity,
    claim: &Claim,
) -> Result<(), Error> {
    // The waiters task closes the channel if the member shuts down or the user is watching too many
    // contenders, but a closed channel doesn't say why. Calling `watch_claim` again returns the
    // error, or a fresh channel if the problem has gone away.
    loop {
        let mut watched = watch_claim(coordinator, identity, claim, NotifyOn::Decision).await?;
        if watched.state.wait_for(is_decided).await.is_ok() {
            return Ok(());
        }
    }
}

/// Waits for a change to the client's own claim.
///
/// If the client loses permission for the claim in the meantime, the request is rejected and the
/// claim is [withdrawn](cancel_claim), even if it has been granted by then.
pub(super) async fn wait_in_queue(
    coordinator: &Coordinator,
    permission: &mut PermissionWatch,
    could_end_session: bool,
    claim: &Claim,
    update: impl Future<Output = ClaimState>,
) -> Result<ClaimState, Rejection> {
    let identity = permission.identity().clone();
    let waited = permission.during(permissions_to(claim), update).await;
    if waited.is_err() {
        cancel_claim(coordinator, &identity, could_end_session, claim).await;
    }
    waited
}

/// Withdraws a claim after its client has lost permission for it. The client can no longer do this
/// itself, and the claim would block the queue until its session ended.
///
/// We propose the withdrawal with the member's full permissions, and it may end the session along
/// with the claim. We therefore have to make sure that we only do what the client used to be
/// allowed to do. The recipe already checked the client's permission when it created the claim, and
/// `could_end_session` says whether the client could also have ended the session.
///
/// This does nothing if the client's access token has merely expired, since the client hasn't lost
/// any permissions and can come back with a new token. The request then finishes as if the client
/// had disconnected.
pub(super) async fn cancel_claim(
    coordinator: &Coordinator,
    identity: &Identity,
    could_end_session: bool,
    claim: &Claim,
) {
    if !could_end_session || coordinator.handle.auth().has_only_expired(identity) {
        return;
    }
    let member = coordinator.clone();
    let identity = identity.clone();
    let record = claim.record.clone();
    let token = claim.token;
    let lease = claim.id.lease();
    let executed = claim.revision;
    // This runs in its own task, because a disconnect would drop our future and cancel the
    // withdrawal halfway through.
    let given_back = spawn(async move {
        let withdraw = Withdraw {
            record,
            token: Some(token),
            extent: WithdrawExtent::Whole,
        };
        let client = &identity;
        let run = |job: Coordinator| async move {
            job.withdraw_for(client, lease, withdraw).await?;
            job.handle.forget_request(client, executed).await
        };
        member.withdraw_as_job(client, run).await
    });
    if let Ok(Err(error)) = given_back.await {
        tracing::warn!(
            %error,
            "failed to withdraw a claim after its client lost permission; the claim will remain \
             until the session expires or is closed"
        );
    }
}

/// Checks that the client is allowed to read every key in the wait queue.
fn permit_wait_queue(
    coordinator: &Coordinator,
    identity: &Identity,
    prefix: &Bytes,
) -> Result<(), Rejection> {
    coordinator
        .handle
        .auth()
        .permit_read(identity, &KeyRange::prefix(prefix.clone()))
}

pub(super) async fn watch_claim(
    coordinator: &Coordinator,
    identity: &Identity,
    claim: &Claim,
    notify_on: NotifyOn,
) -> Result<ClaimWatch, Error> {
    let user = identity.tenant().to_owned();
    let seen_at = claim.revision;
    let claim = WatchedClaim {
        token: claim.token,
        id: claim.id,
        target: claim.target.clone(),
        user,
    };
    let watched = ClaimToWatch {
        claim,
        seen_at,
        notify_on,
    };
    coordinator.shared.waiters.watch(watched).await
}

/// Fills in the status and holder of a claim returned by [`read_claim`]. Returns `None` if the
/// claim is gone.
async fn inspect_claim(
    coordinator: &Coordinator,
    identity: &Identity,
    mut claim: Claim,
    notify_on: NotifyOn,
) -> Result<Option<(Claim, ClaimWatch)>, Error> {
    let watched = watch_claim(coordinator, identity, &claim, notify_on).await?;
    let Some(status) = *watched.state.borrow() else {
        return Ok(None);
    };
    if status == ClaimStatus::Granted {
        return Ok(confirm_grant(coordinator, claim)?.map(|claim| (claim, watched)));
    }
    claim.status = status;
    claim.holder = first_in_wait_queue(coordinator, identity, &watched).await?;
    Ok(Some((claim, watched)))
}

/// Reads a claim's keys from the local store. This doesn't look at the wait queue, so `status` and
/// `holder` are placeholders until `inspect_claim` fills them in.
pub(crate) async fn read_claim(
    coordinator: &Coordinator,
    identity: &Identity,
    resource: &Claimable,
    id: ClaimId,
) -> Result<Option<Claim>, Error> {
    let record_key = resource.record_key(id);
    let here = |key: &Bytes| RangeRequest {
        serializable: true,
        ..RangeRequest::new(KeyRange::Single(key.clone()))
    };
    let read = coordinator
        .handle
        .range(identity, here(&record_key))
        .await?;
    let Some(record) = read.kvs.into_iter().next() else {
        return Ok(None);
    };
    let target = resource.target(&ClaimRecord::read(&record.value));
    // The waiters task reads the queue with the member's permissions, so we have to check the
    // caller's permissions before revealing the position or the holder.
    permit_wait_queue(coordinator, identity, target.wait_queue())?;
    // When the recipe stores a record separately, it always attaches the record to a lease, so a
    // client must have forged this one. We ignore it, since that client could write thousands of
    // records for the same keys.
    if record.lease == LeaseId::NONE && recipes::lock::lists_keys(&record.key) {
        return Ok(None);
    }
    let key = target.key(id);
    let mut token = record.create_revision;
    if key != record_key {
        let first = coordinator
            .handle
            .range(identity, here(&key).at(read.revision))
            .await?;
        // A claim's record and key share a lease. If they don't, another client wrote the record
        // and it isn't a real claim.
        let Some(first) = first
            .kvs
            .into_iter()
            .find(|first| first.lease == record.lease)
        else {
            return Ok(None);
        };
        token = first.create_revision;
    }
    // We take the session ID from the key's name rather than its lease, because a client using the
    // etcd API can attach the key to any lease.
    Ok(Some(Claim {
        id,
        record: record_key,
        target,
        key,
        token,
        value: record.value,
        status: ClaimStatus::Granted,
        holder: None,
        revision: read.revision,
        renewed_ttl: None,
    }))
}

/// Returns the first holder in the queue that the claim is waiting in.
pub(super) async fn first_in_wait_queue(
    coordinator: &Coordinator,
    identity: &Identity,
    watched: &ClaimWatch,
) -> Result<Option<KeyValue>, Error> {
    let Some(head) = watched.head.clone() else {
        return Ok(None);
    };
    let head = RangeRequest {
        serializable: true,
        ..RangeRequest::new(KeyRange::Single(head))
    };
    Ok(coordinator.handle.range(identity, head).await?.kvs.pop())
}

/// Returns a function that checks whether a client has the permissions it needs for a claim.
pub(super) fn permissions_to(
    claim: &Claim,
) -> impl Fn(&EffectivePermissions) -> Result<(), Rejection> {
    move |permissions: &EffectivePermissions| {
        permissions.may_participate(&claim.record)?;
        permissions.may_enqueue(claim.target.wait_queue(), &claim.key)
    }
}

/// Waits until the claim is decided, the number of claims ahead of it differs from `known`, or
/// `deadline` passes.
///
/// The channel may close without a change if the member is stopping or the user is watching too
/// many contenders. We treat that as a timeout.
pub(super) async fn next_change(
    watched: &mut ClaimWatch,
    known: Option<usize>,
    deadline: Instant,
) -> ClaimState {
    let is_changed = |state: &ClaimState| match (state, known) {
        (Some(ClaimStatus::Queued { ahead }), Some(known)) => *ahead != known,
        (state, _) => is_decided(state),
    };
    let update = watched.state.wait_for(is_changed);
    let state = wait_for_clients(deadline, update)
        .await
        .ok()
        .and_then(Result::ok)
        .map(|state| *state);
    state.unwrap_or_else(|| *watched.state.borrow())
}

const fn is_decided(state: &ClaimState) -> bool {
    !matches!(state, Some(ClaimStatus::Queued { .. }))
}
