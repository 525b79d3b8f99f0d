//! Stores the holds that ended normally, in a bounded amount of memory.
//!
//! Long and short holds have separate budgets, so a busy lock can't evict long holds.

use crate::history::hold::{CompleteSince, History, Hold};
use crate::history::rings::{Record, Rings};

const LONG_HOLD_MS: u64 = 1000;

/// The maximum number of holds that a read returns from each class: long, short, and lost.
pub(super) const READ_HOLDS_MAX: usize = 50;

/// A keyed hash of a namespace or a wait queue's prefix. Unlike the name itself, it has a fixed
/// size and needs no allocation. Clients don't know the hash key, so they can't craft collisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NameHash(pub(super) u64);

#[derive(Debug, Default)]
pub(super) struct Archive {
    long: Rings<NameHash, Archived>,
    short: Rings<NameHash, Archived>,
}

#[derive(Debug)]
struct Archived {
    wait_queue: NameHash,
    hold: Hold,
}

impl Archive {
    pub(super) fn add(&mut self, namespace: NameHash, wait_queue: NameHash, hold: Hold) {
        let class = match hold.since_ms {
            Some(since_ms) if hold.until_ms().saturating_sub(since_ms) < LONG_HOLD_MS => {
                &mut self.short
            }
            _ => &mut self.long,
        };
        let last = class.records(&namespace).len();
        class.insert(namespace, last, Archived { wait_queue, hold });
    }

    /// Records a gap in the history, meaning that any hold that ended at or before `until_ms` may
    /// be missing.
    pub(super) fn note_gap(&mut self, until_ms: u64) {
        self.long.note_gap(until_ms);
        self.short.note_gap(until_ms);
    }

    /// Returns the newest holds that started at or before `at_ms` from each class, grouped by
    /// class. The caller adds the losses and their cutoff.
    pub(super) fn read(&self, namespace: NameHash, wait_queue: NameHash, at_ms: u64) -> History {
        let mut holds = Vec::new();
        let mut read = |class: &Rings<NameHash, Archived>| {
            let mut records = class.records(&namespace).iter().rev().filter(|record| {
                record.wait_queue == wait_queue && record.hold.since_ms <= Some(at_ms)
            });
            let newest = records.by_ref().take(READ_HOLDS_MAX);
            holds.extend(newest.map(|record| record.hold.clone()));
            let omitted_ms = records.next().map_or(0, Record::until_ms);
            class.complete_since_ms(&namespace).max(omitted_ms)
        };
        let complete_since = CompleteSince {
            abnormal_ms: u64::MAX,
            long_ms: read(&self.long),
            short_ms: read(&self.short),
        };
        History {
            holds,
            complete_since,
        }
    }

    #[cfg(test)]
    pub(super) fn allocated_bytes(&self) -> usize {
        self.long.allocated_bytes() + self.short.allocated_bytes()
    }
}

impl Record for Archived {
    fn until_ms(&self) -> u64 {
        self.hold.until_ms()
    }

    fn bytes(&self) -> usize {
        2 * size_of::<Self>() + self.hold.text_bytes()
    }
}
