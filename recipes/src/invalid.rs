//! Defects that make a command invalid in any state.

use bytes::Bytes;
use model::PutRequest;
use thiserror::Error;

/// Maximum TTL of a session in seconds: that of any lease.
pub const TTL_SECONDS_MAX: i64 = 9_000_000_000;

/// Reason why a command is invalid in any state. The edge checks for it to save a log entry.
/// Applying the command checks again, so that no entry can write a key that recipes do not reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Invalid {
    /// An empty prefix would make every key of the store a contender.
    #[error("the prefix is empty")]
    EmptyPrefix,
    /// A key has at least one byte.
    #[error("the key is empty")]
    EmptyKey,
    /// The key, or the prefix with the session's name added, is longer than the store takes.
    #[error("the key is too long")]
    KeyTooLong,
    /// Zero means "no lease", etcd's clients write negative numbers in different ways, and some
    /// leases are reserved for the cluster.
    #[error("a session id is between 1 and 2^63-1, and not one of the cluster's own leases")]
    LeaseOutOfRange,
    /// The TTL must be from 1 to [`TTL_SECONDS_MAX`] seconds.
    #[error("a session lives for 1 to 9000000000 seconds")]
    TtlOutOfRange,
    /// A count or a round must be at least 1, and the number of parties is limited.
    #[error("a count is between 1 and what the recipe allows")]
    CountOutOfRange,
    /// A session record below the prefix would itself be a contender, created in the same revision
    /// as the claim.
    #[error("the session record lies below the prefix contended for")]
    RecordContends,
    /// A claim needs at least one permit.
    #[error("a claim on a semaphore asks for at least one permit")]
    NoPermits,
    /// A claim on a read-write lock has a separate record, and other claims have none. No two
    /// records may have the same key.
    #[error("the record of the claim is missing, or not where it belongs")]
    RecordMisplaced,
    /// The description of a claim must be JSON.
    #[error("the description of a claim must be JSON")]
    Meta,
    /// A name must be one part of a path: not empty, without a slash.
    #[error("the command may not write this key")]
    BadName,
    /// The command has more parts than allowed.
    #[error("the request has too many changes or conditions; send them in several requests")]
    TooMany,
    /// A rollout plan exceeds one of its limits.
    #[error(
        "a rollout allows up to 64 canaries of 1 to 256 bytes each, a bake of up to 30 days, and \
         a timeout between 1ms and 7 days"
    )]
    BadPlan,
    /// Only commands whose outcome is stored can be idempotent.
    #[error("the outcome of such a command cannot be stored")]
    NeverKept,
}

pub(crate) fn check_key(key: &Bytes) -> Result<(), Invalid> {
    if key.is_empty() {
        return Err(Invalid::EmptyKey);
    }
    PutRequest {
        key: key.clone(),
        ..PutRequest::default()
    }
    .check()
    .map_err(|_| Invalid::KeyTooLong)
}
