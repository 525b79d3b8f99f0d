//! Guards a new claim until the client has the response, and withdraws the claim if the request is
//! dropped before then.
//!
//! When a client disconnects, the server drops the request's future. Without a guard, the claim
//! would block the wait queue until its session expired.
//!
//! There are three cases where we don't withdraw the claim, because a client may still depend on
//! it:
//!
//! 1. The claim existed before the request.
//! 2. Another request with the same claim ID has since arrived, on this member or another. Only the
//!    log can determine this without a race (see [`WithdrawExtent`]).
//! 3. The request has an idempotency key, so the client may retry and expect to find the same
//!    claim.

use bytes::Bytes;
use consensus::{spawn, uncancelled};
use futures::future::BoxFuture;
use model::{Identity, LeaseId, Revision};
use node::Error;
use recipes::lock::{
    CancelClaim, ClaimId, ClaimOutcome, Suffix, Withdraw, WithdrawExtent, WithdrawOutcome,
};

use crate::coordinator::Coordinator;

/// What we need in order to withdraw a claim: its key, and the condition for withdrawing it.
#[derive(Clone, Debug)]
pub(crate) struct ClaimCleanup {
    pub(crate) identity: Identity,
    /// The key prefix of the claim's record. Appending the claim ID gives the full key.
    pub(crate) records: Bytes,
    /// The part of the claim ID that follows the session.
    pub(crate) suffix: Suffix,
    /// The condition for withdrawing the claim, which the log evaluates.
    pub(crate) extent: WithdrawExtent,
}

/// Guards the claim that a request created. Dropping the guard withdraws the claim, unless
/// [`Self::keep`] is called first.
#[derive(Debug)]
pub(crate) struct ClaimGuard {
    made: Option<Box<NewClaim>>,
}

type NewClaim = (Coordinator, Identity, LeaseId, Withdraw);

impl ClaimGuard {
    /// Creates a guard. It's only armed if `outcome` has a new claim and `withdraws` is set.
    fn new(
        coordinator: &Coordinator,
        withdraws: Option<ClaimCleanup>,
        outcome: &ClaimOutcome,
    ) -> Self {
        let (
            Some(cleanup),
            ClaimOutcome::Claimed {
                claim,
                is_new: true,
            },
        ) = (withdraws, outcome)
        else {
            return Self { made: None };
        };
        let withdraw = Withdraw {
            record: ClaimId::new(claim.lease, cleanup.suffix).key_in(&cleanup.records),
            token: Some(claim.token),
            extent: cleanup.extent,
        };
        let made = (
            coordinator.detached(),
            cleanup.identity,
            claim.lease,
            withdraw,
        );
        Self {
            made: Some(Box::new(made)),
        }
    }

    /// Disarms the guard so that the client keeps its claim, and returns `reply` unchanged.
    pub(crate) fn keep<T>(mut self, reply: T) -> T {
        self.made = None;
        reply
    }

    /// Does what dropping the guard would do, but waits for the result. Returns `true` if the claim
    /// is definitely gone.
    pub(crate) async fn withdraw(mut self) -> bool {
        match self.made.take() {
            Some(made) => uncancelled(withdraw_unclaimed(*made)).await,
            None => false,
        }
    }
}

impl Drop for ClaimGuard {
    fn drop(&mut self) {
        let Some(made) = self.made.take() else { return };
        // `drop` can't await a write, so we spawn a task for it.
        spawn(withdraw_unclaimed(*made));
    }
}

/// Withdraws a claim that its client will never hear about, and returns whether it's gone. If this
/// fails, the claim stays until its session ends.
async fn withdraw_unclaimed((coordinator, identity, lease, withdraw): NewClaim) -> bool {
    let client = &identity;
    let run = |job: Coordinator| async move { job.withdraw_for(client, lease, withdraw).await };
    match coordinator.withdraw_as_job(client, run).await {
        Ok(outcome) => outcome != WithdrawOutcome::Stays,
        Err(error) => {
            tracing::debug!(%error, "failed to withdraw the claim of an interrupted request");
            false
        }
    }
}

impl Coordinator {
    /// Withdraws a claim that `client` made with `lease`.
    ///
    /// This runs with full permissions, because the client may have lost its own. If the lease was
    /// granted for just this one claim, withdrawing the claim also revokes the lease. That lease
    /// could belong to a different client, whose session we'd be closing. In that case, we leave
    /// the claim in place unless `client` is root.
    pub(crate) async fn withdraw_for(
        &self,
        client: &Identity,
        lease: LeaseId,
        withdraw: Withdraw,
    ) -> Result<WithdrawOutcome, Error> {
        let is_of_another = || {
            self.handle
                .leases()
                .info(lease)
                .is_some_and(|info| info.is_of_another(client))
        };
        let may_end_lease = self.handle.is_root(client) || !is_of_another();
        self.handle
            .detached()
            .run(
                Identity::cluster(),
                CancelClaim {
                    withdraw,
                    lease,
                    may_end_lease,
                },
            )
            .await
            .map(|(_, outcome)| outcome)
    }

    /// Runs `withdraw` as a background job of `client`'s tenant.
    ///
    /// One closed connection can orphan thousands of claims, so each tenant can only run a limited
    /// number of these jobs at a time (see `withdrawals.rs`).
    pub(crate) async fn withdraw_as_job<T, F: Future<Output = Result<T, Error>>>(
        &self,
        client: &Identity,
        withdraw: impl FnOnce(Self) -> F,
    ) -> Result<T, Error> {
        self.shared
            .withdrawals
            .run(self.handle.payer(client), |job| withdraw(self.for_job(job)))
            .await?
    }
}

/// Awaits the outcome of a request that may create a claim, and guards the claim if it's new.
///
/// # Cancel safety
///
/// Dropping the future withdraws the new claim, subject to the condition in `withdraws`.
pub(crate) async fn guarded(
    coordinator: &Coordinator,
    withdraws: Option<ClaimCleanup>,
    proposed: BoxFuture<'static, Result<(Revision, ClaimOutcome), Error>>,
) -> Result<(Revision, ClaimOutcome, ClaimGuard), Error> {
    // We don't withdraw the claim if the request has an idempotency key, because the client can
    // retry with that key and get the same session and claim.
    let withdraws = withdraws.filter(|_| coordinator.handle.request().is_none());
    let coordinator = coordinator.clone();
    // The proposal may commit after the request is dropped, so we keep waiting for the outcome even
    // then. We still create the guard and then drop it, which withdraws the new claim.
    uncancelled(async move {
        let (revision, outcome) = proposed.await?;
        let guard = ClaimGuard::new(&coordinator, withdraws, &outcome);
        Ok((revision, outcome, guard))
    })
    .await
}
