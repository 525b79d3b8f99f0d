//! The API that higher-level crates use for proposals, linearizable reads, leadership, and
//! membership.
//!
//! The methods are grouped by topic in the `propose`, `read_index`, `members`, `transfer`, and
//! `leader_requests` modules.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use model::{LogIndex, MemberId, Revision, Term};
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::apply::machine::{self, Raft};
use crate::apply::revision_samples::RevisionSamples;
use crate::apply::watermark::Watermark;
use crate::leader::keepalives::Keepalive;
use crate::leader::leadership::LeaderLease;
use crate::leader::lease_source::LeaseSource;
use crate::leader::unapplied::Unapplied;
use crate::log::log_reader::LogView;
use crate::membership::rejected_joins::RejectedJoins;
use crate::membership::roster::Roster;
use crate::membership::silent_members::SilentMembers;
use crate::near_limit::NearLimit;
use crate::peers::Peers;
use crate::peers::key_hashes::HashSource;
use crate::peers::loss_source::LossSource;
use crate::peers::metrics::{Metrics, RaftMetrics};
use crate::peers::reports::ReportSource;
use crate::propose::admission::Admission;
use crate::propose::forward::Forward;
use crate::propose::pending::Pending;
use crate::propose::submissions::Submission;
use crate::snapshot::Flushed;
use crate::stall::meter::Waits;
use crate::stall::recent::RecentStall;
use crate::stall::stage::Stage;
use crate::types::{RaftLogId, ServerMetrics, Vote};
use crate::{Config, Error, Leadership, ReadIndexError};

/// A handle to a running member. Clones are cheap and share the same state.
#[derive(Clone)]
pub struct Handle {
    pub(crate) shared: Arc<Shared>,
}

pub(crate) type ReadWaiter = oneshot::Sender<Result<u64, ReadIndexError>>;

/// The state shared between the member's tasks and the handle's methods.
pub struct Shared {
    pub(crate) config: Config,
    pub(crate) raft: Raft,
    pub(crate) log: Arc<LogView>,
    pub(crate) peers: Peers,
    pub(crate) applied: Applied,
    /// How many checks in a row each member has gone without responding to this leader.
    pub(crate) silent_members: SilentMembers,
    pub(crate) rejected_joins: RejectedJoins,
    /// The cluster members that have sent us an RPC since the last check.
    pub(crate) recent_callers: Mutex<BTreeSet<u64>>,
    /// Notified when a peer reports that it has removed this member.
    pub(crate) removal_notice: Notify,
    pub(crate) admission: Arc<Admission>,
    pub(crate) submissions: mpsc::Sender<Submission>,
    pub(crate) forwards: mpsc::Sender<Forward>,
    pub(crate) keepalives: mpsc::Sender<Keepalive>,
    pub(crate) reads: mpsc::Sender<ReadWaiter>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) leader_lease: LeaderLease,
    pub(crate) lease_source: OnceLock<Arc<dyn LeaseSource>>,
    pub(crate) unapplied: Mutex<Unapplied>,
    pub(crate) hash_source: OnceLock<Arc<dyn HashSource>>,
    pub(crate) loss_source: OnceLock<Arc<dyn LossSource>>,
    pub(crate) report_source: OnceLock<Arc<dyn ReportSource>>,
    pub(crate) server: ServerMetrics,
    /// Set when shutdown begins. If the leader is shutting down too, this keeps it from
    /// transferring leadership to this member.
    pub(crate) is_stopping: AtomicBool,
    /// The wait times for each storage stage.
    pub(crate) waits: Mutex<[Waits; Stage::ALL.len()]>,
    pub(crate) recent_stall: Mutex<RecentStall>,
    /// How long recent log syncs took.
    pub(crate) syncs: Mutex<NearLimit>,
    /// The sender of the latest heartbeat, even if Raft hasn't processed that heartbeat yet.
    pub(crate) heartbeat_sender: Mutex<Option<MemberId>>,
    /// The leader's vote, if the leader's port has just started refusing our connections.
    pub(crate) down_leader: Mutex<Option<Vote>>,
    /// A term, and how long this follower has been fit to lead during that term.
    pub(crate) fit_in_term: Mutex<Option<(Term, Duration)>>,
    /// The highest revision that a rival cluster has reported after yielding.
    pub(crate) yielded_revision: Mutex<Revision>,
}

/// The applied state and the apply worker's progress.
pub(crate) struct Applied {
    pub(crate) reader: state::Reader,
    pub(crate) roster: Roster,
    pub(crate) pending: Pending,
    pub(crate) revisions: RevisionSamples,
    /// The highest term whose blank entry this member has applied.
    pub(crate) blank_term: watch::Receiver<u64>,
    pub(crate) maintained: watch::Receiver<u64>,
    pub(crate) flushed: watch::Receiver<Flushed>,
    pub(crate) watermark: Arc<Watermark>,
    pub(crate) metrics: Metrics,
}

