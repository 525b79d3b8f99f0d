//! State of all watchers, and every change of it. This code has no clock, no task and no wait: the
//! hub calls it.
//!
//! - A watcher's `next` is the first revision that its stream has not got yet. It only grows, and
//!   events are delivered in its order. So every watcher gets each event once, in order, and misses
//!   none.
//! - Live watchers got everything below `recent.next()`. The others are catching up. A watcher
//!   becomes live in the same step that delivers the last change it missed, so no change falls in
//!   between.
//! - Watchers of one stream do not overtake each other: while one waits for space in the queue, the
//!   others wait behind it. So none starves.
//! - If watchers of a stream wait, then the hub is serving the stream, or the stream will wake the
//!   hub when its queue has space, or a scan of the history will deliver their events.
//! - The hub never waits for a reader. It drops events that do not fit into a stream's queue. The
//!   watcher stays, and reads them later.
//! - All watchers but the compacted ones are in the index.

mod catch_up;
mod requests;

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use model::{AppliedBatch, Change, KeyRange, Revision};
use slotmap::SlotMap;

use crate::counters::Counters;
use crate::history::History;
use crate::hub_waker::HubWaker;
use crate::interval::IntervalIndex;
use crate::keys::{StreamKey, WatcherKey};
use crate::matches::{Matches, selections};
use crate::message::{Selection, Selections, WatchEvents, WatchMessage};
use crate::options::Options;
use crate::queue::StreamQueue;
use crate::recent_changes::{CHANGES_MAX, RecentChanges};
use crate::scan_queue::ScanQueue;
use crate::serve_queue::ServeQueue;
use crate::watcher::{Position, Stream, Watcher};

/// Maximum number of streams that one round visits before the next batch.
const VISITS_PER_ROUND: usize = 64;

/// Maximum number of missed revisions that the hub reads for all live watchers together.
const MISSED_MAX: i64 = 64 * 1024;

/// Number of bytes of a key whose comparison with a range costs as much as a look.
pub(crate) const BYTES_PER_VISIT: usize = 128;

/// Maximum number of recent events that one round checks for watchers that are behind. This takes
/// well below a millisecond.
const CHECKS_PER_ROUND: usize = 16 * 1024;

pub(crate) struct Engine {
    history: Arc<dyn History>,
    counters: Arc<Counters>,
    waker: Arc<HubWaker>,
    options: Options,
    streams: SlotMap<StreamKey, Stream>,
    watchers: SlotMap<WatcherKey, Watcher>,
    index: IntervalIndex<WatcherKey>,
    /// Size of the ranges that this round has added to the index, or removed from it.
    indexed_bytes: usize,
    /// Number of looks since the last yield.
    visits: usize,
    recent: RecentChanges,
    /// The last revision that is known to exist; may be ahead of `recent` when changes were missed.
    known: Revision,
    /// [`MISSED_MAX`], or less in tests.
    missed_max: i64,
    /// Streams that woke the hub and were not visited yet.
    to_visit: VecDeque<Arc<StreamQueue>>,
    /// Streams with watchers that are behind. Their queues had space for a message at the last
    /// check.
    served: ServeQueue,
    /// Watchers that wait for a scan of the history.
    remote: ScanQueue,
    /// Streams that requested progress.
    requesting: Vec<StreamKey>,
    matches: Matches<WatcherKey>,
}

impl Engine {
    pub(crate) fn new(
        history: Arc<dyn History>,
        counters: Arc<Counters>,
        waker: Arc<HubWaker>,
        options: Options,
    ) -> Self {
        let known = history.revision();
        Self {
            history,
            counters,
            waker,
            options,
            streams: SlotMap::with_key(),
            watchers: SlotMap::with_key(),
            index: IntervalIndex::new(),
            indexed_bytes: 0,
            visits: 0,
            recent: RecentChanges::new(known.next(), CHANGES_MAX),
            known,
            missed_max: MISSED_MAX,
            to_visit: VecDeque::new(),
            served: ServeQueue::default(),
            remote: ScanQueue::default(),
            requesting: Vec::new(),
            matches: Matches::new(),
        }
    }

