//! Serves a claim that its client keeps alive by repeating the request that made it.
//!
//! The claim has a session to itself, whose ID is the same for every repeat. A response may only
//! report a claim whose session was opened or renewed after the client sent the request, since the
//! client counts its deadline from then.
//!
//! A disconnect never withdraws such a claim. Repeats don't write, so the log can't tell whether
//! another member has reported the claim as held.

use std::pin::pin;
use std::time::Duration;

use model::{Identity, Rejection, Revision};
use node::{Error, LeaderTimeout, Unavailable};
use recipes::Recipe;
use recipes::lock::{ClaimId, ClaimTarget, Claimable, WithdrawOutcome, contender_key};
use tokio::time::Instant;

use crate::coordinator::Coordinator;
use crate::lock::acquire::{ClaimProposal, Decision, WaitOptions, decide, withdraw};
use crate::lock::outcome::{Claim, ClaimOutcome};
use crate::lock::status::{claim_of, confirm_grant, remember_grant, wait_locally};
use crate::session::open::{RepeatedSession, find_own};
use crate::session::renewal::RENEWALS_PER_TTL;

/// The claim that a request is about.
struct Repeat<'a> {
    coordinator: &'a Coordinator,
    identity: &'a Identity,
    resource: Claimable,
    target: ClaimTarget,
    id: ClaimId,
    session: RepeatedSession,
}

/// Renews the claim, or makes it if it doesn't exist and the client doesn't believe that it holds
/// it.
pub(super) async fn claim<R: Recipe<Outcome = recipes::lock::ClaimOutcome> + Send + 'static>(
    coordinator: &Coordinator,
    identity: &Identity,
    proposal: ClaimProposal<R>,
    session: RepeatedSession,
    options: WaitOptions,
) -> Result<ClaimOutcome, Error> {
    let begun = Instant::now();
    let repeat = Repeat {
        coordinator,
        identity,
        resource: proposal.resource(),
        target: proposal.target.clone(),
        id: ClaimId::new(session.lease, proposal.suffix),
        session,
    };
    let outcome = match repeat.session.held_with {
        Some(token) => repeat.confirm(token).await?,
        None => repeat.renew_or_make(proposal, begun, options).await?,
    };
    if let ClaimOutcome::Held { claim, .. } = &outcome {
        remember_grant(coordinator, claim);
    }
    Ok(outcome)
}

