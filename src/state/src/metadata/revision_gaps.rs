//! Records the revisions that were skipped when the cluster raised its revision to a floor.

use bytes::Bytes;
use model::Revision;

use crate::metadata::{Metadata, MetadataTable};

/// The name of the entry that lists the gaps, oldest first. Each gap is two big-endian revisions:
/// the last one before the jump, and the floor.
pub(crate) const GAPS: &[u8] = b"revision-gaps";

const GAP_BYTES: usize = 16;

/// How many gaps we remember. A cluster gains about one each time that all of its members restart.
const GAPS_MAX: usize = 1000;

/// The ranges of revisions that this cluster skipped, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevisionGaps(Vec<(i64, i64)>);

impl RevisionGaps {
    pub(crate) fn read(metadata: &Metadata) -> Self {
        let stored = metadata.get(GAPS).map_or(&[][..], |gaps| gaps);
        let (revisions, _) = stored.as_chunks();
        let (gaps, _) = revisions.as_chunks();
        let decode =
            |[last, floor]: &[[u8; 8]; 2]| (i64::from_be_bytes(*last), i64::from_be_bytes(*floor));
        Self(gaps.iter().map(decode).collect())
    }

    /// Returns whether the cluster was never at `revision`. Whoever has seen such a revision saw it
    /// in a history that has since been lost.
    #[must_use]
    pub fn contains(&self, revision: Revision) -> bool {
        self.floor_after(revision).is_some()
    }

    /// If the cluster skipped `revision`, returns the revision that it skipped to.
    #[must_use]
    pub fn floor_after(&self, revision: Revision) -> Option<Revision> {
        let revision = revision.get();
        let is_inside = |(last, floor): &&(i64, i64)| *last < revision && revision < *floor;
        let (_, floor) = self.0.iter().find(is_inside)?;
        Some(Revision::new(*floor))
    }

    /// Returns the revision that's `count` changes before `current`, without counting the skipped
    /// revisions. The result isn't positive if there haven't been that many changes.
    #[must_use]
    pub fn before(&self, current: Revision, count: i64) -> Revision {
        let mut target = current.get() - count;
        for (last, floor) in self.0.iter().rev() {
            if target < *floor && *floor <= current.get() {
                target -= floor - last;
            }
        }
        Revision::new(target)
    }
}

/// Records a jump from `last` to the higher revision `floor`.
pub(crate) fn record(table: &mut MetadataTable, last: Revision, floor: Revision) {
    let stored = table.metadata().get(GAPS).cloned().unwrap_or_default();
    let kept = &stored[stored.len().saturating_sub((GAPS_MAX - 1) * GAP_BYTES)..];
    let gaps = [kept, &last.get().to_be_bytes(), &floor.get().to_be_bytes()].concat();
    table.set(Bytes::from_static(GAPS), gaps.into());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gaps(jumps: impl IntoIterator<Item = (i64, i64)>) -> RevisionGaps {
        let mut table = MetadataTable::default();
        for (last, floor) in jumps {
            record(&mut table, Revision::new(last), Revision::new(floor));
        }
        RevisionGaps::read(table.metadata())
    }

    #[test]
    fn counting_back_passes_over_skipped_revisions() {
        let gaps = gaps([(10, 100), (102, 200), (200, 300)]);
        let changes: Vec<i64> = (1..=10).chain([101, 102, 301, 302, 303]).collect();
        for count in 0..20 {
            let target = gaps.before(Revision::new(303), count).get();
            let kept = changes.iter().filter(|change| **change > target).count();
            assert_eq!(i64::try_from(kept).unwrap(), count.min(15), "{target}");
        }
        assert_eq!(gaps.before(Revision::new(9), 4), Revision::new(5));
    }

    #[test]
    fn gap_excludes_both_of_its_ends() {
        let gaps = gaps([(10, 100)]);
        let found = [10, 11, 99, 100].map(|revision| gaps.contains(Revision::new(revision)));
        assert_eq!(found, [false, true, true, false]);
    }

    #[test]
    fn oldest_gaps_are_forgotten() {
        let gaps = gaps((0..1001).map(|jump| (jump * 10, jump * 10 + 5)));
        assert_eq!(gaps.0.len(), GAPS_MAX);
        assert_eq!((gaps.0[0], gaps.0[999]), ((10, 15), (10_000, 10_005)));
    }
}
