//! Proposes a claim and waits for it to be granted.
//!
//! A claim that nobody is waiting for would eventually acquire the lock and block the wait queue
//! until its session ended. To prevent that, a request withdraws its claim if the client
//! disconnects or loses permission for the claim while waiting. An expired access token is treated
//! as a disconnect.
//!
//! If a request is rejected after waiting, it withdraws its claim before responding. That way, a
//! client can't be told that the lock is busy and then acquire it later.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use model::{Identity, LeaseId};
use node::{Error, PermissionWatch, Unavailable};
use recipes::Recipe;
use recipes::lock::{
    ClaimId, ClaimStatus, ClaimTarget, Claimable, Claimed, Enqueue, Suffix, Withdraw,
    WithdrawExtent, WithdrawOutcome,
};
use tokio::time::Instant;

use crate::coordinator::Coordinator;
use crate::lock::outcome::{Claim, ClaimOutcome};
use crate::lock::repeated;
use crate::lock::request::ClaimRequest;
use crate::lock::status::{
    cancel_claim, confirm_grant, first_in_wait_queue, next_change, permissions_to, wait_in_queue,
    watch_claim,
};
use crate::session::open::{RepeatedSession, resolve};
use crate::session::renewal::{renew_for_retry, while_renewing};
use crate::wait::claim_guard::{ClaimCleanup, ClaimGuard, guarded};
use crate::wait::waiters::{ClaimState, NotifyOn, TOO_MANY_CONTENDERS};

/// How long to wait for a claim, and whether it stays in the queue afterward.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WaitOptions {
    pub(crate) wait: Duration,
    pub(crate) keep_position: bool,
    /// Whether the request opens its own session, in which case the member renews the session
    /// during the wait.
    pub(crate) opens_session: bool,
}

/// The recipe that creates a claim, along with the claim's keys.
pub(crate) struct ClaimProposal<R> {
    pub(crate) recipe: R,
    /// The key prefix of the claim's record. Appending the claim ID gives the full key.
    pub(crate) records: Bytes,
    pub(crate) suffix: Suffix,
    /// The condition under which the claim is withdrawn if the client disconnects, or `None` if the
    /// claim stays.
    pub(crate) withdraws: Option<WithdrawExtent>,
    pub(crate) target: ClaimTarget,
}

impl<R> ClaimProposal<R> {
    /// Describes a claim on the mutex under `prefix`. If the client disconnects, `extent`
    /// determines whether the claim is withdrawn.
    pub(crate) fn mutex(prefix: Bytes, suffix: Suffix, recipe: R, extent: WithdrawExtent) -> Self {
        Self {
            recipe,
            records: prefix.clone(),
            suffix,
            withdraws: Some(extent),
            target: ClaimTarget::Mutex { prefix },
        }
    }

    pub(super) fn resource(&self) -> Claimable {
        match self.target.clone() {
            ClaimTarget::Mutex { prefix } => Claimable::Mutex { prefix },
            ClaimTarget::Reader { prefix } | ClaimTarget::Writer { prefix } => {
                let records = self.records.clone();
                Claimable::ReadWrite { prefix, records }
            }
            ClaimTarget::Permits { prefix, limit, .. } => Claimable::Semaphore { prefix, limit },
        }
    }
}

/// Creates a claim and waits up to the request's `wait` for it to be granted.
///
/// # Errors
///
/// A rejection, such as a missing permission, should be reported to the client. After
/// [`Error::Unavailable`] with an unknown outcome, the claim may already exist or may still commit,
/// and retrying with the same ID will find it.
///
/// # Cancel safety
///
/// If this call created the claim, dropping the future withdraws it, unless another request has
/// already returned the claim or the client can come back for it. The client can come back if the
/// request has an idempotency key, if it's [repeated](crate::session::RepeatedSession), or if it
/// asks to keep its position and uses a session that was already open.
pub async fn claim(
    coordinator: &Coordinator,
    identity: Identity,
    request: ClaimRequest,
) -> Result<ClaimOutcome, Error> {
    let options = WaitOptions {
        wait: request.wait,
        keep_position: request.keep_position,
        opens_session: request.session.opens_session(),
    };
    let repeated = request.session.repeated().cloned();
    let proposal = proposal(coordinator, request)?;
    submit(coordinator, identity, proposal, repeated, options).await
}

