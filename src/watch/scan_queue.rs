//! Watchers that wait for a scan of the history.
//!
//! Their readers take turns. A scan starts at the revision of one reader, so no reader can keep the scans away from the revisions of the others.

use std::collections::BTreeMap;
use std::ops::Bound;

use model::Revision;

use crate::reader_id::ReaderId;
use crate::slab::Key;
use crate::watcher::{WaitingWatchers, Watcher};

/// A watcher with its first revision that was not delivered.
type Waiting = (Revision, Key<Watcher>);

/// The waiting watchers. Streams without a reader count as one reader.
#[derive(Debug, Default)]
pub(crate) struct ScanQueue {
    all: WaitingWatchers,
    /// The same watchers by reader. No set is empty.
    by_reader: BTreeMap<Option<ReaderId>, WaitingWatchers>,
    /// The reader that had the last turn.
    last: Option<ReaderId>,
}

impl ScanQueue {
    pub(crate) fn insert(&mut self, reader: Option<ReaderId>, waiting: Waiting) {
        self.all.insert(waiting);
        self.by_reader.entry(reader).or_default().insert(waiting);
    }

    /// Removes a watcher that was inserted with this reader.
    pub(crate) fn remove(&mut self, reader: Option<&ReaderId>, waiting: Waiting) {
        self.all.remove(&waiting);
        let reader = reader.cloned();
        let Some(own) = self.by_reader.get_mut(&reader) else { return };
        own.remove(&waiting);
        if own.is_empty() {
            self.by_reader.remove(&reader);
        }
    }

    /// Gives the turn to the next reader. Returns up to `count` watchers for its scan: its own, and then others that need no earlier revision.
    pub(crate) fn next_turn(&mut self, count: usize) -> Vec<Waiting> {
        let later = self.by_reader.range((Bound::Excluded(self.last.clone()), Bound::Unbounded)).next();
        let Some((reader, own)) = later.or_else(|| self.by_reader.first_key_value()) else { return Vec::new() };
        self.last.clone_from(reader);
        let Some((from, _)) = own.first() else { return Vec::new() };
        let others = self.all.range((*from, Key::LOWEST)..).filter(|waiting| !own.contains(waiting));
        own.iter().chain(others).take(count).copied().collect()
    }
}
