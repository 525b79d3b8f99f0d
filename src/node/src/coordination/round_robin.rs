//! A queue whose owners are served round-robin. An owner with many items delays the first item of
//! another owner by one item.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

/// Items by owner. The items of one owner leave in ascending order.
#[derive(Debug)]
pub(crate) struct RoundRobin<T> {
    /// No set is empty.
    by_owner: BTreeMap<Bytes, BTreeSet<T>>,
    /// The owner that was served last.
    last: Bytes,
}

impl<T> Default for RoundRobin<T> {
    fn default() -> Self {
        Self {
            by_owner: BTreeMap::new(),
            last: Bytes::new(),
        }
    }
}

impl<T: Ord> RoundRobin<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_owner.is_empty()
    }

    pub(crate) fn insert(&mut self, owner: &[u8], item: T) {
        self.by_owner
            .entry(Bytes::copy_from_slice(owner))
            .or_default()
            .insert(item);
    }

    pub(crate) fn remove(&mut self, owner: &[u8], item: &T) {
        if self
            .by_owner
            .get_mut(owner)
            .is_some_and(|items| items.remove(item) && items.is_empty())
        {
            self.by_owner.remove(owner);
        }
    }

    /// Advances to the next owner. Returns its first item.
    pub(crate) fn pop(&mut self) -> Option<T> {
        let later = self
            .by_owner
            .range::<Bytes, _>((Bound::Excluded(&self.last), Bound::Unbounded));
        self.last = later.chain(&self.by_owner).next()?.0.clone();
        let items = self.by_owner.get_mut(&self.last)?;
        let item = items.pop_first()?;
        if items.is_empty() {
            self.by_owner.remove(&self.last);
        }
        Some(item)
    }
}
