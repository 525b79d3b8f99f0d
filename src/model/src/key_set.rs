//! Builds a set of keys from ranges. The ranges are merged once up front, so that lookups can use a
//! binary search.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use crate::KeyRange;
use bytes::{BufMut, Bytes, BytesMut};

/// An inclusive start and an exclusive end. An end of `None` is unbounded.
type Interval = (Bytes, Option<Bytes>);

/// A set of keys, stored as sorted intervals that never overlap or touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySet {
    intervals: Vec<Interval>,
}

impl KeySet {
    /// Returns a set with no keys.
    #[must_use]
    pub const fn empty() -> Self {
        Self {
            intervals: Vec::new(),
        }
    }

    /// Returns the union of `ranges`.
    #[must_use]
    pub fn from_ranges<'a>(ranges: impl IntoIterator<Item = &'a KeyRange>) -> Self {
        let mut intervals: Vec<Interval> = ranges
            .into_iter()
            .filter(|range| !range.is_empty())
            .map(interval)
            .collect();
        intervals.sort_by(|(a, _), (b, _)| a.cmp(b));
        let mut merged: Vec<Interval> = Vec::with_capacity(intervals.len());
        for (start, end) in intervals {
            match merged.last_mut() {
                Some((_, last)) if last.as_ref().is_none_or(|last| start <= *last) => {
                    if by_end(last.as_ref(), end.as_ref()).is_lt() {
                        *last = end;
                    }
                }
                Some(_) | None => merged.push((start, end)),
            }
        }
        Self { intervals: merged }
    }

    /// Returns `true` if the set contains all of `range`. An empty range is treated as if it
    /// contained only its start key.
    #[must_use]
    pub fn covers(&self, range: &KeyRange) -> bool {
        let Some((_, last)) = self.interval_at(range.start()) else {
            return false;
        };
        match range {
            // The interval ends after the key, so it contains the key.
            KeyRange::Single(_) => true,
            KeyRange::From(_) => last.is_none(),
            KeyRange::Span { end, .. } => by_end(Some(end), last.as_ref()).is_le(),
        }
    }

    /// Returns `true` if the set contains `key`.
    #[must_use]
    pub fn covers_key(&self, key: &[u8]) -> bool {
        self.interval_at(key).is_some()
    }

    /// Returns `true` if the set contains any of `keys`. This takes one lookup per interval rather
    /// than one per key.
    #[must_use]
    pub fn covers_any(&self, keys: &BTreeSet<Bytes>) -> bool {
        self.intervals.iter().any(|(start, end)| {
            keys.range::<Bytes, _>(start..)
                .next()
                .is_some_and(|key| end.as_ref().is_none_or(|end| key < end))
        })
    }

    /// Returns `true` if the set overlaps `range`.
    #[must_use]
    pub fn meets(&self, range: &KeyRange) -> bool {
        let before = self
            .intervals
            .partition_point(|(_, last)| last.as_ref().is_some_and(|last| last <= range.start()));
        self.intervals
            .get(before)
            .is_some_and(|(first, _)| match range {
                KeyRange::Single(key) => first <= key,
                KeyRange::From(_) => true,
                KeyRange::Span { end, .. } => first < end,
            })
    }

    /// Returns the set as disjoint ranges.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = KeyRange> {
        self.intervals
            .iter()
            .cloned()
            .map(|(start, end)| match end {
                Some(end) => KeyRange::Span { start, end },
                None => KeyRange::From(start),
            })
    }

    pub(crate) fn interval_at(&self, key: &[u8]) -> Option<&Interval> {
        let after = self
            .intervals
            .partition_point(|(start, _)| start.as_ref() <= key);
        let interval = self.intervals.get(after.checked_sub(1)?)?;
        interval
            .1
            .as_ref()
            .is_none_or(|end| key < end.as_ref())
            .then_some(interval)
    }
}

fn interval(range: &KeyRange) -> Interval {
    match range {
        KeyRange::Single(key) => (key.clone(), Some(successor(key))),
        KeyRange::From(start) => (start.clone(), None),
        KeyRange::Span { start, end } => (start.clone(), Some(end.clone())),
    }
}

