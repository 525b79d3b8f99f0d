//! A semaphore for each key, such as the long reads of each user. Memory is bounded by the keys
//! whose permits are in use or waited for.

use std::sync::Arc;

use tokio::sync::Semaphore;

use admission::WeakMap;

/// Semaphores by key.
#[derive(Debug)]
pub struct KeyedSemaphore {
    permits: usize,
    known: WeakMap<Vec<u8>, Semaphore>,
}

impl KeyedSemaphore {
    /// Creates a semaphore with `permits` permits for each key.
    #[must_use]
    pub fn new(permits: usize) -> Self {
        Self {
            permits,
            known: WeakMap::default(),
        }
    }

    /// Returns the semaphore of a key.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Arc<Semaphore> {
        self.known
            .get_or_create(key, || Arc::new(Semaphore::new(self.permits)))
    }
}
