//! Validates requests without looking at any state, in the same order as etcd does. A member runs
//! these checks before proposing a request.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::{
    DeleteRequest, KeyRange, Op, PutRequest, RangeRequest, Rejection, Revision, SortOrder,
    SortTarget, TxnRequest,
};

/// The maximum length of a key in bytes, with zero bytes counting twice.
///
/// The storage engine's own limit is 65,535 bytes, including its prefix, escapes, and suffix.
pub const KEY_BYTES_MAX: usize = 65_000;

/// The maximum number of multi-key ranges in a transaction, including those in comparisons,
/// deletes, and both branches.
pub const WIDE_RANGES_MAX: usize = 1_000;

/// The request limits that an operator can configure.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The maximum number of comparisons in a transaction. The same limit applies to the number of
    /// operations in each branch.
    pub txn_ops_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { txn_ops_max: 128 }
    }
}

/// Returns the size of `key` when it's stored. Zero bytes count twice because they're escaped in
/// the history.
#[must_use]
pub fn stored_key_bytes(key: &[u8]) -> usize {
    key.len() + key.iter().filter(|byte| **byte == 0).count()
}

fn check_key(key: &Bytes) -> Result<(), Rejection> {
    if key.is_empty() {
        return Err(Rejection::EmptyKey);
    }
    if stored_key_bytes(key) > KEY_BYTES_MAX {
        Err(Rejection::RequestTooLarge)
    } else {
        Ok(())
    }
}

/// Checks only that the range's start isn't empty. A range's bounds are allowed to be longer than
/// the maximum key length.
fn check_range(range: &KeyRange) -> Result<(), Rejection> {
    if range.start().is_empty() {
        Err(Rejection::EmptyKey)
    } else {
        Ok(())
    }
}

impl RangeRequest {
    /// Performs the checks that don't depend on any state.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::EmptyKey`] if the request has no key, and the caller must reject it.
    pub fn check(&self) -> Result<(), Rejection> {
        check_range(&self.range)
    }

    /// Returns `true` if any of the revision filters is set.
    #[must_use]
    pub fn has_filters(&self) -> bool {
        let bounds = [
            self.min_mod_revision,
            self.max_mod_revision,
            self.min_create_revision,
            self.max_create_revision,
        ];
        bounds.iter().any(|bound| *bound != Revision::ZERO)
    }

    /// Returns `true` if the results must be sorted, which is the case for any order other than
    /// ascending by key.
    #[must_use]
    pub fn needs_sorting(&self) -> bool {
        self.target != SortTarget::Key || self.order == SortOrder::Descend
    }

    /// Returns `true` if a read can stop as soon as it has found enough keys to reach the limit.
    ///
    /// Like etcd, we apply the limit before sorting if the request has a sort target but neither a
    /// sort order nor a filter.
    #[must_use]
    pub fn stops_at_limit(&self) -> bool {
        !self.needs_sorting() || (self.order == SortOrder::None && !self.has_filters())
    }
}

impl PutRequest {
    /// Performs the checks that don't depend on any state.
    ///
    /// # Errors
    ///
    /// Fails if the key is empty or too long, or if a value or lease is given even though the
    /// corresponding ignore flag is set.
    pub fn check(&self) -> Result<(), Rejection> {
        check_key(&self.key)?;
        if self.ignore_value && !self.value.is_empty() {
            return Err(Rejection::ValueProvided);
        }
        if self.ignore_lease && self.lease.is_some() {
            return Err(Rejection::LeaseProvided);
        }
        Ok(())
    }
}

impl DeleteRequest {
    /// Performs the checks that don't depend on any state.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::EmptyKey`] if the request has no key, and the caller must reject it.
    pub fn check(&self) -> Result<(), Rejection> {
        check_range(&self.range)
    }
}

impl TxnRequest {
    /// Performs the checks that don't depend on any state. This validates the transaction's size
    /// and each of its comparisons and operations, and makes sure that no branch can write a key
    /// twice.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::TooManyOps`], [`Rejection::DuplicateKey`], or the error from an invalid
    /// comparison or operation.
    pub fn check(&self, limits: Limits) -> Result<(), Rejection> {
        self.check_sizes(limits.txn_ops_max)?;
        if self.wide_ranges() > WIDE_RANGES_MAX {
            return Err(Rejection::TooLarge(crate::FixedBound::TxnRanges));
        }
        Writes::from_branch(&self.success)?;
        Writes::from_branch(&self.failure)?;
        Ok(())
    }

