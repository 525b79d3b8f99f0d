//! Builds the responses to range requests.
//!
//! We count, filter, sort, and truncate in the same order as etcd does (see
//! `server/etcdserver/txn/range.go`). The count covers the whole range regardless of the limit, but
//! the keys past the limit are counted without being read.

use std::any::Any;
use std::cmp::Ordering;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use model::{
    FixedBound, KeyRange, KeyValue, RangeRequest, RangeResponse, Rejection, Revision, SortOrder,
    SortTarget,
};

use crate::apply::wait_queue_summaries::Front;
use crate::layers::ReadView;
use crate::read::count;
use crate::read::page_cache::{CacheKey, Topic};
use crate::read::scan::Merge;
use crate::stored::Candidate;
use crate::{DataSize, Fault, ReadError, price};

/// How many keys a sorted range read buffers between sorts, unless the request's limit is higher.
///
/// Buffered keys count toward the response size, which makes this constant and `SORT_BYTES` part of
/// the log format.
const SORT_KEYS: usize = 1024;

/// How many bytes of keys and values we buffer between sorts when a sorted range read has a limit.
const SORT_BYTES: usize = 16 * 1024 * 1024;

/// Values up to this size count as small, meaning that they might take up only a fraction of their
/// storage block.
const SMALL_VALUE_BYTES: usize = 8 * 1024;

/// Where a read of the first keys in a range stopped.
#[derive(Clone, Copy, Debug)]
pub struct PageEnd<'a> {
    /// The whole range, including the page.
    pub range: &'a KeyRange,
    /// The last key on the page.
    pub last_key: &'a [u8],
    /// The number of keys in the range up to and including `last_key`.
    pub keys: i64,
}

impl PageEnd<'_> {
    fn rest(self) -> KeyRange {
        self.range.starting_at(after(self.last_key))
    }
}

/// The key space at a single revision.
pub(crate) trait Keys {
    fn get(&self, key: &Bytes) -> Result<Option<KeyValue>, Fault>;

    /// Scans `range` in ascending key order.
    fn scan<'s>(&'s self, range: &KeyRange) -> Merge<'s>;

    /// Counts the keys in `range`, or returns `None` if that would mean reading far more than
    /// `visits_max` keys and events.
    fn count(&self, range: &KeyRange, visits_max: usize) -> Result<Option<i64>, Fault>;

    /// Works like [`Self::count`], but only counts the keys after `page`.
    fn count_after(&self, page: PageEnd<'_>, visits_max: usize) -> Result<Option<i64>, Fault> {
        self.count(&page.rest(), visits_max)
    }
}

pub(crate) struct KeysAt<'a> {
    pub(crate) view: &'a ReadView,
    pub(crate) at: Revision,
}

