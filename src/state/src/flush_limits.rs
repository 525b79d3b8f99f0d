//! The two limits at which a memtable is full. They affect no outcome, so members may differ.
//!
//! Every few flushes start a merge, which rewrites much of the store. So larger flushes write fewer
//! bytes for each put. But a memtable with many keys is slow to sort, and ranges wait for that. So
//! the first limit, [`Options::flush_bytes`], counts only the beginning of each value, and lets
//! large values fill a larger memtable. The second, [`Options::memtable_bytes_max`], bounds its
//! memory.
//!
//! The flush of such a memtable can need more disk space than merges leave free. So the first limit
//! counts whole values unless the disk has ample space.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::Options;
use crate::memtable::Memtable;
use crate::storage::Storage;

/// Free space in bytes that large memtables need, beyond the copy of the store that merges can
/// write.
const AMPLE_SPACE_BYTES: u64 = 1 << 30;

/// Maximum factor by which the first limit [rises](FlushLimits::is_full) during a flush.
const RAISED_LIMIT_FACTOR_MAX: usize = 8;

/// The limits for the memtables of one store.
pub(crate) struct FlushLimits {
    flush_bytes: usize,
    memtable_bytes_max: usize,
    has_ample_space: AtomicBool,
}

impl FlushLimits {
    pub(crate) fn new(options: &Options, storage: &dyn Storage) -> Self {
        let limits = Self {
            flush_bytes: options.flush_bytes,
            memtable_bytes_max: options.memtable_bytes_max,
            has_ample_space: AtomicBool::new(false),
        };
        limits.sample_space(storage);
        limits
    }

    /// Reads the free space of the disk. Each flush does so, because the call can block, and would
    /// be too slow for each group of entries.
    pub(crate) fn sample_space(&self, storage: &dyn Storage) {
        let is_ample = storage.has_capacity(storage.disk_bytes() + AMPLE_SPACE_BYTES);
        self.has_ample_space.store(is_ample, Ordering::Relaxed);
    }

    /// Whether `active` has reached a limit, together with `other_bytes` of leases and metadata.
    ///
    /// One command can fill a memtable many times over, and its flush then takes seconds. With the
    /// usual limit, all writes would soon wait for that flush. So the first limit rises with the
    /// size of `frozen`. It stays below that size, so later memtables shrink again.
    pub(crate) fn is_full(
        &self,
        active: &Memtable,
        frozen: Option<&Memtable>,
        other_bytes: usize,
    ) -> bool {
        let flushing = frozen.map_or(0, |frozen| self.counted_bytes(frozen));
        let first_limit = (flushing - flushing / 4).clamp(
            self.flush_bytes,
            RAISED_LIMIT_FACTOR_MAX.saturating_mul(self.flush_bytes),
        );
        self.counted_bytes(active) + other_bytes >= first_limit
            || active.bytes() + other_bytes >= self.memtable_bytes_max
    }

    /// Whether the space that is left during the flush of `frozen` should go to small writes.
    ///
    /// Beyond two usual memtables, the rise of the first limit provides that space. The second
    /// limit does not rise, so half a memtable is reserved below it.
    pub(crate) fn is_behind(&self, active: &Memtable, frozen: &Memtable) -> bool {
        self.counted_bytes(active) + self.counted_bytes(frozen) > 2 * self.flush_bytes
            || active.bytes() + frozen.bytes() > self.memtable_bytes_max / 2 * 3
    }

    /// The size of a memtable for the first limit.
    fn counted_bytes(&self, memtable: &Memtable) -> usize {
        if self.has_ample_space.load(Ordering::Relaxed) {
            memtable.capped_bytes()
        } else {
            memtable.bytes()
        }
    }
}
