//! Scans a range at a given revision, merging the layers so that each key appears once, in
//! ascending order.

use std::cmp::Ordering;
use std::sync::atomic::{self, AtomicU64};

use bytes::Bytes;
use crossbeam_skiplist::map::Entry;
use model::{KeyRange, KeyValue, Revision};

use crate::copies::Copies;
use crate::history_scan::HistoryScan;
use crate::layers::ReadView;
use crate::memtable::{EventRef, Memtable, Run, VersionKey};
use crate::stored::{Candidate, Version};
use crate::{Fault, format, stored};

/// How many versions we step over before seeking instead, so that a key with many versions doesn't
/// slow down reads of its neighbors.
const STEPS_MAX: usize = 8;

/// A live key found by a scan.
pub(crate) struct Found {
    key: Bytes,
    version: Version,
}

impl Found {
    /// Converts the key into a candidate for another merge. In that merge, only a newer version can
    /// override it.
    pub(crate) fn into_candidate(self) -> Candidate {
        Candidate {
            key: self.key,
            revision: Revision::ZERO,
            version: Some(self.version),
        }
    }

    pub(super) fn is_of(&self, key: &Bytes) -> bool {
        self.key == *key
    }

    /// Returns an owned copy of the key.
    pub(crate) fn into_key(self) -> Bytes {
        Bytes::copy_from_slice(&self.key)
    }

    /// Returns the key-value pair, which may share memory with a storage block. Drop the pair as
    /// soon as you've sent it instead of holding on to it.
    pub(crate) fn into_kv(self) -> Result<KeyValue, Fault> {
        match self.version {
            Version::Recent(event) => Ok(event.kv.clone()),
            Version::Stored(record) => format::decode_version(self.key, record),
            Version::Whole(kv) => Ok(kv),
        }
    }

    /// Returns a key-value pair that's safe to retain, because it's backed either by `copies` or by
    /// its log entry.
    pub(crate) fn into_owned_kv(self, copies: &mut Copies) -> Result<KeyValue, Fault> {
        let is_stored = matches!(self.version, Version::Stored(_));
        let kv = self.into_kv()?;
        Ok(if is_stored { copies.copy_kv(kv) } else { kv })
    }
}

/// The candidates from one layer, in ascending key order.
pub(crate) type Lane<'a> = Box<dyn Iterator<Item = Result<Candidate, Fault>> + 'a>;

