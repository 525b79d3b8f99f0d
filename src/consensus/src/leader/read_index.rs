//! Linearizable reads: this member asks a confirmed leader for the commit index, and the read waits
//! until that index is applied here (Raft thesis 6.4; etcd's `linearizableReadLoop`).
//!
//! Reads that arrive during a request share a later one (`pipeline.rs`), because an index confirmed
//! for an earlier request may miss writes that were acknowledged before they arrived. So a burst of
//! some thousand reads costs two rounds.
//!
//! `confirm_leader.rs` confirms the leader.

use std::time::Duration;

use model::MemberId;
use proto::quoratepb::read_index_response::Outcome;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout_at};

use crate::handle::{Handle, ReadWaiter};
use crate::leader::confirm_leader::{Confirmation, confirmed_by};
use crate::own_task::send_to_shared;
use crate::peers::pipeline::Pipeline;
use crate::types::Vote;
use crate::{Leadership, ReadIndexError};

/// Maximum number of reads in the inbox. Further reads wait for capacity in their order. Keepalives
/// and logins need a read index, so a refusal would let a flood of reads end the leases of other
/// clients.
pub(crate) const READ_INBOX: usize = 8_192;

/// Maximum number of reads in one round.
const ROUND_READERS_MAX: usize = 4_096;

/// Backoff after a failed request (etcd's figure).
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

impl Handle {
    /// Returns when this member's state includes every write that any member acknowledged before
    /// the call.
    ///
    /// # Errors
    ///
    /// [`ReadIndexError`]: there was no leader, the deadline passed, or this member is shutting
    /// down. The local state may be stale, so do not read it. A retry is always safe.
    ///
    /// # Cancel safety
    ///
    /// The future can be dropped at any time.
    pub async fn read_index(&self, deadline: Instant) -> Result<(), ReadIndexError> {
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("replica that reads without the leader") && self.is_replica() {
            return Ok(());
        }
        let index = self.confirmed_index(deadline).await?;
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("read before it is applied") {
            return Ok(());
        }
        timeout_at(deadline, self.applied.watermark.reached(index))
            .await
            .map_err(|_elapsed| ReadIndexError::Timeout)
    }

    /// Returns the index for which reads of the member `requester` must wait. It had this vote when
    /// the reads arrived.
    pub(crate) async fn index_for(
        &self,
        requester: u64,
        vote: Vote,
        deadline: Instant,
    ) -> Option<u64> {
        match confirmed_by(&self.raft, self.config.member.get(), requester, vote).await {
            Some(index) => Some(index),
            None => self.confirmed_index(deadline).await.ok(),
        }
    }

    /// The index for which a read must wait, confirmed after the call.
    pub(crate) async fn confirmed_index(&self, deadline: Instant) -> Result<u64, ReadIndexError> {
        let known = *self.leadership.borrow();
        if known == Leadership::None && self.is_stalled_follower() {
            return Err(ReadIndexError::NoLeader);
        }
        let (reader, index) = oneshot::channel();
        let reply = async {
            send_to_shared(&self.reads, reader).await.ok()?;
            index.await.ok()
        };
        match timeout_at(deadline, reply).await {
            Ok(reply) => reply.unwrap_or(Err(ReadIndexError::Stopped)),
            Err(_elapsed) if *self.leadership().borrow() == Leadership::None => {
                Err(ReadIndexError::NoLeader)
            }
            Err(_elapsed) => Err(ReadIndexError::Timeout),
        }
    }
}

/// Asks for the read index, in one round for each batch of reads.
pub(crate) struct ReadIndexTask {
    pub(crate) inbox: mpsc::Receiver<ReadWaiter>,
    pub(crate) confirmation: Confirmation,
}

impl ReadIndexTask {
    /// Runs until it is dropped; waiting reads then find their channel closed.
    pub(crate) async fn run(mut self) {
        let mut rounds = Pipeline::new(1);
        loop {
            let mut readers = Vec::new();
            rounds
                .ready(&mut self.inbox, &mut readers, ROUND_READERS_MAX)
                .await;
            rounds.start(round(&self.confirmation, readers));
        }
    }
}

/// Repeats the request until it gets a response or no read waits any more. A change of the
/// leadership ends an attempt, because the former leader may be frozen.
async fn round(confirmation: &Confirmation, mut readers: Vec<ReadWaiter>) {
    let mut leadership = confirmation.handle.leadership();
    while !readers.is_empty() {
        let known = *leadership.borrow_and_update();
        let reply = tokio::select! {
            biased;
            reply = attempt(confirmation, known) => reply.transpose(),
            changed = leadership.changed() => changed.err().map(|_| Err(ReadIndexError::Stopped)),
        };
        if let Some(reply) = reply {
            for reader in readers.drain(..) {
                // The reader may have given up.
                let _ = reader.send(reply.clone());
            }
        }
        readers.retain(|reader| !reader.is_closed());
    }
}

/// The read index; none, after a backoff, if the request has to be repeated.
async fn attempt(
    confirmation: &Confirmation,
    known: Leadership,
) -> Result<Option<u64>, ReadIndexError> {
    let index = match known {
        Leadership::Follower { leader } => request_index(&confirmation.handle, leader).await,
        Leadership::Leader { .. } | Leadership::None => confirmation.index().await?,
    };
    if index.is_none() {
        sleep(RETRY_INTERVAL).await;
    }
    Ok(index)
}

/// The leader's read index; none if it does not respond with one.
async fn request_index(handle: &Handle, leader: MemberId) -> Option<u64> {
    let vote = handle.log.vote()?;
    let timeout = handle.config.timing.call();
    match handle
        .peers
        .request_reads(leader.get(), Some(vote), timeout)
        .await?
    {
        Outcome::ReadLogId(id) => Some(id.index),
        Outcome::Vote(_) => None,
    }
}
