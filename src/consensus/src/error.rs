//! Defines the errors that consensus can return. There are three distinct kinds of failure:
//!
//! - Rejections come from the state machine and are carried in its replies.
//! - Fatal errors ([`Error`]) terminate the process.
//! - Unavailability is reported as [`ProposeError`] or [`ReadIndexError`], and tells the caller
//!   whether a write may have happened.

use std::io;
use std::sync::Arc;

use model::{ClusterId, LogId, LogIndex, MemberId, UnsupportedClusterVersion};
use thiserror::Error;

/// A fatal error that keeps consensus from starting or continuing.
///
/// The owner must exit the process, because nothing can be trusted after a failed write.
#[derive(Debug, Error)]
pub enum Error {
    /// The settings are inconsistent.
    #[error("invalid Raft configuration: {0}")]
    Config(String),
    /// The data directory belongs to a different member or cluster.
    #[error(
        "data directory belongs to member {found_member:x} of cluster {found_cluster:x}, but \
         this is member {member:x} of cluster {cluster:x}",
        found_member = found_member.get(),
        found_cluster = found_cluster.get(),
        member = member.get(),
        cluster = cluster.get()
    )]
    ForeignData {
        /// The cluster ID found in the WAL.
        found_cluster: ClusterId,
        /// The member ID found in the WAL.
        found_member: MemberId,
        /// The configured cluster ID.
        cluster: ClusterId,
        /// The configured member ID.
        member: MemberId,
    },
    /// The state has applied entries that are missing from the log. This happens when either the
    /// state directory or the log directory was replaced, lost, or restored without the other.
    #[error(
        "the store has applied entry {applied}, but the log {}",
        last.map_or("is empty".to_owned(), |id| format!("ends at {id}"))
    )]
    StateAheadOfLog {
        /// The last entry applied to the state.
        applied: LogId,
        /// The last entry in the log.
        last: Option<LogId>,
    },
    /// There's a gap between the end of the state and the start of the log.
    #[error(
        "the store has applied {}, but the log starts at entry {first}",
        applied.map_or("no entries".to_owned(), |id| format!("entry {id}"))
    )]
    LogBehindState {
        /// The last entry applied to the state.
        applied: Option<LogId>,
        /// The index of the first entry in the log.
        first: LogIndex,
    },
    /// The local state was lost, and no other member could supply a copy.
    #[error("{lost}; failed to fetch a snapshot from any other member: {tried}")]
    StateNotFetched {
        /// What's wrong with the local state.
        lost: Box<Error>,
        /// The members that we tried, and the outcome for each.
        tried: String,
    },
    /// The state and the log disagree about the entry at an index.
    #[error("the store has applied entry {applied}, but the log contains {found} at that index")]
    StateConflictsWithLog {
        /// The last entry applied to the state.
        applied: LogId,
        /// The entry that the log has at the same index.
        found: LogId,
    },
    /// Another member reported a cluster version that this build doesn't support. The message names
    /// the release to run instead.
    #[error(transparent)]
    UnsupportedClusterVersion(#[from] UnsupportedClusterVersion),
    /// The data has a valid checksum but an invalid format.
    ///
    /// This isn't a disk failure. The data was written by a different build, and the other members
    /// probably have the same data, so it must be left untouched.
    #[error("unrecognized data format: {0}")]
    Corrupt(&'static str),
    /// Reading or writing the log failed. We never retry, because the kernel may have dropped data
    /// after a failed `fsync`.
    #[error("write-ahead log: {0}")]
    Log(#[source] Arc<wal::Error>),
    /// The log writer or its watchdog thread couldn't be spawned.
    #[error("failed to spawn a thread: {0}")]
    Thread(#[source] io::Error),
    /// The state machine failed.
    #[error("state machine: {0}")]
    State(#[from] state::Fault),
    /// This member was removed from the cluster. Its ID is never reused.
    #[error("this member was removed from the cluster")]
    Removed,
    /// The log is missing entries that this member acknowledged to the leader. If the member
    /// continued, the whole cluster could lose those entries.
    #[error(
        "this member acknowledged entry {0}, but it is missing from the log; the disk was \
         probably wiped or rolled back"
    )]
    LostLog(LogId),
    /// The leader is missing entries that are committed on this member, which means that a majority
    /// has lost data. This member may have the only copy.
    #[error(
        "the other members have lost committed entries up to index {0} because their disks were \
         wiped or rolled back. This member may hold the only copy, so it is shutting down with \
         its data intact. Save the data with `quorate snapshot save --data-dir DIR FILE`, then \
         see docs/operations/troubleshooting.md"
    )]
    CommittedEntryReplaced(LogId),
    /// This member bootstrapped one cluster while the other members bootstrapped another, and only
    /// their cluster has a leader.
    #[error(
        "this member bootstrapped a separate cluster that never elected a leader, while cluster \
         {:x} already has one; make sure --initial-cluster is the same on all members", .0.get()
    )]
    OtherInitialMembers(ClusterId),
    /// After a loss of quorum, another member formed a new cluster that contains all of this
    /// member's data.
    #[error(
        "{0} has recovered from the loss of quorum by forming a new cluster, which already \
         contains all of this member's data"
    )]
    Succeeded(String),
    /// A recovery resulted in two clusters, and the one that the named member belongs to takes
    /// precedence.
    ///
    /// Restart this member. It will then wait and report its revision to the other cluster.
    #[error(
        "{0} is serving a conflicting history of this cluster's data, so this member will \
         stop serving clients"
    )]
    RivalCluster(String),
    /// This member was restored from a backup while the named member was serving a different
    /// cluster. Every attempt to start with this data directory will fail.
    #[error(
        "{0} is serving a conflicting history, so this member has permanently abandoned its \
         restore. To join {0}, move the data directory aside and restart. To use the backup \
         instead, stop all members and restore it again"
    )]
    RestoreDiscarded(String),
    /// A disk call has hung. The process must exit without a graceful shutdown, since that would
    /// need the disk.
    #[error("disk stalled: {0}, exceeding --disk-stall-timeout; check the disk")]
    DiskStalled(crate::Stall),
    /// One of the member's directories was deleted, moved, or replaced while the member was
    /// running.
    #[error(
        "{} was deleted or replaced while this member was running; stopping to avoid losing new \
         writes",
        .0.display()
    )]
    DataGone(std::path::PathBuf),
    /// openraft stopped on its own.
    #[error("consensus stopped: {0}")]
    Stopped(String),
}

