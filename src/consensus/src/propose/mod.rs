//! Submits proposals to the Raft log and delivers their replies.
//!
//! A proposal has three possible outcomes. The caller either gets the state machine's reply, learns
//! that the proposal wasn't applied and is safe to retry, or learns that the outcome is unknown. In
//! the last case, the proposal may have been applied already or may still be applied later.
//! [`ProposeError::may_be_applied`] distinguishes the two kinds of failure.
//!
//! Raft doesn't deduplicate entries (see section 6.3 of the Raft thesis), so we only resend a
//! proposal once we know that the earlier attempt can never commit. Either the leader rejected it,
//! or its term ended without it (see `pending.rs`). As a result, a leader change doesn't fail a
//! proposal unless this member misses the deadline or has to catch up from a snapshot.

pub(crate) mod admission;
pub(crate) mod batch;
pub(crate) mod forward;
pub(crate) mod pending;
pub(crate) mod submissions;

use std::sync::Arc;
use std::time::Duration;

use ::admission::Permit;
use bytes::Bytes;
use model::{MemberId, Term};
use openraft::errors::{ClientWriteError, ForwardToLeader};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout_at};

use crate::handle::Handle;
use crate::own_task::uncancelled;
use crate::propose::admission::{Admitted, ProposalKind};
use crate::propose::forward::{Forward, Forwarded};
use crate::propose::pending::Waiting;
use crate::propose::submissions::Submission;
use crate::runtime::spawn;
use crate::types::{Outcome, ProposalResponder, ProposeResult, model_log_id};
use crate::{Committed, Leadership, ProposeError, ReadIndexError};

/// The maximum backoff, which also determines how often we retry while the leader has no quorum.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The initial backoff for a proposal. It's short because a new leader only rejects proposals until
/// it hears from a quorum, which takes about one round trip.
const RETRY_BACKOFF_MIN: Duration = Duration::from_millis(5);

/// The timeout for each attempt to catch up, chosen to be longer than a busy member needs to clear
/// its backlog.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// The size in bytes of the largest proposal that fits in one log record.
///
/// Anything larger would cause the log to fail. The `server` crate enforces a much lower limit.
pub const PROPOSAL_BYTES_MAX: usize = wal::MAX_PAYLOAD - 1;

impl Handle {
    /// Proposes a command and returns the state machine's reply once this member has applied the
    /// entry.
    ///
    /// `payload` is the state machine's input, as produced by `model::Proposal::encode`. A follower
    /// forwards the proposal to the leader. If there is no leader, the call waits for one to be
    /// elected. A proposal that's lost in a leader change is resent, and is applied at most once.
    ///
    /// # Errors
    ///
    /// Returns a [`ProposeError`] if there is no reply. If the error's `may_be_applied` is true
    /// (after a timeout, for example), the entry may still commit and a retry could apply it twice.
    /// Otherwise, nothing was written and it's safe to retry.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't withdraw the entry, which may still be applied.
    pub fn propose(
        &self,
        payload: Bytes,
        deadline: Instant,
    ) -> impl Future<Output = Result<Committed, ProposeError>> {
        self.propose_with_permit(payload, deadline, None)
    }

    /// Proposes a command like [`Handle::propose`], holding `permit` while the entry is in flight.
    ///
    /// Once the entry has been submitted, the permit is held until it's
    /// [returned](Self::return_permit), even if the future is dropped. Once the future has been
    /// dropped, the proposal is never resubmitted.
    ///
    /// # Errors
    ///
    /// Returns a [`ProposeError`] in the same cases as `propose`. If `may_be_applied` is true for
    /// the error, a retry could apply the command twice. Otherwise, it's safe to retry.
    pub async fn propose_with_permit(
        &self,
        payload: Bytes,
        deadline: Instant,
        permit: Option<&Arc<Permit>>,
    ) -> Result<Committed, ProposeError> {
        let mut leadership = self.leadership();
        let mut backoff = RETRY_BACKOFF_MIN;
        loop {
            let known = *leadership.borrow_and_update();
            if known == Leadership::None && self.is_stalled_follower() {
                // We can't follow a new leader while our own disk is stalled, so there's no point
                // in waiting. Fail fast and let the client try another member.
                return Err(ProposeError::NoLeader);
            }
            let payload = payload.clone();
            let response = match permit.cloned() {
                None => self.propose_once(known, payload, deadline).await,
                // The permit must be held for as long as the entry is in flight, so this has to
                // keep running even if the caller is dropped.
                Some(permit) => {
                    let handle = self.clone();
                    uncancelled(async move {
                        let result = handle.propose_once(known, payload, deadline).await;
                        handle.return_permit(permit, &result);
                        result
                    })
                    .await
                }
            };
            match response {
                // Both errors guarantee that this attempt will never commit.
                Err(ProposeError::NoLeader | ProposeError::NotLeader(_)) => {
                    wait_for_change(&mut leadership, backoff, deadline).await?;
                    backoff = if *leadership.borrow() == known {
                        RETRY_INTERVAL.min(2 * backoff)
                    } else {
                        RETRY_BACKOFF_MIN
                    };
                }
                response => return response,
            }
        }
    }

