//! Dropped indexes, which the machine frees in small steps.
//!
//! One command can drop indexes of millions of keys, and freeing them takes seconds. So each later
//! addition to an index frees at least as much as it adds.

use std::fmt;

use model::{Event, EventKind};

/// Number of entries that one put frees. A put adds fewer entries to the indexes.
pub(super) const FREED_BY_PUT: usize = 16;

/// The entries of dropped indexes that still occupy memory.
pub(super) struct Discarded(Vec<Box<dyn Iterator<Item = ()> + Send + Sync>>);

impl Discarded {
    pub(super) const fn new() -> Self {
        Self(Vec::new())
    }

    /// Keeps entries until [`Self::free`] reaches them.
    pub(super) fn add(&mut self, entries: impl Iterator + Send + Sync + 'static) {
        self.0.push(Box::new(entries.map(drop)));
    }

    /// Frees entries for an event. A delete adds no memory and frees just one entry, because one
    /// command can have very many deletes.
    pub(super) fn free_for(&mut self, event: &Event) {
        self.free(if event.kind == EventKind::Put {
            FREED_BY_PUT
        } else {
            1
        });
    }

    /// Frees up to `count` entries.
    pub(super) fn free(&mut self, mut count: usize) {
        while count > 0
            && let Some(entries) = self.0.last_mut()
        {
            match entries.next() {
                Some(()) => count -= 1,
                None => _ = self.0.pop(),
            }
        }
    }
}

impl fmt::Debug for Discarded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Discarded").field(&self.0.len()).finish()
    }
}
