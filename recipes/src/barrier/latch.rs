//! The countdown latch: a key with the remaining and the initial count, `<remaining> <count>`. At
//! zero it stays open.
//!
//! A party with a name counts once, even if its request is repeated: its name is a key. Parties
//! without names count every time, so their clients must not repeat requests.

use bytes::Bytes;
use model::{KeyRange, KeyValue, LeaseId, wire};

use crate::Ledger;
use crate::facts::{Facts, Proposer, Records, Work};
use crate::invalid::{Invalid, check_key};
use crate::keys::{below, write};
use crate::numbers;
use crate::stored_outcome::StoresOutcome;

/// Maximum initial count of a latch.
pub const LATCH_COUNT_MAX: u32 = 65_536;

/// Maximum number of parties that one command deletes. With the longest names, they fit into the
/// budget of each user.
pub(crate) const PARTIES_AT_ONCE: usize = 4096;

/// Creates a latch, if it does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetLatch {
    /// Its key.
    pub key: Bytes,
    /// Prefix of the keys of the parties that counted.
    pub parties: Bytes,
    /// Its initial count: 1 to [`LATCH_COUNT_MAX`].
    pub count: u32,
}

wire!(SetLatch {
    key,
    parties,
    count
});

/// Counts a latch down by one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CountDown {
    /// The latch's key.
    pub key: Bytes,
    /// Prefix of the keys of the parties that counted.
    pub parties: Bytes,
    /// The party's name; it counts once.
    pub by: Option<Bytes>,
}

wire!(CountDown { key, parties, by });

/// Deletes a latch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DropLatch {
    /// The latch's key.
    pub key: Bytes,
    /// Prefix of the keys of the parties that counted.
    pub parties: Bytes,
    /// Whether an earlier command has deleted the latch, and only its parties remain. A newer latch
    /// with the same key then stays.
    pub is_continued: bool,
}

wire!(DropLatch {
    key,
    parties,
    is_continued
});

/// State of a latch after a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LatchOutcome {
    /// The latch exists.
    Counted {
        /// The remaining count.
        remaining: u64,
        /// The initial count.
        count: u64,
        /// Whether this command changed it.
        is_changed: bool,
    },
    /// The latch has another initial count. Nothing was written.
    Mismatch {
        /// Its initial count.
        count: u64,
    },
    /// The latch does not exist.
    Missing,
    /// The latch does not exist, but some of its parties remain. Repeat the command, a
    /// [`DropLatch`] with `is_continued`: it deletes more of them.
    PartiesRemain,
}

/// The remaining and the initial count in the value of a latch's key; `None` for foreign values.
#[must_use]
pub fn remaining(value: &[u8]) -> Option<(u64, u64)> {
    numbers::read(value).map(|[remaining, count]| (remaining, count))
}

fn check(key: &Bytes, parties: &Bytes) -> Result<(), Invalid> {
    if parties.is_empty() {
        return Err(Invalid::EmptyPrefix);
    }
    if key.starts_with(parties) {
        return Err(Invalid::RecordContends);
    }
    check_key(key)?;
    check_key(parties)
}

/// The latch's key, the remaining count and the initial count. Foreign values count as no latch.
fn status<L: Ledger>(ledger: &L, key: &Bytes) -> Result<Option<(KeyValue, u64, u64)>, L::Fault> {
    let Some(kv) = ledger.get(key)? else {
        return Ok(None);
    };
    Ok(remaining(&kv.value).map(|(remaining, count)| (kv, remaining, count)))
}

/// The parties that one command deletes, the oldest first, and whether there are more.
fn parties<L: Ledger>(ledger: &L, prefix: &Bytes) -> Result<(Vec<KeyValue>, bool), L::Fault> {
    let mut parties = ledger.read(
        &KeyRange::prefix(prefix.clone()),
        PARTIES_AT_ONCE + 1,
        usize::MAX,
    )?;
    let has_more = parties.len() > PARTIES_AT_ONCE;
    parties.truncate(PARTIES_AT_ONCE);
    parties.sort_by_key(|party| party.create_revision);
    Ok((parties, has_more))
}