    /// Delivers a batch to the live watchers. If earlier changes were missed, the hub reads those
    /// of the batch from the history too, see [`missing_from`](Self::missing_from).
    ///
    /// Returns false if a yield is due. The caller then lets other tasks run, and calls again with
    /// the same batch.
    #[must_use]
    pub(crate) fn take_batch(&mut self, batch: &AppliedBatch) -> bool {
        self.known = self.known.max(batch.revision);
        for change in &batch.changes {
            if change.revision == self.recent.next() {
                if self.visits >= self.options.visits_per_pause {
                    self.visits = 0;
                    return false;
                }
                self.fan_out(change);
            }
        }
        true
    }

    fn fan_out(&mut self, change: &Change) {
        let mut matches = mem::take(&mut self.matches);
        matches.clear();
        let mut visits = 0;
        for (index, event) in (0u32..).zip(change.events.iter()) {
            if visits > self.options.visits_max {
                self.visits += visits;
                self.postpone(change);
                return;
            }
            self.index.visit(&event.kv.key, |key| {
                visits += 1 + event.kv.key.len() / BYTES_PER_VISIT;
                if self
                    .watchers
                    .get(key)
                    .is_some_and(|watcher| watcher.receives(event.kind, change.revision))
                {
                    matches.push((key, index));
                }
            });
        }
        self.visits += visits;
        let bytes = change.memory_bytes();
        let mut delivered = 0;
        for (key, selection) in selections(&mut matches, &change.events) {
            delivered += self.deliver(key, selection, bytes);
        }
        self.counters.events.add(delivered);
        self.matches = matches;
        self.recent.push(change.clone(), bytes);
    }

    /// Lets all live watchers that may need a change read it later.
    fn postpone(&mut self, change: &Change) {
        let keys = || change.events.iter().map(|event| &event.kv.key);
        let (Some(first), Some(last)) = (keys().min(), keys().max()) else {
            return;
        };
        let overlaps = |range: &KeyRange| {
            range.contains(first) || (range.start() >= first && range.start() <= last)
        };
        let gets = |watcher: &Watcher| {
            watcher.position == Position::Live && change.revision >= watcher.next
        };
        let watchers = self
            .watchers
            .iter()
            .filter(|(_, watcher)| gets(watcher) && overlaps(&watcher.range));
        let postponed: Vec<(WatcherKey, StreamKey)> = watchers
            .map(|(key, watcher)| (key, watcher.stream))
            .collect();
        self.recent.push(change.clone(), change.memory_bytes());
        for (watcher, stream) in postponed {
            self.put(watcher, Position::Behind, change.revision);
            self.start_serving(stream);
        }
    }

    /// Delivers a change to a live watcher. If the queue has no space, the watcher is behind from
    /// now on. Returns the number of delivered events.
    fn deliver(&mut self, key: WatcherKey, selection: Selection, bytes: usize) -> u64 {
        let Some(watcher) = self.watchers.get_mut(key) else {
            return 0;
        };
        let Some(stream) = self.streams.get_mut(watcher.stream) else {
            return 0;
        };
        let revision = selection.revision();
        let count = selection.len() as u64;
        // The space for watchers that read the history stays reserved. Otherwise, they would read
        // the same changes again and again.
        if stream.behind.is_empty()
            && (stream.reserved == 0 || stream.queue.has_space_beside(stream.reserved))
        {
            let events = WatchEvents {
                id: watcher.id,
                revision,
                prev_kv: watcher.prev_kv,
                selections: Selections::One(selection),
                charge: None,
            };
            if stream.queue.push(WatchMessage::Events(events), bytes) {
                watcher.is_quiet = false;
                return count;
            }
        }
        self.put(key, Position::Behind, revision);
        0
    }

    /// Returns the first missed revision, if there is one.
    pub(crate) fn missing_from(&self) -> Option<Revision> {
        (self.recent.next() <= self.known).then(|| self.recent.next())
    }