impl KeysAt<'_> {
    /// Builds the response to `request` by scanning its range in key order.
    pub(super) fn read(
        &self,
        request: &RangeRequest,
        bounds: ReadBounds,
    ) -> Result<Option<RangeResponse>, ReadError> {
        let read = read(self, request, self.view.revision, bounds)?;
        Ok(read.map(|read| read.response))
    }

    pub(super) fn cached<T: Any + Send + Sync>(
        &self,
        topic: Topic,
        range: &KeyRange,
    ) -> Option<Arc<T>> {
        let at = self.at;
        self.view
            .shared
            .page_cache
            .get(CacheKey { topic, range, at })
    }

    pub(super) fn cache<T: Any + Send + Sync>(
        &self,
        topic: Topic,
        range: &KeyRange,
        value: Arc<T>,
        bytes: usize,
    ) {
        let at = self.at;
        let key = CacheKey { topic, range, at };
        self.view.shared.page_cache.insert(key, value, bytes);
    }

    /// Returns `false` for a range that's no longer than the block that any page may have to count.
    pub(super) fn is_worth_caching(&self, keys: usize) -> bool {
        keys as i64 > self.view.shared.options.block_keys_max
    }

    /// Counts the keys that are left in `range` after a page that covered `on_page` of them.
    ///
    /// At an old revision, counting can mean scanning the keys, so each page works out its count
    /// from the previous one. `rest` is what's left of the range, first without the page's last key
    /// and then with it, because some clients ask for that key again.
    pub(super) fn count_rest(
        &self,
        range: &KeyRange,
        on_page: i64,
        rest: &[KeyRange; 2],
        visits_max: usize,
    ) -> Result<Option<i64>, Fault> {
        if self.at == self.view.revision {
            return self.count(&rest[0], visits_max);
        }
        let remaining = match self.cached::<i64>(Topic::Count, range) {
            Some(count) => Some(*count - on_page),
            None => self.count(&rest[0], visits_max)?,
        };
        if let Some(remaining) = remaining {
            self.cache(Topic::Count, &rest[0], Arc::new(remaining), 0);
            self.cache(Topic::Count, &rest[1], Arc::new(remaining + 1), 0);
        }
        Ok(remaining)
    }

    /// If `range` is a wait queue and its summary is valid, calls `read` with the queue's front.
    pub(super) fn with_front<T>(
        &self,
        range: &KeyRange,
        read: impl FnOnce(&Front) -> Option<T>,
    ) -> Option<T> {
        let prefix = range.start();
        let summaries = &self.view.shared.wait_queue_summaries;
        let found = summaries.with_front(prefix, self.at, read)?;
        (*range == KeyRange::prefix(prefix.clone())).then_some(found)
    }
}

impl Keys for KeysAt<'_> {
    fn get(&self, key: &Bytes) -> Result<Option<KeyValue>, Fault> {
        self.view.get(key, self.at)
    }

    fn scan<'s>(&'s self, range: &KeyRange) -> Merge<'s> {
        let all = |front: &Front| {
            let keys = front.keys().cloned();
            front.is_whole().then(|| Vec::from_iter(keys))
        };
        let Some(mut keys) = self.with_front(range, all) else {
            return Merge::open(self.view, range, self.at);
        };
        keys.sort_unstable();
        let kvs = keys
            .into_iter()
            .filter_map(|key| self.get(&key).transpose());
        Merge::new(vec![Box::new(kvs.map(|kv| kv.map(Candidate::whole)))])
    }

    fn count(&self, range: &KeyRange, visits_max: usize) -> Result<Option<i64>, Fault> {
        match self.with_front(range, |front| front.is_whole().then_some(front.queue_len)) {
            Some(keys) => Ok(Some(keys as i64)),
            None => count::count(self.view, range, self.at, visits_max),
        }
    }

    fn count_after(&self, page: PageEnd<'_>, visits_max: usize) -> Result<Option<i64>, Fault> {
        let with_last_key = page
            .range
            .starting_at(Bytes::copy_from_slice(page.last_key));
        let rest = [page.rest(), with_last_key];
        self.count_rest(page.range, page.keys, &rest, visits_max)
    }
}

pub(crate) struct CostedResponse {
    pub(crate) response: RangeResponse,
    /// The cost of reading, sorting, and counting the keys.
    pub(crate) cost: u64,
}

pub(crate) fn cost(kv: &KeyValue) -> u64 {
    price::read(DataSize::from_kv(kv))
}

#[derive(Clone, Copy)]
pub(crate) struct ReadBounds {
    /// The maximum [cost] of reading the keys. A read that exceeds it returns `None` instead of a
    /// response.
    pub(crate) cost_max: usize,
    /// The maximum memory for the response, in bytes. A request that needs more is rejected.
    pub(crate) bytes_max: usize,
    /// How many bytes we accumulate between sorts when a sorted range read has a limit.
    pub(crate) sort_bytes: usize,
}

impl ReadBounds {
    /// Returns the bounds for a read that may retain up to `bytes_max` bytes. With less memory, we
    /// sort more often so that a small page of a large sorted range still fits.
    pub(crate) fn up_to(bytes_max: usize) -> Self {
        Self {
            cost_max: usize::MAX,
            bytes_max,
            sort_bytes: SORT_BYTES.min(bytes_max / 4),
        }
    }
}

