//! Tracks the number and size of the live keys in each block of adjacent keys, so that a range can
//! be measured without scanning it.
//!
//! We need this because an etcd response reports the total number of keys in the range, even if the
//! request has a small limit (see `count.rs`).
//!
//! The state machine maintains the blocks. Their boundaries never affect a response, so they're
//! allowed to differ between members. The counts are persisted to avoid scanning every key on each
//! startup.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::{Buf, Bytes};
use model::{Change, Event, EventKind, KeyRange, KeyValue, Revision};

use crate::{DataSize, Fault, Options, format};

/// The smallest possible key.
const FIRST: Bytes = Bytes::from_static(&[0]);

#[derive(Debug)]
pub(crate) struct KeyCounts {
    /// The size of each block, indexed by the lowest key that the block can contain. A block
    /// extends to the start of the next one.
    pub(super) blocks: BTreeMap<Bytes, DataSize>,
    /// The revision at which the counts are valid.
    revision: Revision,
    /// The blocks that are waiting to be split.
    pub(super) full: BTreeSet<Bytes>,
    /// The blocks that have changed and need to be written by the next flush.
    pub(super) unflushed: BTreeSet<Bytes>,
}

/// A contiguous run of blocks.
pub(super) struct Blocks {
    pub(super) range: KeyRange,
    pub(super) size: DataSize,
    pub(super) revision: Revision,
}

impl Default for KeyCounts {
    fn default() -> Self {
        let blocks = BTreeMap::from([(FIRST, DataSize::default())]);
        Self {
            blocks,
            revision: Revision::ZERO,
            full: BTreeSet::new(),
            unflushed: BTreeSet::new(),
        }
    }
}

impl KeyCounts {
    pub(crate) fn load(&mut self, key: &[u8], mut record: &[u8]) -> Result<(), Fault> {
        if record.len() != 16 {
            return Err(Fault::Corrupt("key count"));
        }
        let size = DataSize {
            keys: record.get_i64(),
            kib: record.get_i64(),
        };
        let start = format::decode_key_count_key(key)?;
        self.blocks.insert(start, size);
        Ok(())
    }

    pub(crate) fn total(&self) -> DataSize {
        self.blocks.values().copied().sum()
    }

    /// Marks the loaded counts as valid at `revision`. Also works out which blocks are full, since
    /// they may have been written with different options.
    pub(crate) fn at(self, revision: Revision, options: &Options) -> Self {
        let full = self
            .blocks
            .iter()
            .filter(|(_, size)| is_full(**size, options))
            .map(|(start, _)| start.clone())
            .collect();
        Self {
            revision,
            full,
            ..self
        }
    }

    pub(crate) fn follow(&mut self, change: &Change, options: &Options) {
        let steps = change
            .events
            .iter()
            .map(|event| (&event.kv.key, DataSize::step(event)));
        let mut steps = steps
            .filter(|(_, step)| *step != DataSize::default())
            .peekable();
        while let Some((key, mut sum)) = steps.next() {
            if steps.peek().is_some() {
                // A large range delete touches many consecutive keys in the same block, so update
                // the block once for all of them.
                let block = self.block_of(key);
                while let Some((_, step)) = steps.next_if(|(next, _)| block.contains(next)) {
                    sum = sum + step;
                }
            }
            self.add(key, sum, options);
            self.revision = change.revision;
        }
    }

    fn add(&mut self, key: &[u8], step: DataSize, options: &Options) {
        let until_key = (Bound::Unbounded, Bound::Included(key));
        let block = self.blocks.range_mut::<[u8], _>(until_key).next_back();
        let (start, size) = block.expect("no key is before the first block");
        *size = *size + step;
        let start = start.clone();
        let size = *size;
        if is_full(size, options) {
            self.full.insert(start.clone());
        }
        // Measuring a range visits each of its blocks, so merge small blocks instead of letting
        // deletes leave lots of them behind.
        if step.weight() < 0 && is_small(size, options) {
            let next = self
                .blocks
                .range::<Bytes, _>((Bound::Excluded(&start), Bound::Unbounded))
                .next();
            if let Some(next) = next.map(|(next, _)| next.clone()) {
                self.merge_into_previous(&next, options);
            }
            self.merge_into_previous(&start, options);
        }
        self.unflushed.insert(start);
    }

    /// Merges the block at `start` into the previous block if the block at `start` is empty, or if
    /// the merged block would still be small.
    fn merge_into_previous(&mut self, start: &Bytes, options: &Options) {
        let size = self.blocks[start];
        let Some((previous, sum)) = self.blocks.range_mut::<Bytes, _>(..start).next_back() else {
            return;
        };
        if size.keys == 0 || is_small(*sum + size, options) {
            *sum = *sum + size;
            self.unflushed.extend([previous.clone(), start.clone()]);
            self.blocks.remove(start);
        }
    }

    /// Returns the latest block boundary that's followed by at least `wanted` keys of `range`,
    /// counting only whole blocks. Returns `None` if there isn't one.
    pub(super) fn start_of_last(&self, range: &KeyRange, wanted: i64) -> Option<Bytes> {
        if range.is_empty() {
            return None;
        }
        let mut keys = 0;
        // The last block may extend past the range.
        let mut blocks = self.blocks.range::<[u8], _>(range.bounds()).rev().skip(1);
        let (start, _) = blocks.find(|(_, size)| {
            keys += size.keys;
            keys >= wanted
        })?;
        Some(start.clone())
    }

    #[cfg(test)]
    pub(crate) fn sizes(&self) -> Vec<i64> {
        self.blocks.values().map(|size| size.keys).collect()
    }