    /// Stops waiting for the proposals made through [`Handle::propose`], and rejects any new ones.
    ///
    /// Call this just before the member exits, while callers can still tell their clients that the
    /// outcome is unknown.
    pub fn interrupt_proposals(&self) {
        self.applied.pending.close();
    }

    /// Releases the permit of a proposal that finished with `result`.
    ///
    /// If the outcome is unknown, the entry may still be in the log, waiting to be applied.
    /// Releasing the permit at that point would let a tenant exceed its share by timing out.
    /// Instead, a background task holds the permit until a linearizable read shows that this member
    /// has caught up.
    pub fn return_permit(&self, permit: Arc<Permit>, result: &Result<Committed, ProposeError>) {
        if !result.as_ref().is_err_and(|error| error.may_be_applied()) {
            return;
        }
        let handle = self.clone();
        spawn(async move {
            let _permit = permit;
            let mut leadership = handle.leadership();
            let deadline = || Instant::now() + CATCH_UP_TIMEOUT;
            while let Err(error) = handle.read_index(deadline()).await {
                if error == ReadIndexError::Stopped
                    || wait_for_change(&mut leadership, RETRY_INTERVAL, deadline()).await
                        == Err(ProposeError::Stopped)
                {
                    return;
                }
            }
        });
    }

    /// Submits the proposal to the `known` leader and waits for the reply. The submission
    /// has to happen during the first poll, so don't await anything before it.
    async fn propose_once(
        &self,
        known: Leadership,
        payload: Bytes,
        deadline: Instant,
    ) -> ProposeResult {
        let id = model::Proposal::id_of(&payload).ok_or(ProposeError::NotProposed)?;
        let term = self.term();
        // We register before sending, because the entry may be applied before this task runs again.
        let pending = &self.applied.pending;
        let result = match known {
            Leadership::Follower { leader } => {
                let waiting = pending.register(id, term, Some(self.admit(&payload)?))?;
                let forwarded = self.forward(leader, term, payload, deadline)?;
                timeout_at(deadline, forwarded_reply(waiting, forwarded, leader)).await
            }
            Leadership::Leader { .. } | Leadership::None => {
                let waiting = pending.register(id, term, None)?;
                let submitted = self.submit(term, payload)?;
                timeout_at(deadline, submitted_reply(waiting, submitted)).await
            }
        };
        result.unwrap_or(Err(ProposeError::Timeout))
    }

    /// Appends a proposal to the local log, but only if this member is still the leader in `term`.
    ///
    /// Use this for decisions based on the leader's own clocks. Such a decision may be wrong under
    /// another leader or in a later term, so the proposal is never forwarded or retried.
    ///
    /// # Errors
    ///
    /// Returns a [`ProposeError`] if there is no reply. If the term is over or the leader has no
    /// quorum, the call fails immediately with [`ProposeError::NotLeader`] or
    /// [`ProposeError::NoLeader`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't withdraw the entry, which may still be applied.
    pub async fn propose_as_leader(
        &self,
        term: Term,
        payload: Bytes,
        deadline: Instant,
    ) -> Result<Committed, ProposeError> {
        let (submission, submitted) = self.submission(term, payload)?;
        match timeout_at(deadline, submission.write(&self.raft)).await {
            Ok(Ok(())) => {}
            Ok(Err(_fatal)) => return Err(ProposeError::Stopped),
            Err(_elapsed) => return Err(ProposeError::NotProposed),
        }
        submitted.committed(deadline).await
    }

    /// Queues a proposal for the local log, where it's only appended if this member leads in
    /// `term`. Once this returns, its order relative to other proposals is fixed.
    pub(crate) fn submit(&self, term: Term, payload: Bytes) -> Result<Submitted, ProposeError> {
        let (submission, submitted) = self.submission(term, payload)?;
        self.submissions.try_send(submission).map_err(not_queued)?;
        Ok(submitted)
    }

    /// Admits a proposal for the local log and creates its reply channel.
    fn submission(
        &self,
        term: Term,
        payload: Bytes,
    ) -> Result<(Submission, Submitted), ProposeError> {
        let (waiting, outcome) = oneshot::channel();
        let reply = ProposalResponder::new(waiting, self.admit(&payload)?);
        Ok((
            Submission {
                term,
                payload,
                reply,
            },
            Submitted { outcome },
        ))
    }

