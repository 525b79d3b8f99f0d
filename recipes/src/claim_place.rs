//! Places of claims in lines, and the rule that decides whether a place holds. The state machine
//! decides by it, and members wake waiting requests by it.
//!
//! | line | keys | holds |
//! |---|---|---|
//! | mutex | `<prefix><lease>` | the oldest |
//! | read-write lock | `<prefix>read/<lease>`, `<prefix>write/<lease>` | a writer that is the oldest of all; readers older than every writer |
//! | semaphore | `<prefix><lease>` | those at the front that fit within the limit together |
//!
//! The first two are the layouts of etcd's own clients, which therefore stand in the same lines.
//! They order a read-write lock by mod revision, so its keys are never rewritten. A writer that
//! lets readers in keeps its key, and so its place before waiting writers. A separate key
//! `<prefix>shared/<lease>` marks it. etcd's readers still see a writer: they wait longer than
//! necessary, which is safe.
//!
//! In every kind of line the holders are at the front: no place behind a waiting one holds.

use bytes::{Bytes, BytesMut};
use model::{CodecError, LeaseId, Revision, Wire, wire};

use crate::claim_record::PLACES_MAX;
use crate::invalid::{Invalid, check_key};
use crate::{Contender, Ledger, Queue, SemaphoreLimit};

/// A place in one line.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// In the line of a mutex.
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
    /// In the line of a semaphore.
    Permits {
        /// Prefix of the keys of its claims.
        prefix: Bytes,
        /// The key of the limit, outside the line.
        limit: Bytes,
        /// Number of requested permits: at least one.
        permits: u32,
    },
}

wire! { Place:
    0 prefix => Mutex { prefix },
    1 prefix => Writer { prefix },
    2 prefix => Reader { prefix },
    3 prefix limit permits => Permits { prefix, limit, permits },
}

/// Status of a claim or of one of its places.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClaimStatus {
    /// It holds.
    Granted,
    /// It waits.
    Queued {
        /// Number of places before it in the line, holders included. It is at least one, unless a
        /// semaphore has fewer permits than requested.
        ahead: usize,
    },
}

/// The state that decides about places. The state machine reads it from its ledger; members that
/// serve waiting requests keep a copy.
pub trait Contenders {
    /// A local failure.
    type Fault;

    /// The keys below `prefix`.
    ///
    /// # Errors
    ///
    /// A local failure; pass it on.
    fn line(&mut self, prefix: &Bytes) -> Result<&Queue, Self::Fault>;

    /// The limit of a semaphore; `None` if it was never set.
    ///
    /// # Errors
    ///
    /// A local failure; pass it on.
    fn limit(&mut self, key: &Bytes) -> Result<Option<SemaphoreLimit>, Self::Fault>;
}

impl<L: Ledger> Contenders for L {
    type Fault = L::Fault;

    fn line(&mut self, prefix: &Bytes) -> Result<&Queue, L::Fault> {
        self.contenders(prefix)
    }

    fn limit(&mut self, key: &Bytes) -> Result<Option<SemaphoreLimit>, L::Fault> {
        Ok(self.get(key)?.map(|kv| SemaphoreLimit::read(&kv.value)))
    }
}

