//! The port to the storage below the machine: a sorted map of byte strings that changes only by
//! whole groups.
//!
//! Contract, which `tests/storages.rs` checks for every implementation:
//!
//! - Keys lie on three [partitions](PARTITION_STARTS) by their first byte. The writes of a group to
//!   one partition become visible and durable as a whole. A group that writes to several does so
//!   partition by partition, *the last one first*: a group that is visible on one partition, now or
//!   after a crash, is visible on all later ones. When [`Storage::ingest`] returns, it is on all
//!   partitions.
//! - A [`View`] never changes.
//! - No key begins with the byte 21, which belongs to the storage (`large_values.rs`).
//!
//! Partitions exist because the three kinds of data age differently: one is rewritten all the time,
//! one grows at random positions, one grows at its end. `fjall.rs` has the cost of merging them
//! together.

pub(crate) mod fjall;
mod fjall_files;
mod fjall_internals;
pub(crate) mod fjall_location;
mod large_values;
pub(crate) mod location;
pub(crate) mod memory;
pub(crate) mod table_compaction;
pub(crate) mod write_back;

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::Fault;

/// First byte of the smallest possible key on each partition.
pub const PARTITION_STARTS: [u8; 3] = [0x00, 0x28, 0x40];

/// Maximum length of a key in bytes that a storage must accept.
pub const STORED_KEY_BYTES_MAX: usize = 65_535;

/// A key with its new value, or none to delete it.
pub type Edit = (Bytes, Option<Bytes>);

/// Entries of a [`View`] by ascending key.
pub type Entries<'a> = Box<dyn Iterator<Item = Result<(Bytes, Bytes), Fault>> + Send + 'a>;

/// Numbers of the files of a storage. They stay proportional to its data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableCounts {
    /// Number of tables. Each flush and each start handles all of them.
    pub tables: usize,
    /// Number of runs, which are sequences of tables that do not overlap. A read can visit each.
    pub runs: usize,
}

/// A durable map.
pub trait Storage: Send + Sync {
    /// The present map, with every group that was ingested before the call, and none that is
    /// ingested after it.
    fn view(&self) -> Arc<dyn View>;

    /// Writes a group, in strictly ascending order of keys, each at most [`STORED_KEY_BYTES_MAX`]
    /// long and none empty. Only one caller at a time may write. If merges are far behind, it first
    /// waits for one.
    ///
    /// # Errors
    ///
    /// [`Fault`]: any number of partitions, in their order, may have been written.
    fn ingest(&self, group: &mut dyn Iterator<Item = Edit>) -> Result<(), Fault>;

    /// Discards the keys from `start` to `end`, which is excluded. They will not be read again, and
    /// were never written twice with different values. They may disappear now, later, or in part.
    ///
    /// # Errors
    ///
    /// [`Fault`]: the keys may or may not be deleted.
    fn discard(&self, start: &[u8], end: &[u8]) -> Result<(), Fault>;

    /// Rewrites the store to its minimum size, while reads and writes continue. The default does
    /// nothing, for storages without overhead.
    ///
    /// # Errors
    ///
    /// The storage failed while it merged its tables, so the space may not be freed. Report the
    /// fault. After [`Fault::NoSpace`], try again later.
    fn compact(&self) -> Result<(), Fault> {
        Ok(())
    }

    /// As [`Self::compact`], but only the first partition.
    ///
    /// # Errors
    ///
    /// The storage failed while it merged its tables, so the space may not be freed. Report the
    /// fault. After [`Fault::NoSpace`], try again later.
    fn compact_first(&self) -> Result<(), Fault> {
        Ok(())
    }

    /// Frees unused disk space of a partition. Rewrites the partition if it takes much more space
    /// than `data_bytes` of keys and values need, or has many tombstones. Returns whether a
    /// rewrite was due.
    ///
    /// # Errors
    ///
    /// The storage failed while it merged its tables, so the space may not be freed. Report the
    /// fault. After [`Fault::NoSpace`], try again later.
    fn shrink(&self, _partition: usize, _data_bytes: u64) -> Result<bool, Fault> {
        Ok(false)
    }

    /// Number of deleted keys that scans of the first partition still have to pass.
    fn tombstones(&self) -> u64 {
        0
    }

    /// Bytes on disk.
    fn disk_bytes(&self) -> u64;

    /// Numbers of tables and runs; zero for a storage without files.
    fn table_counts(&self) -> TableCounts {
        TableCounts::default()
    }

    /// The space of the disk, if it is known.
    fn disk_space(&self) -> Option<disk::Space> {
        None
    }

    /// Whether the disk has free space for this many bytes more. Without free space, a write may
    /// fail.
    fn has_capacity(&self, _bytes: u64) -> bool {
        true
    }

    /// Progress of [`Self::ingest`]. A step does not grow with the size of the group.
    fn ingestion_step(&self) -> disk::Step {
        disk::Step::default()
    }

    /// Whether a read has failed since the store was opened: a part is damaged, or was temporarily
    /// unavailable.
    fn has_failed(&self) -> bool {
        false
    }

    /// Reads the whole store, if it has failed in this process or an earlier one. The default does
    /// nothing, for storages that cannot be damaged.
    ///
    /// # Errors
    ///
    /// [`Fault`]: it is damaged.
    fn examine(&self) -> Result<(), Fault> {
        Ok(())
    }
}

/// The map at one moment. It is cheap, but drop it soon, because it keeps old tables on the disk.
pub trait View: Send + Sync {
    /// The value of a key of any length.
    ///
    /// # Errors
    ///
    /// The store cannot be read or is damaged. End the process.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Fault>;

    /// The entries between two bounds of any length; none if the bounds exclude each other.
    fn range(&self, start: Bound<&[u8]>, end: Bound<&[u8]>) -> Entries<'_>;
}

/// Whether there can be nothing between two bounds. Ordered maps panic on such bounds.
pub(crate) fn is_empty(start: Bound<&[u8]>, end: Bound<&[u8]>) -> bool {
    match (start, end) {
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
        (Bound::Included(start), Bound::Included(end)) => start > end,
        (
            Bound::Included(start) | Bound::Excluded(start),
            Bound::Included(end) | Bound::Excluded(end),
        ) => start >= end,
    }
}

/// The partition of a key.
pub(crate) fn partition_of(key: &[u8]) -> usize {
    let first = key.first().copied().unwrap_or_default();
    PARTITION_STARTS
        .iter()
        .rposition(|from| first >= *from)
        .unwrap_or_default()
}
