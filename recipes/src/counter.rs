//! The counter: a key with a decimal number. One command adds and checks the bounds, so clients
//! need no retry loop.

use bytes::Bytes;
use model::{KeyValue, LeaseId, Revision, wire};

use crate::Ledger;
use crate::facts::{Facts, Proposer, Records, Work};
use crate::invalid::{Invalid, check_key};
use crate::keys::write;
use crate::stored_outcome::StoresOutcome;

/// Adds to a counter. A missing one counts as 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Increment {
    /// Its key.
    pub key: Bytes,
    /// The increment; may be negative.
    pub by: i64,
    /// Lower bound of the result.
    pub min: Option<i64>,
    /// Upper bound of the result.
    pub max: Option<i64>,
}

wire!(Increment { key, by, min, max });

/// Sets a counter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetCounter {
    /// Its key.
    pub key: Bytes,
    /// The value.
    pub value: i64,
    /// Only if the key's last write was at this revision; zero: only if it does not exist.
    pub expect: Option<Revision>,
}

wire!(SetCounter { key, value, expect });

/// Outcome of a change of a counter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CounterOutcome {
    /// The counter has a new value.
    Changed {
        /// The value.
        value: i64,
        /// The key.
        counter: KeyValue,
    },
    /// The sum would be out of bounds. Nothing was written.
    OutOfBounds {
        /// The present value.
        value: i64,
    },
    /// The key's last write was at another revision. Nothing was written.
    Conflict {
        /// That revision; zero if the key does not exist.
        current: Revision,
    },
    /// The key's value is not a number. Nothing was written.
    NotANumber,
}

/// The number in a counter's key, if it is in canonical form.
#[must_use]
pub fn number(value: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(value).ok()?;
    let number: i64 = text.parse().ok()?;
    (number.to_string() == text).then_some(number)
}

fn changed<L: Ledger>(
    ledger: &mut L,
    before: Option<&KeyValue>,
    key: &Bytes,
    value: i64,
) -> Result<CounterOutcome, L::Fault> {
    let lease = before.map_or(LeaseId::NONE, |kv| kv.lease);
    let counter = write(ledger, before, key.clone(), value.to_string().into(), lease)?;
    Ok(CounterOutcome::Changed { value, counter })
}

impl Increment {
    pub(crate) const fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: Vec::new(),
            wait_queues: Vec::new(),
            records: Records::None,
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_key(&self.key)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<CounterOutcome, L::Fault> {
        let before = ledger.get(&self.key)?;
        let value = match &before {
            None => 0,
            Some(kv) => match number(&kv.value) {
                Some(value) => value,
                None => return Ok(CounterOutcome::NotANumber),
            },
        };
        let sum = value.checked_add(self.by);
        let min = self.min.unwrap_or(i64::MIN);
        let max = self.max.unwrap_or(i64::MAX);
        match sum.filter(|sum| (min..=max).contains(sum)) {
            Some(sum) => changed(ledger, before.as_ref(), &self.key, sum),
            None => Ok(CounterOutcome::OutOfBounds { value }),
        }
    }
}

/// A counter that was changed. The key's value is the number itself.
pub(crate) struct StoredCounter {
    value: i64,
    key: Bytes,
    create_revision: Revision,
    mod_revision: Revision,
    version: i64,
    lease: LeaseId,
}

wire!(StoredCounter {
    value,
    key,
    create_revision,
    mod_revision,
    version,
    lease
});

impl StoresOutcome for Increment {
    type Outcome = CounterOutcome;
    type Stored = StoredCounter;

    fn store(outcome: &CounterOutcome) -> Option<StoredCounter> {
        let CounterOutcome::Changed { value, counter } = outcome else {
            return None;
        };
        Some(StoredCounter {
            value: *value,
            key: counter.key.clone(),
            create_revision: counter.create_revision,
            mod_revision: counter.mod_revision,
            version: counter.version,
            lease: counter.lease,
        })
    }

    fn restore<L: Ledger>(stored: StoredCounter, _: &L) -> Result<CounterOutcome, L::Fault> {
        Ok(CounterOutcome::Changed {
            value: stored.value,
            counter: KeyValue {
                key: stored.key,
                value: stored.value.to_string().into(),
                create_revision: stored.create_revision,
                mod_revision: stored.mod_revision,
                version: stored.version,
                lease: stored.lease,
            },
        })
    }

    fn fits(&self, _: &StoredCounter) -> bool {
        true
    }

    fn lease(&self) -> Option<LeaseId> {
        None
    }
}

impl SetCounter {
    pub(crate) const fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: Vec::new(),
            wait_queues: Vec::new(),
            records: Records::None,
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_key(&self.key)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<CounterOutcome, L::Fault> {
        let before = ledger.get(&self.key)?;
        let current = before.as_ref().map_or(Revision::ZERO, |kv| kv.mod_revision);
        if self.expect.is_some_and(|expected| expected != current) {
            return Ok(CounterOutcome::Conflict { current });
        }
        changed(ledger, before.as_ref(), &self.key, self.value)
    }
}

impl StoresOutcome for SetCounter {
    type Outcome = CounterOutcome;
    type Stored = StoredCounter;

    fn store(outcome: &CounterOutcome) -> Option<StoredCounter> {
        Increment::store(outcome)
    }

    fn restore<L: Ledger>(stored: StoredCounter, ledger: &L) -> Result<CounterOutcome, L::Fault> {
        Increment::restore(stored, ledger)
    }

    fn fits(&self, _: &StoredCounter) -> bool {
        true
    }

    fn lease(&self) -> Option<LeaseId> {
        None
    }
}