/// Returns the lanes for scanning `range` at revision `at`, newest first.
pub(crate) fn lanes<'a>(view: &'a ReadView, range: &KeyRange, at: Revision) -> Vec<Lane<'a>> {
    if range.is_empty() {
        return Vec::new();
    }
    let mut lanes = Vec::new();
    for memtable in view.layers.memtables() {
        lanes.push(Box::new(MemtableScan::new(memtable, range, at)) as Lane<'a>);
        lanes.extend(
            memtable
                .runs(at)
                .map(|run| Box::new(scan_run(run, range.clone())) as Lane<'a>),
        );
    }
    if view.needs_history(at) {
        lanes.push(Box::new(stored::newest_until(&*view.store, range, at)));
        lanes.push(Box::new(HistoryScan::new(&*view.store, range, at)));
    } else {
        lanes.push(Box::new(stored::newest(&*view.store, range)));
    }
    lanes
}

/// Merges lanes into a single scan that skips deleted keys.
///
/// If several lanes have the same key, the newest version wins, and ties go to the earliest lane.
pub(crate) struct Merge<'a> {
    lanes: Vec<(Option<Candidate>, Lane<'a>)>,
    keys_read: u64,
    /// The total that `keys_read` is added to when the scan ends.
    total_read: Option<&'a AtomicU64>,
}

impl<'a> Merge<'a> {
    pub(crate) fn open(view: &'a ReadView, range: &KeyRange, at: Revision) -> Self {
        let mut merge = Self::new(lanes(view, range, at));
        merge.total_read = Some(&view.shared.keys_read);
        merge
    }

    pub(crate) fn new(lanes: Vec<Lane<'a>>) -> Self {
        Self {
            lanes: lanes.into_iter().map(|lane| (None, lane)).collect(),
            keys_read: 0,
            total_read: None,
        }
    }

    /// Advances each lane whose head has been consumed, and drops the lanes that are exhausted.
    ///
    /// We do this as late as possible, because there may be many deleted keys after the last one
    /// that the reader needs.
    fn refill(&mut self) -> Result<(), Fault> {
        let mut at = 0;
        while let Some((head, lane)) = self.lanes.get_mut(at) {
            if head.is_none() {
                *head = lane.next().transpose()?;
            }
            if head.is_some() {
                at += 1;
            } else {
                drop(self.lanes.remove(at));
            }
        }
        Ok(())
    }

    /// Takes the next candidate and discards any older candidates for the same key.
    fn take(&mut self) -> Option<Candidate> {
        let (first, rest) = self.lanes.split_first_mut()?;
        let mut best = &mut first.0;
        let mut is_repeated = false;
        for (other, _) in rest {
            let (Some(candidate), Some(known)) = (&*other, &*best) else {
                continue;
            };
            match candidate.key.cmp(&known.key) {
                Ordering::Less => (best, is_repeated) = (other, false),
                Ordering::Equal => {
                    is_repeated = true;
                    if candidate.revision > known.revision {
                        best = other;
                    }
                }
                Ordering::Greater => {}
            }
        }
        let next = best.take()?;
        if is_repeated {
            for (head, _) in &mut self.lanes {
                drop(head.take_if(|other| other.key == next.key));
            }
        }
        Some(next)
    }
}

impl Iterator for Merge<'_> {
    type Item = Result<Found, Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Err(fault) = self.refill() {
                self.lanes.clear();
                return Some(Err(fault));
            }
            let Candidate { key, version, .. } = self.take()?;
            self.keys_read += 1;
            if let Some(version) = version {
                return Some(Ok(Found { key, version }));
            }
        }
    }
}

impl Drop for Merge<'_> {
    fn drop(&mut self) {
        if let Some(total) = self.total_read {
            total.fetch_add(self.keys_read, atomic::Ordering::Relaxed);
        }
    }
}

struct MemtableScan<'a> {
    memtable: &'a Memtable,
    range: KeyRange,
    at: Revision,
    next: Option<Entry<'a, VersionKey, EventRef>>,
}

impl<'a> MemtableScan<'a> {
    fn new(memtable: &'a Memtable, range: &KeyRange, at: Revision) -> Self {
        let first = VersionKey::before(range.start().clone());
        let next = memtable
            .versions(at)
            .lower_bound(std::ops::Bound::Included(&first));
        Self {
            memtable,
            range: range.clone(),
            at,
            next,
        }
    }

    /// Returns the first entry at or after `target`, which must be greater than `entry`.
    fn advance(
        &self,
        entry: &Entry<'a, VersionKey, EventRef>,
        target: &VersionKey,
    ) -> Option<Entry<'a, VersionKey, EventRef>> {
        let mut next = entry.next();
        for _ in 0..STEPS_MAX {
            match next {
                Some(entry) if entry.key() < target => next = entry.next(),
                reached => return reached,
            }
        }
        self.memtable
            .versions(self.at)
            .lower_bound(std::ops::Bound::Included(target))
    }
}

impl Iterator for MemtableScan<'_> {
    type Item = Result<Candidate, Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let entry = self.next.take()?;
            let VersionKey { key, revision } = entry.key();
            if !self.range.contains(key) {
                return None;
            }
            if revision.0 > self.at {
                self.next = self.advance(&entry, &VersionKey::new(key.clone(), self.at));
                continue;
            }
            self.next = self.advance(&entry, &VersionKey::after(key.clone()));
            return Some(Ok(Candidate::recent(entry.value().clone())));
        }
    }
}

fn scan_run(run: &Run, range: KeyRange) -> impl Iterator<Item = Result<Candidate, Fault>> {
    let events = run.from(range.start());
    events
        .take_while(move |event| range.contains(&event.kv.key))
        .map(|event| Ok(Candidate::recent(event)))
}