    fn admit(&self, payload: &Bytes) -> Result<Admitted, ProposeError> {
        if payload.len() > PROPOSAL_BYTES_MAX {
            return Err(ProposeError::TooManyRequests);
        }
        self.admission
            .admit(payload.len(), ProposalKind::from_payload(payload))
    }

    /// Queues a proposal to be sent to `leader`, and returns a channel for the leader's response.
    fn forward(
        &self,
        leader: MemberId,
        term: Term,
        payload: Bytes,
        deadline: Instant,
    ) -> Result<oneshot::Receiver<Forwarded>, ProposeError> {
        let (reply, forwarded) = oneshot::channel();
        let forward = Forward {
            leader,
            term,
            payload,
            deadline,
            reply,
        };
        self.forwards.try_send(forward).map_err(not_queued)?;
        Ok(forwarded)
    }
}

#[expect(clippy::needless_pass_by_value, reason = "passed to `map_err`")]
fn not_queued<T>(error: mpsc::error::TrySendError<T>) -> ProposeError {
    match error {
        mpsc::error::TrySendError::Full(_) => ProposeError::TooManyRequests,
        mpsc::error::TrySendError::Closed(_) => ProposeError::Stopped,
    }
}

/// Waits for the outcome of a proposal that was forwarded to `leader`.
async fn forwarded_reply(
    mut waiting: Waiting,
    forwarded: oneshot::Receiver<Forwarded>,
    leader: MemberId,
) -> ProposeResult {
    let forwarded = tokio::select! {
        biased;
        Ok(reply) = &mut waiting.reply => return reply,
        forwarded = forwarded => forwarded.unwrap_or(Forwarded::Unknown),
    };
    match forwarded {
        Forwarded::Again => return Err(ProposeError::NotLeader(leader)),
        Forwarded::TooManyRequests => return Err(ProposeError::TooManyRequests),
        Forwarded::Applied(index) => waiting.set_index(index),
        // The RPC failed, but the log will tell us whether the proposal got through.
        Forwarded::Unknown => {}
    }
    waiting.result().await
}

/// Waits for the outcome of a proposal that was submitted to the local log.
async fn submitted_reply(mut waiting: Waiting, submitted: Submitted) -> ProposeResult {
    let result = tokio::select! {
        biased;
        result = submitted.result() => result,
        Ok(reply) = &mut waiting.reply => return reply,
    };
    match result {
        // Our copy of the entry was discarded, but the new leader may have another one.
        Err(ProposeError::LeaderChanged) => waiting.result().await,
        result => result,
    }
}

pub(crate) struct Submitted {
    outcome: oneshot::Receiver<Result<Outcome, ProposeError>>,
}

impl Submitted {
    pub(crate) async fn committed(self, deadline: Instant) -> ProposeResult {
        let result = timeout_at(deadline, self.result()).await;
        result.unwrap_or(Err(ProposeError::Timeout))
    }

    async fn result(self) -> ProposeResult {
        classify(
            self.outcome
                .await
                .map_err(|_dropped| ProposeError::Interrupted)??,
        )
    }
}

fn classify(outcome: Outcome) -> Result<Committed, ProposeError> {
    match outcome {
        Ok(written) => Ok(Committed {
            log_id: model_log_id(written.log_id),
            reply: written.data,
        }),
        Err(ClientWriteError::ForwardToLeader(ForwardToLeader {
            leader_id: Some(leader),
            ..
        })) => Err(ProposeError::NotLeader(model::MemberId::new(leader))),
        Err(ClientWriteError::ForwardToLeader(_)) => Err(ProposeError::NoLeader),
        // These errors only occur for membership changes, so we lose no information about commands
        // here.
        Err(
            ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_),
        ) => Err(ProposeError::NotProposed),
        Err(ClientWriteError::LogEntryDiscarded(_)) => Err(ProposeError::LeaderChanged),
    }
}

/// Waits until it's worth retrying. That's either when the leadership changes or after `backoff`,
/// by which time the leader may have regained its quorum.
async fn wait_for_change(
    leadership: &mut watch::Receiver<Leadership>,
    backoff: Duration,
    deadline: Instant,
) -> Result<(), ProposeError> {
    match timeout_at(deadline.min(Instant::now() + backoff), leadership.changed()).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_closed)) => Err(ProposeError::Stopped),
        Err(_elapsed) if Instant::now() < deadline => Ok(()),
        Err(_elapsed) => Err(ProposeError::NoLeader),
    }
}
