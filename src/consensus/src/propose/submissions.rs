//! Submits proposals to openraft in batches.
//!
//! Openraft writes and replicates all queued proposals together. Each batch costs every member a
//! sync and several messages, so fewer, larger batches give us more throughput (see section 10.2.2
//! of the Raft thesis). On a busy leader, we let proposals accumulate while the previous batch is
//! in flight, for at most [`LINGER`].

use std::sync::Arc;

use bytes::Bytes;
use model::Term;
use openraft::alias::CommittedLeaderIdOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use crate::ProposeError;
use crate::apply::machine::Raft;
use crate::apply::watermark::Watermark;
use crate::propose::batch::{LINGER, drain, fill};
use crate::types::{Command, Outcome, ProposalResponder, TypeConfig};

/// The capacity of the inbox. It never fills up, because the limit in `admission.rs` is lower.
pub(crate) const SUBMISSION_INBOX: usize = 8_192;

const BATCH_MAX: usize = 512;

/// A batch must be at least this large to hold back the next one. A smaller batch means that there
/// are few clients, so waiting wouldn't collect many more proposals. It would only make a lock
/// handoff wait for an unrelated commit.
const BUSY_BATCH_MIN: usize = 4;

pub(crate) struct Submission {
    /// The only term in which the proposal may be logged.
    pub(crate) term: Term,
    pub(crate) payload: Bytes,
    pub(crate) reply: ProposalResponder<Outcome>,
}

impl Submission {
    /// Hands the proposal to openraft, which rejects it unless this member leads in its term.
    pub(crate) async fn write(self, raft: &Raft) -> Result<(), Fatal<TypeConfig>> {
        let leader = CommittedLeaderIdOf::<TypeConfig>::new(self.term.get());
        let write = raft.write(Command(self.payload)).responder(self.reply);
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("retry without the term check") {
            return write.await;
        }
        write.with_leader(leader).await
    }
}

/// The task that passes proposals to openraft in the order they were submitted.
pub(crate) struct SubmissionTask {
    pub(crate) raft: Raft,
    pub(crate) applied: Arc<Watermark>,
    pub(crate) inbox: mpsc::Receiver<Submission>,
}

impl SubmissionTask {
    /// Submits proposals until the future is dropped, which leaves any in-flight proposals with an
    /// unknown outcome.
    pub(crate) async fn run(mut self) {
        let metrics = self.raft.metrics();
        let mut batch = Vec::new();
        let mut in_flight = None;
        while drain(&mut self.inbox, &mut batch, BATCH_MAX).await {
            if let Some((index, deadline)) = in_flight
                && batch.len() < BATCH_MAX
            {
                let _ = timeout_at(deadline, self.applied.reached(index)).await;
                fill(&mut self.inbox, &mut batch, BATCH_MAX);
            }
            in_flight = (batch.len() >= BUSY_BATCH_MIN)
                .then(|| (self.applied.next(), Instant::now() + LINGER));
            let has_stopped = metrics.borrow_watched().running_state.is_err();
            for submission in batch.drain(..) {
                if has_stopped {
                    submission.reply.reject(ProposeError::Stopped);
                } else {
                    // If openraft is stopping right now, the reply sender is dropped and the
                    // outcome is unknown.
                    let _ = submission.write(&self.raft).await;
                }
            }
        }
        // Every handle has been dropped, so there's no work left, but this task must not exit
        // before the others do.
        std::future::pending().await
    }
}
