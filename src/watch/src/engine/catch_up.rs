//! Helps lagging watchers catch up, either from the recent changes or through history scans.
//!
//! If the changes a watcher needs are still in memory, it catches up as soon as its stream has
//! room. Otherwise, it needs a history scan.
//!
//! Readers take turns at scans, and each scan serves watchers with a similar lag. A scan starts
//! with whichever of the reader's watchers is furthest behind. That watcher soon catches up with
//! the others, and they share the remaining scans.

use std::collections::BTreeMap;
use std::sync::Arc;

use admission::MemoryAccount;
use model::Revision;

use super::{BYTES_PER_VISIT, Engine};
use crate::keys::{StreamKey, WatcherKey};
use crate::message::{Selection, Selections, WatchEvents, WatchMessage};
use crate::reader_id::ReaderId;
use crate::scan::{Finding, MissedChanges, Scan, ScanTarget, Scanned};
use crate::scanned_memory::Charge;
use crate::watcher::Position;

/// The maximum number of watchers per scan.
const TARGETS_MAX: usize = 512;

/// We stop adding revisions to a message once it reaches this many bytes.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

impl Engine {
    /// Queues the stream for [`serve`](Self::serve) if it has lagging watchers.
    pub(super) fn start_serving(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get_mut(key) else {
            return;
        };
        if !stream.behind.is_empty() && !stream.is_served {
            stream.is_served = true;
            self.served.push(stream.queue.reader(), key);
        }
    }

    /// Serves the queued readers round-robin, one watcher per turn. Stops when there's no work left
    /// or after checking roughly `checks` events.
    pub(super) fn serve(&mut self, checks: usize) {
        let mut left = checks;
        while left > 0 {
            let Some(key) = self.served.pop() else { return };
            let Some(stream) = self.streams.get_mut(key) else {
                continue;
            };
            let reader = stream.queue.reader();
            let first = stream.behind.first().copied();
            let first = first.filter(|_| stream.queue.has_space_beside(stream.reserved));
            if let Some(checked) = first.and_then(|(next, watcher)| self.advance(watcher, next)) {
                left = left.saturating_sub(1 + checked);
                self.served.push(reader, key);
            } else if let Some(stream) = self.streams.get_mut(key) {
                stream.is_served = false;
            }
        }
    }

    /// Sends a watcher a single message containing events that it missed. Returns the number of
    /// events checked, or `None` if the stream has to wait for memory.
    fn advance(&mut self, key: WatcherKey, next: Revision) -> Option<usize> {
        let Some(watcher) = self.watchers.get(key) else {
            return Some(0);
        };
        if next == watcher.start
            && let Some(floor) = self.floor_after_lost_start(next)
        {
            self.lose(key, floor);
            return Some(0);
        }
        // There are two cases where we need a scan even if the changes are still in memory. If the
        // start revision has been compacted, the watcher must get the compacted error. And if the
        // watcher starts at exactly the compact revision, it must not get previous versions for the
        // keys that changed in that revision.
        let starts_too_early = next == watcher.start && next <= self.history.compact_revision();
        if next < self.recent.start() || starts_too_early {
            if !self
                .streams
                .get(watcher.stream)?
                .queue
                .has_memory_for_history()
            {
                return None;
            }
            self.put(key, Position::Remote, next);
            return Some(0);
        }
        let mut selections = Vec::new();
        let mut bytes = 0;
        let mut checks = 0;
        let mut reached = next;
        let checks_per_event = 1 + watcher.range_bytes() / BYTES_PER_VISIT;
        for kept in self.recent.since(next) {
            reached = kept.change.revision.next();
            checks += kept.change.events.len() * checks_per_event;
            if let Some(selection) = watcher.select(&kept.change) {
                selections.push(selection);
                bytes += kept.bytes;
            }
            if bytes >= MESSAGE_BYTES_MAX {
                break;
            }
        }
        if self.deliver_missed(key, reached.previous(), selections, bytes, None) {
            self.set_position(key, reached);
        }
        Some(checks)
    }

    /// If only a client that saw a lost history could ask to start at `start`, returns the revision
    /// that the store jumped to. Other clients start just after a revision that exists, or at one.
    fn floor_after_lost_start(&self, start: Revision) -> Option<Revision> {
        let floor = self.history.floor_after(start.previous())?;
        (start < floor).then_some(floor)
    }