/// Builds the response to `request`, with `revision` in its header. Returns `None` if reading the
/// keys would cost too much.
pub(crate) fn read(
    keys: &impl Keys,
    request: &RangeRequest,
    revision: Revision,
    bounds: ReadBounds,
) -> Result<Option<CostedResponse>, ReadError> {
    if request.count_only {
        let count = match &request.range {
            KeyRange::Single(key) => Some(i64::from(keys.get(key)?.is_some())),
            range => keys.count(range, bounds.cost_max)?,
        };
        let Some(count) = count else { return Ok(None) };
        let response = RangeResponse {
            revision,
            kvs: Vec::new(),
            more: false,
            count,
        };
        return Ok(Some(CostedResponse {
            response,
            cost: cost_of_count(count),
        }));
    }
    let limit = usize::try_from(request.limit)
        .ok()
        .filter(|limit| *limit > 0);
    let Some(Found {
        mut kvs,
        keys_read,
        keys_behind,
        cost,
    }) = find(keys, request, limit, bounds)?
    else {
        return Ok(None);
    };
    sort(&mut kvs, request);
    let more = limit.is_some_and(|limit| kvs.len() > limit);
    kvs.truncate(limit.unwrap_or(usize::MAX));
    if request.keys_only {
        let with_values = kvs.iter_mut().filter(|kv| !kv.value.is_empty());
        with_values.for_each(drop_value);
    }
    let count = i64::try_from(keys_read).unwrap_or(i64::MAX) + keys_behind;
    Ok(Some(CostedResponse {
        response: RangeResponse {
            revision,
            kvs,
            more,
            count,
        },
        cost: cost + cost_of_count(keys_behind),
    }))
}

const fn cost_of_count(unread: i64) -> u64 {
    if unread > 0 { price::COUNT } else { 0 }
}

#[derive(Default)]
struct Found {
    kvs: Vec<KeyValue>,
    keys_read: usize,
    /// The number of keys left in the range after the ones we read.
    keys_behind: i64,
    /// The cost of reading and sorting the keys.
    cost: u64,
}

/// Reads only as many keys as the response needs, staying within the given bounds.
fn find(
    keys: &impl Keys,
    request: &RangeRequest,
    limit: Option<usize>,
    ReadBounds {
        cost_max,
        bytes_max,
        sort_bytes,
    }: ReadBounds,
) -> Result<Option<Found>, ReadError> {
    let mut found = Found::default();
    if let KeyRange::Single(key) = &request.range {
        let kv = keys.get(key)?;
        found.keys_read = usize::from(kv.is_some());
        found.cost = kv.as_ref().map_or(0, cost);
        found
            .kvs
            .extend(kv.filter(|kv| passes_filters(request, kv.create_revision, kv.mod_revision)));
        return Ok(Some(found));
    }
    // Read one key past the limit to find out whether there are more. A sorted range can't be
    // truncated until it has been sorted.
    let wanted = limit
        .filter(|_| request.stops_at_limit())
        .map_or(usize::MAX, |limit| limit.saturating_add(1));
    let mut has_gaps = false;
    // The value of `keys_read` when we last kept a key.
    let mut read_until_kept = 0;
    let mut kept_bytes = 0;
    let mut unsorted_bytes = 0;
    for next in keys.scan(&request.range) {
        if found.cost >= cost_max as u64 {
            return Ok(None);
        }
        let mut kv = next?.into_kv()?;
        found.keys_read += 1;
        found.cost += cost(&kv);
        if !passes_filters(request, kv.create_revision, kv.mod_revision) {
            has_gaps = true;
            continue;
        }
        if request.needs_sorting() {
            found.cost += cost(&kv);
        }
        if request.keys_only && request.target != SortTarget::Value {
            drop_value(&mut kv);
        } else if has_gaps {
            detach_from_block(&mut kv);
        }
        let is_last = found.kvs.len() + 1 == wanted;
        if is_last && let Some(last_on_page) = found.kvs.last() {
            let page = PageEnd {
                range: &request.range,
                last_key: &last_on_page.key,
                keys: read_until_kept,
            };
            let Some(remaining) = keys.count_after(page, cost_max)? else {
                return Ok(None);
            };
            found.keys_behind = page.keys + remaining - found.keys_read as i64;
        }
        read_until_kept = found.keys_read as i64;
        kept_bytes += response_bytes(&kv);
        unsorted_bytes += response_bytes(&kv);
        if kept_bytes > bytes_max {
            return Err(Rejection::TooLarge(FixedBound::ResponseSize).into());
        }
        found.kvs.push(kv);
        if is_last {
            break;
        }
        // For a sorted range, discard the keys that can no longer make it into the response.
        if let Some(limit) = limit
            && (found.kvs.len() / 2 > limit.max(SORT_KEYS)
                || (unsorted_bytes > sort_bytes && found.kvs.len() > limit + 1))
        {
            sort(&mut found.kvs, request);
            found.kvs.truncate(limit + 1);
            found.kvs.iter_mut().for_each(detach_from_block);
            (kept_bytes, unsorted_bytes) = (found.kvs.iter().map(response_bytes).sum(), 0);
        }
    }
    Ok(Some(found))
}

