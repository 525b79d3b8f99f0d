//! The prices of work, and the fixed bounds that no budget raises.
//!
//! A unit is about a microsecond. The size of a key is its [weight](DataSize::weight). Only logical
//! work has a price: caches, tombstones and the borders of blocks change none.
//!
//! These numbers decide which entries apply, so they are part of the log format. A change needs a
//! new cluster version. They must not depend on the memory layout or on the kind of build.

use model::{Event, LeaseId};

use crate::DataSize;

/// Price of writing or deleting a key, for each unit of its size.
pub const WRITE: u64 = 4;

/// Price of attaching a key to a lease, and of detaching it.
pub const ATTACH: u64 = 10;

/// Price of granting a lease, and of ending it.
pub const LEASE: u64 = 10;

/// Price of opening a range or a wait queue: a search in each table of the store.
pub const OPEN: u64 = 250;

/// Price of counting the unread rest of a range, if there is one: two full blocks at its edges.
pub const COUNT: u64 = 5_000;

/// Price of looking for a key that does not exist.
pub const MISS: u64 = 1;

/// The default for the largest budget of a write. The largest form of each recipe fits.
pub const DEFAULT_WORK_MAX: u32 = 400_000;

/// Maximum size of a wait queue, and of the messages and holds of a work queue.
pub const WAIT_QUEUE_SIZE_MAX: u64 = 500_000;

/// Maximum size in bytes of all responses of a transaction.
pub const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Bytes that each key adds to the size of a response, besides itself and its value.
pub const RESPONSE_KEY_BYTES: usize = 128;

/// Price of reading, sorting or examining these keys.
#[must_use]
pub fn read(size: DataSize) -> u64 {
    u64::try_from(size.weight()).unwrap_or(0)
}

/// Price of writing or deleting these keys. Each counts with the larger of its old and new size.
#[must_use]
pub fn write(size: DataSize) -> u64 {
    read(size).saturating_mul(WRITE)
}

/// Price of ending a lease with these keys.
#[must_use]
pub fn end_of_lease(size: DataSize) -> u64 {
    let keys = u64::try_from(size.keys).unwrap_or(0);
    write(size).saturating_add(LEASE + ATTACH * keys)
}

/// Price of a put or a delete, with the move of its key between leases.
pub(crate) fn event(Event { kv, previous, .. }: &Event) -> u64 {
    let (old, old_lease) = match previous {
        Some(previous) => (write(DataSize::from_kv(previous)), previous.lease),
        None => (0, LeaseId::NONE),
    };
    let moves = if old_lease == kv.lease {
        0
    } else {
        u64::from(old_lease.is_some()) + u64::from(kv.lease.is_some())
    };
    write(DataSize::from_kv(kv)).max(old) + ATTACH * moves
}