    /// Returns the key range of the block that begins at `start`, or `None` if there's no such
    /// block.
    pub(super) fn range_of(&self, start: &Bytes) -> Option<KeyRange> {
        let mut blocks = self.blocks.range::<Bytes, _>(start..);
        let (first, _) = blocks.next().filter(|(first, _)| *first == start)?;
        Some(match blocks.next() {
            Some((end, _)) => KeyRange::Span {
                start: first.clone(),
                end: end.clone(),
            },
            None => KeyRange::From(first.clone()),
        })
    }

    fn block_of(&self, key: &Bytes) -> KeyRange {
        let start = self
            .blocks
            .range::<Bytes, _>(..=key)
            .next_back()
            .map_or(FIRST, |(start, _)| start.clone());
        self.range_of(&start).expect("it is the start of a block")
    }

    /// Returns the blocks that lie entirely inside `range`.
    pub(super) fn within(&self, range: &KeyRange) -> Option<Blocks> {
        let (start, end) = match range {
            KeyRange::Single(_) => return None,
            KeyRange::From(start) => (start, None),
            KeyRange::Span { start, end } => (start, Some(end)),
        };
        if range.is_empty() {
            return None;
        }
        let mut starts = self.blocks.range::<Bytes, _>((
            Bound::Included(start),
            end.map_or(Bound::Unbounded, Bound::Included),
        ));
        let (first, size) = starts.next()?;
        // The last block that starts inside the range may extend past the end of the range.
        let mut last = first;
        let mut sum = DataSize::default();
        let mut open = *size;
        for (start, size) in starts {
            sum = sum + open;
            (last, open) = (start, *size);
        }
        let (range, size) = match end {
            None => (KeyRange::From(first.clone()), sum + open),
            Some(_) if last == first => return None,
            Some(_) => (
                KeyRange::Span {
                    start: first.clone(),
                    end: last.clone(),
                },
                sum,
            ),
        };
        Some(Blocks {
            range,
            size,
            revision: self.revision,
        })
    }

    /// Returns the size of the blocks that lie entirely inside `range`. This leaves out some keys
    /// at either edge.
    pub(crate) fn size_within(&self, range: &KeyRange) -> DataSize {
        self.within(range)
            .map(|blocks| blocks.size)
            .unwrap_or_default()
    }

    /// Returns the size of all the blocks that overlap `range`. This includes some keys beyond
    /// either edge.
    pub(crate) fn size_around(&self, range: &KeyRange) -> DataSize {
        let first = self.blocks.range::<Bytes, _>(..range.start()).next_back();
        let rest = self
            .blocks
            .range::<Bytes, _>(range.start()..)
            .take_while(|(start, _)| range.contains(start));
        first.into_iter().chain(rest).map(|(_, size)| *size).sum()
    }

    /// Drains the records that have changed since the last call, indexed by their stored keys.
    pub(crate) fn take_unflushed(&mut self) -> BTreeMap<Bytes, Option<Bytes>> {
        let starts = std::mem::take(&mut self.unflushed);
        let record = |start: &Bytes| self.blocks.get(start).copied().map(encode);
        starts
            .into_iter()
            .map(|start| (format::key_count_key(&start), record(&start)))
            .collect()
    }
}

/// Returns `true` if a block of this size needs to be split.
pub(super) const fn is_full(size: DataSize, options: &Options) -> bool {
    size.keys > options.block_keys_max || (size.kib > options.block_kib_max && size.keys > 1)
}

/// Returns `true` if a block of this size is at most half full.
const fn is_small(size: DataSize, options: &Options) -> bool {
    size.keys <= options.block_keys_max / 2 && size.kib <= options.block_kib_max / 2
}

fn encode(size: DataSize) -> Bytes {
    [size.keys.to_be_bytes(), size.kib.to_be_bytes()]
        .concat()
        .into()
}

/// Builds the blocks for a new store, filling each one halfway.
#[derive(Debug, Default)]
pub(crate) struct NewBlocks(KeyCounts);

impl NewBlocks {
    /// Counts a key. Keys must be added in ascending order.
    pub(crate) fn add(&mut self, kv: &KeyValue) {
        let blocks = &mut self.0.blocks;
        if let Some(last) = blocks.values_mut().next_back() {
            let size = *last + DataSize::from_kv(kv);
            if is_small(size, &Options::default()) {
                *last = size;
                return;
            }
        }
        // Copy the key, since it may share a buffer with a large value.
        blocks.insert(Bytes::copy_from_slice(&kv.key), DataSize::from_kv(kv));
    }

    pub(crate) fn into_records(self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let blocks = self.0.blocks.into_iter();
        blocks.map(|(start, size)| (format::key_count_key(&start), encode(size)))
    }
}

/// Returns how much an event changes the number of keys.
pub(crate) fn step(event: &Event) -> i64 {
    match event.kind {
        EventKind::Put => i64::from(event.is_create()),
        EventKind::Delete => -1,
    }
}

/// Returns `true` if `change` affects the data size.
pub(crate) fn is_counted(change: &Change) -> bool {
    change
        .events
        .iter()
        .any(|event| DataSize::step(event) != DataSize::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_blocks_start_half_full_and_need_splitting_if_the_limit_is_lowered() {
        let half = Options::default().block_keys_max / 2;
        let mut blocks = NewBlocks::default();
        for number in 0..=2 * half {
            blocks.add(&KeyValue {
                key: format!("{number:05}").into(),
                ..KeyValue::default()
            });
        }
        let mut counts = KeyCounts::default();
        for (key, record) in blocks.into_records() {
            counts.load(&key, &record).unwrap();
        }
        assert_eq!(counts.sizes(), [half, half, 1]);
        assert_eq!(counts.at(Revision::FIRST, &Options::SMALL).full.len(), 2);
    }
}