    /// Counts the multi-key ranges in the comparisons and both branches, including nested
    /// transactions.
    fn wide_ranges(&self) -> usize {
        let of_operation = |op: &Op| match op {
            Op::Range(RangeRequest { range, .. }) | Op::Delete(DeleteRequest { range, .. }) => {
                range.is_wide().into()
            }
            Op::Put(_) => 0,
            Op::Txn(txn) => txn.wide_ranges(),
        };
        let compared = self
            .compares
            .iter()
            .filter(|compare| compare.range.is_wide())
            .count();
        compared
            + self
                .success
                .iter()
                .chain(&self.failure)
                .map(of_operation)
                .sum::<usize>()
    }

    /// Checks the transaction against `ops_max`. The limit for nested transactions is `ops_max`
    /// minus the length of this transaction's longest list.
    fn check_sizes(&self, ops_max: usize) -> Result<(), Rejection> {
        let largest = self
            .compares
            .len()
            .max(self.success.len())
            .max(self.failure.len());
        let Some(left) = ops_max.checked_sub(largest) else {
            return Err(Rejection::TooManyOps);
        };
        self.compares
            .iter()
            .try_for_each(|compare| check_range(&compare.range))?;
        self.success
            .iter()
            .chain(&self.failure)
            .try_for_each(|op| match op {
                Op::Range(range) => range.check(),
                Op::Put(put) => put.check(),
                Op::Delete(delete) => delete.check(),
                Op::Txn(txn) => txn.check_sizes(left),
            })
    }
}

/// A static over-approximation of the keys that a branch may write. It doesn't distinguish between
/// the two branches of a nested transaction.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a Bytes>,
    deletes: BTreeSet<&'a Bytes>,
    wide_deletes: Vec<&'a KeyRange>,
}

impl<'a> Writes<'a> {
    fn from_branch(ops: &'a [Op]) -> Result<Self, Rejection> {
        let mut writes = Self::default();
        for op in ops {
            match op {
                Op::Delete(DeleteRequest {
                    range: KeyRange::Single(key),
                    ..
                }) => _ = writes.deletes.insert(key),
                Op::Delete(delete) => writes.wide_deletes.push(&delete.range),
                Op::Range(_) | Op::Put(_) | Op::Txn(_) => {}
            }
        }
        for op in ops {
            if let Op::Txn(txn) = op {
                // The two branches of a nested transaction may write the same key, because only one
                // of them runs. Two separate nested transactions may not.
                let mut inner = Self::from_branch(&txn.success)?;
                inner.join(Self::from_branch(&txn.failure)?);
                let puts_again = !inner.puts.is_disjoint(&writes.puts);
                if puts_again
                    || writes.deletes_one_of(&inner.puts)
                    || inner.deletes_one_of(&writes.puts)
                {
                    return Err(Rejection::DuplicateKey);
                }
                writes.join(inner);
            }
        }
        for op in ops {
            if let Op::Put(put) = op
                && (writes.deletes_key(&put.key) || !writes.puts.insert(&put.key))
            {
                return Err(Rejection::DuplicateKey);
            }
        }
        Ok(writes)
    }

    /// Merges the smaller set into the larger one. Otherwise, each level of nesting would reinsert
    /// all of the keys.
    fn join(&mut self, mut other: Self) {
        if other.puts.len() + other.deletes.len() > self.puts.len() + self.deletes.len() {
            std::mem::swap(self, &mut other);
        }
        self.puts.extend(other.puts);
        self.deletes.extend(other.deletes);
        self.wide_deletes.extend(other.wide_deletes);
    }

    fn deletes_key(&self, key: &Bytes) -> bool {
        self.deletes.contains(key) || self.wide_deletes.iter().any(|range| range.contains(key))
    }

    fn deletes_one_of(&self, puts: &BTreeSet<&Bytes>) -> bool {
        let has_put = |range: &&KeyRange| {
            puts.range::<Bytes, _>(range.start()..)
                .next()
                .is_some_and(|key| range.contains(key))
        };
        !self.deletes.is_disjoint(puts) || self.wide_deletes.iter().any(has_put)
    }
}

#[cfg(test)]
mod tests;
