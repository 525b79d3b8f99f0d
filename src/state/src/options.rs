//! Configures the sizes of the machine's buffers and indexes.

/// The member's memory must be at least this many times the size of one memtable.
const MEMORY_PER_MEMTABLE: usize = 32;

/// The member's memory must be at least this many times the size of one queue index.
const MEMORY_PER_INDEX: usize = 16;

/// The member's memory must be at least this many times the size of the page cache.
const MEMORY_PER_PAGE_CACHE: usize = 64;

/// The memory needed to index one full work queue with a short name. We allow this much even on
/// small members, because a queue that doesn't fit has to be scanned by every command.
const FULL_QUEUE_BYTES: usize = 32 << 20;

/// Tuning options for the machine. They don't affect outcomes, so they may differ between members.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The memtable size in bytes that triggers a flush. When there's ample free disk space, only
    /// the first 256 bytes of each value count.
    pub flush_bytes: usize,
    /// The memtable size in bytes that always triggers a flush, counting values in full. Up to
    /// twice this much can be in memory, since one memtable fills while the other is flushed.
    pub memtable_bytes_max: usize,
    /// Once a group of entries has done this much [work](crate::price), it's cut short so that a
    /// flush can start. The default is roughly the cost of deleting 12,500 small keys or 12 MB of
    /// data.
    pub group_work_max: u64,
    /// The minimum length of a sorted run, which is a series of consecutive events with ascending
    /// keys.
    pub run_events_min: usize,
    /// The maximum number of keys in each of the blocks used for counting keys. Larger blocks are
    /// split. Must be at least 2.
    pub block_keys_max: i64,
    /// The size in KiB at which a block is split. This matters because the blocks at the edges of a
    /// range have to be read.
    pub block_kib_max: i64,
    /// The total [weight](crate::DataSize::weight) of blocks that a group of entries is always
    /// allowed to split.
    pub split_weight_min: i64,
    /// The number of keys at which sorting the memtables becomes faster than searching for each
    /// key.
    pub keys_to_sort_for: usize,
    /// How much key data a command may cache from its scans, in work units.
    pub recorded_size_max: u64,
    /// The maximum number of written keys to search linearly. Most commands write fewer keys than
    /// this, and building an index for them would cost more than the search.
    pub unindexed_max: usize,
    /// If a removed lease had at most this many keys, we track the deletion of each of its
    /// attachment records individually.
    pub recorded_lease_keys_max: usize,
    /// How much adjacent garbage we record under a single key, by
    /// [weight](crate::DataSize::weight).
    pub garbage_sample_weight: i64,
    /// The [weight](crate::DataSize::weight) of garbage that a scan can get through in a few
    /// milliseconds.
    pub little_garbage: i64,
    /// The maximum number of indexed queues whose prefixes match the same key.
    pub index_nested_max: usize,
    /// The maximum number of non-matching queues to skip while finding the queues for a key.
    pub index_steps_max: usize,
    /// The memory limit for each queue index, in bytes. The default fits 4 million messages with
    /// short names.
    pub index_bytes_max: usize,
    /// The maximum number of keys in a wait queue's summary. A reader has to look up each of these
    /// keys, and a first page that's any longer scans the queue.
    pub summary_keys_max: usize,
    /// The memory limit for the counts, orders, and totals that the pages of a listing share, in
    /// bytes. The entry that's being built can use up to half as much again.
    pub page_cache_bytes_max: usize,
}

impl Options {
    /// Tiny sizes that tests can reach with very little data.
    pub const SMALL: Self = Self {
        flush_bytes: 4 * 1024,
        memtable_bytes_max: 32 * 1024,
        group_work_max: 20,
        run_events_min: 3,
        block_keys_max: 4,
        block_kib_max: 4,
        split_weight_min: 40,
        keys_to_sort_for: 8,
        recorded_size_max: 500,
        unindexed_max: 2,
        recorded_lease_keys_max: 2,
        garbage_sample_weight: 2,
        little_garbage: 4,
        index_nested_max: 1,
        index_steps_max: 4,
        index_bytes_max: 256 * 1024,
        summary_keys_max: 4,
        page_cache_bytes_max: 64 * 1024,
    };

    /// Scales the sizes down to suit a member with `memory_bytes` of memory.
    #[must_use]
    pub fn within_memory(self, memory_bytes: usize) -> Self {
        let share = memory_bytes / MEMORY_PER_MEMTABLE;
        let index_share = (memory_bytes / MEMORY_PER_INDEX).max(FULL_QUEUE_BYTES);
        let page_cache_share = memory_bytes / MEMORY_PER_PAGE_CACHE;
        Self {
            page_cache_bytes_max: self.page_cache_bytes_max.min(page_cache_share),
            memtable_bytes_max: self.memtable_bytes_max.min(share),
            index_bytes_max: self.index_bytes_max.min(index_share),
            ..self
        }
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            flush_bytes: 8 * 1024 * 1024,
            memtable_bytes_max: 64 * 1024 * 1024,
            group_work_max: 50_000,
            run_events_min: 4096,
            block_keys_max: 512,
            block_kib_max: 1024,
            split_weight_min: 5_000,
            keys_to_sort_for: 100_000,
            recorded_size_max: 250_000,
            unindexed_max: 16,
            recorded_lease_keys_max: 1000,
            garbage_sample_weight: 256,
            little_garbage: 10_000,
            index_nested_max: 4,
            index_steps_max: 64,
            index_bytes_max: 1 << 30,
            summary_keys_max: 128,
            page_cache_bytes_max: 32 * 1024 * 1024,
        }
    }
}
