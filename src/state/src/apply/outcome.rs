//! Defines the log entries that the machine takes as input, and the outcomes that it produces.

use bytes::Bytes;
use model::{
    AppliedBatch, DeleteResponse, LeaseId, LogId, PutResponse, Rejection, Revision, TxnResponse,
};

/// A committed log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's term and index.
    pub log_id: LogId,
    /// The entry's contents.
    pub payload: Payload,
}

/// The contents of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// An entry with nothing to apply.
    Blank,
    /// An encoded [`model::Proposal`]. The state keeps slices of these bytes, so they shouldn't be
    /// part of a much larger buffer.
    Command(Bytes),
    /// A cluster membership. The machine keeps the latest one but doesn't interpret it.
    Membership(Bytes),
}

/// The result of applying a group of entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// One reply for each applied entry, in order.
    pub replies: Vec<Reply>,
    /// The changes that the group made.
    pub batch: AppliedBatch,
    /// The entries past the end of the group, which haven't been applied yet.
    pub remaining: Vec<Entry>,
    /// The work done by the group's last command.
    #[cfg(test)]
    pub(crate) work: u64,
}

/// The reply to a single entry. It's identical on all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The store's revision after the entry was applied.
    pub revision: Revision,
    /// The entry's outcome, or the reason it was rejected.
    pub result: Result<Outcome, Rejection>,
}

/// The outcome of an entry that wasn't rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// There's nothing to report. This is the outcome for cluster records, changes to the cluster
    /// version, and entries that have no command.
    Nothing,
    /// The response to a put.
    Put(PutResponse),
    /// The response to a delete.
    Delete(DeleteResponse),
    /// The response to a transaction.
    Txn(TxnResponse),
    /// The history was compacted. The data will be physically deleted later.
    Compacted,
    /// A lease was granted, or its TTL was changed.
    LeaseGranted {
        /// The lease's ID.
        id: LeaseId,
        /// The lease's TTL in seconds.
        ttl: i64,
    },
    /// A lease was removed along with its keys.
    LeaseRevoked,
    /// The leases' remaining TTLs were saved.
    LeasesCheckpointed,
    /// The alarm affected by the command, provided that it existed either before or after the
    /// command.
    Alarm(Option<model::Alarm>),
    /// The result of changing the downgrade target.
    Downgrade {
        /// The previous target, if there was one. An existing target is never replaced with a new
        /// one.
        before: Option<Bytes>,
    },
    /// The outcome of a recipe.
    Recipe(recipes::Outcome),
    /// An authentication command was applied.
    AuthChanged,
    /// A namespace's quota was set or removed.
    QuotaSet,
}