/// Makes or finds the claim that `proposal` describes, and waits for the grant.
pub(crate) async fn submit<R: Recipe<Outcome = recipes::lock::ClaimOutcome> + Send + 'static>(
    coordinator: &Coordinator,
    identity: Identity,
    proposal: ClaimProposal<R>,
    repeated: Option<RepeatedSession>,
    options: WaitOptions,
) -> Result<ClaimOutcome, Error> {
    match repeated {
        Some(session) => repeated::claim(coordinator, &identity, proposal, session, options).await,
        None => claim_and_wait(coordinator, identity, proposal, options).await,
    }
}

async fn claim_and_wait<R: Recipe<Outcome = recipes::lock::ClaimOutcome> + Send + 'static>(
    coordinator: &Coordinator,
    identity: Identity,
    proposal: ClaimProposal<R>,
    WaitOptions {
        wait,
        keep_position,
        opens_session,
    }: WaitOptions,
) -> Result<ClaimOutcome, Error> {
    let deadline = Instant::now() + wait;
    // Take a snapshot of the users and roles before proposing, for the `could_end` call below. The
    // client may lose its permissions after the claim commits but before we get the outcome.
    let auth = coordinator.handle.auth().current();
    let (decision, guard) = decide(coordinator, identity.clone(), proposal).await?;
    // An earlier attempt opened the session, but the client counts its deadline from this one.
    if let Some(claim) = decision.existing().filter(|_| opens_session)
        && !renew_for_retry(coordinator, &identity, claim.id.lease()).await?
    {
        return Ok(guard.keep(ClaimOutcome::Lost));
    }
    let (mut claim, is_new) = match decision {
        Decision::Final(outcome) => return Ok(guard.keep(outcome)),
        Decision::Queued { claim, is_new } => (claim, is_new),
    };
    // A lock can have thousands of waiters, each with its own copy of the holder's value. If the
    // value is large, we have them share one copy instead.
    claim.share_values(coordinator.large_values());
    let could_end_session =
        coordinator
            .handle
            .auth()
            .could_end(&auth, &identity, claim.id.lease(), is_new);
    // Don't keep an outdated copy of all the users and roles in memory during a long wait.
    drop(auth);
    let mut permission = coordinator.handle.auth().watch_permission(&identity);
    let mut limit = None;
    if !wait.is_zero() {
        #[cfg(feature = "seeded-bugs")]
        let opens_session = opens_session || model::seeded_bug("wait that renews any session");
        let waited = {
            let wait = pin!(wait_for_grant(
                coordinator,
                &mut permission,
                could_end_session,
                opens_session.then_some(claim.id.lease()),
                &mut claim,
                deadline,
            ));
            coordinator.unless_draining(wait).await
        };
        let Ok(waited) = waited else {
            // The member may exit before a background withdrawal finishes, so we wait for it. We
            // can only tell the client that nothing happened once the claim is gone.
            let is_gone = guard.withdraw().await;
            let cause = if is_gone {
                Unavailable::Draining
            } else {
                Unavailable::Stopped
            };
            return Err(cause.into());
        };
        match waited {
            Ok(Some(ClaimStatus::Granted)) => {
                let outcome = granted(coordinator, claim)?;
                return Ok(guard.keep(outcome));
            }
            Ok(None) => return Ok(guard.keep(ClaimOutcome::Lost)),
            Ok(Some(ClaimStatus::Queued { .. })) => {}
            // This member can't watch the wait queue for this user, so we withdraw the claim below
            // and return the error. The exception is when the client asked to keep a position it
            // already had. That client may be relying on an earlier response, so the next arm
            // leaves its claim alone.
            Err(error @ Error::LimitReached(_)) if is_new || !keep_position => limit = Some(error),
            Err(error) => return Err(error.after_write()),
        }
    }
    if keep_position && limit.is_none() {
        return Ok(guard.keep(ClaimOutcome::Queued { claim }));
    }
    let identity = permission.identity().clone();
    // The wait is over, so remove the claim from the queue. We box this rare path to keep it from
    // inflating every request's future.
    let withdrawn = Box::pin(withdraw(coordinator, &identity, &claim)).await;
    match withdrawn.map_err(Error::after_write)? {
        // The claim was granted before the withdrawal was applied. Either the grant came at the
        // last moment, or this member is lagging. The log keeps the claim in that case, since
        // another request with the same ID may have told the client that it holds the lock. This
        // request therefore succeeds too, as long as the client still has permission for the claim.
        WithdrawOutcome::Stays => {
            if let Err(rejection) = permission.check(permissions_to(&claim)) {
                cancel_claim(coordinator, &identity, could_end_session, &claim).await;
                return Err(rejection.into());
            }
            let outcome = granted(coordinator, claim)?;
            Ok(guard.keep(outcome))
        }
        WithdrawOutcome::Gone { .. } | WithdrawOutcome::NotHeld | WithdrawOutcome::Stale { .. } => {
            let holder = claim.holder;
            guard.keep(limit.map_or(Ok(ClaimOutcome::Busy { holder }), Err))
        }
    }
}

