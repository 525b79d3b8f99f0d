//! Shares a fixed amount of memory between the namespaces' records.
//!
//! Each namespace has its own ring. Eviction starts with the oldest records in the largest ring, so
//! a busy namespace can't evict a quiet namespace's records.

use std::collections::{BTreeMap, BinaryHeap, VecDeque};

pub(super) const BYTES_MAX: usize = 4 * 1024 * 1024;

/// The size that eviction shrinks to. Eviction has to sort the rings, so we free many records in
/// one go.
const BYTES_KEPT: usize = BYTES_MAX / 16 * 15;

/// The overhead of a ring, not counting its records. This covers its map entry and initial
/// allocation.
const RING_BYTES: usize = 512;

/// A record of a hold that has ended.
pub(super) trait Record {
    /// Returns when the hold ended.
    fn until_ms(&self) -> u64;

    /// Returns the memory to charge. Up to half of a ring's capacity may be unused, so this should
    /// count the record's slot twice.
    fn bytes(&self) -> usize;
}

/// The rings of all namespaces, which are identified by `K`.
#[derive(Debug)]
pub(super) struct Rings<K, R> {
    rings: BTreeMap<K, Ring<R>>,
    bytes: usize,
    /// The value of [`Ring::complete_since_ms`] for namespaces that don't have a ring.
    complete_since_ms: u64,
    /// Stands in for the records of namespaces that don't have a ring.
    nothing: VecDeque<R>,
}

/// One namespace's records, oldest first. A ring is never empty.
#[derive(Debug)]
struct Ring<R> {
    records: VecDeque<R>,
    bytes: usize,
    /// The ring contains every hold that ended after this time.
    complete_since_ms: u64,
}

impl<K, R> Default for Rings<K, R> {
    fn default() -> Self {
        Self {
            rings: BTreeMap::new(),
            bytes: 0,
            complete_since_ms: 0,
            nothing: VecDeque::new(),
        }
    }
}

impl<K: Ord, R: Record> Rings<K, R> {
    /// Returns a namespace's records, oldest first.
    pub(super) fn records(&self, namespace: &K) -> &VecDeque<R> {
        let ring = self.rings.get(namespace);
        ring.map_or(&self.nothing, |ring| &ring.records)
    }

    /// Returns the time after which none of a namespace's records are missing.
    pub(super) fn complete_since_ms(&self, namespace: &K) -> u64 {
        let ring = self.rings.get(namespace);
        ring.map_or(self.complete_since_ms, |ring| ring.complete_since_ms)
    }

    /// Returns the namespaces that have records.
    pub(super) fn namespaces(&self) -> impl Iterator<Item = &K> {
        self.rings.keys()
    }

    /// Inserts a record at `index` in the namespace's [records](Self::records).
    pub(super) fn insert(&mut self, namespace: K, index: usize, record: R) {
        let ring = self.rings.entry(namespace).or_insert_with(|| {
            self.bytes += RING_BYTES;
            Ring {
                records: VecDeque::new(),
                bytes: 0,
                complete_since_ms: self.complete_since_ms,
            }
        });
        ring.bytes += record.bytes();
        self.bytes += record.bytes();
        ring.records.insert(index, record);
        if self.bytes > BYTES_MAX {
            self.evict();
        }
    }

    /// Notes that any hold that ended at or before `until_ms` may be missing.
    pub(super) fn note_gap(&mut self, until_ms: u64) {
        self.complete_since_ms = until_ms;
        for ring in self.rings.values_mut() {
            ring.complete_since_ms = until_ms;
        }
    }

    /// Notes a gap in one namespace. If it has no ring, the gap applies to all the namespaces that
    /// don't have one.
    pub(super) fn note_gap_in(&mut self, namespace: &K, until_ms: u64) {
        let since_ms = match self.rings.get_mut(namespace) {
            Some(ring) => &mut ring.complete_since_ms,
            None => &mut self.complete_since_ms,
        };
        *since_ms = until_ms.max(*since_ms);
    }

    /// Returns how much memory the rings have actually allocated, without relying on their own
    /// accounting.
    #[cfg(test)]
    pub(super) fn allocated_bytes(&self) -> usize {
        self.rings
            .values()
            .map(|ring| size_of::<Ring<R>>() + ring.records.capacity() * size_of::<R>())
            .sum()
    }

    fn evict(&mut self) {
        let mut rings: Vec<&mut Ring<R>> = self.rings.values_mut().collect();
        let mut by_size: BinaryHeap<(usize, usize)> =
            rings.iter().map(|ring| ring.bytes).zip(0..).collect();
        while self.bytes > BYTES_KEPT
            && let Some((_, index)) = by_size.pop()
        {
            let ring = &mut rings[index];
            self.bytes -= ring.drop_oldest();
            if ring.records.is_empty() {
                self.bytes -= RING_BYTES;
                self.complete_since_ms = self.complete_since_ms.max(ring.complete_since_ms);
            } else {
                by_size.push((ring.bytes, index));
            }
        }
        self.rings.retain(|_, ring| {
            ring.records.shrink_to(2 * ring.records.len());
            !ring.records.is_empty()
        });
    }
}

impl<R: Record> Ring<R> {
    /// Drops the oldest record and returns the number of bytes freed.
    fn drop_oldest(&mut self) -> usize {
        let Some(oldest) = self.records.pop_front() else {
            return 0;
        };
        self.complete_since_ms = self.complete_since_ms.max(oldest.until_ms());
        self.bytes -= oldest.bytes();
        oldest.bytes()
    }
}
