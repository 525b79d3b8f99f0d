//! Counts the keys in a range.
//!
//! We add up the counts of the blocks that lie entirely inside the range, and scan the keys left
//! over at either edge. To get the count at an older revision, we subtract the effect of the events
//! since then.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use model::{Change, KeyRange, Revision};
use parking_lot::RwLock;

use crate::layers::ReadView;
use crate::read::history;
use crate::read::key_counts::{Blocks, KeyCounts, is_full, step};
use crate::read::scan::Merge;
use crate::{DataSize, Fault, price};

/// How much weight a group may split for each unit of weight that it adds. Splitting a block reads
/// twice as much data as the block has gained since its last split.
const SPLIT_PER_ADDED: i64 = 3;

/// Splits the blocks that have grown too large. `view` must show the current state, with `changes`
/// already applied.
///
/// A single write can fill thousands of blocks, and splitting holds up all other writes. Each group
/// therefore splits only the largest blocks and leaves the rest to later groups.
pub(crate) fn split(
    counts: &RwLock<KeyCounts>,
    view: &ReadView,
    changes: &[Change],
) -> Result<(), Fault> {
    if counts.read().full.is_empty() {
        return Ok(());
    }
    let events = changes.iter().flat_map(|change| change.events.iter());
    let added: i64 = events
        .map(|event| DataSize::step(event).weight().max(0))
        .sum();
    let options = &view.shared.options;
    let mut weight_left = options.split_weight_min + SPLIT_PER_ADDED * added;
    let mut full: Vec<_> = counts.read().full.iter().cloned().collect();
    full.sort_by_cached_key(|start| {
        Reverse(counts.read().blocks.get(start).map(|size| size.weight()))
    });
    for start in full {
        if weight_left <= 0 {
            break;
        }
        counts.write().full.remove(&start);
        let (range, size) = {
            let counts = counts.read();
            let Some(range) = counts.range_of(&start) else {
                continue;
            };
            (range, counts.blocks[&start])
        };
        if !is_full(size, options) {
            continue;
        }
        weight_left -= size.weight();
        let keys = size.keys;
        let parts_count = (keys / (options.block_keys_max / 2)).max(1);
        let part_keys = (keys + parts_count - 1) / parts_count;
        let mut parts = vec![(start, DataSize::default())];
        // Use `take` to stop at the last live key. Otherwise, every split would also scan the
        // deleted keys that follow it.
        for found in
            Merge::open(view, &range, view.revision).take(usize::try_from(keys).unwrap_or(0))
        {
            let kv = found?.into_kv()?;
            let size = DataSize::from_kv(&kv);
            match parts.last_mut() {
                Some((_, part))
                    if part.keys < part_keys
                        && part.kib + size.kib <= options.block_kib_max / 2 =>
                {
                    *part = *part + size
                }
                Some(_) | None => parts.push((Bytes::copy_from_slice(&kv.key), size)),
            }
        }
        let mut counts = counts.write();
        counts
            .unflushed
            .extend(parts.iter().map(|(start, _)| start.clone()));
        counts.blocks.extend(parts);
    }
    Ok(())
}

/// Counts the keys in `range` at revision `at`, or returns `None` if that would mean reading far
/// more than `visits_max` keys and events.
///
/// Counting at an older revision may take as many reads as there were keys at that revision.
pub(crate) fn count(
    view: &ReadView,
    range: &KeyRange,
    at: Revision,
    visits_max: usize,
) -> Result<Option<i64>, Fault> {
    let visits_max = i64::try_from(visits_max)
        .unwrap_or(i64::MAX)
        .max(2 * view.shared.options.block_keys_max);
    count_by(view, range, at, visits_max, |edge| {
        read(view, edge, at, visits_max)
    })
}