/// Drops the value and copies the key, since the key may share the value's buffer.
pub(super) fn drop_value(kv: &mut KeyValue) {
    kv.key = Bytes::copy_from_slice(&kv.key);
    kv.value = Bytes::new();
}

/// Copies a small key-value pair that we're keeping without its neighbors. Otherwise, the pair
/// would pin the entire storage block, and that memory doesn't count toward the response size.
pub(super) fn detach_from_block(kv: &mut KeyValue) {
    if kv.value.len() <= SMALL_VALUE_BYTES {
        kv.key = Bytes::copy_from_slice(&kv.key);
        kv.value = Bytes::copy_from_slice(&kv.value);
    }
}

pub(crate) const fn response_bytes(kv: &KeyValue) -> usize {
    price::RESPONSE_KEY_BYTES + kv.key.len() + kv.value.len()
}

/// Returns the smallest key that's greater than `key`.
pub(crate) fn after(key: &[u8]) -> Bytes {
    let mut next = BytesMut::with_capacity(key.len() + 1);
    next.put_slice(key);
    next.put_u8(0);
    next.freeze()
}

pub(super) fn passes_filters(
    request: &RangeRequest,
    created: Revision,
    modified: Revision,
) -> bool {
    at_least(request.min_mod_revision, modified)
        && at_most(request.max_mod_revision, modified)
        && at_least(request.min_create_revision, created)
        && at_most(request.max_create_revision, created)
}

pub(super) fn at_least(bound: Revision, revision: Revision) -> bool {
    bound == Revision::ZERO || revision >= bound
}

pub(super) fn at_most(bound: Revision, revision: Revision) -> bool {
    bound == Revision::ZERO || revision <= bound
}

/// Sorts `kvs`, which must be in key order to begin with. The sort is stable, so the result is
/// deterministic even where etcd leaves the order unspecified.
fn sort(kvs: &mut [KeyValue], request: &RangeRequest) {
    if !request.needs_sorting() {
        return;
    }
    let by = match request.target {
        SortTarget::Key => |a: &KeyValue, b: &KeyValue| a.key.cmp(&b.key),
        SortTarget::Version => |a: &KeyValue, b: &KeyValue| a.version.cmp(&b.version),
        SortTarget::Create => {
            |a: &KeyValue, b: &KeyValue| a.create_revision.cmp(&b.create_revision)
        }
        SortTarget::Mod => |a: &KeyValue, b: &KeyValue| a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => |a: &KeyValue, b: &KeyValue| -> Ordering { a.value.cmp(&b.value) },
    };
    match request.order {
        SortOrder::None | SortOrder::Ascend => kvs.sort_by(by),
        SortOrder::Descend => kvs.sort_by(|a, b| by(b, a)),
    }
}
