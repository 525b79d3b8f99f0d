//! Tracks this member's in-flight proposals, and decides when a lost one is safe to resend.
//!
//! The local state machine answers each proposal when it applies the entry. The state machine is
//! deterministic, so its reply is the same as the leader's. This saves the leader from sending the
//! reply back, and it lets a client read its own writes on the member it's connected to. It also
//! means that a committed proposal completes even if the leader dies before confirming it.
//!
//! # Lost proposals
//!
//! Every proposal names a term, and can only be logged in that term. Terms never decrease along the
//! log, so once we've applied the first entry of a later term, we've seen every entry that will
//! ever commit in the proposal's term. If the proposal wasn't among them, it's lost for good, no
//! matter which logs or connections still hold a copy.
//!
//! Nothing short of that counts as proof:
//!
//! - A snapshot skips entries, and the proposal may have been one of them. If we've installed a
//!   snapshot since sending a proposal, its outcome is unknown.
//! - An entry that's truncated from our own log can still be committed by another member that has
//!   it (see figure 8 of the Raft paper).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use model::{LogId, Term};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::ProposeError;
use crate::propose::admission::Admitted;
use crate::types::ProposeResult;

/// The proposals that are waiting for a reply, keyed by proposal ID. Clones are cheap and share the
/// same state.
#[derive(Clone, Default)]
pub(crate) struct Pending {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// The number of waiting proposals, which lets us skip the lock in the common case.
    count: AtomicUsize,
    /// Held only briefly, and never across an await.
    waiting: Mutex<Waits>,
}

#[derive(Default)]
struct Waits {
    by_id: BTreeMap<u64, Wait>,
    /// The last index of the latest snapshot that replaced the state, or zero if there hasn't been
    /// one.
    replaced_to: u64,
    /// The latest term that the state has reached. No more entries will commit in earlier terms.
    term: Term,
    /// Set once the member is about to exit.
    is_closed: bool,
}

struct Wait {
    reply: oneshot::Sender<ProposeResult>,
    /// The only term in which the proposal can be logged.
    term: Term,
    /// The entry's log index, once the leader has reported it.
    index: Option<u64>,
    /// Whether we've installed a snapshot since the proposal was sent.
    may_be_in_snapshot: bool,
    /// The admission permit of a forwarded proposal. We keep it here so that it's released as soon
    /// as the entry is applied, since the proposer's task may not run until much later.
    _permit: Option<Admitted>,
}

/// A proposer's registration, which is removed on drop.
pub(crate) struct Waiting {
    id: u64,
    pending: Pending,
    pub(crate) reply: oneshot::Receiver<ProposeResult>,
}

impl Pending {
    /// Registers a proposal that's about to be sent to the leader of `term`. `id` must be unique
    /// among the cluster's proposals.
    ///
    /// The reply is [`ProposeError::NoLeader`] if the proposal turns out to be lost.
    ///
    /// # Errors
    ///
    /// Returns [`ProposeError::NoLeader`] if `term` is already over, in which case you should try
    /// again in the current term. Returns [`ProposeError::Stopped`] after [`Self::close`].
    pub(crate) fn register(
        &self,
        id: u64,
        term: Term,
        permit: Option<Admitted>,
    ) -> Result<Waiting, ProposeError> {
        let (sender, reply) = oneshot::channel();
        let wait = Wait {
            reply: sender,
            term,
            index: None,
            may_be_in_snapshot: false,
            _permit: permit,
        };
        let mut waiting = self.shared.waiting.lock();
        if waiting.is_closed {
            return Err(ProposeError::Stopped);
        }
        if term < waiting.term {
            return Err(ProposeError::NoLeader);
        }
        if waiting.by_id.insert(id, wait).is_none() {
            self.shared.count.fetch_add(1, Ordering::Release);
        }
        Ok(Waiting {
            id,
            pending: self.clone(),
            reply,
        })
    }

    /// Removes and returns the reply channel of the proposer waiting for `payload`, if any. Called
    /// just before the payload is applied.
    pub(crate) fn take(&self, payload: &[u8]) -> Option<oneshot::Sender<ProposeResult>> {
        if self.shared.count.load(Ordering::Acquire) == 0 {
            return None;
        }
        self.remove(model::Proposal::id_of(payload)?)
    }

    /// Records that the first entry of `term` has been applied, and fails the proposals that are
    /// still waiting on earlier terms.
    pub(crate) fn term_began(&self, term: Term) {
        let mut waiting = self.shared.waiting.lock();
        waiting.term = waiting.term.max(term);
        for (_, wait) in waiting.by_id.extract_if(.., |_, wait| wait.term < term) {
            let error = if wait.may_be_in_snapshot {
                ProposeError::LeaderChanged
            } else {
                ProposeError::NoLeader
            };
            self.fail(wait, error);
        }
    }

