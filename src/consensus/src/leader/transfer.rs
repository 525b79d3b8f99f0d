//! Transfer of the leadership, on request and before a leader stops.
//!
//! openraft's transfer is a one-way announcement. If the target cannot take over, the cluster has
//! no leader until the next election. So before the announcement the target must have the whole
//! log, have responded recently, and respond now. If the former leader hears of no successor, it
//! asks for pre-votes, and learns the new term from the responses.

use std::time::Duration;

use futures::future::BoxFuture;
use model::MemberId;
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use proto::quoratepb::StorageWaits;
use thiserror::Error;
use tokio::time::{Instant, timeout_at};

use crate::Leadership;
use crate::handle::Handle;

/// Maximum age of the target's last response.
const IN_TOUCH: Duration = Duration::from_millis(1_000);

/// Reason why the leadership was not transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TransferError {
    /// This member does not lead.
    #[error("not leader")]
    NotLeader,
    /// The target has no vote.
    #[error("bad leader transferee")]
    NotAVoter,
    /// The target is unfit to lead, or did not catch up or take over in time.
    #[error("request timed out, leader transfer took too long")]
    Timeout,
}

impl Handle {
    /// Makes `target` the leader. Returns when this member follows it.
    ///
    /// # Errors
    ///
    /// [`TransferError`]; after [`TransferError::Timeout`] any member may lead.
    pub fn move_leader(
        &self,
        target: MemberId,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), TransferError>> {
        Box::pin(self.transfer(target, deadline))
    }

    async fn transfer(&self, target: MemberId, deadline: Instant) -> Result<(), TransferError> {
        let mut leadership = self.leadership();
        if !self.is_followed() {
            return Err(TransferError::NotLeader);
        }
        if !self
            .members()
            .iter()
            .any(|member| member.id == target && member.votes)
        {
            return Err(TransferError::NotAVoter);
        }
        if target == self.config.member {
            return Ok(());
        }
        self.announce(target, deadline).await?;
        let taken = leadership
            .wait_for(|leadership| *leadership == Leadership::Follower { leader: target });
        match timeout_at(deadline, taken).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(TransferError::Timeout),
        }
    }

    /// Announces `target` as the next leader, once it is ready.
    pub(crate) async fn announce(
        &self,
        target: MemberId,
        deadline: Instant,
    ) -> Result<(), TransferError> {
        let mut progress = self.raft.data_metrics();
        while !self.is_ready(target.get()) {
            match timeout_at(deadline, progress.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_stopped)) => return Err(TransferError::NotLeader),
                Err(_elapsed) => return Err(TransferError::Timeout),
            }
        }
        if self.fitness_of(target, deadline).await.is_none() {
            return Err(TransferError::Timeout);
        }
        let announced = self.raft.trigger().transfer_leader(target.get()).await;
        announced.map_err(|_stopped| TransferError::NotLeader)
    }

    /// The recent waits of a member that may lead. None also if it does not respond soon, and
    /// before the deadline.
    pub(crate) async fn fitness_of(
        &self,
        member: MemberId,
        deadline: Instant,
    ) -> Option<StorageWaits> {
        let timeout = deadline
            .saturating_duration_since(Instant::now())
            .min(IN_TOUCH);
        let peer = self.peers.to(member.get())?;
        peer.probe(timeout).await.ok()?.storage_waits
    }

    /// Transfers the leadership to the most advanced voter that `is_fit`, or to the next one if
    /// that one does not take over. Does nothing unless this member leads and there is another
    /// voter. The target need not have applied its log. A leader that cannot apply entries has even
    /// more reason to hand over.
    pub async fn hand_over(&self, is_fit: impl Fn(MemberId) -> bool, deadline: Instant) {
        let mut tried = Vec::new();
        while self.is_followed()
            && Instant::now() < deadline
            && let Some(id) = self.successor(|id| is_fit(id) && !tried.contains(&id))
        {
            let moved = self.move_leader(id, deadline).await;
            let target = format!("{:x}", id.get());
            match moved {
                Ok(()) => tracing::info!(target, "handed the leadership over"),
                // The target may be stopping too. If it has failed, its heartbeats cause a warning.
                Err(error) => tracing::info!(%error, target, "could not hand the leadership over"),
            }
            tried.push(id);
        }
    }

    /// The most advanced of the other voters that are fit.
    pub(crate) fn successor(&self, is_fit: impl Fn(MemberId) -> bool) -> Option<MemberId> {
        let fit = self.other_voters().into_iter().filter(|id| is_fit(*id));
        fit.max_by_key(|id| self.progress(id.get()))
    }

    pub(crate) fn other_voters(&self) -> Vec<MemberId> {
        let others = self
            .members()
            .into_iter()
            .filter(|member| member.votes && member.id != self.config.member);
        others.map(|member| member.id).collect()
    }

    /// The index up to which a member's log is known to equal the leader's, if the member responded
    /// recently.
    pub(crate) fn progress(&self, member: u64) -> Option<u64> {
        let data = self.raft.data_metrics();
        let data = data.borrow_watched();
        let last_contact = data.heartbeat.as_ref()?.get(&member)?.as_ref()?;
        let matched = data.replication.as_ref()?.get(&member)?.as_ref()?;
        (last_contact.elapsed() < IN_TOUCH).then_some(matched.index)
    }

    fn is_ready(&self, member: u64) -> bool {
        let last = self.last_log().map(|id| id.index);
        // No entry is appended after the announcement, and openraft makes the target wait for the
        // last one.
        self.progress(member)
            .is_some_and(|matched| matched + NEARLY >= last.unwrap_or(0))
    }
}

/// Maximum number of entries that the target may lack at the announcement: those in transit on a
/// busy leader.
const NEARLY: u64 = 1_000;
