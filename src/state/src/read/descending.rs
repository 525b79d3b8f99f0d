//! Reads the last keys of a range, for a page in descending key order.
//!
//! The layers can only be scanned forward, so we use the block counts to pick a start key near the
//! end of the range, and move it back if that doesn't fill the page. The start key only affects the
//! cost of the read, never its result.

use std::sync::Arc;

use bytes::Bytes;
use model::{KeyRange, RangeRequest, RangeResponse};

use crate::read::page_cache::Topic;
use crate::read::range::{Keys, KeysAt, ReadBounds, after};
use crate::{Fault, ReadError};

/// The factor by which we extend a scan that didn't fill the page.
const GROWTH: i64 = 4;

/// Keys that are one full block apart at an old revision, in ascending order. They stand in for the
/// block counts once many of that revision's keys have been deleted.
struct Splits(Vec<Bytes>);

/// Reads a page of up to `request.limit` keys, or returns `None` if that would cost too much.
pub(super) fn read(
    keys: &KeysAt<'_>,
    request: &RangeRequest,
    bounds: ReadBounds,
) -> Result<Option<RangeResponse>, ReadError> {
    let range = &request.range;
    let block_keys = keys.view.shared.options.block_keys_max;
    let mut wanted = request.limit.saturating_add(1);
    loop {
        let tail = RangeRequest {
            range: range.starting_at(start_of_last(keys, range, wanted)),
            ..request.clone()
        };
        let Some(response) = keys.read(&tail, bounds)? else {
            return Ok(None);
        };
        let is_far_too_long = response.count / GROWTH > wanted.saturating_add(block_keys);
        if is_far_too_long && response.more && keys.at < keys.view.revision {
            split(keys, &tail.range, range)?;
        }
        if response.more {
            return Ok(with_count(keys, request, response, bounds)?);
        }
        if tail.range == *range {
            return Ok(Some(response));
        }
        wanted = wanted.saturating_mul(GROWTH);
    }
}

/// Returns a start key that should leave at least `wanted` keys before the end of `range`.
fn start_of_last(keys: &KeysAt<'_>, range: &KeyRange, wanted: i64) -> Bytes {
    let shared = &keys.view.shared;
    let by_blocks = shared.key_counts.read().start_of_last(range, wanted);
    let listing = KeyRange::From(range.start().clone());
    let splits = keys.cached::<Splits>(Topic::Splits, &listing);
    let by_splits = splits.and_then(|splits| {
        let within = splits.0.partition_point(|key| range.contains(key));
        let skipped = usize::try_from(wanted / shared.options.block_keys_max).ok()?;
        splits.0.get(within.checked_sub(skipped + 2)?).cloned()
    });
    let start = by_blocks.max(by_splits);
    start.unwrap_or_else(|| range.start().clone())
}

/// Caches the splits of `tail` for the later pages of `range`, which all share its start key.
fn split(keys: &KeysAt<'_>, tail: &KeyRange, range: &KeyRange) -> Result<(), Fault> {
    let shared = &keys.view.shared;
    let Some(_building) = shared.page_cache.try_build() else {
        return Ok(());
    };
    let (mut splits, mut bytes) = (Vec::new(), 0);
    for (number, found) in (0..).zip(keys.scan(tail)) {
        let found = found?;
        if number % shared.options.block_keys_max == 0 {
            let key = found.into_key();
            bytes += size_of::<Bytes>() + key.len();
            splits.push(key);
        }
        if bytes > shared.page_cache.value_bytes_max() {
            return Ok(());
        }
    }
    let listing = KeyRange::From(range.start().clone());
    keys.cache(Topic::Splits, &listing, Arc::new(Splits(splits)), bytes);
    Ok(())
}

/// Extends the count of a full page to the whole range.
fn with_count(
    keys: &KeysAt<'_>,
    request: &RangeRequest,
    response: RangeResponse,
    bounds: ReadBounds,
) -> Result<Option<RangeResponse>, Fault> {
    let range = &request.range;
    let last_key = &response.kvs.last().expect("a full page has keys").key;
    let on_page = if request.has_filters() {
        keys.count(&range.starting_at(last_key.clone()), bounds.cost_max)?
    } else {
        Some(request.limit)
    };
    let Some(on_page) = on_page else {
        return Ok(None);
    };
    let rest = [last_key.clone(), after(last_key)].map(|end| KeyRange::Span {
        start: range.start().clone(),
        end,
    });
    let remaining = keys.count_rest(range, on_page, &rest, bounds.cost_max)?;
    Ok(remaining.map(|remaining| RangeResponse {
        count: on_page + remaining,
        ..response
    }))
}
