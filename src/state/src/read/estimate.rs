//! Estimates how much memory a range read will need, using the block counts instead of a scan.
//!
//! The counts only describe the current keys and their average size, so the estimate can be too
//! low. The read therefore still has to enforce its own limit.

use model::{RangeRequest, SortTarget};

use crate::{DataSize, price};

/// The key length we assume when the response omits values.
const KEY_BYTES: usize = 256;

/// An allowance for the two partially covered blocks at the edges of the range.
const EDGES_BYTES: usize = 3 * 1024 * 1024;

/// A result up to this size shouldn't have to queue for memory behind large reads.
const SMALL_BYTES: usize = 1024 * 1024;

/// Estimates how many bytes the read will retain. `within` is the size of the data in the blocks
/// that lie entirely inside the range.
pub(crate) fn range_bytes(request: &RangeRequest, within: DataSize) -> usize {
    let [keys, kib, limit] =
        [within.keys, within.kib, request.limit].map(|n| usize::try_from(n).unwrap_or(0));
    if request.count_only || keys == 0 {
        return 0;
    }
    let (least_data_bytes, data_bytes) = if request.keys_only && request.target != SortTarget::Value
    {
        (0, KEY_BYTES)
    } else {
        // The block counts round each key's size down to a whole number of KiB.
        let rounded = kib.saturating_mul(1024) / keys;
        (rounded, rounded.saturating_add(1024))
    };
    let key_bytes = data_bytes.saturating_add(price::RESPONSE_KEY_BYTES);
    let all = key_bytes.saturating_mul(keys).saturating_add(EDGES_BYTES);
    // Leave a margin, since the keys on this page may be larger than average. A sorted page also
    // holds extra keys between sorts.
    let margin = if request.stops_at_limit() {
        limit / 4 + 1
    } else {
        limit + 2
    };
    let (kept, estimate) = match limit {
        0 => (keys, all),
        _ => (
            keys.min(limit),
            all.min(key_bytes.saturating_mul(limit.saturating_add(margin))),
        ),
    };
    // The margins would inflate a few hundred tiny keys to megabytes, so if the result might be
    // small, we assume that it is. Guessing wrong only costs a short scan.
    let least = kept.saturating_mul(least_data_bytes.saturating_add(price::RESPONSE_KEY_BYTES));
    if least <= SMALL_BYTES && estimate > EDGES_BYTES {
        least
    } else {
        estimate
    }
}

#[cfg(test)]
mod tests {
    use model::{KeyRange, SortOrder};

    use super::*;

    #[test]
    fn estimate_scales_with_data_retained_by_request() {
        let megabytes = |kib, change: fn(&mut RangeRequest)| {
            let mut request = RangeRequest::new(KeyRange::prefix("k".into()));
            change(&mut request);
            range_bytes(&request, DataSize { keys: 10_000, kib }) / 1_000_000
        };
        assert_eq!(megabytes(0, |_| ()), 14, "small values count");
        assert_eq!(megabytes(290_000, |_| ()), 311);
        assert_eq!(megabytes(290_000, |it| it.limit = i64::MAX), 311);
        assert_eq!(megabytes(290_000, |it| it.limit = 100), 3);
        assert_eq!(megabytes(290_000, |it| it.keys_only = true), 6);
        assert_eq!(megabytes(290_000, |it| it.count_only = true), 0);
        let last = |it: &mut RangeRequest| (it.limit, it.order) = (100, SortOrder::Descend);
        assert_eq!(megabytes(290_000, last), 6);
    }
}