    /// Records that the state has been replaced by a snapshot ending at `last`, and fails any
    /// proposals that can no longer get a reply.
    pub(crate) fn replaced(&self, last: LogId) {
        let mut waiting = self.shared.waiting.lock();
        waiting.replaced_to = last.index.get();
        for wait in waiting.by_id.values_mut() {
            wait.may_be_in_snapshot = true;
            #[cfg(feature = "seeded-bugs")]
            if model::seeded_bug("retry across a snapshot") {
                wait.may_be_in_snapshot = false;
            }
        }
        let is_covered = |wait: &Wait| wait.index.is_some_and(|index| index <= last.index.get());
        for (_, wait) in waiting.by_id.extract_if(.., |_, wait| is_covered(wait)) {
            self.fail(wait, ProposeError::Overtaken);
        }
        drop(waiting);
        self.term_began(last.term);
    }

    /// Fails all waiting proposals with an unknown outcome, and rejects any new ones.
    pub(crate) fn close(&self) {
        let mut waiting = self.shared.waiting.lock();
        waiting.is_closed = true;
        for wait in std::mem::take(&mut waiting.by_id).into_values() {
            self.fail(wait, ProposeError::Interrupted);
        }
    }

    /// Fails a proposal that has been removed from the map.
    fn fail(&self, wait: Wait, error: ProposeError) {
        self.shared.count.fetch_sub(1, Ordering::Release);
        // The proposer may have given up.
        let _ = wait.reply.send(Err(error));
    }

    fn remove(&self, id: u64) -> Option<oneshot::Sender<ProposeResult>> {
        let removed = self.shared.waiting.lock().by_id.remove(&id)?;
        self.shared.count.fetch_sub(1, Ordering::Release);
        Some(removed.reply)
    }
}

impl Waiting {
    /// Waits until the proposal is applied, is lost, or disappears into a snapshot.
    pub(crate) async fn result(mut self) -> ProposeResult {
        (&mut self.reply)
            .await
            .unwrap_or(Err(ProposeError::Interrupted))
    }

    /// Records the log index that the leader reported for this proposal.
    pub(crate) fn set_index(&self, index: u64) {
        let is_overtaken = {
            let mut waiting = self.pending.shared.waiting.lock();
            let replaced_to = waiting.replaced_to;
            waiting.by_id.get_mut(&self.id).is_some_and(|wait| {
                wait.index = Some(index);
                // A snapshot may have been installed before the leader's response arrived.
                // `replaced` didn't know the index at that point, so we check again here.
                index <= replaced_to
            })
        };
        if is_overtaken && let Some(reply) = self.pending.remove(self.id) {
            let _ = reply.send(Err(ProposeError::Overtaken));
        }
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        drop(self.pending.remove(self.id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::propose::admission::{Admission, ProposalKind};

    #[test]
    fn permit_is_released_before_proposer_reads_reply() {
        let admission = Admission::new(1, 1_000);
        let pending = Pending::default();
        let admit = || admission.admit(1, ProposalKind::Ordinary);
        let _waiting = pending.register(7, Term::new(1), Some(admit().unwrap()));
        assert!(admit().is_err());
        let _response = pending.remove(7).unwrap();
        assert!(admit().is_ok());
    }

    fn snapshot_at(term: u64, index: u64) -> LogId {
        LogId {
            term: Term::new(term),
            index: model::LogIndex::new(index),
        }
    }

    fn error_of(waiting: &mut Waiting) -> Option<ProposeError> {
        waiting.reply.try_recv().ok()?.err()
    }

    #[test]
    fn proposal_is_lost_only_once_later_term_begins() {
        let pending = Pending::default();
        let mut waiting = pending.register(7, Term::new(2), None).unwrap();
        pending.term_began(Term::new(2));
        assert_eq!(error_of(&mut waiting), None);
        pending.term_began(Term::new(3));
        assert_eq!(error_of(&mut waiting), Some(ProposeError::NoLeader));
        assert!(pending.register(8, Term::new(2), None).is_err());
    }

    #[test]
    fn outcome_is_unknown_if_snapshot_was_installed_after_sending() {
        for snapshot_term in [2, 3] {
            let pending = Pending::default();
            let mut waiting = pending.register(7, Term::new(2), None).unwrap();
            pending.replaced(snapshot_at(snapshot_term, 10));
            pending.term_began(Term::new(3));
            assert_eq!(error_of(&mut waiting), Some(ProposeError::LeaderChanged));
        }
    }

    #[test]
    fn snapshot_installed_before_sending_does_not_prevent_retry() {
        let pending = Pending::default();
        pending.replaced(snapshot_at(2, 10));
        let mut waiting = pending.register(7, Term::new(2), None).unwrap();
        pending.term_began(Term::new(3));
        assert_eq!(error_of(&mut waiting), Some(ProposeError::NoLeader));
    }
}
