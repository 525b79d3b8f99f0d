//! What a claim asks for (its *target*), and the rule that decides whether it holds. Each claim has
//! a *position*: a key in the wait queue, ordered by create revision. The state machine decides by
//! this rule, and members wake waiting requests by it.
//!
//! | wait queue | keys | holds |
//! |---|---|---|
//! | mutex | `<prefix><id>` | the oldest |
//! | read-write lock | `<prefix>read/<id>`, `<prefix>write/<id>` | a writer that is the oldest of all; readers older than every writer |
//! | semaphore | `<prefix><id>` | those at the front that fit within the limit together |
//!
//! The first two are the layouts of etcd's own clients, so those clients and ours wait in the same
//! queues and exclude each other. etcd's clients only compare the revisions of the keys, so the
//! form of a [`ClaimId`] does not matter to them. See
//! <https://github.com/etcd-io/etcd/blob/main/client/v3/concurrency/mutex.go> and
//! <https://github.com/etcd-io/etcd/blob/main/client/v3/experimental/recipes/rwmutex.go>.
//!
//! etcd's clients order a read-write lock by mod revision, so its keys are never rewritten.
//!
//! In every kind of wait queue the holders are at the front: no position behind a waiting one
//! holds.

use bytes::Bytes;
use model::{Revision, wire};

use crate::invalid::{Invalid, check_key};
use crate::lock::{ClaimId, SemaphoreLimit};
use crate::{Ledger, WaitQueue};

/// What a claim asks for: a mutex, one side of a read-write lock, or permits of a semaphore.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClaimTarget {
    /// In the wait queue of a mutex.
    Mutex {
        /// Prefix of its keys.
        prefix: Bytes,
    },
    /// Among the writers of a read-write lock.
    Writer {
        /// Prefix of its keys.
        prefix: Bytes,
    },
    /// Among its readers.
    Reader {
        /// Prefix of its keys.
        prefix: Bytes,
    },
    /// In the wait queue of a semaphore.
    Permits {
        /// Prefix of the keys of its claims.
        prefix: Bytes,
        /// The key of the limit, outside the wait queue.
        limit: Bytes,
        /// Number of requested permits: at least one.
        permits: u32,
    },
}

wire! { ClaimTarget:
    0 prefix => Mutex { prefix },
    1 prefix => Writer { prefix },
    2 prefix => Reader { prefix },
    3 prefix limit permits => Permits { prefix, limit, permits },
}

/// Status of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimStatus {
    /// It holds.
    Granted,
    /// It waits.
    Queued {
        /// Number of positions before it in the wait queue, holders included. It is at least one,
        /// unless a semaphore has fewer permits than requested.
        ahead: usize,
    },
}

/// The state that decides about positions. The state machine reads it from its ledger; members that
/// serve waiting requests keep a copy.
pub trait Contenders {
    /// A local failure.
    type Fault;

    /// The keys below `prefix`.
    ///
    /// # Errors
    ///
    /// The read failed or was refused. Stop, and return the error unchanged.
    fn wait_queue(&mut self, prefix: &Bytes) -> Result<&WaitQueue, Self::Fault>;

    /// The limit of a semaphore; `None` if it was never set.
    ///
    /// # Errors
    ///
    /// The read failed or was refused. Stop, and return the error unchanged.
    fn limit(&mut self, key: &Bytes) -> Result<Option<SemaphoreLimit>, Self::Fault>;
}

impl<L: Ledger> Contenders for L {
    type Fault = L::Fault;

    fn wait_queue(&mut self, prefix: &Bytes) -> Result<&WaitQueue, L::Fault> {
        self.contenders(prefix)
    }

    fn limit(&mut self, key: &Bytes) -> Result<Option<SemaphoreLimit>, L::Fault> {
        Ok(self.get(key)?.map(|kv| SemaphoreLimit::read(&kv.value)))
    }
}

/// Prefix of the keys of a read-write lock's writers.
#[must_use]
pub fn writers(prefix: &[u8]) -> Bytes {
    [prefix, b"write/"].concat().into()
}

/// Prefix of the keys of its readers.
#[must_use]
pub fn readers(prefix: &[u8]) -> Bytes {
    [prefix, b"read/"].concat().into()
}

impl ClaimTarget {
    /// Prefix of all keys of the wait queue.
    #[must_use]
    pub const fn wait_queue(&self) -> &Bytes {
        match self {
            Self::Mutex { prefix }
            | Self::Writer { prefix }
            | Self::Reader { prefix }
            | Self::Permits { prefix, .. } => prefix,
        }
    }

    /// The key of the claim `id`.
    #[must_use]
    pub fn key(&self, id: ClaimId) -> Bytes {
        match self {
            Self::Mutex { prefix } | Self::Permits { prefix, .. } => id.key_in(prefix),
            Self::Writer { prefix } => id.key_in(&writers(prefix)),
            Self::Reader { prefix } => id.key_in(&readers(prefix)),
        }
    }

    /// Prefixes of all keys that decide about the target.
    #[must_use]
    pub fn wait_queues(&self) -> Vec<Bytes> {
        match self {
            Self::Mutex { prefix } | Self::Permits { prefix, .. } => vec![prefix.clone()],
            Self::Writer { prefix } | Self::Reader { prefix } => {
                vec![prefix.clone(), writers(prefix)]
            }
        }
    }

