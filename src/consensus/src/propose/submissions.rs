//! Submission of proposals to openraft in batches. openraft writes and replicates all queued
//! proposals together.

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::mpsc;

use crate::ProposeError;
use crate::apply::machine::Raft;
use crate::propose::batch::drain;
use crate::types::{Command, Outcome, ProposalResponder};

/// Maximum number of waiting proposals. Admission keeps it below.
pub(crate) const SUBMISSION_INBOX: usize = 8_192;

/// Maximum number of proposals in a batch.
const BATCH_MAX: usize = 512;

/// A proposal, and the sender for its reply.
pub(crate) struct Submission {
    pub(crate) payload: Bytes,
    pub(crate) reply: ProposalResponder<Outcome>,
}

/// Submits proposals in order.
pub(crate) struct SubmissionTask {
    pub(crate) raft: Raft,
    pub(crate) inbox: mpsc::Receiver<Submission>,
}

impl SubmissionTask {
    /// Runs until it is dropped; the outcomes of proposals in progress are then unknown.
    pub(crate) async fn run(mut self) {
        let metrics = self.raft.metrics();
        let mut batch = Vec::new();
        while drain(&mut self.inbox, &mut batch, BATCH_MAX).await {
            let has_stopped = metrics.borrow_watched().running_state.is_err();
            for Submission { payload, reply } in batch.drain(..) {
                if has_stopped {
                    reply.refuse(ProposeError::Stopped);
                } else {
                    // If openraft stops at this moment, the reply's sender is dropped, so the
                    // outcome counts as unknown.
                    let _ = self
                        .raft
                        .client_write_ff(Command(payload), Some(reply))
                        .await;
                }
            }
        }
        // All handles are gone, so there is nothing to do, but the task must not end before the
        // others.
        std::future::pending().await
    }
}
