//! Input and output of the machine: log entries and their outcomes.

use bytes::Bytes;
use model::{
    AppliedBatch, DeleteResponse, LeaseId, LogId, PutResponse, Rejection, Revision, TxnResponse,
};

/// A committed log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its term and index.
    pub log_id: LogId,
    /// Its content.
    pub payload: Payload,
}

/// Content of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// No content.
    Blank,
    /// An encoded [`model::Proposal`]. The state keeps slices of it, so its memory should not be
    /// part of a much larger buffer.
    Command(Bytes),
    /// A new membership. The machine keeps the newest one without interpreting it.
    Membership(Bytes),
}

/// Outcome of a group of entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The reply to each applied entry, in order.
    pub replies: Vec<Reply>,
    /// The changes.
    pub batch: AppliedBatch,
    /// The entries after the end of the group, which are not applied yet.
    pub remaining: Vec<Entry>,
}

/// Reply to one entry, equal on all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The store's revision after the entry.
    pub revision: Revision,
    /// Outcome of the command.
    pub result: Result<Outcome, Rejection>,
}

/// Outcome of an entry that was not refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Outcome of an entry without a command, of a note about the cluster, and of a change of its
    /// cluster version.
    Nothing,
    /// Outcome of a put.
    Put(PutResponse),
    /// Outcome of a delete.
    Delete(DeleteResponse),
    /// Outcome of a transaction.
    Txn(TxnResponse),
    /// Outcome of a compaction. Dropped data is deleted later.
    Compacted,
    /// Outcome of a lease grant, and of a change of a TTL.
    LeaseGranted {
        /// The lease.
        id: LeaseId,
        /// Its TTL in seconds.
        ttl: i64,
    },
    /// Outcome of a revocation.
    LeaseRevoked,
    /// Outcome of saved remaining TTLs.
    LeasesCheckpointed,
    /// Outcome of a change of the alarms: the alarm concerned, if it exists or did.
    Alarm(Option<model::Alarm>),
    /// Outcome of a change of the downgrade target.
    Downgrade {
        /// The previous target. If there was one, it was not replaced.
        before: Option<Bytes>,
    },
    /// Outcome of a recipe.
    Recipe(recipes::Outcome),
    /// Outcome of a change of the auth store.
    AuthChanged,
    /// Outcome of a change of a namespace's quota.
    QuotaSet,
}
