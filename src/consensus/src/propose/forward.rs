//! Forwards proposals from a follower to the leader.
//!
//! Proposals share RPCs (see `pipeline.rs`), so even a busy follower makes only a few calls to the
//! leader.

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use model::{MemberId, Term};
use proto::quoratepb::propose_outcome::{Failure, Outcome};
use proto::quoratepb::{NotLeader, ProposeOutcome, ProposeRequest};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use transport::CallError;

use crate::peers::pipeline::Pipeline;
use crate::peers::{Peers, time_left};
use crate::{Committed, Leadership, ProposeError};

/// The capacity of the inbox. It never fills up, because the limit in `admission.rs` is lower.
pub(crate) const FORWARD_INBOX: usize = 8_192;

/// The maximum number of proposals per RPC.
const BATCH_MAX: usize = 512;

/// The maximum number of bytes per RPC. A single proposal is allowed to exceed it.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// How many concurrent RPCs can start without lingering.
const PROMPT_CALLS: usize = 4;

/// When more than this many bytes are queued, concurrency is capped at [`PROMPT_CALLS`]. If many
/// large RPCs shared a slow link, they would all miss their deadlines.
const PIPELINED_BYTES_MAX: usize = 256 << 10;

pub(crate) struct Forward {
    pub(super) leader: MemberId,
    /// The only term in which the leader may log the proposal.
    pub(super) term: Term,
    pub(super) payload: Bytes,
    pub(super) deadline: Instant,
    pub(super) reply: oneshot::Sender<Forwarded>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Forwarded {
    /// The leader applied the proposal at this log index.
    Applied(u64),
    /// The leader didn't propose the command, so it's safe to send it to another leader.
    Again,
    /// The leader rejected the proposal.
    TooManyRequests,
    Unknown,
}

pub(crate) struct ForwardTask {
    pub(crate) peers: Peers,
    pub(crate) inbox: mpsc::Receiver<Forward>,
    pub(crate) leadership: watch::Receiver<Leadership>,
}

impl ForwardTask {
    /// Forwards proposals until the future is dropped, which leaves any in-flight proposals with an
    /// unknown outcome.
    pub(crate) async fn run(mut self) {
        let mut calls = Pipeline::new(PROMPT_CALLS);
        // The RPCs that we sent to a previous leader, which may be paused or partitioned. We move
        // them out of the pipeline so that they don't block RPCs to the next leader. We still poll
        // them for a while, because a response would tell us the outcome of their proposals.
        let mut former = FuturesUnordered::new();
        let former_timeout = self.peers.timing().election_timeout;
        let mut queue: Vec<Forward> = Vec::new();
        loop {
            let ready = async {
                calls.ready(&mut self.inbox, &mut queue, BATCH_MAX).await;
                let bytes: usize = queue.iter().map(|forward| forward.payload.len()).sum();
                if bytes > PIPELINED_BYTES_MAX {
                    calls.nearly_idle().await;
                }
            };
            tokio::select! {
                biased;
                Some(_) = former.next() => {}
                Ok(()) = self.leadership.changed() => {
                    let calls = calls.take_calls().into_iter();
                    former.extend(calls.map(|call| timeout(former_timeout, call)));
                    // The queued proposals were never sent, so they can safely go to the next
                    // leader.
                    respond_to_all(std::mem::take(&mut queue), Forwarded::Again);
                }
                () = ready => calls.start(self.call(take_batch(&mut queue))),
            }
        }
    }

    fn call(&self, batch: Vec<Forward>) -> BoxFuture<'static, ()> {
        let (leader, term) = batch
            .first()
            .map_or((0, 0), |first| (first.leader.get(), first.term.get()));
        let deadline = batch.iter().map(|forward| forward.deadline).max();
        let Some((peer, deadline)) = self.peers.to(leader).zip(deadline) else {
            respond_to_all(batch, Forwarded::Again);
            return Box::pin(std::future::ready(()));
        };
        let header = Some(self.peers.header(leader));
        let commands = batch
            .iter()
            .map(|forward| forward.payload.clone())
            .collect();
        let timeout = time_left(deadline);
        let reply = peer.propose(
            ProposeRequest {
                header,
                commands,
                term,
            },
            timeout,
        );
        Box::pin(async move {
            match reply.await {
                Ok(response) => respond_to_each(batch, response.outcomes),
                Err(error) => respond_to_all(batch, failed(&error)),
            }
        })
    }
}

