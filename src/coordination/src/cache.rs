//! Caches what's costly to derive and the same for many clients: a release's parsed form (including
//! compiled flags), documents, events, and whether a claim has been granted.
//!
//! Entries never need to be invalidated. Each key includes the revision that its value comes from,
//! and every request first reads that revision from the store with the caller's permissions. A
//! request therefore can't hit the entry for a deleted release, or for an older release that had
//! the same number.
//!
//! This works because a revision always refers to the same state for as long as the process runs. A
//! snapshot from the leader continues the same sequence of revisions, and a restore starts a new
//! process.
//!
//! The cache also keeps a few hints, which are weak references to values that make it cheaper to
//! load a set's next release. A hint may be outdated, so its user compares it with the store.

use std::any::Any;
use std::sync::{Arc, Weak};

use admission::WeakMap;
use bytes::Bytes;
use model::Revision;
use parking_lot::Mutex;
use quick_cache::{Weighter, unsync};
use tokio::sync::OnceCell;

/// The overhead of an entry in bytes, not counting its key and value.
const ENTRY_BYTES: usize = 256;

#[derive(Debug)]
pub(crate) struct Cache {
    entries: Mutex<unsync::Cache<Key, Entry, ByMemory>>,
    /// The computations in progress. The key includes the tenant because a computation has to wait
    /// for permits, and one tenant must never wait for another's permits.
    pending: WeakMap<(String, Key), OnceCell<Value>>,
}

/// A cache key, which must cover every input that the value depends on. Each variant maps to
/// exactly one value type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Key {
    /// A release's key in the store and the revision that created it.
    Release(Bytes, Revision),
    Document(String),
    Event(String),
    /// An event that describes the keys under a prefix at a revision, in the named format.
    State(Bytes, Revision, &'static str),
    /// The fact that the claim with this key and create revision has been granted.
    Granted(Bytes, Revision),
    /// A hint: the release that was last loaded for the set with this prefix.
    LastLoaded(Bytes),
    /// A hint: the content that this member is proposing for the set with this prefix.
    Proposed(Bytes),
}

type Value = Arc<dyn Any + Send + Sync>;

#[derive(Debug)]
struct Entry {
    value: Value,
    bytes: usize,
}

#[derive(Debug)]
struct ByMemory;

impl Cache {
    /// Creates a cache that holds up to `bytes_max` bytes of memory.
    pub(crate) fn new(bytes_max: usize) -> Self {
        let entries = unsync::Cache::with_weighter(bytes_max as u64, ByMemory);
        Self {
            entries: Mutex::new(entries),
            pending: WeakMap::default(),
        }
    }

    /// Returns the cached value for `key`. On a miss, calls `make` to get the value and its size in
    /// memory, in bytes.
    ///
    /// Concurrent requests from the same tenant wait for that value. Errors aren't shared between
    /// requests.
    pub(crate) async fn get_or_make<T, E, F>(
        &self,
        tenant: &str,
        key: Key,
        make: impl FnOnce() -> F,
    ) -> Result<Arc<T>, E>
    where
        T: Any + Send + Sync,
        F: Future<Output = Result<(T, usize), E>>,
    {
        if let Some(value) = self.get(&key) {
            return Ok(downcast(value));
        }
        let pending = self
            .pending
            .get_or_create(&(tenant.to_owned(), key.clone()), Arc::default);
        let insert = || async {
            // Check again, in case another request has finished since our first lookup.
            if let Some(value) = self.get(&key) {
                return Ok(value);
            }
            // The future is boxed because a cache hit doesn't need it.
            let (value, bytes) = Box::pin(make()).await?;
            let value: Value = Arc::new(value);
            let entry = Entry {
                value: Arc::clone(&value),
                bytes,
            };
            self.entries.lock().insert(key, entry);
            Ok::<_, E>(value)
        };
        pending.get_or_try_init(insert).await.cloned().map(downcast)
    }

    /// Records a fact that has no value.
    pub(crate) fn add_fact(&self, key: Key) {
        let (value, bytes) = (Arc::new(()), 0);
        self.entries.lock().insert(key, Entry { value, bytes });
    }

    pub(crate) fn has_fact(&self, key: &Key) -> bool {
        self.get(key).is_some()
    }

    /// Makes `value` the hint for `key`, without keeping it alive.
    pub(crate) fn set_hint<T: Any + Send + Sync>(&self, key: Key, value: &Arc<T>) {
        let entry = Entry {
            value: Arc::new(Arc::downgrade(value)),
            bytes: size_of::<T>(),
        };
        self.entries.lock().insert(key, entry);
    }

    /// Returns the hint for `key`, if its value is still alive.
    pub(crate) fn hint<T: Any + Send + Sync>(&self, key: &Key) -> Option<Arc<T>> {
        downcast::<Weak<T>>(self.get(key)?).upgrade()
    }

    fn get(&self, key: &Key) -> Option<Value> {
        Some(Arc::clone(&self.entries.lock().get(key)?.value))
    }
}

fn downcast<T: Any + Send + Sync>(value: Value) -> Arc<T> {
    value.downcast().expect("the key decides the type")
}

impl Weighter<Key, Entry> for ByMemory {
    fn weight(&self, key: &Key, entry: &Entry) -> u64 {
        let key_bytes = match key {
            Key::Release(key, _)
            | Key::State(key, ..)
            | Key::Granted(key, _)
            | Key::LastLoaded(key)
            | Key::Proposed(key) => key.len(),
            Key::Document(text) | Key::Event(text) => text.capacity(),
        };
        (ENTRY_BYTES + key_bytes + entry.bytes) as u64
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::pin::pin;

    use futures::FutureExt;
    use futures::future::join;

    use super::*;

    const BYTES_MAX: usize = 64 << 20;

    fn key(number: u8) -> Key {
        Key::Document(number.to_string())
    }

    /// Looks up a key. On a miss, inserts `value` as an entry that takes up a quarter of the cache.
    async fn get(cache: &Cache, tenant: &str, number: u8, value: u8) -> Arc<u8> {
        let make = || async {
            tokio::task::yield_now().await;
            Ok::<_, ()>((value, BYTES_MAX / 4))
        };
        cache.get_or_make(tenant, key(number), make).await.unwrap()
    }

    #[tokio::test]
    async fn concurrent_requests_compute_a_cached_value_once() {
        let cache = Cache::new(BYTES_MAX);
        let (first, second) = join(get(&cache, "a", 0, 1), get(&cache, "a", 0, 2)).await;
        let later = get(&cache, "b", 0, 3).await;
        assert_eq!((*first, *second, *later), (1, 1, 1));
    }

    #[tokio::test]
    async fn cache_computation_does_not_block_other_tenants() {
        let cache = Cache::new(BYTES_MAX);
        let mut stuck = pin!(cache.get_or_make::<u8, (), _>("a", key(0), pending));
        assert!(stuck.as_mut().now_or_never().is_none());
        let other = cache.get_or_make("b", key(0), || async { Ok::<_, ()>((7_u8, 1)) });
        assert!(other.now_or_never().is_some());
    }

    #[tokio::test]
    async fn cache_size_is_bounded() {
        let cache = Cache::new(BYTES_MAX);
        let mut values = Vec::new();
        for number in 0..10 {
            values.push(Arc::downgrade(&get(&cache, "a", number, number).await));
        }
        values.retain(|value| value.strong_count() > 0);
        assert_eq!(values.len(), 3);
    }
}