/// Waits until the claim is decided or `deadline` passes. If it's still queued, updates `claim`
/// with its current position and holder.
async fn wait_for_grant(
    coordinator: &Coordinator,
    permission: &mut PermissionWatch,
    could_end_session: bool,
    opened: Option<LeaseId>,
    claim: &mut Claim,
    deadline: Instant,
) -> Result<ClaimState, Error> {
    let identity = permission.identity().clone();
    let mut watched = watch_claim(coordinator, &identity, claim, NotifyOn::Decision).await?;
    let state = {
        let update = next_change(&mut watched, None, deadline);
        // Pin the future here, or every function that takes it by value would store its own copy.
        let update = pin!(while_renewing(coordinator, &identity, opened, update));
        wait_in_queue(coordinator, permission, could_end_session, claim, update).await?
    };
    let Some(status @ ClaimStatus::Queued { .. }) = state else {
        return Ok(state);
    };
    claim.status = status;
    // We timed out. `watched` only knows who the holder was when the wait started, so ask again.
    let now = watch_claim(coordinator, &identity, claim, NotifyOn::Decision).await?;
    // `next_change` treats a closed channel as a timeout, so check whether the channel was closed.
    // We know we aren't shutting down, since the waiters task just responded. If the claim wasn't
    // lost either, a closed channel must mean that the user is watching too many contenders.
    if watched.is_closed() && watched.state.borrow().is_some() {
        return Err(TOO_MANY_CONTENDERS);
    }
    claim.holder = first_in_wait_queue(coordinator, permission.identity(), &now).await?;
    Ok(state)
}

/// Returns the outcome for a claim that was granted some time after its command was applied.
fn granted(coordinator: &Coordinator, claim: Claim) -> Result<ClaimOutcome, Error> {
    Ok(match confirm_grant(coordinator, claim)? {
        Some(claim) => ClaimOutcome::Held {
            claim,
            was_held: false,
        },
        None => ClaimOutcome::Lost,
    })
}

/// Removes a claim from the queue, unless it has been granted by now.
///
/// Many waits can share the same deadline, so we run the withdrawal as a job (see
/// `wait/withdrawals.rs`). That limits how many of these writes compete with the tenant's requests
/// at any one time.
pub(super) async fn withdraw(
    coordinator: &Coordinator,
    client: &Identity,
    claim: &Claim,
) -> Result<WithdrawOutcome, Error> {
    #[cfg(feature = "seeded-bugs")]
    if model::seeded_bug("refused claim that keeps its position") {
        return Ok(WithdrawOutcome::NotHeld);
    }
    let withdraw = Withdraw {
        record: claim.record.clone(),
        token: Some(claim.token),
        extent: WithdrawExtent::IfWaiting(claim.target.clone()),
    };
    let executed = claim.revision;
    let leave = |job: Coordinator| async move {
        // Drop the request's `If-Lock` guards. If one of those locks was lost during the wait, a
        // guarded withdrawal would be rejected and leave the claim behind.
        let unguarded = job.handle.detached();
        let (_, outcome) = unguarded.run(client.clone(), withdraw).await?;
        // If the request has an idempotency key, its stored response includes the session that was
        // opened with the claim. That session ended when we withdrew the claim, so delete the
        // stored response. A retry will then create a new claim instead of being told that the old
        // one was lost.
        if outcome != WithdrawOutcome::Stays {
            job.handle.forget_request(client, executed).await?;
        }
        Ok(outcome)
    };
    coordinator.withdraw_as_job(client, leave).await
}