    /// Sends a watcher all the events it missed through `revision`. Returns `false` if there's no
    /// room in the queue.
    fn deliver_missed(
        &mut self,
        key: WatcherKey,
        revision: Revision,
        selections: Vec<Selection>,
        bytes: usize,
        charge: Option<Arc<Charge>>,
    ) -> bool {
        let Some(watcher) = self.watchers.get_mut(key) else {
            return true;
        };
        let Some(stream) = self.streams.get_mut(watcher.stream) else {
            return true;
        };
        let count: usize = selections.iter().map(Selection::len).sum();
        let Some(selections) = Selections::from_vec(selections) else {
            return true;
        };
        let events = WatchEvents {
            id: watcher.id,
            revision,
            prev_kv: watcher.prev_kv,
            selections,
            charge,
        };
        let is_taken = stream.queue.push(WatchMessage::Events(events), bytes);
        if is_taken {
            watcher.is_quiet = false;
            self.counters.events.add(count as u64);
        }
        is_taken
    }

    /// Returns the next scan, if any watchers need one. Those watchers then wait until the scan is
    /// [finished](Self::finish_scan).
    pub(crate) fn next_scan(&mut self) -> Option<Scan> {
        let needs_previous = |key| {
            self.watchers
                .get(key)
                .is_some_and(|watcher| watcher.prev_kv)
        };
        let (reader, watchers) = self.remote.next_round(TARGETS_MAX, needs_previous)?;
        let mut targets = Vec::new();
        let mut range_bytes = 0;
        for (next, key) in watchers {
            if range_bytes >= self.options.range_bytes_max {
                break;
            }
            self.put(key, Position::Scanned, next);
            let Some(watcher) = self.watchers.get(key) else {
                continue;
            };
            range_bytes += watcher.range_bytes();
            let range = watcher.range.clone();
            let filters = watcher.filters;
            let prev_kv = watcher.prev_kv;
            targets.push(ScanTarget {
                watcher: key,
                range,
                filters,
                prev_kv,
                next,
            });
        }
        Some(Scan {
            reader,
            targets,
            visits_max: self.options.scan_visits_max,
        })
    }

    /// Delivers the results of a scan, skipping any watchers that were canceled in the meantime. A
    /// watcher stays at its revision if its queue is full or its reader is out of memory.
    pub(crate) fn finish_scan(&mut self, scanned: Scanned) {
        self.remote.end_round(scanned.reader.as_ref());
        let charges = self.charges(&scanned);
        for (key, finding) in scanned.findings {
            let Some(watcher) = self.watchers.get(key) else {
                continue;
            };
            let stream = watcher.stream;
            let next = watcher.next;
            #[cfg(feature = "seeded-bugs")]
            let scanned_next = scanned.next;
            match finding {
                Finding::Compacted(left) => self.lose(key, left),
                // The client will resume on another member. The watcher still counts as behind
                // until the stream is dropped, so it won't get any progress notifications.
                Finding::Unreadable => {
                    if let Some(stream) = self.streams.get(stream) {
                        stream.queue.end();
                    }
                }
                Finding::Postponed => self.put(key, Position::Remote, next),
                // The scan stopped short of this watcher's revision. Queue the watcher again so
                // that it doesn't miss its reader's turn.
                Finding::Events { .. } if next >= scanned.next => {
                    self.put(key, Position::Remote, next)
                }
                #[cfg(feature = "seeded-bugs")]
                Finding::Events { .. } if model::seeded_bug("watch that skips what it missed") => {
                    self.set_position(key, next.max(scanned_next));
                }
                Finding::Events { selections, bytes } => {
                    let charge = self
                        .reader_of(key)
                        .and_then(|(reader, _)| charges.get(&reader));
                    let is_rejected = bytes > 0 && charge.is_some_and(Option::is_none);
                    if !is_rejected
                        && self.deliver_missed(
                            key,
                            scanned.next.previous(),
                            selections,
                            bytes,
                            charge.cloned().flatten(),
                        )
                    {
                        self.set_position(key, next.max(scanned.next));
                    } else {
                        self.put(key, Position::Behind, next);
                    }
                }
            }
            self.start_serving(stream);
        }
    }

