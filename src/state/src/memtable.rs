//! Holds the newest versions and events in memory until they're flushed.
//!
//! A memtable has one writer and any number of concurrent readers. It's append-only: it grows until
//! it's frozen, and is eventually dropped as a whole. Readers ignore versions newer than their own
//! revision, so they never see a partially added revision. Each version is represented by the event
//! that created it, which shares its log entry's buffer.
//!
//! Most lookups ask for the newest version of a single key, and a hash map serves those. Only range
//! reads need the keys in order, and inserting into a sorted map causes cache misses, so we only
//! sort when ranges are being read. Even then we sort in batches, since the searches to insert
//! adjacent keys mostly follow the same path.
//!
//! A wide range delete produces many versions that are already sorted. These are left in place as a
//! [`Run`] and aren't added to either map.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::{Deref, Range};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use crossbeam_skiplist::SkipMap;
use dashmap::DashMap;
use model::{Change, Event, EventKind, KeyRange, KeyValue, Revision};
use parking_lot::Mutex;

use crate::format::Head;
use crate::garbage::weight_left_by;
use crate::metadata::lease::LeaseRecords;

/// Identifies a version of a key. The newest version sorts first, so looking up a key at a revision
/// takes a single seek.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct VersionKey {
    pub(crate) key: Bytes,
    pub(crate) revision: Reverse<Revision>,
}

impl VersionKey {
    pub(crate) const fn new(key: Bytes, revision: Revision) -> Self {
        Self {
            key,
            revision: Reverse(revision),
        }
    }

    /// Returns a bound that sorts before every version of `key`.
    pub(crate) const fn before(key: Bytes) -> Self {
        Self::new(key, Revision::new(i64::MAX))
    }

    /// Returns a bound that sorts after every version of `key`.
    pub(crate) const fn after(key: Bytes) -> Self {
        Self::new(key, Revision::ZERO)
    }
}

/// A reference to one event in a revision's shared slice of events.
#[derive(Clone, Debug)]
pub(crate) struct EventRef {
    events: Arc<[Event]>,
    at: usize,
}

impl EventRef {
    pub(crate) const fn new(events: Arc<[Event]>, at: usize) -> Self {
        Self { events, at }
    }

    /// Returns the version that the event created, or `None` for a delete.
    pub(crate) fn live(&self) -> Option<&KeyValue> {
        match self.kind {
            EventKind::Put => Some(&self.kv),
            EventKind::Delete => None,
        }
    }
}

impl Deref for EventRef {
    type Target = Event;

    fn deref(&self) -> &Event {
        &self.events[self.at]
    }
}

/// A sequence of events from one revision, in ascending key order.
#[derive(Debug)]
pub(crate) struct Run {
    revision: Revision,
    events: Arc<[Event]>,
    indexes: Range<usize>,
    /// The mean [weight](crate::DataSize::weight) of the data that each event removed.
    event_garbage: i64,
}

impl Run {
    fn new(change: &Change, indexes: Range<usize>) -> Self {
        let garbage = |event: &Event| {
            Some(weight_left_by(
                event.previous.as_ref()?,
                (event.kind == EventKind::Put).then_some(&event.kv),
            ))
        };
        let removed: i64 = change.events[indexes.clone()]
            .iter()
            .filter_map(garbage)
            .sum();
        let event_garbage = (removed + indexes.len() as i64 / 2) / indexes.len() as i64;
        Self {
            revision: change.revision,
            events: Arc::clone(&change.events),
            indexes,
            event_garbage,
        }
    }

    fn garbage_within(&self, range: &KeyRange) -> i64 {
        let events = &self.events[self.indexes.clone()];
        let first = events.partition_point(|event| event.kv.key < *range.start());
        events[first..].partition_point(|event| range.contains(&event.kv.key)) as i64
            * self.event_garbage
    }

    fn find(&self, key: &[u8]) -> Option<EventRef> {
        let events = &self.events[self.indexes.clone()];
        // Check the bounds first. Most keys fall outside them, and every step of the binary search
        // is a cache miss.
        if *key < events.first()?.kv.key || *key > events.last()?.kv.key {
            return None;
        }
        let at = events
            .binary_search_by(|event| event.kv.key[..].cmp(key))
            .ok()?;
        Some(EventRef::new(
            Arc::clone(&self.events),
            self.indexes.start + at,
        ))
    }

    /// Returns the events whose keys are at or after `key`.
    pub(crate) fn from<'a>(&'a self, key: &Bytes) -> impl Iterator<Item = EventRef> + use<'a> {
        let before = self.events[self.indexes.clone()].partition_point(|event| event.kv.key < *key);
        (self.indexes.start + before..self.indexes.end)
            .map(|at| EventRef::new(Arc::clone(&self.events), at))
    }
}

