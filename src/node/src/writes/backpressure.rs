//! Backpressure from the store. Budgets count logical work only, so they do not see a slow flush,
//! or the garbage that a scan has to pass.

use std::time::Duration;

use model::{Identity, Rights};
use state::Reader;

/// [Weight](state::DataSize::weight) of garbage from which the store removes it. A scan passes this
/// much in 0.3 s on a slow machine.
pub(crate) const GARBAGE_MAX: i64 = if cfg!(test) { 5 } else { 200_000 };

/// Garbage in the ranges of one write from which the write requests a merge.
pub(super) const SCANNED_GARBAGE_MAX: u64 = GARBAGE_MAX.unsigned_abs() / 4;

/// Garbage among the keys that a client may change, from which its writes wait for the merge.
/// Deletes can be faster than merges.
const OWN_GARBAGE_MAX: i64 = GARBAGE_MAX + GARBAGE_MAX / 2;

/// Unflushed bytes above which large writes wait. Small writes leave about as many at most: they
/// fill two memtables.
const UNFLUSHED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Interval of the checks whether the store has caught up.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Waits until the store is ready for a large write of `identity`.
pub(super) async fn wait_for_store(reader: &Reader, identity: &Identity) {
    while !is_store_ready(reader, identity) {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

pub(super) fn is_store_ready(reader: &Reader, identity: &Identity) -> bool {
    // Without a running flush, a wait would not end: only the next write starts one.
    let is_behind = reader.is_flushing() && reader.unflushed_bytes() > UNFLUSHED_BYTES_MAX;
    !is_behind && !has_much_garbage(reader, identity)
}

/// Whether a merge is due, and much of the garbage is among the keys that `identity` may change.
pub(super) fn has_much_garbage(reader: &Reader, identity: &Identity) -> bool {
    reader.garbage() >= GARBAGE_MAX && own_garbage(reader, identity) >= OWN_GARBAGE_MAX
}

/// The garbage among the keys that a client may change. It is zero for root.
pub(super) fn own_garbage(reader: &Reader, identity: &Identity) -> i64 {
    let measure = |rights: &Rights| {
        if rights.is_all() {
            0
        } else {
            rights.measure_changeable(|range| reader.garbage_within(range))
        }
    };
    reader.auth().present_rights(identity).map_or(0, measure)
}
