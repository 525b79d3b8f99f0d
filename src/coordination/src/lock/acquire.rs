//! Acquisition of claims: proposes a claim, and waits until it holds.
//!
//! A client that hangs up, or loses the right to its claim while it waits, leaves no claim behind.
//! If its token expires, that counts as hanging up.

use std::time::Duration;

use bytes::Bytes;
use model::Identity;
use node::Error;
use recipes::Recipe;
use recipes::lock::{
    ClaimStatus, ClaimTarget, Claimed, Enqueue, GiveUp, GiveUpExtent, GiveUpOutcome, contender_key,
};
use tokio::time::Instant;

use crate::coordinator::Coordinator;
use crate::lock::outcome::{Claim, ClaimOutcome};
use crate::lock::request::ClaimRequest;
use crate::lock::status::{
    cancel_claim, first_in_wait_queue, next_change, rights_to, wait_in_queue, watch_claim,
};
use crate::session::open::resolve;
use crate::wait::claim_guard::{ClaimCleanup, ClaimGuard, guarded};
use crate::wait::waiters::{NotifyOn, TOO_MANY_CONTENDERS};

/// Options of a wait: its maximum time, and whether the claim stays in the queue after that.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WaitOptions {
    pub(crate) wait: Duration,
    pub(crate) keep_position: bool,
}

/// Recipe that makes a claim, and the keys of the claim.
struct ClaimProposal<R> {
    recipe: R,
    /// Prefix of the key of its record; the session follows.
    records: Bytes,
    /// Condition for giving it up when its client hangs up; `None` if it stays.
    withdraws: Option<GiveUpExtent>,
    targets: Vec<ClaimTarget>,
}

/// Makes a claim and waits until it holds, at most for the time in the request.
///
/// # Errors
///
/// A rejection, such as a missing permission: report it to the client. [`Error::Unavailable`]:
/// the claim may exist, or may still commit. Retry with the same session, which finds it.
///
/// # Cancel safety
///
/// Dropping the future gives up a claim that it made, unless another request has returned the
/// claim or an open session keeps its position.
pub async fn claim(
    coordinator: &Coordinator,
    identity: Identity,
    request: ClaimRequest,
) -> Result<ClaimOutcome, Error> {
    let options = WaitOptions {
        wait: request.wait,
        keep_position: request.keep_position,
    };
    let proposal = proposal(coordinator, request)?;
    claim_and_wait(coordinator, identity, proposal, options).await
}

/// Makes a claim with `recipe` on the mutex below `prefix`, and waits for it. If the client
/// hangs up, the claim is given up under the condition `extent`.
pub(crate) async fn claim_mutex<
    R: Recipe<Outcome = recipes::lock::ClaimOutcome> + Send + 'static,
>(
    coordinator: &Coordinator,
    identity: Identity,
    prefix: Bytes,
    recipe: R,
    extent: GiveUpExtent,
    options: WaitOptions,
) -> Result<ClaimOutcome, Error> {
    let records = prefix.clone();
    let withdraws = Some(extent);
    let proposal = ClaimProposal {
        recipe,
        records,
        withdraws,
        targets: vec![ClaimTarget::Mutex { prefix }],
    };
    claim_and_wait(coordinator, identity, proposal, options).await
}