impl Error {
    /// Returns `true` if this member's data is obsolete but the other members are carrying on. The
    /// member can rejoin without that data.
    #[must_use]
    pub fn is_departure(&self) -> bool {
        match self {
            Self::Removed
            | Self::LostLog(_)
            | Self::OtherInitialMembers(_)
            | Self::Succeeded(_)
            | Self::StateAheadOfLog { .. }
            | Self::StateConflictsWithLog { .. } => true,
            Self::Log(error) => matches!(**error, wal::Error::Corrupt { .. }),
            Self::Config(_)
            | Self::Corrupt(_)
            | Self::DiskStalled(_)
            | Self::DataGone(_)
            | Self::ForeignData { .. }
            | Self::LogBehindState { .. }
            | Self::StateNotFetched { .. }
            | Self::UnsupportedClusterVersion(_)
            | Self::Thread(_)
            | Self::State(_)
            | Self::CommittedEntryReplaced(_)
            | Self::RivalCluster(_)
            | Self::RestoreDiscarded(_)
            | Self::Stopped(_) => false,
        }
    }
}

/// The reason a proposal didn't get a reply.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// The in-flight proposals exceed the count or size limit, or this proposal is larger than
    /// [`PROPOSAL_BYTES_MAX`]. It wasn't applied, and the caller can retry later.
    ///
    /// [`PROPOSAL_BYTES_MAX`]: crate::PROPOSAL_BYTES_MAX
    #[error("too many requests")]
    TooManyRequests,
    /// No leader was known by the deadline. The proposal wasn't applied.
    #[error("no leader")]
    NoLeader,
    /// This member isn't the leader. The proposal wasn't applied and should be sent to the given
    /// leader.
    #[error("not the leader; the current leader is member {0}")]
    NotLeader(MemberId),
    /// The deadline passed before the proposal reached the log, so it wasn't applied.
    #[error("request timed out before it was proposed")]
    NotProposed,
    /// The member is shutting down. The proposal wasn't applied.
    #[error("stopped")]
    Stopped,
    /// The deadline passed while the proposal was in flight. It may or may not be applied.
    #[error("request timed out; the write may or may not have been applied")]
    Timeout,
    /// The leader changed, and this member can't tell whether the entry survived. For
    /// [`crate::Handle::propose`], this only happens if the member had to install a snapshot.
    #[error("leader changed; the write may or may not have been applied")]
    LeaderChanged,
    /// The proposal was applied, but it reached this member as part of a snapshot, so we don't know
    /// the state machine's reply.
    #[error(
        "the write was applied while this member was catching up from a snapshot, so its \
         result is unknown"
    )]
    Overtaken,
    /// The member stopped while the proposal was in flight. The proposal may or may not be applied.
    #[error("member stopped; the write may or may not have been applied")]
    Interrupted,
}

impl ProposeError {
    /// Returns `true` if the proposal was applied or still could be. Otherwise, it's safe to retry.
    #[must_use]
    pub fn may_be_applied(&self) -> bool {
        match self {
            Self::TooManyRequests
            | Self::NoLeader
            | Self::NotLeader(_)
            | Self::NotProposed
            | Self::Stopped => false,
            Self::Timeout | Self::LeaderChanged | Self::Overtaken | Self::Interrupted => true,
        }
    }
}

/// The reason a read index couldn't be confirmed. Reads have no side effects, so it's always safe
/// to retry.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ReadIndexError {
    /// No leader was known by the deadline.
    #[error("no leader")]
    NoLeader,
    /// The deadline passed, either because too few members responded or because this member is
    /// lagging behind.
    #[error("timed out")]
    Timeout,
    /// The member is shutting down.
    #[error("stopped")]
    Stopped,
}

/// The reason a membership change failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum MembersError {
    /// The cluster has no such member.
    #[error("member not found")]
    NotFound,
    /// Another member already has this ID.
    #[error("member ID already exist")]
    IdExists,
    /// Another member already uses one of the peer URLs.
    #[error("Peer URLs already exists")]
    PeerUrlExists,
    /// The cluster already has the maximum number of learners.
    #[error("too many learner members in cluster")]
    TooManyLearners,
    /// The member to promote isn't a learner.
    #[error("can only promote a learner member")]
    NotLearner,
    /// The learner is too far behind to be promoted. Try again later.
    #[error("can only promote a learner member which is in sync with leader")]
    LearnerNotReady,
    /// The change would leave too few started voters. Start the members you've already added, and
    /// then try again.
    #[error("re-configuration failed due to not enough started members")]
    NotEnoughStarted,
    /// Too few voters are responding to the leader. Repair the cluster first.
    #[error("unhealthy cluster")]
    Unhealthy,
    /// While we were waiting for a leader, or for another change to finish, the deadline passed or
    /// the member stopped. Nothing was changed.
    #[error("no leader")]
    NoLeader,
    /// The outcome is unknown. Check the member list before retrying.
    #[error("request timed out")]
    Unknown,
}