/// Works like [`count`], but calls `read` to count any range that doesn't contain a whole block.
pub(crate) fn count_by(
    view: &ReadView,
    range: &KeyRange,
    at: Revision,
    visits_max: i64,
    mut read: impl FnMut(&KeyRange) -> Result<Option<i64>, Fault>,
) -> Result<Option<i64>, Fault> {
    let Some((blocks, keys)) = sum_blocks(view, range, at, visits_max)? else {
        return read(range);
    };
    let before = KeyRange::Span {
        start: range.start().clone(),
        end: blocks.start().clone(),
    };
    let after = match blocks {
        KeyRange::Span { end, .. } => read(&range.starting_at(end))?,
        KeyRange::Single(_) | KeyRange::From(_) => Some(0),
    };
    let before = read(&before)?;
    Ok(before
        .zip(after)
        .map(|(before, after)| before + keys + after))
}

/// Returns `true` if the total [weight](DataSize::weight) of `range` is at least `weight`. `view`
/// must show the current state.
///
/// The answer is exact, so it doesn't depend on where the block boundaries fall. Keys are only
/// scanned if the answer hinges on the two blocks at the edges.
pub(crate) fn has_reached(view: &ReadView, range: &KeyRange, weight: u64) -> Result<bool, Fault> {
    let counts = &view.shared.key_counts;
    if price::read(counts.read().size_around(range)) < weight {
        return Ok(false);
    }
    let blocks = counts.read().within(range);
    let mut size = DataSize::default();
    let mut edges = Vec::new();
    if let Some(blocks) = blocks {
        size = blocks.size;
        if let KeyRange::Span { end, .. } = &blocks.range {
            edges.push(range.starting_at(end.clone()));
        }
        edges.push(KeyRange::Span {
            start: range.start().clone(),
            end: blocks.range.start().clone(),
        });
    } else {
        edges.push(range.clone());
    }
    let mut keys = edges
        .iter()
        .flat_map(|edge| Merge::open(view, edge, view.revision));
    while price::read(size) < weight {
        let Some(found) = keys.next() else {
            return Ok(false);
        };
        size = size + DataSize::from_kv(&found?.into_kv()?);
    }
    Ok(true)
}

/// Finds the blocks that lie entirely inside `range`, and returns the range they cover and the
/// number of keys they held at revision `at`.
///
/// Returns `None` if this wouldn't be cheaper than scanning the keys, or if it would mean reading
/// more than `visits_max` events.
fn sum_blocks(
    view: &ReadView,
    range: &KeyRange,
    at: Revision,
    visits_max: i64,
) -> Result<Option<(KeyRange, i64)>, Fault> {
    let blocks = view.shared.key_counts.read().within(range);
    let Some(Blocks {
        range,
        size,
        revision,
    }) = blocks
    else {
        return Ok(None);
    };
    let mut keys = size.keys;
    if revision <= at {
        return Ok(Some((range, keys)));
    }
    let now = ReadView::at(&view.shared, revision);
    if now.compact_revision > at {
        return Ok(None);
    }
    let keys_now = keys;
    let mut events = 0;
    for change in history::changes(&now, at.next()) {
        let change = change?;
        if change.revision > revision {
            break;
        }
        keys -= change
            .events
            .iter()
            .filter(|event| range.contains(&event.kv.key))
            .map(step)
            .sum::<i64>();
        events += change.events.len() as i64;
        let read = change.events.len() as u64;
        view.shared.keys_read.fetch_add(read, Ordering::Relaxed);
        if events > keys_now.min(visits_max) {
            return Ok(None);
        }
    }
    Ok(Some((range, keys)))
}

/// Counts the keys in `range` by scanning them, or returns `None` if their
/// [weight](DataSize::weight) exceeds `weight_max`.
fn read(
    view: &ReadView,
    range: &KeyRange,
    at: Revision,
    weight_max: i64,
) -> Result<Option<i64>, Fault> {
    let mut size = DataSize::default();
    for found in Merge::open(view, range, at) {
        size = size + DataSize::from_kv(&found?.into_kv()?);
        if size.weight() > weight_max {
            return Ok(None);
        }
    }
    Ok(Some(size.keys))
}
