//! Moves the large values of live keys into a separate key area, within the first partition of a
//! fjall store.
//!
//! fjall reads whole blocks, and it puts a large value at the end of the block that holds the small
//! values before it. Reading one of those small values could then pull in up to 1 MB, which
//! wouldn't count toward the limits on request size. Scans would also have to read the large values
//! of deleted keys.
//!
//! To avoid this, we leave an empty placeholder under the original key and store the value in the
//! area, after a padding record:
//!
//! ```text
//! 20 key      empty         a placeholder, meaning that the value is in the area
//! 21          padding       ends the block that holds the last small value; present if the area
//!                           has ever been used
//! 21 key      value         the large value itself
//! ```
//!
//! A key's two records are written in the same ingestion, so they change atomically. The area is
//! hidden from users of the storage.

use std::ops::Bound;

use bytes::Bytes;

use crate::format;
use crate::storage::Edit;

/// The first byte of every key in the area.
const TAG: u8 = 0x21;

/// Values of at least this size count as large. A smaller value is harmless, because its neighbors
/// still only take a few microseconds to read.
const LARGE_BYTES: usize = 16 * 1024;

/// The largest block size used in the first partition.
pub(super) const BLOCK_BYTES_MAX: u32 = 16 * 1024;

pub(super) const PADDING_KEY: &[u8] = &[TAG];

type Bounds<'k> = (Bound<&'k [u8]>, Bound<&'k [u8]>);

/// Returns the key's counterpart in the area, or `None` if the key can't have a large value.
pub(super) fn key_in_area(key: &[u8]) -> Option<Bytes> {
    (format::is_current(key) && key.len() > 1).then(|| [&[TAG], &key[1..]].concat().into())
}

/// Splits a range into the parts before and after the area, either of which may be empty.
pub(super) fn around<'k>(start: Bound<&'k [u8]>, end: Bound<&'k [u8]>) -> [Bounds<'k>; 2] {
    const AFTER: &[u8] = &[TAG + 1];
    let end_before = match end {
        Bound::Included(key) | Bound::Excluded(key) if key < PADDING_KEY => end,
        _ => Bound::Excluded(PADDING_KEY),
    };
    let start_after = match start {
        Bound::Included(key) | Bound::Excluded(key) if key >= AFTER => start,
        _ => Bound::Included(AFTER),
    };
    [(start, end_before), (start_after, end)]
}

/// Passes the group's edits to `write` in ascending order, moving large values into the area.
/// `is_stored` reports whether a key exists in the store.
pub(super) fn separate<E>(
    group: &mut dyn Iterator<Item = Edit>,
    is_stored: impl Fn(&[u8]) -> Result<bool, E>,
    mut write: impl FnMut(Edit) -> Result<(), E>,
) -> Result<(), E> {
    let mut group = group.peekable();
    let mut area = Vec::new();
    let is_used = is_stored(PADDING_KEY)?;
    while let Some((key, mut value)) = group.next_if(|(key, _)| key.as_ref() < PADDING_KEY) {
        let is_large = value
            .as_ref()
            .is_some_and(|value| value.len() >= LARGE_BYTES);
        if let Some(moved) = (is_large || is_used).then(|| key_in_area(&key)).flatten() {
            if is_large {
                area.push((moved, value.replace(Bytes::new())));
            } else if is_stored(&moved)? {
                area.push((moved, None));
            }
        }
        write((key, value))?;
    }
    if !area.is_empty() {
        write((
            Bytes::from_static(PADDING_KEY),
            Some(vec![0; BLOCK_BYTES_MAX as usize].into()),
        ))?;
    }
    area.into_iter().chain(group).try_for_each(write)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn area_prefix_matches_released_data() {
        assert_eq!(key_in_area(b"\x20key").unwrap(), b"\x21key"[..]);
    }
}
