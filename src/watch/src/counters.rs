//! Counters for metrics. The hub and its streams write them, and every thread may read them. They
//! are exact only while the hub is idle.

use std::sync::atomic::{AtomicU64, Ordering};

/// Present state of the hub in numbers.
#[derive(Debug, Default)]
pub struct Counters {
    /// Streams open now.
    pub streams: Gauge,
    /// Watchers that exist now, including compacted ones that were not cancelled yet.
    pub watchers: Gauge,
    /// Watchers that are catching up now: they began at an old revision, or their client reads too
    /// slowly.
    pub behind: Gauge,
    /// Events delivered to streams since the start, once for each watcher.
    pub events: Gauge,
}

/// One number.
#[derive(Debug, Default)]
pub struct Gauge(AtomicU64);

impl Gauge {
    pub(crate) fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn subtract(&self, count: u64) {
        self.0.fetch_sub(count, Ordering::Relaxed);
    }

    /// The present number.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