impl Repeat<'_> {
    async fn renew_or_make<R: Recipe<Outcome = recipes::lock::ClaimOutcome> + Send + 'static>(
        &self,
        proposal: ClaimProposal<R>,
        begun: Instant,
        options: WaitOptions,
    ) -> Result<ClaimOutcome, Error> {
        // If this member hasn't seen the session yet, the proposal will find the claim.
        if self.coordinator.reader().has_lease(self.id.lease())
            && let Some(claim) = self.renew().await?
        {
            return self.answer(claim, true, begun, options.wait).await;
        }
        let withdraws = None;
        #[cfg(feature = "seeded-bugs")]
        let withdraws = withdraws.or(model::seeded_bug(
            "disconnect that withdraws a repeated claim",
        )
        .then_some(recipes::lock::WithdrawExtent::IfUnseen));
        let proposal = ClaimProposal {
            withdraws,
            ..proposal
        };
        let decided = decide(self.coordinator, self.identity.clone(), proposal).await;
        let (decision, guard) = match decided {
            // A restore has superseded the session.
            Err(Error::Rejected(Rejection::LeaseNotFound)) => return Ok(ClaimOutcome::Lost),
            decided => decided?,
        };
        let outcome = self.follow(decision, begun, options).await;
        guard.keep(outcome)
    }

    async fn confirm(&self, token: Revision) -> Result<ClaimOutcome, Error> {
        let renewed = self.renew().await.map_err(|error| match error {
            // A full queue is reported as a conflict, which would tell the holder to stop.
            Error::LimitReached(_) => Unavailable::TooManyRequests.into(),
            error => error,
        })?;
        let was_held = true;
        Ok(match renewed {
            Some(claim) if claim.token == token && claim.is_held() => {
                ClaimOutcome::Held { claim, was_held }
            }
            Some(_) | None => ClaimOutcome::Lost,
        })
    }

    /// Finishes a request whose proposal has been applied.
    async fn follow(
        &self,
        decision: Decision,
        begun: Instant,
        options: WaitOptions,
    ) -> Result<ClaimOutcome, Error> {
        let leases = self.coordinator.handle.leases();
        let (mut claim, is_new) = match decision {
            Decision::Final(ClaimOutcome::Held { claim, was_held }) => (claim, !was_held),
            Decision::Queued { claim, is_new } => (claim, is_new),
            Decision::Final(rejected) => return Ok(rejected),
        };
        if !is_new {
            return match self.renew().await? {
                Some(claim) => self.answer(claim, true, begun, options.wait).await,
                None if leases.is_foreign(self.identity, self.id.lease()) => Ok(ClaimOutcome::Lost),
                // The claim is expiring, so the next repeat will make a new one.
                None => Err(Unavailable::Timeout.into()),
            };
        }
        claim.renewed_ttl = Some(leases.granted_ttl(self.session.ttl)?);
        // Elections have no try-lock, so a candidate that doesn't wait has to leave the queue.
        if !claim.is_held() && !options.keep_position {
            let withdrawn = Box::pin(withdraw(self.coordinator, self.identity, &claim)).await;
            if withdrawn.map_err(Error::after_write)? != WithdrawOutcome::Stays {
                let holder = claim.holder;
                return Ok(ClaimOutcome::Busy { holder });
            }
            let Some(granted) = confirm_grant(self.coordinator, claim)? else {
                return Ok(ClaimOutcome::Lost);
            };
            claim = granted;
        }
        let outcome = self.answer(claim, false, begun, options.wait).await;
        outcome.map_err(Error::after_write)
    }

    /// Reports a claim that this request made or renewed, after waiting for its grant.
    async fn answer(
        &self,
        claim: Claim,
        existed: bool,
        begun: Instant,
        wait: Duration,
    ) -> Result<ClaimOutcome, Error> {
        if claim.target != self.target {
            return Ok(ClaimOutcome::OtherClaim);
        }
        if claim.is_held() {
            let was_held = existed;
            return Ok(ClaimOutcome::Held { claim, was_held });
        }
        if wait.is_zero() {
            return Ok(ClaimOutcome::Queued { claim });
        }
        let Claim {
            token, renewed_ttl, ..
        } = claim;
        drop(claim);
        // Nothing renews the session during the wait. Ending it when the next renewal is due leaves
        // a new holder as much time as any other holder has.
        let ttl = Duration::from_secs(renewed_ttl.unwrap_or_default().unsigned_abs());
        let deadline = begun + wait.min(ttl / RENEWALS_PER_TTL);
        let (coordinator, resource) = (self.coordinator, &self.resource);
        let waited = wait_locally(
            coordinator,
            self.identity,
            resource,
            self.id,
            None,
            deadline,
        );
        let waited = coordinator.unless_draining(pin!(waited)).await;
        let found = waited.map_err(|_draining| Unavailable::Stopped)??;
        let Some(claim) = found.filter(|claim| claim.token == token) else {
            return Ok(ClaimOutcome::Lost);
        };
        let claim = Claim {
            renewed_ttl,
            ..claim
        };
        Ok(if claim.is_held() {
            let was_held = false;
            ClaimOutcome::Held { claim, was_held }
        } else {
            ClaimOutcome::Queued { claim }
        })
    }

    /// Renews the session and returns its claim, or `None` if either is gone.
    async fn renew(&self) -> Result<Option<Claim>, Error> {
        let cluster = self.coordinator.handle.cluster();
        tokio::select! {
            biased;
            claim = Box::pin(self.renew_and_read()) => claim,
            // The session is running out, so the client had better try another member.
            () = cluster.cut_off_for(LeaderTimeout::Keepalive) => Err(Unavailable::NoLeader.into()),
        }
    }

    /// The read comes second and is linearizable, because a late request can reopen the session. The
    /// renewal alone could be of a newer session than the claim that this member knows.
    async fn renew_and_read(&self) -> Result<Option<Claim>, Error> {
        let (coordinator, identity, lease) = (self.coordinator, self.identity, self.id.lease());
        let record = contender_key(&self.session.record_prefix, lease);
        loop {
            if find_own(coordinator, identity, lease, &record)
                .await?
                .is_none()
            {
                return Ok(None);
            }
            let opened_at = coordinator.reader().lease_granted_at(lease);
            let Some(ttl) = self.keep_alive().await? else {
                return Ok(None);
            };
            let Some(claim) = claim_of(coordinator, identity, &self.resource, self.id).await?
            else {
                return Ok(None);
            };
            // A reopened session may have another TTL, or another owner.
            if coordinator.reader().lease_granted_at(lease) == opened_at {
                let renewed_ttl = Some(ttl);
                return Ok(Some(Claim {
                    renewed_ttl,
                    ..claim
                }));
            }
        }
    }

    async fn keep_alive(&self) -> Result<Option<i64>, Error> {
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("repeat that is answered without renewing") {
            return Ok(self.coordinator.reader().lease_ttl(self.id.lease()));
        }
        let leases = self.coordinator.handle.leases();
        leases.keep_alive_for(self.identity, self.id.lease()).await
    }
}