/// Splits the events into groups that are each in ascending key order, and returns each group's
/// index range. A group with at least `run_events_min` events becomes a run.
fn ascending(events: &[Event]) -> impl Iterator<Item = Range<usize>> {
    let mut end = 0;
    events
        .chunk_by(|event, next| event.kv.key < next.kv.key)
        .map(move |group| {
            let start = end;
            end += group.len();
            start..end
        })
}

/// The memory used per event, excluding its key and values. This covers the event itself, its node
/// in the versions map, its hash map slot at an average load of 70%, and allocator overhead.
const EVENT_BYTES: usize = size_of::<Event>()
    + size_of::<(VersionKey, EventRef)>()
    + size_of::<(Bytes, EventRef)>() * 10 / 7
    + 48;

/// The memory used per revision, excluding its events. This covers its log slot, the shared slice's
/// header, and the log entry's frame.
const REVISION_BYTES: usize = 168;

/// How many bytes of each value [`Memtable::capped_bytes`] counts.
const VALUE_CAP_BYTES: usize = 256;

/// How many events we sort at a time while ranges are being read, unless a reader needs them
/// sooner.
///
/// Sorting events one by one is three times slower. A reader that runs into a full batch waits 4
/// ms. The first range read after many puts may find the entire memtable unsorted, which takes
/// about 25 ms.
const SORT_BATCH: usize = 8192;

/// A new memtable preallocates space for at most this many keys, which comes to about 1 MiB.
const RESERVED_KEYS_MAX: usize = 12_000;

/// The head, the membership, and the other changed records for a flush to write. These are captured
/// when the memtable is frozen.
#[derive(Debug)]
pub(crate) struct FlushMetadata {
    pub(crate) head: Head,
    pub(crate) membership: Bytes,
    /// The encoded record of the history's size.
    pub(crate) history: Bytes,
    /// The lease and attachment records that changed, by stored key.
    pub(crate) leases: LeaseRecords,
    /// The metadata records that changed, by stored key.
    pub(crate) metadata: BTreeMap<Bytes, Option<Bytes>>,
    /// The quota accounts that changed, by stored key. Only namespaces with a quota have an
    /// account.
    pub(crate) quota_accounts: BTreeMap<Bytes, Option<Bytes>>,
    /// The key count records that changed, by stored key.
    pub(crate) key_counts: BTreeMap<Bytes, Option<Bytes>>,
}

impl FlushMetadata {
    /// Returns all the changed records except the ones for user keys, ordered by stored key.
    pub(crate) fn beside_keys(&self) -> impl Iterator<Item = (&Bytes, &Option<Bytes>)> {
        [
            self.leases.get(),
            &self.metadata,
            &self.quota_accounts,
            &self.key_counts,
        ]
        .into_iter()
        .flatten()
    }
}

#[derive(Debug)]
pub(crate) struct Memtable {
    /// The last revision that's entirely in the layers below.
    base: Revision,
    /// The changes after `base`, in increasing revision order. Revisions are only skipped at a
    /// revision floor.
    log: boxcar::Vec<Change>,
    runs: boxcar::Vec<Run>,
    run_events_min: usize,
    /// The latest event for each key, excluding the events in `runs`. This map is updated after
    /// `log`, so any event found here is also in the log.
    newest: DashMap<Bytes, EventRef>,
    /// All events except those in `runs`.
    versions: SkipMap<VersionKey, EventRef>,
    /// The revision through which `versions` is complete. Only modified while holding the `sorting`
    /// lock.
    sorted: AtomicI64,
    sorting: Mutex<()>,
    /// Whether the previous memtable served range reads.
    expects_readers: bool,
    /// Whether this memtable has served range reads.
    has_readers: AtomicBool,
    /// The number of events added since the last full batch.
    batch_len: AtomicUsize,
    bytes: AtomicUsize,
    capped_bytes: AtomicUsize,
    metadata: OnceLock<FlushMetadata>,
}

impl Memtable {
    /// Creates a memtable for the revisions after `base`.
    pub(crate) fn new(base: Revision, run_events_min: usize) -> Self {
        Self {
            base,
            log: boxcar::Vec::new(),
            runs: boxcar::Vec::new(),
            run_events_min,
            newest: DashMap::new(),
            versions: SkipMap::new(),
            sorted: AtomicI64::new(base.get()),
            sorting: Mutex::new(()),
            expects_readers: false,
            has_readers: AtomicBool::new(false),
            batch_len: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            capped_bytes: AtomicUsize::new(0),
            metadata: OnceLock::new(),
        }
    }