/// Takes a batch from the front of the queue, continuing for as long as the proposals are addressed
/// to the same leader and term, and fit in one RPC.
fn take_batch(queue: &mut Vec<Forward>) -> Vec<Forward> {
    let destination = |forward: &Forward| (forward.leader, forward.term);
    let first = queue.first().map(destination);
    let mut bytes = 0;
    let fits = |forward: &&Forward| {
        bytes += forward.payload.len();
        Some(destination(forward)) == first
            && (bytes <= BATCH_BYTES_MAX || bytes == forward.payload.len())
    };
    let count = queue.iter().take_while(fits).count();
    queue.drain(..count).collect()
}

fn respond_to_all(batch: Vec<Forward>, forwarded: Forwarded) {
    for forward in batch {
        // The proposer may have given up.
        let _ = forward.reply.send(forwarded);
    }
}

fn respond_to_each(batch: Vec<Forward>, outcomes: Vec<ProposeOutcome>) {
    let outcomes = outcomes
        .into_iter()
        .map(Some)
        .chain(std::iter::repeat(None));
    for (forward, outcome) in batch.into_iter().zip(outcomes) {
        let _ = forward
            .reply
            .send(outcome.map_or(Forwarded::Unknown, read_outcome));
    }
}

fn read_outcome(outcome: ProposeOutcome) -> Forwarded {
    match outcome.outcome {
        Some(Outcome::Applied(entry)) => Forwarded::Applied(entry.index),
        Some(Outcome::NotLeader(_)) => Forwarded::Again,
        Some(Outcome::Failure(failure)) => match Failure::try_from(failure) {
            Ok(Failure::TooManyRequests) => Forwarded::TooManyRequests,
            Ok(Failure::NotProposed | Failure::Stopped) => Forwarded::Again,
            Ok(Failure::Unspecified | Failure::LeaderChanged | Failure::Timeout) | Err(_) => {
                Forwarded::Unknown
            }
        },
        None => Forwarded::Unknown,
    }
}

fn failed(error: &CallError) -> Forwarded {
    #[cfg(feature = "seeded-bugs")]
    if model::seeded_bug("proposal that is forwarded twice") {
        return Forwarded::Again;
    }
    // Retry only if the RPC definitely never reached the leader. Otherwise, the proposal could be
    // applied twice.
    if error.may_have_happened() {
        Forwarded::Unknown
    } else {
        Forwarded::Again
    }
}

/// Builds the leader's response to a forwarded proposal.
pub(crate) fn outcome(
    result: Result<Committed, ProposeError>,
    not_leader: impl FnOnce() -> NotLeader,
) -> ProposeOutcome {
    let outcome = match result {
        Ok(committed) => {
            let model::LogId { term, index } = committed.log_id;
            Outcome::Applied(proto::quoratepb::LogId {
                term: term.get(),
                index: index.get(),
            })
        }
        Err(ProposeError::NotLeader(_) | ProposeError::NoLeader) => {
            Outcome::NotLeader(not_leader())
        }
        Err(ProposeError::TooManyRequests) => Outcome::Failure(Failure::TooManyRequests.into()),
        Err(ProposeError::NotProposed) => Outcome::Failure(Failure::NotProposed.into()),
        Err(ProposeError::Stopped) => Outcome::Failure(Failure::Stopped.into()),
        Err(ProposeError::LeaderChanged | ProposeError::Interrupted) => {
            Outcome::Failure(Failure::LeaderChanged.into())
        }
        Err(ProposeError::Timeout | ProposeError::Overtaken) => {
            Outcome::Failure(Failure::Timeout.into())
        }
    };
    ProposeOutcome {
        outcome: Some(outcome),
    }
}
