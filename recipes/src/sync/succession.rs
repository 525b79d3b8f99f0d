//! The order of succession in a priority election: the highest priority first; among equals, the
//! oldest.
//!
//! The index of contenders has the priorities. So one pass over memory finds the order, and no key
//! is read.

use std::cmp::Reverse;

use bytes::Bytes;
use model::{LeaseId, Revision};

use crate::Queue;

/// Position of a candidate in the order of succession: its priority, its age and its key.
pub(super) type Position<'k> = (Reverse<i32>, Revision, &'k [u8]);

/// The positions of the candidates in `line`, the oldest first. `line` has the contenders below
/// `folder`.
pub(super) fn positions<'l>(
    line: &'l Queue,
    folder: &'l Bytes,
) -> impl Iterator<Item = Position<'l>> {
    line.iter().filter_map(|one| {
        let position = (Reverse(one.priority?), one.create_revision, &one.key[..]);
        // The keys of another election can lie among these.
        one.key[folder.len()..]
            .iter()
            .all(u8::is_ascii_hexdigit)
            .then_some(position)
    })
}

/// The session of the first candidate in the order of succession that `stays`. `line` has the
/// contenders below `folder`.
pub fn successor(line: &Queue, folder: &Bytes, stays: impl Fn(LeaseId) -> bool) -> Option<LeaseId> {
    let session = |key: &[u8]| {
        let id = u64::from_str_radix(std::str::from_utf8(&key[folder.len()..]).ok()?, 16).ok()?;
        Some(LeaseId::new(id.cast_signed()))
    };
    let mut first: Option<(Position<'_>, LeaseId)> = None;
    for position in positions(line, folder) {
        if first.is_none_or(|(first, _)| position < first)
            && let Some(lease) = session(position.2).filter(|lease| stays(*lease))
        {
            first = Some((position, lease));
        }
    }
    first.map(|(_, lease)| lease)
}
