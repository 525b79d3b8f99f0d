//! Defines what a claim requests and the rule that decides whether it holds the lock.
//!
//! A claim's position is its key in the wait queue, which is ordered by create revision. The state
//! machine uses this rule to grant claims, and members use the same rule to wake waiting requests.
//! For every kind of lock, the holders are at the front of the queue, and a claim behind a waiter
//! never holds the lock.
//!
//! | Wait queue | Keys | Holders |
//! |---|---|---|
//! | Mutex | `<prefix><id>` | The oldest claim |
//! | Read-write lock | `<prefix>read/<id>`, `<prefix>write/<id>` | A writer if it's the oldest claim, or the readers older than every writer |
//! | Semaphore | `<prefix><id>` | The claims at the front that together fit within the limit |
//!
//! The first two layouts are the ones etcd clients use, so etcd clients and Quorate clients share
//! the same queues and exclude each other. etcd clients only compare the keys' revisions, so the
//! format of a [`ClaimId`] doesn't matter to them. They order read-write locks by mod revision,
//! however, which is why we never rewrite those keys. See etcd's implementations:
//!
//! - <https://github.com/etcd-io/etcd/blob/main/client/v3/concurrency/mutex.go>
//! - <https://github.com/etcd-io/etcd/blob/main/client/v3/experimental/recipes/rwmutex.go>

use bytes::Bytes;
use model::{Revision, wire};

use crate::invalid::{Invalid, check_key};
use crate::lock::{ClaimId, SemaphoreLimit};
use crate::{Ledger, WaitQueue};

/// What a claim requests: a mutex, one side of a read-write lock, or permits from a semaphore.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClaimTarget {
    /// Exclusive access to a mutex.
    Mutex {
        /// The key prefix of the mutex's wait queue.
        prefix: Bytes,
    },
    /// Exclusive access to a read-write lock.
    Writer {
        /// The key prefix of the lock's wait queue, which covers both readers and writers.
        prefix: Bytes,
    },
    /// Shared access to a read-write lock.
    Reader {
        /// The key prefix of the lock's wait queue, which covers both readers and writers.
        prefix: Bytes,
    },
    /// One or more permits from a semaphore.
    Permits {
        /// The key prefix of the semaphore's wait queue.
        prefix: Bytes,
        /// The key that stores the semaphore's limit. It must be outside the wait queue.
        limit: Bytes,
        /// The number of permits requested, which must be at least 1.
        permits: u32,
    },
}

wire! { ClaimTarget:
    0 prefix => Mutex { prefix },
    1 prefix => Writer { prefix },
    2 prefix => Reader { prefix },
    3 prefix limit permits => Permits { prefix, limit, permits },
}

/// Whether a claim is holding the lock or waiting for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimStatus {
    /// The claim holds the lock.
    Granted,
    /// The claim is waiting.
    Queued {
        /// The number of positions ahead of this claim, including holders. It's at least 1 unless
        /// the semaphore has fewer permits than the claim requested.
        ahead: usize,
    },
}

/// The state that determines the status of each position in a wait queue.
///
/// The state machine reads this from the ledger, and members that are serving waiting requests keep
/// their own copy.
pub trait Contenders {
    /// The error for a local failure.
    type Fault;

    /// Returns the wait queue formed by the keys under `prefix`.
    ///
    /// # Errors
    ///
    /// Returns an error if the read fails or is denied. The caller must stop and propagate the
    /// error unchanged.
    fn wait_queue(&mut self, prefix: &Bytes) -> Result<&WaitQueue, Self::Fault>;

    /// Returns the semaphore limit stored at `key`, or `None` if it has never been set.
    ///
    /// # Errors
    ///
    /// Returns an error if the read fails or is denied. The caller must stop and propagate the
    /// error unchanged.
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

/// Returns the key prefix for a read-write lock's writers.
#[must_use]
pub fn writers(prefix: &[u8]) -> Bytes {
    [prefix, b"write/"].concat().into()
}

/// Returns the key prefix for a read-write lock's readers.
#[must_use]
pub fn readers(prefix: &[u8]) -> Bytes {
    [prefix, b"read/"].concat().into()
}

impl ClaimTarget {
    /// Returns the prefix shared by all the keys in the wait queue.
    #[must_use]
    pub const fn wait_queue(&self) -> &Bytes {
        match self {
            Self::Mutex { prefix }
            | Self::Writer { prefix }
            | Self::Reader { prefix }
            | Self::Permits { prefix, .. } => prefix,
        }
    }

    /// Returns the key that claim `id` has in the wait queue.
    #[must_use]
    pub fn key(&self, id: ClaimId) -> Bytes {
        match self {
            Self::Mutex { prefix } | Self::Permits { prefix, .. } => id.key_in(prefix),
            Self::Writer { prefix } => id.key_in(&writers(prefix)),
            Self::Reader { prefix } => id.key_in(&readers(prefix)),
        }
    }

    /// Returns the prefixes of all the keys that determine this target's status.
    pub fn wait_queues(&self) -> impl Iterator<Item = Bytes> + use<> {
        let prefix = self.wait_queue();
        let writers = match self {
            Self::Mutex { .. } | Self::Permits { .. } => None,
            Self::Writer { .. } | Self::Reader { .. } => Some(writers(prefix)),
        };
        std::iter::once(prefix.clone()).chain(writers)
    }

    /// Returns the status of the claim with this `key` and `create_revision`. If there's no such
    /// claim, returns the status that it would have.
    ///
    /// # Errors
    ///
    /// Returns an error if a read fails or is denied. The caller must stop and propagate the error
    /// unchanged.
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
                // A claim is granted if its permits and those of all earlier claims fit within the
                // limit. Even if they don't fit, a claim stays granted if it was already a holder
                // when the limit was last set (see `semaphore.rs`).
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

    /// Counts the positions in the wait queue and how many of them are holders.
    ///
    /// # Errors
    ///
    /// Returns an error if a read fails or is denied. The caller must stop and propagate the error
    /// unchanged.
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
                // All the readers ahead of the first writer hold the lock. If there are no such
                // readers, that writer is the only holder.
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

    /// Returns the key of the first claim in the queue, provided that it's a holder.
    ///
    /// A semaphore's first claim may be waiting, because the limit can drop below the number of
    /// permits it requested.
    ///
    /// # Errors
    ///
    /// Returns an error if a read fails or is denied. The caller must stop and propagate the error
    /// unchanged.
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

/// How many claims are in a wait queue, and how many of them are holders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClaimCounts {
    /// The total number of holders and waiters.
    pub positions: usize,
    /// The number of holders, which are at the front of the queue.
    pub holders: usize,
}

impl ClaimCounts {
    /// Returns the number of claims that are waiting.
    #[must_use]
    pub const fn waiting(self) -> usize {
        self.positions - self.holders
    }
}

/// Returns the number of claims ahead of the first writer, or `None` if there are no writers.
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
