//! A separate area for large values of live keys, in the first partition of a fjall store.
//!
//! fjall reads whole blocks, and a large value ends the block of the small ones before it. So each
//! read of such a neighbour would read up to a megabyte, and no limit for the size of a request
//! would notice that. A scan would also read the large values of deleted keys.
//!
//! ```text
//! 20 key      nothing       the value is in the area
//! 21          padding       ends the block of the last small value; exists if the area was ever used
//! 21 key      value
//! ```
//!
//! Both records of a key are in the same ingestion, so they change together. Users of the storage
//! do not see the area.

use std::ops::Bound;

use bytes::Bytes;

use crate::format;
use crate::storage::Edit;

/// First byte of the keys in the area.
const TAG: u8 = 0x21;

/// Size in bytes from which a value is large. Reading a smaller neighbour takes some microseconds.
const LARGE_BYTES: usize = 16 * 1024;

/// Size of the largest blocks of the first partition in bytes.
pub(super) const BLOCK_BYTES_MAX: u32 = 16 * 1024;

/// Key of the padding.
pub(super) const PADDING_KEY: &[u8] = &[TAG];

/// Start and end of a range.
type Bounds<'k> = (Bound<&'k [u8]>, Bound<&'k [u8]>);

/// The key in the area for a key that can have a large value.
pub(super) fn key_in_area(key: &[u8]) -> Option<Bytes> {
    (format::is_current(key) && key.len() > 1).then(|| [&[TAG], &key[1..]].concat().into())
}

/// The parts of a range before the area and after it. Either one may be empty.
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

/// Passes a group to `write` in ascending order, with its large values moved to the area.
/// `is_stored` tells whether the store has a key.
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
