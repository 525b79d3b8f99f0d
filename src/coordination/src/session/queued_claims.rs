//! Remembers which of a session's claims are waiting, so that they can be withdrawn if the client
//! disconnects.
//!
//! A closed connection proves nothing about a holder, so **we must never withdraw a granted claim**.
//! The log has the last word, since a claim may be granted before its withdrawal commits. The log
//! can only judge by a semaphore's current limit, though, and a client that edits the limit's key
//! can make a holder look like a waiter. We therefore also skip any claim that we've seen held, or
//! that was held under an earlier limit.

use std::collections::BTreeMap;

use bytes::Bytes;
use consensus::spawn;
use model::{Identity, Revision};
use node::Error;
use recipes::lock::{ClaimTarget, Withdraw, WithdrawExtent};

use crate::coordinator::Coordinator;
use crate::lock::count;
use crate::lock::outcome::Claim;
use crate::session::claims::ClaimState;

/// The claims that a stream has seen waiting and has never seen held, by the key of their record.
#[derive(Debug, Default)]
pub(super) struct QueuedClaims(BTreeMap<Bytes, (Revision, ClaimTarget)>);

impl QueuedClaims {
    /// Records a claim's state. `is_new` says whether this is the first time that we've read it.
    pub(super) fn update(&mut self, claim: &Claim, state: ClaimState, is_new: bool) {
        if is_new || state == ClaimState::Held {
            self.remove(&claim.record);
        }
        if is_new && state == ClaimState::Queued {
            let waiting = (claim.token, claim.target.clone());
            self.0.insert(claim.record.clone(), waiting);
        }
    }

    pub(super) fn remove(&mut self, record: &Bytes) {
        self.0.remove(record);
    }

    /// Withdraws the claims in the background, with `caller`'s permissions. A claim that we fail to
    /// withdraw stays until its session ends.
    pub(super) fn withdraw(self, coordinator: &Coordinator, caller: &Identity) {
        for (record, (token, target)) in self.0 {
            let (coordinator, caller) = (coordinator.detached(), caller.clone());
            spawn(async move {
                let run = |job| withdraw_if_waiting(job, &caller, record, token, target);
                if let Err(error) = coordinator.withdraw_as_job(&caller, run).await {
                    tracing::debug!(%error, "failed to withdraw a disconnected waiter's claim");
                }
            });
        }
    }
}

async fn withdraw_if_waiting(
    job: Coordinator,
    caller: &Identity,
    record: Bytes,
    token: Revision,
    target: ClaimTarget,
) -> Result<(), Error> {
    if may_have_held_under_earlier_limit(&job, &target, token).await? {
        return Ok(());
    }
    let extent = WithdrawExtent::IfWaiting(target);
    #[cfg(feature = "seeded-bugs")]
    let extent = if model::seeded_bug("disconnect that withdraws a granted claim") {
        WithdrawExtent::Whole
    } else {
        extent
    };
    let withdraw = Withdraw {
        record,
        token: Some(token),
        extent,
    };
    job.handle.run(caller.clone(), withdraw).await.map(drop)
}

/// Checks the claim's state just before each change to its semaphore's limit.
async fn may_have_held_under_earlier_limit(
    job: &Coordinator,
    target: &ClaimTarget,
    token: Revision,
) -> Result<bool, Error> {
    let ClaimTarget::Permits { limit, .. } = target else {
        return Ok(false);
    };
    let cluster = Identity::cluster();
    let mut at = job.latest(&cluster);
    // If the key is missing, we can't tell when it was deleted.
    while let Some(limit) = at.key(limit.clone()).await? {
        if limit.mod_revision <= token {
            return Ok(false);
        }
        at.revision = limit.mod_revision.previous();
        if count(job, &cluster, target, at.revision).await?.last_holder >= token {
            break;
        }
    }
    Ok(true)
}
