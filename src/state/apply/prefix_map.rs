//! Data by prefix of keys, with a bounded search for the prefixes of one key.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

/// Maximum number of entries whose prefixes begin the same key.
const NESTED_MAX: usize = if cfg!(test) { 1 } else { 4 };

/// Maximum number of entries at which the search for those of one key looks.
const STEPS_MAX: usize = if cfg!(test) { 4 } else { 64 };

/// A map from prefixes to data that can be rebuilt from the keys.
#[derive(Debug)]
pub(super) struct PrefixMap<T> {
    entries: BTreeMap<Bytes, T>,
}

impl<T> PrefixMap<T> {
    pub(super) const fn new() -> Self {
        Self { entries: BTreeMap::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn get(&self, prefix: &[u8]) -> Option<&T> {
        self.entries.get(prefix)
    }

    pub(super) fn get_mut(&mut self, prefix: &[u8]) -> Option<&mut T> {
        self.entries.get_mut(prefix)
    }

    /// Adds an entry, with a copy of the prefix.
    pub(super) fn insert(&mut self, prefix: &[u8], data: T) {
        self.entries.insert(Bytes::copy_from_slice(prefix), data);
    }

    pub(super) fn remove(&mut self, prefix: &[u8]) -> Option<T> {
        self.entries.remove(prefix)
    }

    pub(super) fn retain(&mut self, mut is_kept: impl FnMut(&T) -> bool) {
        self.entries.retain(|_, data| is_kept(data));
    }

    /// Removes all entries, and returns their data.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = T> + use<T> {
        std::mem::take(&mut self.entries).into_values()
    }

    /// Visits the entries whose prefixes begin `key`, the longest first. Each step jumps to the greatest prefix that can
    /// still match, so others in between cost at most one step each.
    ///
    /// Clients choose the prefixes, and could make each write update thousands of entries. So entries beyond the maxima
    /// are removed instead, and returned.
    pub(super) fn visit(&mut self, key: &[u8], mut visit: impl FnMut(&Bytes, &mut T)) -> Vec<(Bytes, T)> {
        let (mut bound, mut steps, mut nested, mut removed) = (Bound::Included(key), 0, 0, Vec::new());
        while let Some((prefix, data)) = self.entries.range_mut::<[u8], _>((Bound::Unbounded, bound)).next_back() {
            let common = prefix.iter().zip(key).take_while(|(a, b)| a == b).count();
            let is_met = common == prefix.len();
            bound = if is_met { Bound::Excluded(&key[..common]) } else { Bound::Included(&key[..common]) };
            steps += 1;
            nested += usize::from(is_met);
            if steps > STEPS_MAX || (is_met && nested > NESTED_MAX) {
                let prefix = prefix.clone();
                removed.extend(self.entries.remove_entry(&prefix));
            } else if is_met {
                visit(prefix, data);
            }
        }
        removed
    }
}