    /// Creates the next memtable, which will hold the revisions after `base`.
    pub(crate) fn successor(&self, base: Revision) -> Self {
        Self {
            expects_readers: self.has_readers.load(Ordering::Relaxed),
            // Preallocate as much space as the previous map used, because growing a map means
            // rereading and rehashing every key.
            newest: DashMap::with_capacity(self.newest.len().min(RESERVED_KEYS_MAX)),
            ..Self::new(base, self.run_events_min)
        }
    }

    pub(crate) const fn base(&self) -> Revision {
        self.base
    }

    /// Returns how many bytes of memory the memtable keeps alive.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Works like [`Self::bytes`], but counts at most [`VALUE_CAP_BYTES`] of each value.
    pub(crate) fn capped_bytes(&self) -> usize {
        self.capped_bytes.load(Ordering::Relaxed)
    }

    /// Appends the next revision. Only the machine may call this.
    pub(crate) fn add(&self, change: &Change) {
        let at = self.log.push(change.clone());
        assert!(self.last_revision(at) < change.revision, "revisions rise");
        let mut bytes = REVISION_BYTES;
        let mut capped_bytes = REVISION_BYTES;
        let mut batch_len = self.batch_len.load(Ordering::Relaxed);
        for indexes in ascending(&change.events) {
            let is_run = indexes.len() >= self.run_events_min;
            for at in indexes.clone() {
                let event = &change.events[at];
                bytes += memory_of_event(event, usize::MAX);
                capped_bytes += memory_of_event(event, VALUE_CAP_BYTES);
                if !is_run {
                    self.newest.insert(
                        event.kv.key.clone(),
                        EventRef::new(Arc::clone(&change.events), at),
                    );
                    batch_len += 1;
                }
            }
            if is_run {
                self.runs.push(Run::new(change, indexes));
            }
        }
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.capped_bytes.fetch_add(capped_bytes, Ordering::Relaxed);
        self.batch_len
            .store(batch_len % SORT_BATCH, Ordering::Relaxed);
        if batch_len >= SORT_BATCH
            && (self.expects_readers || self.has_readers.load(Ordering::Relaxed))
        {
            self.sort(change.revision);
        }
    }

    /// Returns the event for the newest version of `key` at or before `at`, searching only this
    /// memtable.
    pub(crate) fn find(&self, key: &[u8], at: Revision) -> Option<EventRef> {
        let in_runs = self.runs(at).filter_map(|run| run.find(key));
        in_runs
            .chain(self.find_single(key, at))
            .max_by_key(|event| event.kv.mod_revision)
    }

    /// Returns the runs up to and including revision `at`.
    pub(crate) fn runs(&self, at: Revision) -> impl Iterator<Item = &Run> {
        // We index manually because `boxcar::Vec`'s iterator visits every bucket, even when the
        // vector is empty.
        (0..)
            .map_while(|index| self.runs.get(index))
            .take_while(move |run| run.revision <= at)
    }

    /// Returns the approximate [weight](crate::DataSize::weight) that runs have removed from
    /// `range`.
    pub(crate) fn garbage_within(&self, range: &KeyRange) -> i64 {
        self.runs(Revision::new(i64::MAX))
            .map(|run| run.garbage_within(range))
            .sum()
    }

    fn find_single(&self, key: &[u8], at: Revision) -> Option<EventRef> {
        let newest = self.newest.get(key)?.value().clone();
        if newest.kv.mod_revision <= at {
            return Some(newest);
        }
        let entry = self
            .versions(at)
            .range(VersionKey::new(newest.kv.key.clone(), at)..)
            .next()?;
        (entry.key().key == *key).then(|| entry.value().clone())
    }

    /// Returns the versions for a range read, sorted by key and then newest first.
    /// [Runs](Self::runs) aren't included.
    ///
    /// Revision `at` must already have been added. The map has every version up to and including
    /// that revision, and may contain later versions too.
    pub(crate) fn versions(&self, at: Revision) -> &SkipMap<VersionKey, EventRef> {
        let until = at.min(self.last_revision(self.log.count()));
        if self.sorted.load(Ordering::Acquire) < until.get() {
            self.has_readers.store(true, Ordering::Relaxed);
            self.sort(until);
        }
        &self.versions
    }

    fn sort(&self, until: Revision) {
        let _sorting = self.sorting.lock();
        let sorted = Revision::new(self.sorted.load(Ordering::Acquire));
        let is_single = |indexes: &Range<usize>| indexes.len() < self.run_events_min;
        for (index, event) in self.sort_groups(sorted.next(), until, is_single) {
            self.versions.insert(index, event);
        }
        self.sorted
            .store(sorted.max(until).get(), Ordering::Release);
    }

    /// Returns all versions up to and including `until`, sorted by key and then newest first.
    pub(crate) fn sorted_versions(&self, until: Revision) -> Vec<(VersionKey, EventRef)> {
        self.sort_groups(Revision::ZERO, until, |_| true)
    }

