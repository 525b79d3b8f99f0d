//! The order of contenders under one prefix, for every recipe in which the oldest key holds.
//!
//! A contender is any key that begins with the prefix, nested names included, because etcd's
//! clients look at that range. The order is by create revision, then by key: two keys created by
//! one transaction share a revision, and one of them must still be first. It depends on the keys
//! alone, so it is equal on all members.
//!
//! Contenders are sorted in blocks of at most [`BLOCK`]. New ones nearly always come last, which
//! fills blocks completely. Two neighbours that together fill at most half a block are merged, so
//! memory stays in proportion to the number of contenders. Finding a position takes O(log n).
//! Counting or weighing the contenders ahead adds one step for each block before it: 400 blocks for
//! 100,000 contenders in order of arrival.
//!
//! The weight of a contender is the number of permits that its value requests, and one by default.

use bytes::Bytes;
use model::{KeyValue, Revision};

use crate::lock::claim_record::weight_of;

/// Maximum number of contenders in a block: few enough that moving them copies only some kilobytes,
/// enough to keep the number of blocks low.
const BLOCK: usize = 256;

/// One key in a queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Contender {
    /// Revision at which it joined: its position, and its fencing token once it holds.
    pub create_revision: Revision,
    /// The key, in memory of its own, not a slice of a larger buffer.
    pub key: Bytes,
    /// Number of permits that it takes: at least one.
    pub weight: u32,
}

impl Contender {
    /// The contender of a key.
    #[must_use]
    pub fn from_kv(kv: &KeyValue) -> Self {
        let key = Bytes::copy_from_slice(&kv.key);
        let weight = weight_of(&kv.value);
        Self {
            create_revision: kv.create_revision,
            key,
            weight,
        }
    }

    fn position(&self) -> (Revision, &[u8]) {
        (self.create_revision, &self.key)
    }
}

/// Contenders under one prefix, the holder first.
#[derive(Clone, Debug, Default)]
pub struct WaitQueue {
    /// Sorted and not empty. The last contender of each block comes before the first of the next,
    /// and two neighbours fill more than half a block.
    blocks: Vec<Vec<Contender>>,
    /// Sum of the weights in each block.
    weights: Vec<u64>,
    len: usize,
}

impl WaitQueue {
    /// The contender that holds.
    #[must_use]
    pub fn head(&self) -> Option<&Contender> {
        self.blocks.first().and_then(|block| block.first())
    }

    /// Number of contenders, the holder included.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no contenders.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// All contenders in order, the holder first.
    pub fn iter(&self) -> impl Iterator<Item = &Contender> {
        self.blocks.iter().flatten()
    }

    /// Takes the queue apart, so that the caller can free it in steps.
    pub fn into_contenders(self) -> impl Iterator<Item = Contender> {
        self.blocks.into_iter().flatten()
    }

    /// Whether a contender has this position.
    #[must_use]
    pub fn contains(&self, create_revision: Revision, key: &[u8]) -> bool {
        let position = (create_revision, key);
        let block = self.blocks.get(self.block_of(position));
        block.is_some_and(|block| {
            block
                .binary_search_by(|other| other.position().cmp(&position))
                .is_ok()
        })
    }

    /// Number of contenders before this position, whether or not it is taken.
    #[must_use]
    pub fn ahead_of(&self, create_revision: Revision, key: &[u8]) -> usize {
        let position = (create_revision, key);
        let index = self.block_of(position);
        let earlier: usize = self.blocks[..index].iter().map(Vec::len).sum();
        earlier
            + self.blocks.get(index).map_or(0, |block| {
                block.partition_point(|other| other.position() < position)
            })
    }

    /// Number of contenders at the front whose weights sum up to at most this weight.
    #[must_use]
    pub fn within(&self, weight: u64) -> usize {
        let mut left = weight;
        let mut count = 0;
        for (block, whole) in self.blocks.iter().zip(&self.weights) {
            if *whole <= left {
                left -= whole;
                count += block.len();
                continue;
            }
            for contender in block {
                let Some(rest) = left.checked_sub(u64::from(contender.weight)) else {
                    return count;
                };
                left = rest;
                count += 1;
            }
        }
        count
    }

    /// Sum of the weights before this position, whether or not it is taken.
    #[must_use]
    pub fn weight_ahead_of(&self, create_revision: Revision, key: &[u8]) -> u64 {
        let position = (create_revision, key);
        let index = self.block_of(position);
        let earlier: u64 = self.weights[..index].iter().sum();
        let block = self.blocks.get(index).map_or(&[][..], Vec::as_slice);
        let before = block.iter().take_while(|other| other.position() < position);
        earlier + before.map(|other| u64::from(other.weight)).sum::<u64>()
    }

