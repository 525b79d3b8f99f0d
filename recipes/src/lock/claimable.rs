//! Resources that a session can claim, and the keys and targets of such a claim.

use bytes::Bytes;
use model::LeaseId;

use crate::lock::{ClaimRecord, ClaimTarget, contender_key, readers};

/// A resource that sessions claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claimable {
    /// A mutex.
    Mutex {
        /// Prefix of the keys of its contenders, slash included.
        prefix: Bytes,
    },
    /// A read-write lock.
    ReadWrite {
        /// Prefix of its keys, slash included.
        prefix: Bytes,
        /// Prefix of the keys of its claims' records.
        records: Bytes,
    },
    /// A semaphore.
    Semaphore {
        /// Prefix of the keys of its claims, slash included.
        prefix: Bytes,
        /// The key of its limit.
        limit: Bytes,
    },
    /// Several mutexes at once.
    Set {
        /// Prefix of the keys of its claims' records.
        records: Bytes,
    },
}

impl Claimable {
    /// The key of the record of a session's claim.
    #[must_use]
    pub fn record_key(&self, lease: LeaseId) -> Bytes {
        match self {
            Self::Mutex { prefix } | Self::Semaphore { prefix, .. } => contender_key(prefix, lease),
            Self::ReadWrite { records, .. } | Self::Set { records } => {
                contender_key(records, lease)
            }
        }
    }

    /// The targets of a claim with this record.
    #[must_use]
    pub fn targets(&self, record: &ClaimRecord) -> Vec<ClaimTarget> {
        match self {
            Self::Mutex { prefix } => vec![ClaimTarget::Mutex {
                prefix: prefix.clone(),
            }],
            Self::ReadWrite { prefix, .. } => {
                let reads = record
                    .keys
                    .iter()
                    .any(|key| key.as_bytes().starts_with(&readers(prefix)));
                let prefix = prefix.clone();
                vec![if reads {
                    ClaimTarget::Reader { prefix }
                } else {
                    ClaimTarget::Writer { prefix }
                }]
            }
            Self::Semaphore { prefix, limit } => {
                let permits = record.permits.unwrap_or(1).max(1);
                vec![ClaimTarget::Permits {
                    prefix: prefix.clone(),
                    limit: limit.clone(),
                    permits,
                }]
            }
            Self::Set { .. } => record.keys.iter().filter_map(|key| mutex_of(key)).collect(),
        }
    }
}

/// Returns the mutex whose wait queue contains the key of a claim.
fn mutex_of(key: &str) -> Option<ClaimTarget> {
    let (wait_queue, _) = key.rsplit_once('/')?;
    Some(ClaimTarget::Mutex {
        prefix: format!("{wait_queue}/").into(),
    })
}