    /// Charges a scan's findings to their readers. A reader that's at its limit maps to `None`.
    fn charges(&self, scanned: &Scanned) -> BTreeMap<ReaderId, Option<Arc<Charge>>> {
        let mut found = BTreeMap::<ReaderId, (MemoryAccount, usize)>::new();
        for (key, finding) in &scanned.findings {
            if let Finding::Events {
                bytes: bytes @ 1.., ..
            } = finding
                && let Some((reader, account)) = self.reader_of(*key)
            {
                found.entry(reader).or_insert((account, 0)).1 += bytes;
            }
        }
        let charge =
            |(reader, (account, bytes))| (reader, Charge::new(&account, scanned.bytes.min(bytes)));
        found.into_iter().map(charge).collect()
    }

    fn reader_of(&self, key: WatcherKey) -> Option<(ReaderId, MemoryAccount)> {
        self.streams
            .get(self.watchers.get(key)?.stream)?
            .queue
            .reader_and_account()
    }

    /// Terminates a watcher whose next revision has been compacted.
    fn lose(&mut self, key: WatcherKey, compact_revision: Revision) {
        let Some(watcher) = self.watchers.get(key) else {
            return;
        };
        let Some(stream) = self.streams.get(watcher.stream) else {
            return;
        };
        let next = watcher.next;
        if stream.queue.push(
            WatchMessage::Compacted {
                id: watcher.id,
                compact_revision,
            },
            0,
        ) {
            self.index.remove(&watcher.range, key);
            self.put(key, Position::Compacted, next);
        } else {
            self.put(key, Position::Behind, next);
        }
    }

    /// Delivers missed changes to the live watchers. If the changes were compacted, the watchers
    /// that needed them fall behind, and each one gets the compacted error once its queue has room.
    pub(crate) fn take_missed(&mut self, missed: MissedChanges) {
        let due = self.recent.next();
        match missed {
            MissedChanges::Changes { next, .. } if next <= due => {
                tracing::warn!(known = %self.known, "received a batch of changes that is not yet in the history");
                self.known = self.revision();
            }
            MissedChanges::Changes { changes, next } => {
                self.visits = 0;
                for change in &changes {
                    self.pass_over(change.revision);
                    // Let other tasks run. The hub will read the remaining changes again.
                    if self.visits > self.options.visits_max {
                        return;
                    }
                    self.fan_out(change);
                }
                self.pass_over(next);
            }
            MissedChanges::Compacted(left) => {
                tracing::info!(
                    from = %due, to = %left, "changes were compacted before they could be delivered to watchers"
                );
                self.skip_to(left);
            }
        }
    }

    /// Advances to revision `next`. All earlier changes must already have been delivered.
    fn pass_over(&mut self, next: Revision) {
        let due = self.recent.next();
        if next <= due {
            return;
        }
        self.recent.skip_to(next);
        // A watcher that was waiting for one of these revisions may have come from a lost history.
        let passed = self.watchers.iter().filter(|(_, watcher)| {
            watcher.position == Position::Live && due < watcher.start && watcher.start < next
        });
        let passed = passed.map(|(key, watcher)| (key, watcher.start)).collect();
        self.fall_behind(passed);
    }

    /// Returns the first missed revision that the hub has to read for the live watchers.
    ///
    /// All live watchers are blocked until that read finishes. If the read would be long, as it
    /// typically is after a snapshot, this returns `None` and lets each watcher catch up
    /// individually.
    pub(crate) fn next_missing(&mut self) -> Option<Revision> {
        let due = self.missing_from()?;
        if self.known.get() - due.get() >= self.missed_max {
            self.skip_to(due.max(self.history.revision().next()));
        }
        self.missing_from()
    }

    /// Jumps to a later revision. Live watchers that are missing changes before that revision fall
    /// behind.
    fn skip_to(&mut self, left: Revision) {
        let due = self.recent.next();
        let live = self
            .watchers
            .iter()
            .filter(|(_, watcher)| watcher.position == Position::Live);
        let cut_off: Vec<(WatcherKey, Revision)> = live
            .map(|(key, watcher)| (key, watcher.next.max(due)))
            .filter(|(_, next)| *next < left)
            .collect();
        self.recent.skip_to(left);
        self.fall_behind(cut_off);
    }

    fn fall_behind(&mut self, watchers: Vec<(WatcherKey, Revision)>) {
        for (key, next) in watchers {
            self.put(key, Position::Behind, next);
            if let Some(watcher) = self.watchers.get(key) {
                self.start_serving(watcher.stream);
            }
        }
    }
}