    /// Checks whether the history has newer changes.
    pub(crate) fn check_for_missed(&mut self) {
        self.known = self.known.max(self.history.revision());
    }

    /// Does all work except batches and reads, for a bounded time.
    pub(crate) fn run_round(&mut self) {
        self.to_visit.extend(self.waker.take_streams());
        self.indexed_bytes = 0;
        for _ in 0..VISITS_PER_ROUND {
            let Some(queue) = self.to_visit.pop_front() else {
                break;
            };
            self.visit(&queue);
            if self.indexed_bytes >= self.options.range_bytes_max {
                break;
            }
        }
        self.serve(CHECKS_PER_ROUND);
        self.send_progress();
    }

    /// Whether another round has work that needs no wait.
    pub(crate) fn is_busy(&self) -> bool {
        !self.to_visit.is_empty() || !self.served.is_empty()
    }

    /// Sends progress to watchers that requested it and got no events since the last tick.
    pub(crate) fn tick(&mut self) {
        let revision = self.revision();
        for watcher in self.watchers.values_mut() {
            let was_quiet = mem::replace(&mut watcher.is_quiet, true);
            if watcher.progress_notify && was_quiet && is_synced(watcher, revision) {
                let message = WatchMessage::Progress {
                    id: Some(watcher.id),
                    revision,
                };
                // If the queue is full, its client has other messages to read first.
                _ = self
                    .streams
                    .get(watcher.stream)
                    .is_some_and(|stream| stream.queue.push(message, 0));
            }
        }
    }

    /// Returns the last revision that was delivered.
    fn revision(&self) -> Revision {
        self.recent.next().previous()
    }

    /// Returns the revision of the store. The hub may not have got its changes yet.
    fn store_revision(&self) -> Revision {
        self.revision().max(self.history.revision())
    }

    /// Changes the position and the next revision of a watcher, and moves it between the sets that
    /// depend on them.
    fn put(&mut self, key: WatcherKey, position: Position, next: Revision) {
        let Some(watcher) = self.watchers.get_mut(key) else {
            return;
        };
        let Some(stream) = self.streams.get_mut(watcher.stream) else {
            return;
        };
        match watcher.position {
            Position::Live => stream.live -= 1,
            Position::Compacted => {}
            Position::Behind => _ = stream.behind.remove(&(watcher.next, key)),
            Position::Remote => {
                self.remote
                    .remove(stream.reader.as_ref(), (watcher.next, key));
                stream.reserved -= 1;
            }
            Position::Scanned => stream.reserved -= 1,
        }
        match position {
            Position::Live => stream.live += 1,
            Position::Compacted => {}
            Position::Behind => _ = stream.behind.insert((next, key)),
            Position::Remote => {
                if stream.reserved == 0 {
                    stream.reader = stream.queue.reader();
                }
                self.remote.insert(stream.reader.clone(), (next, key));
                stream.reserved += 1;
            }
            Position::Scanned => stream.reserved += 1,
        }
        match (watcher.position.is_catching_up(), position.is_catching_up()) {
            (false, true) => self.counters.behind.add(1),
            (true, false) => self.counters.behind.subtract(1),
            (false, false) | (true, true) => {}
        }
        watcher.position = position;
        watcher.next = next;
    }

    /// Updates a watcher that got everything below `next`: it becomes live, or stays behind.
    fn set_position(&mut self, key: WatcherKey, next: Revision) {
        let position = if next >= self.recent.next() {
            Position::Live
        } else {
            Position::Behind
        };
        self.put(key, position, next);
    }
}

/// Whether a watcher got all its events up to `revision`, and its start revision has come.
fn is_synced(watcher: &Watcher, revision: Revision) -> bool {
    watcher.position == Position::Live && watcher.start <= revision
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.waker.close();
        for queue in mem::take(&mut self.to_visit) {
            queue.end();
        }
        for (_, stream) in self.streams.iter() {
            stream.queue.end();
        }
    }
}

#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod table_tests;