impl SetLatch {
    pub(crate) fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Long,
            ranges: vec![KeyRange::prefix(self.parties.clone())],
            wait_queues: vec![&self.parties],
            records: Records::None,
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        if !(1..=LATCH_COUNT_MAX).contains(&self.count) {
            return Err(Invalid::CountOutOfRange);
        }
        check(&self.key, &self.parties)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<LatchOutcome, L::Fault> {
        let count = u64::from(self.count);
        match status(ledger, &self.key)? {
            Some((_, remaining, began)) if began == count => {
                return Ok(LatchOutcome::Counted {
                    remaining,
                    count,
                    is_changed: false,
                });
            }
            Some((_, _, began)) => return Ok(LatchOutcome::Mismatch { count: began }),
            None => {}
        }
        // These parties belong to an earlier latch.
        let (counted, has_more) = parties(ledger, &self.parties)?;
        let outcome = if has_more {
            LatchOutcome::PartiesRemain
        } else {
            ledger.put(
                self.key.clone(),
                numbers::write([count, count]),
                LeaseId::NONE,
            )?;
            LatchOutcome::Counted {
                remaining: count,
                count,
                is_changed: true,
            }
        };
        counted
            .iter()
            .try_for_each(|party| ledger.delete(&party.key))?;
        Ok(outcome)
    }
}

impl CountDown {
    pub(crate) const fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: Vec::new(),
            wait_queues: Vec::new(),
            records: Records::None,
            proposer: Proposer::Client,
        }
    }

    fn party(&self) -> Option<Bytes> {
        self.by.as_ref().map(|by| below(&self.parties, by))
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check(&self.key, &self.parties)?;
        self.party().map_or(Ok(()), |party| check_key(&party))
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<LatchOutcome, L::Fault> {
        let Some((latch, remaining, count)) = status(ledger, &self.key)? else {
            return Ok(LatchOutcome::Missing);
        };
        let party = self.party();
        let has_counted = match &party {
            Some(party) => ledger.get(party)?.is_some(),
            None => false,
        };
        if remaining == 0 || has_counted {
            return Ok(LatchOutcome::Counted {
                remaining,
                count,
                is_changed: false,
            });
        }
        let remaining = remaining - 1;
        write(
            ledger,
            Some(&latch),
            self.key.clone(),
            numbers::write([remaining, count]),
            LeaseId::NONE,
        )?;
        if let Some(party) = party {
            ledger.put(party, Bytes::new(), LeaseId::NONE)?;
        }
        Ok(LatchOutcome::Counted {
            remaining,
            count,
            is_changed: true,
        })
    }
}

/// A latch that was counted down.
pub(crate) struct StoredCount {
    remaining: u64,
    count: u64,
}

wire!(StoredCount { remaining, count });

impl StoresOutcome for CountDown {
    type Outcome = LatchOutcome;
    type Stored = StoredCount;

    fn store(outcome: &LatchOutcome) -> Option<StoredCount> {
        match *outcome {
            LatchOutcome::Counted {
                remaining,
                count,
                is_changed,
            } => is_changed.then_some(StoredCount { remaining, count }),
            LatchOutcome::Mismatch { .. } | LatchOutcome::Missing | LatchOutcome::PartiesRemain => {
                None
            }
        }
    }

    fn restore<L: Ledger>(stored: StoredCount, _: &L) -> Result<LatchOutcome, L::Fault> {
        Ok(LatchOutcome::Counted {
            remaining: stored.remaining,
            count: stored.count,
            is_changed: true,
        })
    }

    fn fits(&self, _: &StoredCount) -> bool {
        true
    }

    fn lease(&self) -> Option<LeaseId> {
        None
    }
}

impl DropLatch {
    pub(crate) fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Long,
            ranges: vec![KeyRange::prefix(self.parties.clone())],
            wait_queues: vec![&self.parties],
            records: Records::None,
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check(&self.key, &self.parties)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<LatchOutcome, L::Fault> {
        let is_there = ledger.get(&self.key)?.is_some();
        if is_there && self.is_continued {
            // The newer latch began only after all earlier parties were deleted.
            return Ok(LatchOutcome::Missing);
        }
        let (counted, has_more) = parties(ledger, &self.parties)?;
        if is_there {
            ledger.delete(&self.key)?;
        }
        counted
            .iter()
            .try_for_each(|party| ledger.delete(&party.key))?;
        Ok(if has_more {
            LatchOutcome::PartiesRemain
        } else {
            LatchOutcome::Missing
        })
    }
}
