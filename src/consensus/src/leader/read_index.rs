//! Linearizable reads: this member asks a confirmed leader for the commit index, and the read waits
//! until that index is applied here (Raft thesis 6.4; etcd's `linearizableReadLoop`).
//!
//! At most one request is in progress. Reads that arrive meanwhile share the next one, because an
//! index confirmed for an earlier request may miss writes that were acknowledged before they
//! arrived. So a burst of some thousand reads costs two rounds.
//!
//! `confirm_leader.rs` confirms the leader.

use std::time::Duration;

use model::MemberId;
use proto::quoratepb::read_index_response::Outcome;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};

use crate::handle::{Handle, ReadWaiter};
use crate::leader::confirm_leader::{Confirmation, confirmed_by};
use crate::own_task::send_to_shared;
use crate::propose::batch::drain;
use crate::types::Vote;
use crate::{Leadership, ReadIndexError};

/// Maximum number of reads in the inbox. Further reads wait for capacity in their order. Keepalives
/// and logins need a read index, so a refusal would let a flood of reads end the leases of other
/// clients.
pub(crate) const READ_INBOX: usize = 8_192;

/// Maximum number of reads in one round.
const ROUND_READERS_MAX: usize = 4_096;

/// Time after which an outstanding request is repeated (etcd's figure).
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

/// Asks for the read index, one round after the other.
pub(crate) struct ReadIndexTask {
    pub(crate) inbox: mpsc::Receiver<ReadWaiter>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) confirmation: Confirmation,
}

impl ReadIndexTask {
    /// Runs until it is dropped; waiting reads then find their channel closed.
    pub(crate) async fn run(mut self) {
        let mut readers = Vec::new();
        while drain(&mut self.inbox, &mut readers, ROUND_READERS_MAX).await {
            let reply = self.round(&mut readers).await;
            for reader in readers.drain(..) {
                // The reader may have given up.
                let _ = reader.send(reply.clone());
            }
        }
        // All handles are gone, so there is nothing to do, but the task must not end before the
        // others.
        std::future::pending().await
    }

    /// One round: repeats the request until it gets a response or no read waits any more. A
    /// follower asks the leader.
    async fn round(&mut self, readers: &mut Vec<ReadWaiter>) -> Result<u64, ReadIndexError> {
        loop {
            let known = *self.leadership.borrow_and_update();
            let reply = match known {
                Leadership::Follower { leader } => self.send_request(leader).await,
                Leadership::Leader { .. } | Leadership::None => self.confirmation.index().await?,
            };
            if let Some(index) = reply {
                return Ok(index);
            }
            if let Ok(Err(_closed)) = timeout(RETRY_INTERVAL, self.leadership.changed()).await {
                return Err(ReadIndexError::Stopped);
            }
            readers.retain(|reader| !reader.is_closed());
            if readers.is_empty() {
                return Err(ReadIndexError::NoLeader);
            }
        }
    }

    /// The leader's response; none if the request has to be repeated.
    async fn send_request(&self, leader: MemberId) -> Option<u64> {
        let handle = &self.confirmation.handle;
        let vote = handle.log.vote()?;
        match handle
            .peers
            .request_reads(leader.get(), Some(vote), handle.config.response_timeout())
            .await?
        {
            Outcome::ReadLogId(id) => Some(id.index),
            Outcome::Vote(_) => None,
        }
    }
}