async fn claim_and_wait<R: Recipe<Outcome = recipes::lock::ClaimOutcome> + Send + 'static>(
    coordinator: &Coordinator,
    identity: Identity,
    proposal: ClaimProposal<R>,
    WaitOptions {
        wait,
        keep_position,
    }: WaitOptions,
) -> Result<ClaimOutcome, Error> {
    let deadline = Instant::now() + wait;
    // From before the proposal, because the client can lose its rights before it gets the
    // outcome.
    let auth = coordinator.handle.auth().if_enabled();
    let (decision, guard) = decide(coordinator, identity.clone(), proposal).await?;
    let (mut claim, is_new) = match decision {
        Decision::Final(outcome) => return Ok(guard.keep(outcome)),
        Decision::Queued { claim, is_new } => (claim, is_new),
    };
    claim.share_values(coordinator.large_values());
    let could_end_session =
        coordinator
            .handle
            .auth()
            .could_end(auth, &identity, claim.lease, is_new);
    let mut permission = coordinator.handle.auth().watch_permission(&identity);
    if !wait.is_zero() {
        let mut watched = watch_claim(coordinator, &identity, &claim, NotifyOn::Decision).await?;
        let update = next_change(&mut watched, None, deadline);
        match wait_in_queue(
            coordinator,
            &mut permission,
            could_end_session,
            &claim,
            update,
        )
        .await?
        {
            Some(ClaimStatus::Granted) => {
                let claim = claim.granted(coordinator.handle.revision());
                return Ok(guard.keep(ClaimOutcome::Held {
                    claim,
                    was_held: false,
                }));
            }
            None => return Ok(guard.keep(ClaimOutcome::Lost)),
            Some(status) => claim.status = status,
        }
        let now = watch_claim(coordinator, &identity, &claim, NotifyOn::Decision).await?;
        // The task has responded, so it did not close the channel because the member stops.
        if watched.is_closed() && watched.state.borrow().is_some() {
            return Err(TOO_MANY_CONTENDERS);
        }
        claim.holder = first_in_wait_queue(coordinator, permission.identity(), &now).await?;
    }
    if keep_position {
        return Ok(guard.keep(ClaimOutcome::Queued { claim }));
    }
    let identity = permission.identity().clone();
    let extent = GiveUpExtent::IfWaiting(claim.targets.clone());
    let give_up = GiveUp {
        record: claim.record.clone(),
        token: Some(claim.token),
        extent,
    };
    let client = &identity;
    let executed = claim.revision;
    let leave = |job: Coordinator| async move {
        let (_, outcome) = job.handle.run(client.clone(), give_up).await?;
        if !matches!(outcome, GiveUpOutcome::Stays { .. }) {
            job.handle.forget_request(client, executed).await?;
        }
        Ok(outcome)
    };
    // Many waits can have the same deadline. On the heap, because few claims get here.
    match Box::pin(coordinator.give_up_as_job(client, leave)).await? {
        // Granted at the last moment, or while this member was behind. Another request may have
        // returned that to its client.
        GiveUpOutcome::Stays { .. } => match permission.check(rights_to(&claim)) {
            Ok(()) => Ok(guard.keep(ClaimOutcome::Held {
                claim: claim.granted(coordinator.handle.revision()),
                was_held: false,
            })),
            Err(rejection) => {
                cancel_claim(coordinator, &identity, could_end_session, &claim).await;
                Err(rejection.into())
            }
        },
        GiveUpOutcome::Gone { .. } | GiveUpOutcome::NotHeld | GiveUpOutcome::Stale { .. } => {
            Ok(guard.keep(ClaimOutcome::Busy {
                holder: claim.holder,
            }))
        }
    }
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
    // A client that named its session can come back for the position.
    let comes_back =
        request.keep_position && matches!(session, recipes::session::Session::Existing(_));
    let record = request
        .records
        .as_ref()
        .map(|records| contender_key(records, session.lease()));
    let targets = request.targets;
    let hold = request.hold;
    let meta = request.meta;
    // Without a separate record, the claim's only key is the record.
    let wait_queue = || {
        targets
            .first()
            .map(|target| target.wait_queue().clone())
            .unwrap_or_default()
    };
    let records = request.records.unwrap_or_else(wait_queue);
    let is_dated = request.is_dated;
    let claim = recipes::lock::Claim {
        session,
        targets: targets.clone(),
        record,
        enqueue,
        hold,
        meta,
        is_dated,
    };
    let withdraws = (!comes_back).then_some(GiveUpExtent::IfUnseen);
    Ok(ClaimProposal {
        recipe: claim,
        records,
        withdraws,
        targets,
    })
}

/// Makes the claim. From then on, the guard owns it.
async fn decide<R: Recipe<Outcome = recipes::lock::ClaimOutcome> + Send + 'static>(
    coordinator: &Coordinator,
    identity: Identity,
    proposal: ClaimProposal<R>,
) -> Result<(Decision, ClaimGuard), Error> {
    let ClaimProposal {
        recipe,
        records,
        withdraws,
        targets,
    } = proposal;
    let withdraws = withdraws.map(|extent| ClaimCleanup {
        identity: identity.clone(),
        records: records.clone(),
        extent,
    });
    let handle = coordinator.handle.clone();
    let proposed = Box::pin(async move { handle.run(identity, recipe).await });
    let (revision, outcome, guard) = guarded(coordinator, withdraws, proposed).await?;
    let claim = |claimed: Claimed| {
        let record = contender_key(&records, claimed.lease);
        Claim::new(record, targets, claimed, revision)
    };
    Ok((Decision::new(outcome, claim), guard))
}

/// Decision of the state machine about a claim.
enum Decision {
    Final(ClaimOutcome),
    Queued { claim: Claim, is_new: bool },
}

impl Decision {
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
            // A conflict means that the id, which this member has chosen for a new session, is in
            // use. No session was opened then.
            Decided::SessionExpired | Decided::SessionConflict => ClaimOutcome::SessionNotFound,
            Decided::OtherClaim => ClaimOutcome::OtherClaim,
            Decided::Broken => ClaimOutcome::Broken,
            Decided::LimitExceeded { limit } => ClaimOutcome::LimitExceeded { limit },
            Decided::NoLimit => ClaimOutcome::NoSemaphore,
            Decided::TooManyHolds => ClaimOutcome::TooManyHolds,
        })
    }
}

#[cfg(test)]
mod tests {
    use model::LeaseId;
    use node::testing;
    use recipes::session::Session;

    use super::*;

    #[tokio::test]
    async fn a_wait_from_before_authentication_takes_back_only_its_own_claim() {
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
            let targets = vec![ClaimTarget::Mutex {
                prefix: prefix.clone(),
            }];
            let enqueue = Enqueue::Enqueue { waiting_max: None };
            let meta = Default::default();
            let recipe = recipes::lock::Claim {
                session,
                targets,
                record: None,
                enqueue,
                hold: Bytes::new(),
                meta,
                is_dated: false,
            };
            let options = WaitOptions {
                wait: Duration::from_secs(seconds),
                keep_position: true,
            };
            claim_mutex(
                &coordinator,
                Identity::default(),
                prefix.clone(),
                recipe,
                GiveUpExtent::IfUnseen,
                options,
            )
        };
        for lease in [holder, other] {
            claim(lease, 0).await.unwrap();
        }
        // The log has both claims before the first of the changes.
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