/// The key of a session's claim: the prefix and the lease in lower-case hexadecimal without
/// padding, as etcd's clients write it.
#[must_use]
pub fn contender_key(prefix: &[u8], lease: LeaseId) -> Bytes {
    [prefix, format!("{:x}", lease.get()).as_bytes()]
        .concat()
        .into()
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

/// Prefix of the keys by which writers let readers in.
#[must_use]
pub fn sharers(prefix: &[u8]) -> Bytes {
    [prefix, b"shared/"].concat().into()
}

impl Place {
    /// Prefix of all keys of the line.
    #[must_use]
    pub const fn line(&self) -> &Bytes {
        match self {
            Self::Mutex { prefix }
            | Self::Writer { prefix }
            | Self::Reader { prefix }
            | Self::Permits { prefix, .. } => prefix,
        }
    }

    /// The key of a session's place.
    #[must_use]
    pub fn key(&self, lease: LeaseId) -> Bytes {
        match self {
            Self::Mutex { prefix } | Self::Permits { prefix, .. } => contender_key(prefix, lease),
            Self::Writer { prefix } => contender_key(&writers(prefix), lease),
            Self::Reader { prefix } => contender_key(&readers(prefix), lease),
        }
    }

    /// Prefixes of all keys that decide about the place.
    #[must_use]
    pub fn lines(&self) -> Vec<Bytes> {
        match self {
            Self::Mutex { prefix } | Self::Permits { prefix, .. } => vec![prefix.clone()],
            Self::Writer { prefix } | Self::Reader { prefix } => {
                vec![prefix.clone(), writers(prefix), sharers(prefix)]
            }
        }
    }

    /// The status of the place `key` with `create_revision`, or the status that it would have.
    ///
    /// # Errors
    ///
    /// A local failure; pass it on.
    pub fn status<L: Contenders>(
        &self,
        lines: &mut L,
        create_revision: Revision,
        key: &[u8],
    ) -> Result<ClaimStatus, L::Fault> {
        let ahead = match self {
            Self::Mutex { prefix } => lines.line(prefix)?.ahead_of(create_revision, key),
            Self::Writer { prefix } => rank(lines, prefix, create_revision, key)?,
            Self::Reader { prefix } => match barring_writer(lines, prefix)? {
                Some(writer)
                    if (writer.create_revision, &writer.key[..]) < (create_revision, key) =>
                {
                    rank(lines, prefix, create_revision, key)?
                }
                Some(_) | None => 0,
            },
            Self::Permits {
                prefix,
                limit,
                permits,
            } => {
                let limit = lines.limit(limit)?.unwrap_or_default();
                let line = lines.line(prefix)?;
                let through = line.weight_ahead_of(create_revision, key) + u64::from(*permits);
                if create_revision <= limit.settled() || through <= u64::from(limit.limit) {
                    return Ok(ClaimStatus::Granted);
                }
                return Ok(ClaimStatus::Queued {
                    ahead: line.ahead_of(create_revision, key),
                });
            }
        };
        Ok(if ahead == 0 {
            ClaimStatus::Granted
        } else {
            ClaimStatus::Queued { ahead }
        })
    }

    /// The number of places in the line, and of those that hold.
    ///
    /// # Errors
    ///
    /// A local failure; pass it on.
    pub fn claim_counts<L: Contenders>(&self, lines: &mut L) -> Result<ClaimCounts, L::Fault> {
        match self {
            Self::Mutex { prefix } => {
                let places = lines.line(prefix)?.len();
                Ok(ClaimCounts {
                    places,
                    holders: places.min(1),
                })
            }
            Self::Writer { prefix } | Self::Reader { prefix } => {
                let places = lines.line(prefix)?.len() - lines.line(&sharers(prefix))?.len();
                let holders = match barring_writer(lines, prefix)? {
                    None => places,
                    Some(writer) => {
                        rank(lines, prefix, writer.create_revision, &writer.key)?.max(1)
                    }
                };
                Ok(ClaimCounts { places, holders })
            }
            Self::Permits { prefix, limit, .. } => {
                let limit = lines.limit(limit)?.unwrap_or_default();
                let line = lines.line(prefix)?;
                Ok(ClaimCounts {
                    places: line.len(),
                    holders: limit.holders(line),
                })
            }
        }
    }

    pub(crate) fn check(&self, lease: LeaseId) -> Result<(), Invalid> {
        if self.line().is_empty() {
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
        check_key(&self.key(lease))
    }
}

/// The form of a claim's places: their count is one byte.
pub(crate) mod place_list {
    use super::{Bytes, BytesMut, CodecError, PLACES_MAX, Place, Wire};

    pub(crate) fn put(places: &[Place], out: &mut BytesMut) {
        u8::try_from(places.len()).unwrap_or(u8::MAX).put(out);
        places
            .iter()
            .take(u8::MAX.into())
            .for_each(|place| place.put(out));
    }

    pub(crate) fn get(from: &mut Bytes) -> Result<Vec<Place>, CodecError> {
        let count = usize::from(u8::get(from)?);
        if count > PLACES_MAX {
            return Err(CodecError::new("more places than a claim has"));
        }
        (0..count).map(|_| Place::get(from)).collect()
    }
}

/// Numbers of places in a line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClaimCounts {
    /// All places.
    pub places: usize,
    /// Those that hold, at the front of the line.
    pub holders: usize,
}

impl ClaimCounts {
    /// Number of waiting places.
    #[must_use]
    pub const fn waiting(self) -> usize {
        self.places - self.holders
    }
}

/// Number of places before this one in the line of a read-write lock. The keys by which writers let
/// readers in are no places.
fn rank<L: Contenders>(
    lines: &mut L,
    prefix: &Bytes,
    create_revision: Revision,
    key: &[u8],
) -> Result<usize, L::Fault> {
    let keys = lines.line(prefix)?.ahead_of(create_revision, key);
    let others = lines.line(&sharers(prefix))?.ahead_of(create_revision, key);
    Ok(keys - others)
}

/// The first writer of a read-write lock that does not let in the readers behind it.
fn barring_writer<L: Contenders>(
    lines: &mut L,
    prefix: &Bytes,
) -> Result<Option<Contender>, L::Fault> {
    let sharers = sharers(prefix);
    let writers = writers(prefix);
    let sharer = lines
        .line(&sharers)?
        .head()
        .map(|sharer| sharer.key.slice(sharers.len()..));
    let line = lines.line(&writers)?;
    let shares = line
        .head()
        .is_some_and(|first| Some(&first.key[writers.len()..]) == sharer.as_deref());
    Ok(line.nth(usize::from(shares)).cloned())
}
