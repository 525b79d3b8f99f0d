//! Reads pages that are sorted by create or mod revision, such as the pages of a wait queue.
//!
//! A wait queue's first page usually comes from its summary. Otherwise, no index has that order, so
//! the page scans the whole range. If a second page asks for the same range at the same revision,
//! we sort the keys and cache them, and from then on a page only looks up its own keys. We don't
//! sort on the first read because most of these reads come from etcd's lock clients, which never
//! ask for a second page.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use model::{
    FixedBound, KeyRange, RangeRequest, RangeResponse, Rejection, Revision, SortOrder, SortTarget,
};

use crate::read::lookup::STEPS_OF_A_READ;
use crate::read::page_cache::Topic;
use crate::read::range::{
    Keys, KeysAt, ReadBounds, at_least, at_most, cost, detach_from_block, drop_value,
    passes_filters, response_bytes,
};
use crate::{Fault, ReadError};

/// What the cache knows about the order of a range.
enum Order {
    /// One page has scanned the range.
    Scanned,
    Sorted(SortedKeys),
    /// The keys don't fit in the cache.
    TooLarge,
}

/// All the keys in a range, without their values.
#[derive(Default)]
struct SortedKeys {
    /// The keys without the prefix that they share, concatenated.
    suffixes: Vec<u8>,
    /// In the order of the request. Ties are in ascending key order.
    keys: Vec<SortedKey>,
}

struct SortedKey {
    create_revision: Revision,
    mod_revision: Revision,
    suffix: Range<u32>,
}

/// Reads a page of up to `request.limit` keys, or returns `None` if that would cost too much.
pub(super) fn read(
    keys: &KeysAt<'_>,
    request: &RangeRequest,
    bounds: ReadBounds,
) -> Result<Option<RangeResponse>, ReadError> {
    if let Some((page_keys, count)) = first_page_of_wait_queue(keys, request) {
        let page_keys = page_keys.into_iter().map(Some);
        return page(keys, request, bounds, count, page_keys);
    }
    let topic = Topic::Order(request.target, request.order);
    let remember = |order: Order| {
        let bytes = match &order {
            Order::Sorted(sorted) => sorted.bytes(),
            Order::Scanned | Order::TooLarge => 0,
        };
        let order = Arc::new(order);
        keys.cache(topic, &request.range, Arc::clone(&order), bytes);
        order
    };
    let mut order = keys.cached::<Order>(topic, &request.range);
    if matches!(order.as_deref(), Some(Order::Scanned)) {
        if bounds.cost_max < usize::MAX {
            return Ok(None);
        }
        if let Some(_building) = keys.view.shared.page_cache.try_build() {
            let sorted = SortedKeys::read(keys, request)?;
            order = Some(remember(sorted.map_or(Order::TooLarge, Order::Sorted)));
        }
    }
    if let Some(Order::Sorted(sorted)) = order.as_deref() {
        return sorted.page(keys, request, bounds);
    }
    let response = keys.read(request, bounds)?;
    let is_long = |page: &RangeResponse| {
        page.more && usize::try_from(page.count).is_ok_and(|count| keys.is_worth_caching(count))
    };
    if order.is_none() && response.as_ref().is_some_and(is_long) {
        remember(Order::Scanned);
    }
    Ok(response)
}

/// If the request is for the start of a wait queue, and the queue's summary reaches past the page,
/// returns the page's keys, the one after them, and the length of the queue.
fn first_page_of_wait_queue(
    keys: &KeysAt<'_>,
    request: &RangeRequest,
) -> Option<(Vec<Bytes>, usize)> {
    let filters = [
        request.min_create_revision,
        request.max_create_revision,
        request.min_mod_revision,
        request.max_mod_revision,
    ];
    if request.target != SortTarget::Create
        || request.order == SortOrder::Descend
        || filters != [Revision::ZERO; 4]
    {
        return None;
    }
    let limit = usize::try_from(request.limit).ok()?;
    keys.with_front(&request.range, |front| {
        let page_keys = || front.keys().take(limit + 1).cloned().collect();
        (limit < front.keys().len()).then(|| (page_keys(), front.queue_len))
    })
}