/// Returns the key that immediately follows `key` in byte order.
fn successor(key: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(key.len() + 1);
    out.put_slice(key);
    out.put_u8(0);
    out.freeze()
}

/// Compares the ends of two intervals, sorting `None` (unbounded) last.
fn by_end(a: Option<&Bytes>, b: Option<&Bytes>) -> Ordering {
    (a.is_none(), a).cmp(&(b.is_none(), b))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn range((key, end): (&'static str, &'static str)) -> KeyRange {
        KeyRange::from_wire(
            Bytes::from_static(key.as_bytes()),
            Bytes::from_static(end.as_bytes()),
        )
    }

    fn set(ranges: &[(&'static str, &'static str)]) -> KeySet {
        let ranges: Vec<KeyRange> = ranges.iter().copied().map(range).collect();
        KeySet::from_ranges(&ranges)
    }

    #[test]
    fn adjacent_ranges_are_merged() {
        let set = set(&[("c", "e"), ("a", "b"), ("b", "c"), ("k", ""), ("k\0", "l")]);
        assert_eq!(set.intervals.len(), 2);
        assert!(set.covers(&range(("a", "e"))) && set.covers(&range(("k", "l"))));
        assert!(
            !set.covers(&range(("a", "f")))
                && !set.covers(&range(("e", "")))
                && !set.covers(&range(("a", "l")))
        );
    }

    #[test]
    fn single_key_does_not_cover_later_keys() {
        let set = set(&[("b", "")]);
        assert!(set.covers(&range(("b", ""))) && set.covers_key(b"b"));
        for other in [("b", "\0"), ("b", "c"), ("b\0", ""), ("a", "c")] {
            assert!(!set.covers(&range(other)), "{other:?}");
        }
    }

    #[test]
    fn only_unbounded_span_covers_unbounded_range() {
        let all = set(&[("a", "c"), ("b", "\0")]);
        for inside in [("a", "\0"), ("z", "\0"), ("a", "zz"), ("zz", "")] {
            assert!(all.covers(&range(inside)), "{inside:?}");
        }
        assert!(!all.covers(&range(("", "\0"))) && !all.covers_key(b""));
        assert!(!set(&[("a", "z")]).covers(&range(("a", "\0"))));
    }

    /// Generates ranges over short keys from a tiny alphabet.
    fn ranges() -> impl Strategy<Value = Vec<KeyRange>> {
        let key = || vec(0u8..3, 0..3).prop_map(Bytes::from);
        vec(
            (key(), key()).prop_map(|(key, end)| KeyRange::from_wire(key, end)),
            0..6,
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        /// Check the keys one by one. The range bounds are at most 3 bytes long, so 4-byte keys can
        /// stand in for all the keys that fall between them.
        #[test]
        fn key_set_equals_union_of_its_ranges(ranges in ranges(), requested in ranges()) {
            let set = KeySet::from_ranges(&ranges);
            let keys: Vec<Bytes> = (0u32..1024).flat_map(|n| {
                let bytes = [
                    (n >> 8 & 3) as u8, (n >> 6 & 3) as u8, (n >> 4 & 3) as u8, (n >> 2 & 3) as u8
                ];
                (0..=4).map(move |length| Bytes::copy_from_slice(&bytes[..length]))
            }).collect();
            let in_union = |key: &Bytes| ranges.iter().any(|range| range.contains(key));
            for key in &keys {
                prop_assert_eq!(set.covers_key(key), in_union(key));
            }
            for range in requested.iter().filter(|range| !range.is_empty()) {
                let unbounded = matches!(range, KeyRange::From(_));
                let covered = keys.iter().filter(|key| range.contains(key)).all(in_union)
                    && (
                        !unbounded || ranges.iter().any(|range| matches!(range, KeyRange::From(_)))
                    );
                prop_assert_eq!(set.covers(range), covered, "{:?}", range);
                let met = keys.iter().any(|key| range.contains(key) && in_union(key));
                prop_assert_eq!(set.meets(range), met, "{:?}", range);
            }
        }
    }
}
