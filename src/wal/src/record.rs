//! Content of the log as plain values. `format` has their layout; the rules of Raft are the
//! caller's.
//!
//! The log interprets only indexes: entries are contiguous, a new entry replaces the one with its
//! index and all after it, and a purge removes a prefix. The log stores terms, votes and payloads
//! unchanged.

use bytes::Bytes;

/// Id of an entry: the term of the leader that created it, and its index. The first index of a log
/// is 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    /// The leader's term.
    pub term: u64,
    /// The position in the log.
    pub index: u64,
}

/// One entry of the replicated log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The leader's term.
    pub term: u64,
    /// The position in the log.
    pub index: u64,
    /// Content of the entry, opaque here. At most [`MAX_PAYLOAD`](crate::MAX_PAYLOAD) bytes.
    pub payload: Bytes,
}

impl Entry {
    /// The entry's id.
    #[must_use]
    pub fn log_id(&self) -> LogId {
        LogId {
            term: self.term,
            index: self.index,
        }
    }
}

/// Persistent state of a member besides its entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct State {
    /// The highest term seen.
    pub term: u64,
    /// The member voted for in that term.
    pub voted_for: Option<u64>,
    /// Whether that vote is known to be granted by a quorum, which makes `voted_for` the leader of
    /// `term`.
    pub is_vote_committed: bool,
    /// The last entry known to be committed.
    pub commit: Option<LogId>,
}

impl State {
    /// Whether the change from `self` to `next` must be on disk before the member sends a message
    /// that depends on it. A new commit alone need not be: after a crash, the leader sends it
    /// again.
    #[must_use]
    pub fn must_sync(&self, next: &State) -> bool {
        (self.term, self.voted_for, self.is_vote_committed)
            != (next.term, next.voted_for, next.is_vote_committed)
    }
}

/// The mark that a durable snapshot of the state machine covers all entries up to and including
/// `log_id`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// The last entry covered.
    pub log_id: LogId,
    /// The owner's data about the snapshot (its membership), opaque here.
    pub data: Bytes,
}
