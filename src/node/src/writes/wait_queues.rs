//! Bound on the number of contenders that one request reads. A member that follows a resource for
//! the first time reads all of its keys, and writes wait meanwhile.

use admission::Limit;
use bytes::Bytes;
use consensus::block_in_place;
use model::{KeyRange, RangeRequest};
use state::{DataSize, Reader};

use crate::error::Error;

/// Maximum number of keys in all wait queues of a request: reading them takes a third of a second.
/// It is twice the number of claims that may wait for a lock over HTTP, so that waiting clients can
/// always repeat their requests.
pub const WAIT_QUEUE_KEYS_MAX: i64 = 200_000;

/// Maximum size of these keys and their values in KiB.
const WAIT_QUEUE_KIB_MAX: i64 = 256 * 1024;

/// Maximum number of slashes in the prefix of a wait queue. A claim counts in the wait queues of
/// all outer names too.
const SLASHES_MAX: usize = 24;

/// Maximum weight of the garbage that a request scans repeatedly, because its wait queues are
/// nested. The waiting claims of all users wait meanwhile.
const REPEATED_GARBAGE_MAX: i64 = 200_000;

/// Refuses wait queues that have more than [`WAIT_QUEUE_KEYS_MAX`] keys together, or too much data.
/// The wait queues are given by their prefixes.
pub(crate) fn check_wait_queues<'l>(
    reader: &Reader,
    wait_queues: impl Iterator<Item = &'l Bytes>,
) -> Result<(), Error> {
    let wait_queues: Vec<KeyRange> = wait_queues
        .map(|wait_queue| KeyRange::prefix(wait_queue.clone()))
        .collect();
    let is_nested = |wait_queue: &KeyRange| {
        wait_queue
            .start()
            .iter()
            .filter(|byte| **byte == b'/')
            .count()
            > SLASHES_MAX
    };
    let repeats_garbage = || {
        let garbage = || {
            wait_queues
                .iter()
                .map(|wait_queue| reader.garbage_within(wait_queue))
        };
        garbage().sum::<i64>() - garbage().max().unwrap_or_default() > REPEATED_GARBAGE_MAX
    };
    if wait_queues.iter().any(is_nested) {
        return Err(Limit::NameDepth.into());
    }
    if wait_queues.len() > 1 && repeats_garbage() {
        return Err(Limit::WaitQueueSize.into());
    }
    let fits = |size: DataSize| size.keys <= WAIT_QUEUE_KEYS_MAX && size.kib <= WAIT_QUEUE_KIB_MAX;
    // Nearly all wait queues are far below the limit, and need no count.
    if fits(
        wait_queues
            .iter()
            .map(|wait_queue| reader.size_around(wait_queue))
            .sum(),
    ) {
        return Ok(());
    }
    let mut size = DataSize::default();
    for wait_queue in wait_queues {
        size.kib += reader.size_within(&wait_queue).kib;
        let count = RangeRequest {
            count_only: true,
            ..RangeRequest::new(wait_queue)
        };
        // The edges of the wait queue can have much garbage.
        size.keys += block_in_place(|| reader.range(&count))?.count;
        if !fits(size) {
            return Err(Limit::WaitQueueSize.into());
        }
    }
    Ok(())
}