fn proposal(
    coordinator: &Coordinator,
    request: ClaimRequest,
) -> Result<ClaimProposal<recipes::lock::Claim>, Error> {
    let session = resolve(coordinator, request.session)?;
    let only_tries = request.wait.is_zero() && !request.keep_position;
    let waiting_max = request.waiting_max;
    let enqueue = if only_tries {
        Enqueue::TryOnly
    } else {
        Enqueue::Enqueue { waiting_max }
    };
    // A client that supplied its own session knows the claim ID, so it can come back for its
    // position after disconnecting. With a new session, the client doesn't know the ID yet, so
    // nobody would come back.
    let comes_back =
        request.keep_position && matches!(session, recipes::session::Session::Existing(_));
    let suffix = request.suffix;
    let target = request.target;
    let id = ClaimId::new(session.lease(), suffix);
    let claim = recipes::lock::Claim {
        session,
        suffix,
        target: target.clone(),
        record: request.records.as_ref().map(|records| id.key_in(records)),
        enqueue,
        meta: request.meta,
        is_dated: request.is_dated,
    };
    Ok(ClaimProposal {
        recipe: claim,
        // Without a separate record, the claim's only key serves as its record.
        records: request
            .records
            .unwrap_or_else(|| target.wait_queue().clone()),
        suffix,
        withdraws: (!comes_back).then_some(WithdrawExtent::IfUnseen),
        target,
    })
}

/// Proposes a claim and returns the state machine's decision along with a guard. If the request is
/// dropped before `keep` is called, the guard withdraws the claim.
pub(super) async fn decide<R: Recipe<Outcome = recipes::lock::ClaimOutcome> + Send + 'static>(
    coordinator: &Coordinator,
    identity: Identity,
    proposal: ClaimProposal<R>,
) -> Result<(Decision, ClaimGuard), Error> {
    let ClaimProposal {
        recipe,
        records,
        suffix,
        withdraws,
        target,
    } = proposal;
    let withdraws = withdraws.map(|extent| ClaimCleanup {
        identity: identity.clone(),
        records: records.clone(),
        suffix,
        extent,
    });
    let handle = coordinator.handle.clone();
    let proposed = Box::pin(async move { handle.run(identity, recipe).await });
    let (revision, outcome, guard) = guarded(coordinator, withdraws, proposed).await?;
    // We check the outcome, since a retry with an idempotency key doesn't name the session it reuses.
    if let recipes::lock::ClaimOutcome::Claimed { claim, .. } = &outcome
        && coordinator.reader().is_superseded(claim.lease)
    {
        return Ok((Decision::Final(ClaimOutcome::SessionNotFound), guard));
    }
    let claim = |claimed: Claimed| Claim::new(&records, suffix, target, claimed, revision);
    Ok((Decision::new(outcome, claim), guard))
}

pub(super) enum Decision {
    Final(ClaimOutcome),
    Queued { claim: Claim, is_new: bool },
}

impl Decision {
    /// Returns the claim if it existed before the request.
    const fn existing(&self) -> Option<&Claim> {
        match self {
            Self::Final(ClaimOutcome::Held {
                claim,
                was_held: true,
            })
            | Self::Queued {
                claim,
                is_new: false,
            } => Some(claim),
            Self::Final(_) | Self::Queued { .. } => None,
        }
    }

