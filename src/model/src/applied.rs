//! Changes that the state machine made when it applied a group of log entries. Watchers, waiters
//! and the lease keeper get only these.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::{Event, KeyValue, LeaseEnd, LeaseId, LogId, LogIndex, Revision, TokenDigest};

/// All changes of one revision, in the order of the operations. Shared, never copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The revision.
    pub revision: Revision,
    /// At least one event.
    pub events: Arc<[Event]>,
}

impl Change {
    /// Approximate memory in bytes: keys, values and overhead, also of the previous versions.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let version = |kv: &KeyValue| kv.key.len() + kv.value.len();
        let event = |event: &Event| {
            size_of::<Event>() + version(&event.kv) + event.previous.as_ref().map_or(0, version)
        };
        self.events.iter().map(event).sum()
    }
}

/// A revision that changes claims or the records of sessions, with the facts of its log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimChange {
    /// The revision and all its events.
    pub change: Change,
    /// The proposer's wall clock in milliseconds since 1970.
    pub at_ms: u64,
    /// Why claims end in this revision, if any do.
    pub cause: ClaimEnd,
    /// The users and subjects whose claims end, by lease. A reader of the batch cannot look them
    /// up, because a lease often ends together with its claim.
    pub owners: BTreeMap<LeaseId, Arc<str>>,
}

/// Why a claim ends.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ClaimEnd {
    /// Its client released it.
    #[default]
    Released,
    /// Its lease ended.
    WithLease(LeaseEnd),
    /// A client broke it, or another user deleted its key or revoked its lease.
    Broken {
        /// That user; empty for an anonymous client.
        by: String,
        /// The value of the notice to the claim's session; empty without a notice.
        notice: Bytes,
    },
}

/// A change of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseChange {
    /// A lease was created.
    Granted {
        /// The lease.
        id: LeaseId,
        /// Seconds to live.
        ttl: i64,
    },
    /// A lease got a new TTL, and its time starts again.
    TtlChanged {
        /// The lease.
        id: LeaseId,
        /// Seconds to live.
        ttl: i64,
    },
    /// A lease ended, and its keys with it.
    Revoked {
        /// The lease.
        id: LeaseId,
    },
    /// The remaining time to live of a lease was saved.
    Checkpointed {
        /// The lease.
        id: LeaseId,
        /// Seconds left; zero means the full TTL.
        remaining: i64,
    },
}

/// A change of the tokens that authenticate users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthChange {
    /// A user got a token.
    TokenGranted {
        /// The user.
        user: String,
        /// The token without its index.
        token: TokenDigest,
        /// Index of the entry that granted it, which is part of the token.
        index: LogIndex,
        /// Revision of users and roles at which the password was checked.
        auth_revision: u64,
    },
    /// One token became invalid.
    TokenRevoked(TokenDigest),
    /// All tokens of a user became invalid.
    TokensRevoked {
        /// The user.
        user: String,
    },
    /// All tokens became invalid.
    AllTokensRevoked,
}

/// One group of entries, applied. Batches come in log order and miss no revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedBatch {
    /// The last entry of the group.
    pub applied: LogId,
    /// Revision of the store after the group.
    pub revision: Revision,
    /// Compact revision after the group; zero if never compacted.
    pub compact_revision: Revision,
    /// The changes of each revision that the group made, in order.
    pub changes: Vec<Change>,
    /// Those of the changes that concern claims or sessions, in order.
    pub claims: Vec<ClaimChange>,
    /// Changes of leases, in order.
    pub leases: Vec<LeaseChange>,
    /// Changes of tokens, in order.
    pub auth: Vec<AuthChange>,
}

impl AppliedBatch {
    /// Approximate memory of its changes in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.changes.iter().map(Change::memory_bytes).sum()
    }
}