    /// Sorts the versions created between revisions `from` and `until` inclusive, taking only the
    /// [groups](ascending) that pass `filter`.
    fn sort_groups(
        &self,
        from: Revision,
        until: Revision,
        filter: impl Fn(&Range<usize>) -> bool,
    ) -> Vec<(VersionKey, EventRef)> {
        let changes = self
            .changes(from)
            .take_while(|(revision, _)| *revision <= until);
        let events = changes.flat_map(|(revision, events)| {
            ascending(events).filter(&filter).flatten().map(move |at| {
                let event = EventRef::new(Arc::clone(events), at);
                (VersionKey::new(event.kv.key.clone(), revision), event)
            })
        });
        let mut versions: Vec<_> = events.collect();
        versions.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        versions
    }

    /// Returns each revision's events, starting at revision `from`.
    pub(crate) fn changes(
        &self,
        from: Revision,
    ) -> impl Iterator<Item = (Revision, &Arc<[Event]>)> {
        let count = self.log.count();
        // Work out the index of `from`. The result is exact if there are no gaps. After a revision
        // floor it's too low, and `skip_while` corrects for that.
        let wanted = self
            .last_revision(count)
            .next()
            .get()
            .saturating_sub(from.get());
        let first = count.saturating_sub(usize::try_from(wanted).unwrap_or(0));
        (first..)
            .map_while(|at| self.log.get(at))
            .skip_while(move |change| change.revision < from)
            .map(|change| (change.revision, &change.events))
    }

    /// Returns the revision reached after the first `count` changes.
    fn last_revision(&self, count: usize) -> Revision {
        let last = count.checked_sub(1).and_then(|at| self.log.get(at));
        last.map_or(self.base, |change| change.revision)
    }

    /// Freezes the memtable, after which it must not be written to. This may only be called once.
    pub(crate) fn freeze(&self, metadata: FlushMetadata) {
        assert!(
            self.last_revision(self.log.count()) <= metadata.head.revision,
            "the head of a flush covers all its changes"
        );
        assert!(
            self.metadata.set(metadata).is_ok(),
            "a memtable is frozen once"
        );
    }

    pub(crate) fn metadata(&self) -> &FlushMetadata {
        self.metadata
            .get()
            .expect("only a frozen memtable is flushed")
    }
}

/// Returns how many bytes an event keeps alive in the memtable, counting at most `value_bytes_max`
/// of each value.
fn memory_of_event(event: &Event, value_bytes_max: usize) -> usize {
    let value_bytes = |kv: &KeyValue| kv.value.len().min(value_bytes_max);
    let previous = event.previous.as_ref().map_or(0, value_bytes);
    EVENT_BYTES + event.kv.key.len() + value_bytes(&event.kv) + previous
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: usize, revision: Revision) -> Change {
        let key = Bytes::from(format!("{key:05}"));
        let kv = KeyValue {
            key,
            mod_revision: revision,
            ..KeyValue::default()
        };
        Change {
            revision,
            events: [Event {
                kind: EventKind::Put,
                kv,
                previous: None,
            }]
            .into(),
        }
    }

    #[test]
    fn versions_are_sorted_on_first_read_and_in_batches_afterward() {
        let memtable = Memtable::new(Revision::new(7), crate::Options::SMALL.run_events_min);
        let mut revision = memtable.base();
        // Write each key twice, in descending order.
        let mut keys = (0..SORT_BATCH).rev().flat_map(|key| [key, key]);
        let mut add = |memtable: &Memtable, count: usize, keys: &mut dyn Iterator<Item = usize>| {
            for key in keys.take(count) {
                revision = revision.next();
                memtable.add(&put(key, revision));
            }
            revision
        };
        let last = add(&memtable, SORT_BATCH, &mut keys);
        assert!(memtable.versions.is_empty(), "nobody reads them");
        assert_eq!(
            memtable.versions(last.previous()).len(),
            SORT_BATCH - 1,
            "as many as the reader may see"
        );
        let last = add(&memtable, SORT_BATCH, &mut keys);
        assert_eq!(
            memtable.versions.len(),
            2 * SORT_BATCH,
            "with readers, a full batch is sorted"
        );
        let order: Vec<_> = memtable
            .versions(last)
            .iter()
            .map(|entry| entry.key().clone())
            .collect();
        assert!(order.is_sorted(), "by key, the newest first");
        let older = memtable
            .find(&Bytes::from_static(b"00000"), last.previous())
            .map(|event| event.kv.mod_revision);
        assert_eq!(older, Some(last.previous()));

        let next = memtable.successor(last);
        add(&next, SORT_BATCH, &mut (0..SORT_BATCH));
        assert_eq!(
            next.versions.len(),
            SORT_BATCH,
            "readers are expected here as well"
        );
    }
}