    fn new(outcome: recipes::lock::ClaimOutcome, claim: impl FnOnce(Claimed) -> Claim) -> Self {
        use recipes::lock::ClaimOutcome as Decided;
        Self::Final(match outcome {
            Decided::Claimed {
                claim: claimed,
                is_new,
            } => match claim(claimed) {
                claim if claim.is_held() => ClaimOutcome::Held {
                    claim,
                    was_held: !is_new,
                },
                claim => return Self::Queued { claim, is_new },
            },
            Decided::Busy { holder } => ClaimOutcome::Busy { holder },
            Decided::WaitQueueFull { holder } => ClaimOutcome::WaitQueueFull { holder },
            // A conflict means that the ID this member picked for the new session was already in
            // use, so no session was opened.
            Decided::SessionExpired | Decided::SessionConflict => ClaimOutcome::SessionNotFound,
            Decided::OtherClaim => ClaimOutcome::OtherClaim,
            Decided::Broken => ClaimOutcome::Broken,
            Decided::LimitExceeded { limit } => ClaimOutcome::LimitExceeded { limit },
            Decided::NoLimit => ClaimOutcome::NoSemaphore,
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use node::testing;
    use recipes::session::Session;
    use tokio::time::timeout;

    use super::*;
    use crate::Draining;
    use crate::lock::wait_until_decided;
    use crate::session::SessionRequest;

    /// After a long wait, a request renews its session between the grant and the response, which
    /// leaves a window in which the claim can be deleted.
    #[tokio::test]
    async fn grant_reports_revision_from_before_its_claim_was_deleted() {
        let directory = tempfile::tempdir().unwrap();
        let mut node = testing::start(directory.path().join("a")).await;
        let coordinator = Coordinator::start(&mut node);
        let handle = node.handle();
        let client = Identity::default;
        let leases = handle.leases();
        let holder = leases.grant(client(), LeaseId::NONE, 600).await.unwrap().1;
        let own = leases.grant(client(), LeaseId::NONE, 600).await.unwrap().1;
        let request = |lease| ClaimRequest::mutex("l/".into(), SessionRequest::Existing(lease));
        claim(&coordinator, client(), request(holder))
            .await
            .unwrap();
        let queued = claim(&coordinator, client(), request(own)).await;
        let Ok(ClaimOutcome::Queued { claim: queued }) = queued else {
            panic!("{queued:?}")
        };
        let repeated = ClaimRequest {
            wait: testkit::TIMEOUT,
            session: SessionRequest::Granted(own),
            ..request(own)
        };
        let mut waiting = Box::pin(claim(&coordinator, client(), repeated));
        let long_wait = timeout(Duration::from_millis(1500), &mut waiting).await;
        assert!(long_wait.is_err());

        leases.revoke(client(), holder).await.unwrap();
        wait_until_decided(&coordinator, &client(), &queued)
            .await
            .unwrap();
        let early = (&mut waiting).now_or_never();
        let ended = leases.revoke(client(), own).await.unwrap();
        let outcome = match early {
            Some(outcome) => outcome,
            None => waiting.await,
        };
        match outcome.unwrap() {
            ClaimOutcome::Held { claim, .. } => assert!(claim.revision < ended, "{claim:?}"),
            outcome => assert_eq!(outcome, ClaimOutcome::Lost),
        }
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn draining_finishes_claims_and_reports_what_remains() {
        let directory = tempfile::tempdir().unwrap();
        let mut node = testing::start(directory.path().join("a")).await;
        let draining = Draining::new(tokio::sync::watch::channel(true).1);
        let coordinator = Coordinator::start(&mut node).with_draining(draining);
        let handle = node.handle();
        let acquire = async |keep_position| {
            let granted = handle
                .leases()
                .grant(Identity::default(), LeaseId::NONE, 600);
            let lease = granted.await.unwrap().1;
            let request = ClaimRequest {
                wait: testkit::TIMEOUT,
                keep_position,
                ..ClaimRequest::mutex("l/".into(), SessionRequest::Existing(lease))
            };
            let outcome = claim(&coordinator, Identity::default(), request).await;
            (outcome, handle.leases().keys(lease).len())
        };

        let free = acquire(false).await;
        assert!(
            matches!(free, (Ok(ClaimOutcome::Held { .. }), 1)),
            "{free:?}"
        );
        assert_eq!(acquire(false).await, (Err(Unavailable::Draining.into()), 0));
        assert_eq!(acquire(true).await, (Err(Unavailable::Stopped.into()), 1));
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn waiter_withdraws_only_its_own_claim_when_auth_is_enabled_mid_wait() {
        let directory = tempfile::tempdir().unwrap();
        let mut node = testing::start(directory.path().join("a")).await;
        let coordinator = Coordinator::start(&mut node);
        let handle = node.handle();
        let prefix = Bytes::from("/locks/x/");
        let grant = async || {
            handle
                .leases()
                .grant(Identity::default(), LeaseId::NONE, 600)
                .await
                .unwrap()
                .1
        };
        let holder = grant().await;
        let other = grant().await;
        let own = grant().await;
        let claim = |lease, seconds| {
            let session = Session::Existing(lease);
            let target = ClaimTarget::Mutex {
                prefix: prefix.clone(),
            };
            let enqueue = Enqueue::Enqueue { waiting_max: None };
            let meta = Default::default();
            let recipe = recipes::lock::Claim {
                session,
                suffix: Suffix::NONE,
                target,
                record: None,
                enqueue,
                meta,
                is_dated: false,
            };
            let options = WaitOptions {
                wait: Duration::from_secs(seconds),
                keep_position: true,
                opens_session: false,
            };
            let extent = WithdrawExtent::IfUnseen;
            let proposal = ClaimProposal::mutex(prefix.clone(), Suffix::NONE, recipe, extent);
            claim_and_wait(&coordinator, Identity::default(), proposal, options)
        };
        for lease in [holder, other] {
            claim(lease, 0).await.unwrap();
        }
        // Both claims reach the log before the first auth change.
        let (repeated, new, _) =
            tokio::join!(biased; claim(other, 60), claim(own, 60), testing::enable_auth(&handle));
        assert!(repeated.is_err() && new.is_err());
        assert_eq!(
            [other, own].map(|lease| handle.leases().keys(lease).len()),
            [1, 0]
        );
        drop(handle);
        node.stop().await.unwrap();
    }
}