    /// The status of the position `key` with `create_revision`, or the status that it would have.
    ///
    /// # Errors
    ///
    /// The read failed or was refused. Stop, and return the error unchanged.
    pub fn status<L: Contenders>(
        &self,
        wait_queues: &mut L,
        create_revision: Revision,
        key: &[u8],
    ) -> Result<ClaimStatus, L::Fault> {
        let ahead = match self {
            Self::Mutex { prefix } | Self::Writer { prefix } => wait_queues
                .wait_queue(prefix)?
                .ahead_of(create_revision, key),
            Self::Reader { prefix } => {
                let writers = wait_queues.wait_queue(&writers(prefix))?;
                if writers.ahead_of(create_revision, key) == 0 {
                    return Ok(ClaimStatus::Granted);
                }
                wait_queues
                    .wait_queue(prefix)?
                    .ahead_of(create_revision, key)
            }
            Self::Permits {
                prefix,
                limit,
                permits,
            } => {
                let limit = wait_queues.limit(limit)?.unwrap_or_default();
                let wait_queue = wait_queues.wait_queue(prefix)?;
                // A claim holds if its permits and those of all claims before it fit within the
                // limit. A claim that held when the limit was last set keeps holding even if they
                // do not (`semaphore.rs`).
                let through =
                    wait_queue.weight_ahead_of(create_revision, key) + u64::from(*permits);
                if create_revision <= limit.settled() || through <= u64::from(limit.limit) {
                    return Ok(ClaimStatus::Granted);
                }
                return Ok(ClaimStatus::Queued {
                    ahead: wait_queue.ahead_of(create_revision, key),
                });
            }
        };
        Ok(if ahead == 0 {
            ClaimStatus::Granted
        } else {
            ClaimStatus::Queued { ahead }
        })
    }

    /// The number of positions in the wait queue, and of those that hold.
    ///
    /// # Errors
    ///
    /// The read failed or was refused. Stop, and return the error unchanged.
    pub fn claim_counts<L: Contenders>(
        &self,
        wait_queues: &mut L,
    ) -> Result<ClaimCounts, L::Fault> {
        match self {
            Self::Mutex { prefix } => {
                let positions = wait_queues.wait_queue(prefix)?.len();
                Ok(ClaimCounts {
                    positions,
                    holders: positions.min(1),
                })
            }
            Self::Writer { prefix } | Self::Reader { prefix } => {
                let positions = wait_queues.wait_queue(prefix)?.len();
                // All readers before the first writer hold. If there are none, that writer holds
                // alone.
                let holders = ahead_of_first_writer(wait_queues, prefix)?
                    .map_or(positions, |readers| readers.max(1));
                Ok(ClaimCounts { positions, holders })
            }
            Self::Permits { prefix, limit, .. } => {
                let limit = wait_queues.limit(limit)?.unwrap_or_default();
                let wait_queue = wait_queues.wait_queue(prefix)?;
                Ok(ClaimCounts {
                    positions: wait_queue.len(),
                    holders: limit.holders(wait_queue),
                })
            }
        }
    }

    /// The key of the first position, if it holds. In a semaphore it can wait, because the limit
    /// can fall below its permits.
    ///
    /// # Errors
    ///
    /// The read failed or was refused. Stop, and return the error unchanged.
    pub fn first_holder<L: Contenders>(
        &self,
        wait_queues: &mut L,
    ) -> Result<Option<Bytes>, L::Fault> {
        if matches!(self, Self::Permits { .. }) && self.claim_counts(wait_queues)?.holders == 0 {
            return Ok(None);
        }
        let head = wait_queues.wait_queue(self.wait_queue())?.head();
        Ok(head.map(|head| head.key.clone()))
    }

    pub(crate) fn check(&self, id: ClaimId) -> Result<(), Invalid> {
        if self.wait_queue().is_empty() {
            return Err(Invalid::EmptyPrefix);
        }
        if let Self::Permits {
            prefix,
            limit,
            permits,
        } = self
        {
            check_key(limit)?;
            if limit.starts_with(prefix) {
                return Err(Invalid::RecordContends);
            }
            if *permits == 0 {
                return Err(Invalid::NoPermits);
            }
        }
        check_key(&self.key(id))
    }
}

/// Numbers of positions in a wait queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClaimCounts {
    /// All positions.
    pub positions: usize,
    /// Those that hold, at the front of the wait queue.
    pub holders: usize,
}

impl ClaimCounts {
    /// Number of waiting positions.
    #[must_use]
    pub const fn waiting(self) -> usize {
        self.positions - self.holders
    }
}

/// Number of positions before the first writer of a read-write lock; `None` without a writer.
fn ahead_of_first_writer<L: Contenders>(
    wait_queues: &mut L,
    prefix: &Bytes,
) -> Result<Option<usize>, L::Fault> {
    let Some(writer) = wait_queues.wait_queue(&writers(prefix))?.head().cloned() else {
        return Ok(None);
    };
    let wait_queue = wait_queues.wait_queue(prefix)?;
    Ok(Some(
        wait_queue.ahead_of(writer.create_revision, &writer.key),
    ))
}
