//! Bound on the number of contenders that one request reads. A member that follows a resource for
//! the first time reads all of its keys, and writes wait meanwhile.

use bytes::Bytes;
use consensus::beside_other_tasks;
use model::{KeyRange, RangeRequest, Rejection};
use state::{DataSize, ReadError, Reader};

/// Maximum number of keys in all lines of a request: reading them takes a third of a second. It is
/// twice the number of claims that may wait for a lock over HTTP, so that waiting clients can
/// always repeat their requests.
pub const LINE_KEYS_MAX: i64 = 200_000;

/// Maximum size of these keys and their values in KiB.
const LINE_KIB_MAX: i64 = 256 * 1024;

/// Maximum number of slashes in the prefix of a line. A claim counts in the lines of all outer
/// names too.
const SLASHES_MAX: usize = 24;

/// Maximum weight of the garbage that a request scans repeatedly, because its lines are nested. The
/// waiting claims of all users wait meanwhile.
const REPEATED_GARBAGE_MAX: i64 = 200_000;

/// Refuses lines that have more than [`LINE_KEYS_MAX`] keys together, or too much data. The lines
/// are given by their prefixes.
pub(crate) fn check_lines<'l>(
    reader: &Reader,
    lines: impl Iterator<Item = &'l Bytes>,
) -> Result<(), ReadError> {
    let lines: Vec<KeyRange> = lines.map(|line| KeyRange::prefix(line.clone())).collect();
    let is_nested =
        |line: &KeyRange| line.start().iter().filter(|byte| **byte == b'/').count() > SLASHES_MAX;
    let repeats_garbage = || {
        let garbage = || lines.iter().map(|line| reader.garbage_within(line));
        garbage().sum::<i64>() - garbage().max().unwrap_or_default() > REPEATED_GARBAGE_MAX
    };
    if lines.iter().any(is_nested) || (lines.len() > 1 && repeats_garbage()) {
        return Err(Rejection::RequestTooLarge.into());
    }
    let fits = |size: DataSize| size.keys <= LINE_KEYS_MAX && size.kib <= LINE_KIB_MAX;
    // Nearly all lines are far below the limit, and need no count.
    if fits(lines.iter().map(|line| reader.size_around(line)).sum()) {
        return Ok(());
    }
    let mut size = DataSize::default();
    for line in lines {
        size.kib += reader.size_within(&line).kib;
        let count = RangeRequest {
            count_only: true,
            ..RangeRequest::new(line)
        };
        // The edges of the line can have much garbage.
        size.keys += beside_other_tasks(|| reader.range(&count))?.count;
        if !fits(size) {
            return Err(Rejection::RequestTooLarge.into());
        }
    }
    Ok(())
}
