//! Sizes of the machine's buffers and indexes.

/// Minimum ratio of a member's memory to one memtable.
const MEMORY_PER_MEMTABLE: usize = 32;

/// Minimum ratio of a member's memory to one index of queues.
const MEMORY_PER_INDEX: usize = 16;

/// Memory of the index of one full work queue with a short name. Even a small member allows this
/// much, because each command would scan a queue that does not fit.
const FULL_QUEUE_BYTES: usize = 32 << 20;

/// Settings of the machine. They affect no outcome, so members may differ.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Size of the memtable in bytes at which a flush is due. While the disk has ample free space,
    /// only the first 256 bytes of each value count.
    pub flush_bytes: usize,
    /// Size of the memtable in bytes, with its whole values, at which a flush is always due. Twice
    /// as much can be held, because one memtable fills while the other is flushed.
    pub memtable_bytes_max: usize,
    /// [Work](crate::price) after which a group of entries ends, so that a flush can begin. The
    /// default deletes about 12,500 small keys or 12 MB.
    pub group_work_max: u64,
    /// Number of neighbouring events with ascending keys that a memtable keeps as a sorted run.
    pub run_events_min: usize,
    /// Maximum number of keys that are counted as one block; at least 2. A larger block is split.
    pub block_keys_max: i64,
    /// Size in KiB from which a block is split. The blocks at the edges of a range are read.
    pub block_kib_max: i64,
    /// [Weight](crate::DataSize::weight) of the blocks that one group of entries may always split.
    pub split_weight_min: i64,
    /// Number of keys from which it is faster to sort the memtables than to search them for each
    /// key.
    pub keys_to_sort_for: usize,
    /// Size of the keys that a command keeps from its scans, in units of work.
    pub recorded_size_max: u64,
    /// Number of written keys up to which a command searches them linearly. Most commands have
    /// fewer, and an index costs more than that search.
    pub unindexed_max: usize,
    /// Maximum number of keys whose records are noted one by one when their lease ends.
    pub recorded_lease_keys_max: usize,
    /// [Weight](crate::DataSize::weight) of neighbouring garbage that is recorded under one key.
    pub garbage_sample_weight: i64,
    /// [Weight](crate::DataSize::weight) of the garbage that a scan passes in a few milliseconds.
    pub little_garbage: i64,
    /// Maximum number of indexed queues whose prefixes begin the same key.
    pub index_nested_max: usize,
    /// Maximum number of other queues that the search for the queues of one key skips.
    pub index_steps_max: usize,
    /// Maximum memory of an index of queues in bytes. The default is enough for 4 million messages
    /// with short names.
    pub index_bytes_max: usize,
    /// Maximum number of keys in the summary of a wait queue. A reader looks each of them up.
    pub summary_keys_max: usize,
}

impl Options {
    /// Sizes that a test reaches with little data.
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
    };

    /// Reduces the sizes to fit a member with this many bytes of memory.
    #[must_use]
    pub fn within_memory(self, memory_bytes: usize) -> Self {
        let share = memory_bytes / MEMORY_PER_MEMTABLE;
        let index_share = (memory_bytes / MEMORY_PER_INDEX).max(FULL_QUEUE_BYTES);
        Self {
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
        }
    }
}
