//! Defines the errors for commands that are invalid regardless of the current state.

use model::{KEY_BYTES_MAX, stored_key_bytes};
use thiserror::Error;

/// The maximum session TTL in seconds, which is the same as for any other lease.
pub const TTL_SECONDS_MAX: i64 = 9_000_000_000;

/// The reason a command is invalid, regardless of the current state.
///
/// We validate commands at the edge to avoid wasting a log entry. We validate them again when
/// they're applied, so that no entry can write a key that recipes shouldn't be able to reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Invalid {
    /// The prefix is empty, which would make every key in the store a contender.
    #[error("prefix must not be empty")]
    EmptyPrefix,
    /// The key is empty.
    #[error("key must not be empty")]
    EmptyKey,
    /// The key, or the prefix combined with the session name, exceeds the store's limit on key
    /// length.
    #[error("key is too long")]
    KeyTooLong,
    /// The session ID is out of range. Zero means no lease, etcd clients format negative IDs
    /// inconsistently, and some IDs are reserved for the cluster.
    #[error(
        "session ID must be between 1 and 2^63-1, and can't be a lease ID reserved for the cluster"
    )]
    LeaseOutOfRange,
    /// The TTL isn't between 1 and [`TTL_SECONDS_MAX`] seconds.
    #[error("session TTL must be between 1 and 9000000000 seconds")]
    TtlOutOfRange,
    /// The count or round is less than 1, or the count exceeds the maximum number of parties.
    #[error(
        "count or round is out of range: each must be at least 1, and the count can't exceed the \
         maximum number of parties for a barrier"
    )]
    CountOutOfRange,
    /// The session record is under the prefix being claimed, so the record would count as a
    /// contender with the same create revision as the claim.
    #[error("the session record can't be stored under the prefix being claimed")]
    RecordContends,
    /// A semaphore claim requested zero permits.
    #[error("a semaphore claim must request at least one permit")]
    NoPermits,
    /// The claim's record is missing or misplaced. A claim must have a separate record if and only
    /// if it's on a read-write lock, and no two records may share a key.
    #[error("the claim record is missing or has the wrong key")]
    RecordMisplaced,
    /// The claim's metadata isn't valid JSON.
    #[error("claim metadata must be valid JSON")]
    Meta,
    /// A key or name isn't valid for this command. A name must be a single path segment, so it
    /// can't be empty or contain a slash.
    #[error("invalid key or name for this command")]
    BadName,
    /// The command has too many parts, such as changes or conditions.
    #[error("too many changes or conditions in one request; split it into smaller requests")]
    TooMany,
    /// The rollout's canaries, bake time, or timeout are outside the allowed limits.
    #[error(
        "invalid rollout settings: use at most 64 canaries of 1 to 256 bytes each, a bake time \
         of at most 30 days, and a timeout between 1ms and 7 days"
    )]
    BadPlan,
    /// The command can't be made idempotent because its outcome is never stored.
    #[error("this command can't be made idempotent because its result can't be stored")]
    NeverKept,
}

pub(crate) fn check_key(key: &[u8]) -> Result<(), Invalid> {
    if key.is_empty() {
        Err(Invalid::EmptyKey)
    } else if stored_key_bytes(key) > KEY_BYTES_MAX {
        Err(Invalid::KeyTooLong)
    } else {
        Ok(())
    }
}