/// Builds a page of a range that has `count` keys. `sorted` lists them from the start of the page,
/// with `None` for each one that the request filters out.
fn page(
    keys: &KeysAt<'_>,
    request: &RangeRequest,
    bounds: ReadBounds,
    count: usize,
    sorted: impl Iterator<Item = Option<Bytes>>,
) -> Result<Option<RangeResponse>, ReadError> {
    let mut response = RangeResponse {
        revision: keys.view.revision,
        kvs: Vec::new(),
        more: false,
        count: count as i64,
    };
    let (mut spent, mut bytes) = (0, 0);
    for key in sorted {
        if spent >= bounds.cost_max as u64 {
            return Ok(None);
        }
        spent += 1;
        let Some(key) = key else { continue };
        if response.kvs.len() as i64 == request.limit {
            response.more = true;
            break;
        }
        let kv = keys.get(&key)?;
        let mut kv = kv.ok_or(Fault::Corrupt("a listed key is missing at its revision"))?;
        spent += STEPS_OF_A_READ.unsigned_abs() + cost(&kv);
        if request.keys_only {
            drop_value(&mut kv);
        } else {
            detach_from_block(&mut kv);
        }
        bytes += response_bytes(&kv);
        if bytes > bounds.bytes_max {
            return Err(Rejection::TooLarge(FixedBound::ResponseSize).into());
        }
        response.kvs.push(kv);
    }
    Ok(Some(response))
}

impl SortedKeys {
    /// Scans and sorts the request's range. Returns `None` if the result is too large to cache.
    fn read(keys: &KeysAt<'_>, request: &RangeRequest) -> Result<Option<Self>, Fault> {
        let bytes_max = keys.view.shared.page_cache.value_bytes_max();
        let skipped = shared_prefix(&request.range).len();
        let mut sorted = Self::default();
        let mut start = 0;
        for found in keys.scan(&request.range) {
            let kv = found?.into_kv()?;
            sorted.suffixes.extend_from_slice(&kv.key[skipped..]);
            let Ok(end) = u32::try_from(sorted.suffixes.len()) else {
                return Ok(None);
            };
            sorted.keys.push(SortedKey {
                create_revision: kv.create_revision,
                mod_revision: kv.mod_revision,
                suffix: start..end,
            });
            start = end;
            if sorted.bytes() > bytes_max {
                return Ok(None);
            }
        }
        sorted.suffixes.shrink_to_fit();
        sorted.keys.shrink_to_fit();
        match request.order {
            SortOrder::None | SortOrder::Ascend => sorted.keys.sort_by_key(|key| key.rank(request)),
            SortOrder::Descend => sorted.keys.sort_by_key(|key| Reverse(key.rank(request))),
        }
        Ok(Some(sorted))
    }

    const fn bytes(&self) -> usize {
        self.suffixes.len() + self.keys.len() * size_of::<SortedKey>()
    }

    fn page(
        &self,
        keys: &KeysAt<'_>,
        request: &RangeRequest,
        bounds: ReadBounds,
    ) -> Result<Option<RangeResponse>, ReadError> {
        let prefix = shared_prefix(&request.range);
        let sorted = self.within_filter(request).iter().map(|key| {
            let suffix = &self.suffixes[key.suffix.start as usize..key.suffix.end as usize];
            passes_filters(request, key.create_revision, key.mod_revision)
                .then(|| Bytes::from([prefix, suffix].concat()))
        });
        page(keys, request, bounds, self.keys.len(), sorted)
    }

    /// Returns the keys that pass the request's filters on the revision that they're sorted by.
    fn within_filter(&self, request: &RangeRequest) -> &[SortedKey] {
        let (min, max) = if request.target == SortTarget::Create {
            (request.min_create_revision, request.max_create_revision)
        } else {
            (request.min_mod_revision, request.max_mod_revision)
        };
        let is_within = |key: &SortedKey| {
            let rank = key.rank(request);
            at_least(min, rank) && at_most(max, rank)
        };
        let start = self.keys.partition_point(|key| match request.order {
            SortOrder::None | SortOrder::Ascend => !at_least(min, key.rank(request)),
            SortOrder::Descend => !at_most(max, key.rank(request)),
        });
        let rest = &self.keys[start..];
        &rest[..rest.partition_point(is_within)]
    }
}

impl SortedKey {
    fn rank(&self, request: &RangeRequest) -> Revision {
        if request.target == SortTarget::Create {
            self.create_revision
        } else {
            self.mod_revision
        }
    }
}

/// Returns a prefix that every key in `range` starts with.
fn shared_prefix(range: &KeyRange) -> &[u8] {
    let KeyRange::Span { start, end } = range else {
        return &[];
    };
    let shared = start.iter().zip(&end[..]).take_while(|(a, b)| a == b);
    &start[..shared.count()]
}
