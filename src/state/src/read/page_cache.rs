//! Remembers what one page of a listing has learned about its range, so that the next page doesn't
//! have to read the whole range again.
//!
//! The keys at a given revision never change, so entries don't need to be invalidated. The cache
//! knows nothing about permissions: before using an entry, check that the caller may read its
//! range.
//!
//! Only readers may use the cache. It differs between members, so it must not affect what it costs
//! to apply an entry.

use std::any::{Any, TypeId};
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use model::{KeyRange, Revision, SortOrder, SortTarget};
use parking_lot::{Mutex, MutexGuard};

/// The maximum number of entries of each kind, which keeps a linear search fast. Nearly every page
/// leaves a [note](Entry::is_note), so notes would otherwise push out the results of long scans.
const ENTRIES_MAX: usize = 256;

/// The overhead of an entry in bytes, not counting its range and value.
const ENTRY_BYTES: usize = 256;

/// Totals that were computed from all the keys in a range.
#[derive(Debug)]
pub struct Totals<T> {
    /// The totals themselves.
    pub value: T,
    /// The number of keys that had to be read. Short ranges aren't cached.
    pub keys: usize,
    /// The heap memory that `value` uses, in bytes.
    pub bytes: usize,
}

/// What an entry says about its range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Topic {
    /// The number of keys.
    Count,
    /// Evenly spaced keys where a scan can start.
    Splits,
    /// All the keys, sorted by a revision.
    Order(SortTarget, SortOrder),
    /// Totals that the caller computed from the values.
    Totals(TypeId),
}

#[derive(Clone, Copy)]
pub(crate) struct CacheKey<'a> {
    pub(crate) topic: Topic,
    pub(crate) range: &'a KeyRange,
    pub(crate) at: Revision,
}

/// Evicts the least recently used entries. If a listing loses its entry, its next page reads the
/// range again.
pub(crate) struct PageCache {
    bytes_max: usize,
    entries: Mutex<Entries>,
    building: Mutex<()>,
}

#[derive(Default)]
struct Entries {
    /// Ordered from least to most recently used.
    by_use: VecDeque<Entry>,
    bytes: usize,
}

struct Entry {
    topic: Topic,
    range: KeyRange,
    at: Revision,
    value: Arc<dyn Any + Send + Sync>,
    bytes: usize,
    /// Whether the entry is only a count or a marker.
    is_note: bool,
}

impl PageCache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            entries: Mutex::default(),
            building: Mutex::default(),
        }
    }

    /// Returns the size limit for one value, in bytes.
    pub(crate) const fn value_bytes_max(&self) -> usize {
        self.bytes_max / 2
    }

    /// Returns permission to build a value of up to [`Self::value_bytes_max`], or `None` if another
    /// read is already building one. This bounds the memory that hasn't reached the cache yet.
    pub(crate) fn try_build(&self) -> Option<MutexGuard<'_, ()>> {
        self.building.try_lock()
    }

    pub(crate) fn get<T: Any + Send + Sync>(&self, key: CacheKey<'_>) -> Option<Arc<T>> {
        let mut entries = self.entries.lock();
        let entry = entries.remove(key)?;
        let value = Arc::clone(&entry.value);
        entries.push(entry);
        value.downcast().ok()
    }

    /// Stores a value that uses `bytes` of heap memory, unless it's too large.
    pub(crate) fn insert<T: Any + Send + Sync>(
        &self,
        key: CacheKey<'_>,
        value: Arc<T>,
        bytes: usize,
    ) {
        if bytes > self.value_bytes_max() {
            return;
        }
        // We copy the range because it may share a buffer with a storage block or a request.
        let [start, end] =
            [key.range.start(), &key.range.range_end()].map(|bound| Bytes::copy_from_slice(bound));
        let is_note = bytes == 0 && !matches!(key.topic, Topic::Totals(_));
        let entry = Entry {
            is_note,
            topic: key.topic,
            at: key.at,
            value,
            bytes: ENTRY_BYTES + start.len() + end.len() + bytes,
            range: match key.range {
                KeyRange::Single(_) => KeyRange::Single(start),
                KeyRange::From(_) => KeyRange::From(start),
                KeyRange::Span { .. } => KeyRange::Span { start, end },
            },
        };
        let mut entries = self.entries.lock();
        entries.remove(key);
        entries.push(entry);
        let is_alike = |entry: &Entry| entry.is_note == is_note;
        if entries
            .by_use
            .iter()
            .filter(|entry| is_alike(entry))
            .count()
            > ENTRIES_MAX
        {
            let oldest = entries.by_use.iter().position(is_alike);
            entries.remove_at(oldest);
        }
        while entries.bytes > self.bytes_max
            && let Some(oldest) = entries.by_use.pop_front()
        {
            entries.bytes -= oldest.bytes;
        }
    }
}

impl Entries {
    fn push(&mut self, entry: Entry) {
        self.bytes += entry.bytes;
        self.by_use.push_back(entry);
    }

    fn remove(&mut self, key: CacheKey<'_>) -> Option<Entry> {
        let is_wanted = |entry: &Entry| {
            entry.at == key.at && entry.topic == key.topic && entry.range == *key.range
        };
        self.remove_at(self.by_use.iter().rposition(is_wanted))
    }

    fn remove_at(&mut self, position: Option<usize>) -> Option<Entry> {
        let entry = self.by_use.remove(position?)?;
        self.bytes -= entry.bytes;
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_stays_within_its_memory_by_evicting_the_least_recently_used_entry() {
        let cache = PageCache::new(10_000);
        let range = KeyRange::prefix("k".into());
        let key = |at| CacheKey {
            topic: Topic::Count,
            range: &range,
            at: Revision::new(at),
        };
        let insert = |at: i64, bytes| cache.insert(key(at), Arc::new(at), bytes);
        let get = |at| cache.get::<i64>(key(at)).map(|value| *value);
        insert(1, 4000);
        insert(2, 4000);
        assert_eq!(get(1), Some(1));
        insert(3, 4000);
        insert(4, 5001);
        assert_eq!([1, 2, 3, 4].map(get), [Some(1), None, Some(3), None]);
    }

    #[test]
    fn other_listings_notes_do_not_evict_a_sorted_order() {
        let cache = PageCache::new(1 << 20);
        let range = KeyRange::prefix("k".into());
        let key = |topic, at| CacheKey {
            topic,
            range: &range,
            at: Revision::new(at),
        };
        let order = key(Topic::Order(SortTarget::Create, SortOrder::Ascend), 1);
        cache.insert(order, Arc::new(()), 100);
        for at in 1..=1000 {
            cache.insert(key(Topic::Count, at), Arc::new(()), 0);
        }
        let has = |key| cache.get::<()>(key).is_some();
        assert!(has(order) && has(key(Topic::Count, 1000)) && !has(key(Topic::Count, 1)));
    }
}
