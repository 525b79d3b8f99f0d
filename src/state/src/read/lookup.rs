//! Looks up the current versions of many keys at once. We need this when a lease expires or is
//! revoked.
//!
//! A point read from the store costs as much as several steps of a scan, so keys that are close
//! together are fetched with a single scan.

use bytes::Bytes;
use model::{KeyRange, KeyValue};

use crate::copies::Copies;
use crate::layers::ReadView;
use crate::read::range::after;
use crate::read::scan::Merge;
use crate::{Fault, ReadError, stored};

const KEYS_PER_SCAN: usize = 1024;

/// The number of scan steps that take as long as one point read.
pub(super) const STEPS_OF_A_READ: i64 = 8;

/// Calls `visit` with the latest version of each key. These versions are safe to retain. The keys
/// must exist and be in ascending order.
///
/// As with [`ReadView::newest_to_keep`], only the state machine may call this.
pub(crate) fn for_each<'k>(
    view: &ReadView,
    keys: impl IntoIterator<Item = &'k Bytes>,
    mut visit: impl FnMut(KeyValue) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    let mut keys = keys.into_iter();
    let mut copies = Copies::default();
    let is_sorted = keys.size_hint().0 >= view.shared.options.keys_to_sort_for;
    loop {
        let part: Vec<&Bytes> = keys.by_ref().take(KEYS_PER_SCAN).collect();
        if part.is_empty() {
            return Ok(());
        }
        let span = KeyRange::Span {
            start: Bytes::clone(part[0]),
            end: after(part[part.len() - 1]),
        };
        let dense = is_dense(view, &span, part.len()).then_some(span);
        let mut scan = dense.as_ref().map(|range| match is_sorted {
            true => Merge::open(view, range, view.revision),
            false => Merge::new(vec![Box::new(stored::newest(&*view.store, range))]),
        });
        for key in part {
            let recent = if is_sorted && scan.is_some() {
                None
            } else {
                view.layers.find(key, view.revision)
            };
            let kv = match (recent, &mut scan) {
                (Some(event), _) => event.live().cloned(),
                (None, Some(scan)) => find(scan, key, &mut copies)?,
                (None, None) => stored::newest_of(&*view.store, key)?.map(|kv| copies.copy_kv(kv)),
            };
            visit(kv.ok_or(Fault::Corrupt("lease refers to a key that does not exist"))?)?;
        }
    }
}

/// Returns `true` if scanning `range` would be faster than doing `keys` point reads.
fn is_dense(view: &ReadView, range: &KeyRange, keys: usize) -> bool {
    let steps_max = STEPS_OF_A_READ * keys as i64;
    let live = || view.shared.key_counts.read().size_around(range).weight();
    steps_max >= view.shared.options.block_keys_max
        && live() + view.shared.garbage_within(range) <= steps_max
}

/// Advances the scan to `key` and returns its key-value pair.
fn find(scan: &mut Merge<'_>, key: &Bytes, copies: &mut Copies) -> Result<Option<KeyValue>, Fault> {
    let found = scan.find(|found| found.as_ref().map_or(true, |found| found.is_of(key)));
    found.map(|found| found?.into_owned_kv(copies)).transpose()
}
