//! Remembers how many keys are left in the ranges that clients are paging through.
//!
//! Every page reports the number of keys in the rest of its range. At an old revision, counting
//! them can mean scanning them all, which would make a whole listing take quadratic time. The keys
//! at a given revision never change, though, so each page can work out its count from the last.
//!
//! Only readers may use these counts. They differ between members, so they must not affect what it
//! costs to apply an entry.

use std::collections::VecDeque;

use bytes::Bytes;
use model::{KeyRange, Revision};
use parking_lot::Mutex;

/// How many pages we remember. If a listing's last page is pushed out, its next one has to count.
const PAGES_MAX: usize = 64;

/// The most recent pages that were read at an old revision.
#[derive(Default)]
pub(crate) struct PageCounts(Mutex<VecDeque<PageCount>>);

struct PageCount {
    revision: Revision,
    last_key: Bytes,
    /// The end of the range, in etcd's encoding.
    range_end: Bytes,
    /// The number of keys in the range after `last_key`.
    remaining: i64,
}

impl PageCounts {
    /// Returns the number of keys in `range` at revision `at`, if the range continues from a recent
    /// page.
    pub(crate) fn get(&self, range: &KeyRange, at: Revision) -> Option<i64> {
        let (start, range_end) = (range.start(), range.range_end());
        let pages = self.0.lock();
        let mut same_listing = pages
            .iter()
            .rev()
            .filter(|page| page.revision == at && page.range_end == range_end);
        // Most clients continue right after the last key, but some ask for that key again.
        same_listing.find_map(|page| {
            if *start == page.last_key {
                Some(page.remaining + 1)
            } else {
                (start.strip_suffix(b"\0") == Some(&page.last_key[..])).then_some(page.remaining)
            }
        })
    }

    /// Records that `range` has `remaining` keys after `last_key` at revision `at`.
    pub(crate) fn record(&self, range: &KeyRange, at: Revision, last_key: &[u8], remaining: i64) {
        // We copy the keys because they may share a buffer with a storage block or a request.
        let page = PageCount {
            revision: at,
            last_key: Bytes::copy_from_slice(last_key),
            range_end: Bytes::copy_from_slice(&range.range_end()),
            remaining,
        };
        let mut pages = self.0.lock();
        if pages.len() == PAGES_MAX {
            pages.pop_front();
        }
        pages.push_back(page);
    }
}
