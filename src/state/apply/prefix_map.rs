//! Data by prefix of keys, with a bounded search for the prefixes of one key.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::prefix_search::PrefixSearch;

/// Maximum number of entries whose prefixes begin the same key.
const NESTED_MAX: usize = if cfg!(test) { 1 } else { 4 };

/// Maximum number of non-matching entries that the search for one key skips.
const STEPS_MAX: usize = if cfg!(test) { 4 } else { 64 };

/// Number of events from which a change updates only the innermost entry of each key, and searches with a quarter of the steps.
const LARGE_CHANGE_EVENTS: usize = 10_000;

/// A map from prefixes to data that can be rebuilt from the keys.
#[derive(Debug)]
pub(super) struct PrefixMap<T> {
    entries: BTreeMap<Bytes, T>,
    search: PrefixSearch,
    is_change_large: bool,
}

impl<T> PrefixMap<T> {
    pub(super) const fn new() -> Self {
        Self { entries: BTreeMap::new(), search: PrefixSearch::new(None), is_change_large: false }
    }

    /// Sets the maxima of [`Self::visit`] for a change with so many events.
    pub(super) const fn begin_change(&mut self, events: usize) {
        self.is_change_large = events >= LARGE_CHANGE_EVENTS;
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
        self.search = PrefixSearch::new(None);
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

    /// Visits the entries whose prefixes begin `key`, the longest first.
    ///
    /// Clients choose the prefixes, and could make each write update thousands of entries. So entries beyond the maxima
    /// are removed instead, and returned.
    pub(super) fn visit(&mut self, key: &Bytes, mut visit: impl FnMut(&Bytes, &mut T)) -> Vec<(Bytes, T)> {
        let (nested_max, steps_max) = if self.is_change_large { (1, STEPS_MAX / 4) } else { (NESTED_MAX, STEPS_MAX) };
        let (mut steps, mut nested, mut too_far, mut too_nested) = (0, 0, Vec::new(), Vec::new());
        let passed = |prefix: &Bytes| {
            steps += 1;
            too_far.extend((steps > steps_max).then(|| prefix.clone()));
        };
        self.search.visit(&mut self.entries, key, passed, |prefix, data| {
            nested += 1;
            if nested > nested_max {
                too_nested.push(prefix.clone());
            } else {
                visit(prefix, data);
            }
        });
        too_far.iter().chain(&too_nested).filter_map(|prefix| self.entries.remove_entry(prefix)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_change_removes_entries_that_make_its_search_long() {
        let mut map = PrefixMap::new();
        for prefix in [&b"a0"[..], b"aa0", b"aaa0"] {
            map.insert(prefix, ());
        }
        for key in ["aaaa", "b"] {
            assert_eq!(map.visit(&key.into(), |_, ()| {}).len(), 0);
        }
        map.begin_change(LARGE_CHANGE_EVENTS);
        assert_eq!(map.visit(&"aaaa".into(), |_, ()| {}).len(), 2);
    }
}
