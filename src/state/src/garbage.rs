//! Garbage of the store: deleted keys, and large values that smaller ones have replaced. It slows
//! down scans of its range, or takes space, until a merge of the tables removes it.
//!
//! Flushes record where they leave garbage. So a member can keep scans of such a range away from
//! other requests, and merge the tables in time. The record is an estimate: it affects no response,
//! and members may differ in it.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{KeyRange, KeyValue};

use crate::DataSize;

/// Number of bytes of a deleted key that add 1 to its weight. A scan compares each deleted key with
/// those of the other tables.
const KEY_BYTES_OF_WEIGHT: usize = 64;

/// The weight of the garbage that a key leaves when it changes from `before` to `now`. `now` is
/// `None` after a delete.
pub(crate) fn weight_left_by(before: &KeyValue, now: Option<&KeyValue>) -> i64 {
    let of_deleted_key = (before.key.len() / KEY_BYTES_OF_WEIGHT) as i64;
    let lost = DataSize::from_kv(before).weight()
        - now.map_or(-of_deleted_key, |now| DataSize::from_kv(now).weight());
    lost.max(0)
}

/// The [weight](DataSize::weight) of garbage, by its location.
#[derive(Clone, Debug, Default)]
pub(crate) struct Garbage {
    /// Weights by the last key of some neighbours.
    samples: BTreeMap<Bytes, i64>,
    /// The sum of the samples, and of garbage without a known location.
    total: i64,
}

impl Garbage {
    /// Garbage without a known location.
    pub(crate) const fn anywhere(total: i64) -> Self {
        Self {
            samples: BTreeMap::new(),
            total,
        }
    }

    /// Samples the garbage of one flush: weights by ascending key.
    pub(crate) fn new<'k>(
        weights: impl Iterator<Item = (&'k Bytes, i64)>,
        sample_weight: i64,
    ) -> Self {
        let mut garbage = Self::default();
        let mut open = 0;
        for (key, weight) in weights {
            garbage.total += weight;
            open += weight;
            if open >= sample_weight {
                garbage
                    .samples
                    .insert(Bytes::copy_from_slice(key), std::mem::take(&mut open));
            }
        }
        garbage
    }

    pub(crate) const fn total(&self) -> i64 {
        self.total
    }

    pub(crate) fn within(&self, range: &KeyRange) -> i64 {
        let samples = self.samples.range::<Bytes, _>(range.start()..);
        samples
            .take_while(|(key, _)| range.contains(key))
            .map(|(_, weight)| weight)
            .sum()
    }

    pub(crate) fn add(&mut self, more: Self) {
        self.total += more.total;
        for (key, weight) in more.samples {
            *self.samples.entry(key).or_default() += weight;
        }
    }

    /// Subtracts an earlier copy of this record.
    pub(crate) fn subtract(&mut self, removed: &Self) {
        self.total = (self.total - removed.total).max(0);
        self.samples.retain(|key, weight| {
            *weight -= removed.samples.get(key).copied().unwrap_or_default();
            *weight > 0
        });
    }
}
