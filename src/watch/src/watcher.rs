//! Records of the hub: one for each watcher, and one for each stream.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{Change, EventKind, KeyRange, Revision};

use crate::keys::{StreamKey, WatcherKey};
use crate::message::Selection;
use crate::queue::StreamQueue;
use crate::reader_id::ReaderId;
use crate::request::Filters;

/// Waiting watchers by their first revision that was not delivered. Those furthest behind come
/// first.
pub(crate) type WaitingWatchers = BTreeSet<(Revision, WatcherKey)>;

#[derive(Debug)]
pub(crate) struct Watcher {
    pub(crate) stream: StreamKey,
    /// Unique on the stream.
    pub(crate) id: i64,
    pub(crate) range: KeyRange,
    pub(crate) filters: Filters,
    pub(crate) prev_kv: bool,
    pub(crate) progress_notify: bool,
    /// Requested start revision; zero if none was requested.
    pub(crate) start: Revision,
    /// First revision that was not delivered to the stream. For a live watcher, the field is not
    /// updated: then the next revision of the hub counts, if it is higher.
    pub(crate) next: Revision,
    pub(crate) position: Position,
    /// Whether the watcher got no events since the last tick.
    pub(crate) is_quiet: bool,
}

/// Source of a watcher's next events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    /// New batches.
    Live,
    /// The recent changes, as soon as its stream has space. The watcher is in the stream's
    /// `behind`.
    Behind,
    /// The next scan of the history. The watcher is in the engine's `remote`, and space in its
    /// stream's queue is reserved.
    Remote,
    /// The present scan of the history. Space in its stream's queue is reserved.
    Scanned,
    /// None: its next events were compacted. Only its id is left.
    Compacted,
}

impl Position {
    pub(crate) fn is_catching_up(self) -> bool {
        match self {
            Self::Live | Self::Compacted => false,
            Self::Behind | Self::Remote | Self::Scanned => true,
        }
    }
}

impl Watcher {
    /// Whether the watcher gets an event in its range from a new batch.
    pub(crate) fn receives(&self, kind: EventKind, revision: Revision) -> bool {
        self.position == Position::Live && revision >= self.next && self.filters.accepts(kind)
    }

    /// Size of the bounds of its range in bytes. The time of a comparison with a key grows with it.
    pub(crate) fn range_bytes(&self) -> usize {
        match &self.range {
            KeyRange::Single(start) | KeyRange::From(start) => start.len(),
            KeyRange::Span { start, end } => start.len() + end.len(),
        }
    }

    /// Returns the events of a change that match the watcher, if there are any.
    pub(crate) fn select(&self, change: &Change) -> Option<Selection> {
        let indexes = (0u32..)
            .zip(change.events.iter())
            .filter(|(_, event)| {
                self.filters.accepts(event.kind) && self.range.contains(&event.kv.key)
            })
            .map(|(nth, _)| nth)
            .collect();
        Selection::new(&change.events, indexes)
    }
}

#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) queue: Arc<StreamQueue>,
    pub(crate) watchers: BTreeMap<i64, WatcherKey>,
    /// Lowest id that a new watcher can get.
    pub(crate) next_id: i64,
    /// Number of watchers that are [`Position::Live`].
    pub(crate) live: usize,
    /// Watchers by their start revision, if the hub had not reached it when it created them.
    pub(crate) late_starts: BTreeSet<(Revision, WatcherKey)>,
    /// Watchers that are [`Position::Behind`]. While there are any, live ones wait behind them
    /// instead of overtaking them.
    pub(crate) behind: WaitingWatchers,
    /// Number of watchers that are [`Position::Remote`] or [`Position::Scanned`]. Each will get one
    /// message, for which space in the queue is reserved.
    pub(crate) reserved: usize,
    /// The reader in whose round-robin slot these watchers wait. It changes only while there are
    /// none.
    pub(crate) reader: Option<ReaderId>,
    /// Whether the stream is in the engine's `served`.
    pub(crate) is_served: bool,
    /// Revision of a request for progress. The hub responds when it has delivered this revision.
    pub(crate) progress_due: Option<Revision>,
}

impl Stream {
    pub(crate) fn new(queue: Arc<StreamQueue>) -> Self {
        Self {
            queue,
            watchers: BTreeMap::new(),
            next_id: 0,
            live: 0,
            late_starts: BTreeSet::new(),
            behind: WaitingWatchers::new(),
            reserved: 0,
            reader: None,
            is_served: false,
            progress_due: None,
        }
    }

    /// Whether it has watchers, all of them got their events up to the hub's `revision`, and their
    /// start revisions have come.
    pub(crate) fn is_synced(&self, revision: Revision) -> bool {
        let have_started = self
            .late_starts
            .last()
            .is_none_or(|(start, _)| *start <= revision);
        self.live > 0 && self.live == self.watchers.len() && have_started
    }

    /// Returns the next free id. It never returns an id twice.
    pub(crate) fn take_id(&mut self) -> i64 {
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }
}