impl Deref for Handle {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

/// A member's view of the Raft term, leader, and log positions.
///
/// This isn't an atomic snapshot, because the fields are read one at a time while Raft keeps
/// running. Even so, `applied <= committed <= last` always holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftStatus {
    /// The member's current term.
    pub term: Term,
    /// The current leader, if known. This is also `None` if we haven't heard from a leader for a
    /// while, or if this member is the leader but hasn't had a response from a quorum.
    pub leader: Option<MemberId>,
    /// Whether this member considers itself the leader.
    pub is_leader: bool,
    /// The last index known to be committed.
    pub committed: LogIndex,
    /// The index of the last entry this member has applied.
    pub applied: LogIndex,
    /// The index of the last entry in this member's log.
    pub last: LogIndex,
}

impl Handle {
    /// Marks this member as shutting down so that peers won't transfer leadership to it.
    pub(crate) fn record_stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Returns a receiver that tracks the current leadership.
    ///
    /// The channel holds the current state rather than a stream of events, so read the value first
    /// and then wait for changes.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Returns a receiver whose value changes whenever a state flush or cleanup completes.
    #[must_use]
    pub fn maintained(&self) -> watch::Receiver<u64> {
        self.applied.maintained.clone()
    }

    /// Returns the current term.
    ///
    /// Every response needs the term, and this is cheaper than computing the full
    /// [`Handle::status`].
    #[must_use]
    pub fn term(&self) -> Term {
        Term::new(self.server.borrow_watched().vote.leader_id().term)
    }

    /// Returns this member's current Raft status.
    #[must_use]
    pub fn status(&self) -> RaftStatus {
        // Read `applied` first, then `committed`, then `last`, so that each index is at least as
        // high as the one before. Borrowing the metrics blocks openraft, so we drop each borrow at
        // the end of its statement.
        let applied = self.applied.watermark.next().saturating_sub(1);
        let (term, state) = {
            let server = self.server.borrow_watched();
            (server.vote.leader_id().term, server.state)
        };
        let leader = match *self.leadership.borrow() {
            Leadership::Leader { .. } => Some(self.config.member),
            Leadership::Follower { leader } => Some(leader),
            Leadership::None => None,
        };
        let (committed, last) = {
            let data = self.leader_lease.data.borrow_watched();
            (
                data.local_committed.map_or(0, |id| id.index),
                data.last_log.map_or(0, |id| id.index),
            )
        };
        let committed = committed.max(applied);
        RaftStatus {
            term: Term::new(term),
            leader,
            is_leader: state == ServerState::Leader,
            committed: LogIndex::new(committed),
            applied: LogIndex::new(applied),
            last: LogIndex::new(last.max(committed)),
        }
    }

    /// Returns the timeouts for communication between members.
    #[must_use]
    pub fn timing(&self) -> transport::Timing {
        self.config.timing
    }

    /// Returns the Raft metrics accumulated since startup.
    #[must_use]
    pub fn measured(&self) -> RaftMetrics {
        self.applied.metrics.read()
    }

    /// Flushes everything that has been applied and waits until it's on disk.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Stopped`] if the member shuts down first.
    pub async fn flush(&self) -> Result<(), Error> {
        machine::flush(&self.raft).await
    }

    /// Returns whether a flush is waiting for disk space. If writes keep arriving while it waits,
    /// the member will soon stop applying entries.
    #[must_use]
    pub fn lacks_capacity(&self) -> bool {
        self.applied.flushed.borrow().lacks_capacity
    }

    pub(crate) fn last_log(&self) -> Option<RaftLogId> {
        self.leader_lease.data.borrow_watched().last_log
    }

    /// Returns whether this member is the leader and has followers, regardless of how much of the
    /// log it has applied.
    pub(crate) fn is_followed(&self) -> bool {
        self.status().is_leader && self.leader_lease.has_quorum()
    }

    /// Returns whether this member is the leader in `term` and has recently been confirmed by a
    /// quorum in that term.
    ///
    /// This isn't proof of leadership: after a transfer or a fast failover, another member may
    /// already be the leader. Use [`Handle::propose_as_leader`] or [`Handle::query_as_leader`] to
    /// make decisions.
    #[must_use]
    pub fn is_confirmed_leader_in(&self, term: Term) -> bool {
        *self.leadership.borrow() == Leadership::Leader { term } && self.leader_lease.has_quorum()
    }
}