    /// The contender with this many others before it.
    #[must_use]
    pub fn nth(&self, mut ahead: usize) -> Option<&Contender> {
        for block in &self.blocks {
            match block.get(ahead) {
                Some(contender) => return Some(contender),
                None => ahead -= block.len(),
            }
        }
        None
    }

    /// Adds the contender of a key. An existing one keeps its position and gets the key's present
    /// weight.
    pub fn join(&mut self, kv: &KeyValue) {
        self.insert(kv.create_revision, &kv.key, weight_of(&kv.value));
    }

    /// Adds a contender. For an existing one it changes the weight, since a rewritten key keeps its
    /// create revision.
    pub fn insert(&mut self, create_revision: Revision, key: &[u8], weight: u32) {
        let position = (create_revision, key);
        let contender = || Contender {
            create_revision,
            key: Bytes::copy_from_slice(key),
            weight,
        };
        let index = self.block_of(position);
        let Some(block) = self.blocks.get_mut(index) else {
            return self.push(contender());
        };
        match block.binary_search_by(|other| other.position().cmp(&position)) {
            Ok(at) => {
                let old = std::mem::replace(&mut block[at].weight, weight);
                self.weights[index] = self.weights[index] - u64::from(old) + u64::from(weight);
            }
            Err(at) => {
                block.insert(at, contender());
                self.weights[index] += u64::from(weight);
                self.len += 1;
                if block.len() > BLOCK {
                    let upper = block.split_off(BLOCK / 2);
                    let weight = weight_of_block(&upper);
                    self.weights[index] -= weight;
                    self.blocks.insert(index + 1, upper);
                    self.weights.insert(index + 1, weight);
                }
            }
        }
    }

    /// Adds a contender that comes after all others.
    fn push(&mut self, contender: Contender) {
        let weight = u64::from(contender.weight);
        match (self.blocks.last_mut(), self.weights.last_mut()) {
            (Some(last), Some(sum)) if last.len() < BLOCK => {
                last.push(contender);
                *sum += weight;
            }
            _ => {
                self.blocks.push(vec![contender]);
                self.weights.push(weight);
            }
        }
        self.len += 1;
    }

    /// Removes a contender, if it exists.
    pub fn remove(&mut self, create_revision: Revision, key: &[u8]) {
        let position = (create_revision, key);
        let index = self.block_of(position);
        let Some(block) = self.blocks.get_mut(index) else {
            return;
        };
        let Ok(at) = block.binary_search_by(|other| other.position().cmp(&position)) else {
            return;
        };
        let gone = block.remove(at);
        self.weights[index] -= u64::from(gone.weight);
        self.len -= 1;
        if block.is_empty() {
            self.blocks.remove(index);
            self.weights.remove(index);
        } else {
            self.merge_with_next(index);
            self.merge_with_next(index.saturating_sub(1));
        }
    }

    /// The first block that ends at or after `position`; past the last one when none does.
    fn block_of(&self, position: (Revision, &[u8])) -> usize {
        self.blocks
            .partition_point(|block| block.last().is_some_and(|last| last.position() < position))
    }

    /// Merges two blocks that together fill at most half of one.
    fn merge_with_next(&mut self, index: usize) {
        if let [block, next, ..] = &mut self.blocks[index..]
            && block.len() + next.len() <= BLOCK / 2
        {
            block.append(next);
            self.blocks.remove(index + 1);
            self.weights[index] += self.weights.remove(index + 1);
        }
    }
}

/// Builds a queue from contenders with different keys, in any order. One sort is faster than a
/// search for each position.
impl From<Vec<Contender>> for WaitQueue {
    fn from(mut contenders: Vec<Contender>) -> Self {
        // A scan returns them by key. So this sort finds their order without comparing long keys,
        // and the next one only checks it.
        contenders.sort_by_key(|contender| contender.create_revision);
        contenders.sort_unstable();
        let mut wait_queue = Self::default();
        for contender in contenders {
            wait_queue.push(contender);
        }
        wait_queue
    }
}

fn weight_of_block(block: &[Contender]) -> u64 {
    block
        .iter()
        .map(|contender| u64::from(contender.weight))
        .sum()
}

#[cfg(test)]
mod tests;
