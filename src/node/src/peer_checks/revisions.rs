//! Comparison of the members' revisions at equal log indexes.

use std::collections::{BTreeMap, BTreeSet};

use consensus::RevisionSample;
use model::MemberId;

use super::verdict::Verdict;

/// Compares at each index of which the member `own` has a sample. Returns the strongest verdict.
pub(super) fn judge(
    own: MemberId,
    voters: &BTreeSet<MemberId>,
    samples: &BTreeMap<MemberId, Vec<RevisionSample>>,
) -> Verdict {
    let mut by_index = BTreeMap::<u64, BTreeMap<MemberId, i64>>::new();
    for (member, samples) in samples {
        for sample in samples {
            let index = sample.index;
            #[cfg(feature = "seeded-bugs")]
            let index = if model::seeded_bug("revisions of different log indexes") {
                0
            } else {
                index
            };
            by_index
                .entry(index)
                .or_default()
                .insert(*member, sample.revision);
        }
    }
    by_index
        .values()
        .filter(|revisions| revisions.contains_key(&own))
        .map(|revisions| Verdict::new(voters, revisions))
        .max()
        .unwrap_or(Verdict::Unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict of the first of three voters, from pairs of index and revision.
    fn verdict(members: [&[(u64, i64)]; 3]) -> Verdict {
        let ids = [1, 2, 3].map(MemberId::new);
        let samples = members.map(|pairs| {
            pairs
                .iter()
                .map(|&(index, revision)| RevisionSample { index, revision })
                .collect()
        });
        judge(ids[0], &ids.into(), &ids.into_iter().zip(samples).collect())
    }

    #[test]
    fn a_member_that_is_behind_does_not_differ() {
        assert_eq!(verdict([&[(8, 5)], &[(9, 6)], &[(9, 6)]]), Verdict::Unknown);
        assert_eq!(verdict([&[(9, 6)], &[(8, 5)], &[(9, 6)]]), Verdict::Equal);
    }

    #[test]
    fn an_equal_index_does_not_hide_a_difference_at_another_one() {
        let good = [(256, 4), (512, 6), (600, 9)];
        let refused_a_write = [(256, 4), (512, 5), (590, 7)];
        assert_eq!(
            verdict([&good, &good, &refused_a_write]),
            Verdict::Outvoted(vec![MemberId::new(3)])
        );
    }
}
