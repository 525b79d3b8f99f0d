//! Selects the voters. The leader automatically reassigns votes, one at a time, to maximize fault
//! tolerance.
//!
//! We keep the number of voters odd, because an even number tolerates no more failures than the odd
//! number below it. A member only gets a vote once it has caught up. Votes that an operator
//! requested are granted regardless of the resulting count.
//!
//! A voter that has been silent or stuck for a long time loses its vote. The vote goes to a member
//! that can use it, or is dropped if having fewer voters would reduce the size of a majority. The
//! demoted voter remains a member and regains a vote when it returns.
//!
//! We count checks rather than elapsed time, so that after a pause, the leader doesn't conclude
//! that everyone else was silent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use crate::handle::Handle;
use crate::membership::reconfiguration::{Draft, Step, quorum};
use crate::membership::silent_members::SilentMembers;
use crate::types::{StoredMembership, VotingRole};

pub(crate) const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The maximum number of voters, as recommended by etcd.
const VOTERS_MAX: usize = 7;

/// How many checks in a row a voter must be silent or stuck before it may lose its vote.
const SILENT_CHECKS: u32 = 60;

/// How many checks in a row a non-voter must miss before it's removed. There's one check per
/// second. Replicas are removed sooner because they come and go with the load, and the cluster
/// doesn't need any of their data.
const DROPPED_CHECKS: [(VotingRole, u32); 2] = [
    (VotingRole::Spare, 24 * 60 * 60),
    (VotingRole::Replica, 10 * 60),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Move {
    /// Demotes this voter.
    Take(u64),
    /// Makes this member a voter.
    Give(u64),
}

/// Returns the next change that would improve fault tolerance, if there is one.
///
/// `waiting` holds the non-voters that are eligible, responsive, and caught up. `silent` holds the
/// members that have been silent or stuck for a long time. If `is_automatic` is false, we only make
/// the changes that an operator requested.
fn next(
    voters: &BTreeSet<u64>,
    waiting: &BTreeMap<u64, VotingRole>,
    silent: &BTreeSet<u64>,
    is_automatic: bool,
) -> Option<Move> {
    let lost: Vec<u64> = voters.intersection(silent).copied().collect();
    let is_conflicting =
        !waiting.is_empty() || quorum(voters.len() - lost.len()) < quorum(voters.len());
    if let Some(first) = lost.first().filter(|_| is_automatic && is_conflicting) {
        return Some(Move::Take(*first));
    }
    if voters.len() >= VOTERS_MAX {
        return None;
    }
    let request = waiting
        .iter()
        .find(|(_, voting_role)| **voting_role == VotingRole::Voter);
    let needed = if voters.len().is_multiple_of(2) { 1 } else { 2 };
    let spare = waiting
        .iter()
        .next()
        .filter(|_| is_automatic && waiting.len() >= needed);
    request.or(spare).map(|(id, _)| Move::Give(*id))
}

/// Returns a non-voter that has been silent for too long, if there is one.
fn abandoned(members: &Draft, silent_members: &SilentMembers) -> Option<u64> {
    DROPPED_CHECKS.into_iter().find_map(|(role, checks)| {
        let has_role = |id: &u64| {
            members
                .infos
                .get(id)
                .is_some_and(|info| info.voting_role == role)
        };
        let silent = silent_members.silent(checks);
        silent.difference(&members.voters).copied().find(has_role)
    })
}

/// Periodically checks on the other members while this member is the leader.
pub(crate) struct VotesTask {
    pub(crate) handle: Handle,
    pub(crate) interval: Duration,
    /// Whether to remove absent members. This is only enabled if they can rejoin on their own.
    pub(crate) drops: bool,
}

impl VotesTask {
    /// Runs the periodic checks until the future is dropped.
    pub(crate) async fn run(self) {
        let mut ticks = interval(self.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if self.handle.is_followed() {
                self.handle.check_progress(self.interval);
                self.check().await;
            } else {
                self.handle.silent_members.clear();
                self.handle.peers.stuck_members().clear();
            }
        }
    }

    /// Returns the members that have been silent or stuck for long enough that they may lose their
    /// votes.
    fn lost_members(&self) -> BTreeSet<u64> {
        let long = self.handle.config.timing.stuck_after() + SILENT_CHECKS * self.interval;
        let stuck = self.handle.peers.stuck_members().stuck_for(long);
        &self.handle.silent_members.silent(SILENT_CHECKS) | &stuck
    }

    async fn check(&self) {
        let observed = self.handle.effective_membership();
        let members = observed.nodes().map(|(id, _)| *id);
        self.handle
            .silent_members
            .count(members, &self.handle.responding());
        // If this conflicts with another change or times out, the next check will decide again.
        let deadline = Instant::now() + self.handle.config.timing.call();
        if self.decide(&observed).is_none() || self.handle.roll_call(deadline).await.is_err() {
            return;
        }
        let Some((step, id, what)) = self.decide(&observed) else {
            return;
        };
        if let Ok(Ok(())) = timeout_at(deadline, self.handle.append_step(&observed, step)).await {
            tracing::info!(member = format_args!("{id:x}"), "{what}");
        }
    }

    /// Returns the next change if one is due and safe, along with the member it affects and a log
    /// message.
    fn decide(&self, observed: &StoredMembership) -> Option<(Step, u64, &'static str)> {
        let health = self.handle.health();
        let mut draft = Draft::new(observed);
        let is_ready = |id: &u64| health.ready.contains(id);
        #[cfg(feature = "seeded-bugs")]
        let is_ready = |id: &u64| {
            is_ready(id) || model::seeded_bug("promotion of a learner that lacks the log")
        };
        let may_vote =
            |id: &u64| health.active.contains(id) && is_ready(id) && !draft.voters.contains(id);
        let waiting = draft
            .infos
            .iter()
            .filter(|(id, info)| info.voting_role.is_eligible() && may_vote(id));
        let waiting = waiting.map(|(id, info)| (*id, info.voting_role)).collect();
        let silent = self.lost_members();
        let done = match next(&draft.voters, &waiting, &silent, health.rules.is_automatic) {
            Some(Move::Take(id)) => {
                draft.voters.remove(&id);
                Some((
                    id,
                    "demoted a voter that has been unreachable or stuck for too long; it can \
                     vote again once it recovers",
                ))
            }
            Some(Move::Give(id)) => {
                draft.voters.insert(id);
                Some((id, "promoted member to voter"))
            }
            None => {
                let gone = abandoned(&draft, &self.handle.silent_members);
                gone.filter(|_| self.drops).map(|id| {
                    draft.infos.remove(&id);
                    (
                        id,
                        "removed a non-voting member that has been unreachable for too long; it \
                         can rejoin later",
                    )
                })
            }
        };
        let (id, what) = done.filter(|_| draft.can_agree(&health))?;
        Some((draft.members(), id, what))
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::types::MemberInfo;

    fn set(ids: &[u64]) -> BTreeSet<u64> {
        ids.iter().copied().collect()
    }

    fn spares(ids: &[u64]) -> BTreeMap<u64, VotingRole> {
        ids.iter().map(|id| (*id, VotingRole::Spare)).collect()
    }

    #[test]
    fn voter_selection_matches_decision_table() {
        for (voters, waiting, silent, expected, why) in [
            (
                &[1, 2, 3][..],
                &[4][..],
                &[3][..],
                Some(Move::Take(3)),
                "a spare replaces the silent voter",
            ),
            (
                &[1, 2],
                &[4],
                &[3],
                Some(Move::Give(4)),
                "at the next check",
            ),
            (
                &[1],
                &[2],
                &[],
                None,
                "two voters tolerate no failure, like one",
            ),
            (
                &[1],
                &[2, 3],
                &[],
                Some(Move::Give(2)),
                "three tolerate one",
            ),
            (
                &[1, 2],
                &[3],
                &[],
                Some(Move::Give(3)),
                "the second of two moves",
            ),
            (
                &[1, 2, 3],
                &[],
                &[3],
                None,
                "two of two are no better than two of three",
            ),
            (
                &[1, 2, 3, 4, 5],
                &[],
                &[5],
                None,
                "five with one silent tolerate one more failure",
            ),
            (
                &[1, 2, 3, 4, 5],
                &[],
                &[4, 5],
                Some(Move::Take(4)),
                "three of three tolerate more than three of five",
            ),
            (
                &[1, 2, 3, 5],
                &[],
                &[4, 5],
                Some(Move::Take(5)),
                "at the next check",
            ),
            (
                &[1, 2, 3],
                &[4, 5],
                &[],
                Some(Move::Give(4)),
                "the two have returned",
            ),
            (
                &[1, 2, 3, 4, 5, 6, 7],
                &[8, 9],
                &[],
                None,
                "there are enough",
            ),
        ] {
            assert_eq!(
                next(&set(voters), &spares(waiting), &set(silent), true),
                expected,
                "{why}"
            );
        }
    }

    #[test]
    fn operator_requested_promotion_applies_even_without_auto_membership() {
        let waiting = BTreeMap::from([(2, VotingRole::Spare), (3, VotingRole::Voter)]);
        for is_automatic in [true, false] {
            assert_eq!(
                next(&set(&[1]), &waiting, &set(&[]), is_automatic),
                Some(Move::Give(3))
            );
        }
        let by_itself = next(&set(&[1, 2, 3]), &spares(&[4, 5]), &set(&[3]), false);
        assert_eq!(by_itself, None, "no other vote changes");
    }

    #[test]
    fn only_replicas_are_removed_after_ten_silent_minutes() {
        let roles = [VotingRole::Spare, VotingRole::Learner, VotingRole::Replica];
        let infos = roles.map(|voting_role| MemberInfo {
            voting_role,
            ..MemberInfo::default()
        });
        let members = Draft {
            voters: set(&[]),
            infos: (1..).zip(infos).collect(),
        };
        let silent = SilentMembers::default();
        for _ in 0..600 {
            assert_eq!(abandoned(&members, &silent), None);
            silent.count(1..=3, &set(&[]));
        }
        assert_eq!(abandoned(&members, &silent), Some(3));
    }

    struct Model {
        voters: BTreeSet<u64>,
        members: BTreeSet<u64>,
        dead: BTreeSet<u64>,
        /// The ID to give to the next member that starts with an empty volume.
        fresh: u64,
    }

    impl Model {
        fn living(&self) -> usize {
            self.voters.difference(&self.dead).count()
        }

        fn has_leader(&self) -> bool {
            self.living() >= quorum(self.voters.len())
        }

        fn one_of(random: &mut SmallRng, from: &BTreeSet<u64>) -> Option<u64> {
            (!from.is_empty())
                .then(|| from.iter().nth(random.random_range(0..from.len())).copied())
                .flatten()
        }

        /// Injects a random failure or recovery.
        fn suffer(&mut self, random: &mut SmallRng) {
            let Some(hit) = Self::one_of(random, &self.members) else {
                return;
            };
            match random.random_range(0..4) {
                0 => self.dead.extend([hit]),
                1 => self.dead.retain(|id| *id != hit),
                2 if self.members.len() < 9 => self.members.extend([self.fresh]),
                // A member loses its volume, and the leader admits a new member to replace it.
                3 if self.has_leader() && self.living() > 1 => {
                    let mut voters = self.voters.clone();
                    voters.remove(&hit);
                    if voters.difference(&self.dead).count() >= quorum(voters.len()) {
                        self.members.remove(&hit);
                        self.members.insert(self.fresh);
                        self.voters = voters;
                    }
                }
                _ => {}
            }
            self.fresh += 1;
        }

        /// Applies vote changes until there are none left to make.
        fn settle(&mut self) {
            for _ in 0..100 {
                if !self.has_leader() {
                    return;
                }
                let waiting: Vec<u64> = self.members.difference(&self.voters).copied().collect();
                let waiting: Vec<u64> = waiting
                    .into_iter()
                    .filter(|id| !self.dead.contains(id))
                    .collect();
                match next(&self.voters, &spares(&waiting), &self.dead, true) {
                    Some(Move::Take(id)) => assert!(self.voters.remove(&id)),
                    Some(Move::Give(id)) => assert!(self.voters.insert(id)),
                    None => return,
                }
                assert!(
                    self.has_leader(),
                    "the living members could not agree on {:?}",
                    self.voters
                );
            }
            panic!("the votes never settle");
        }
    }

    #[test]
    fn random_histories_converge_to_odd_voter_count() {
        for seed in 0..2_000 {
            let random = &mut SmallRng::seed_from_u64(seed);
            let voters = set(&[1, 2, 3]);
            let dead = BTreeSet::new();
            let mut model = Model {
                members: voters.clone(),
                voters,
                dead,
                fresh: 4,
            };
            for _ in 0..random.random_range(1..60) {
                model.suffer(random);
                if random.random_bool(0.7) {
                    model.settle();
                }
            }
            model.settle();
            let spare = model
                .members
                .iter()
                .find(|id| !model.voters.contains(id) && !model.dead.contains(id));
            if model.has_leader() && spare.is_some() {
                assert!(
                    model.voters.is_disjoint(&model.dead),
                    "seed {seed}: a voter is down while a spare waits"
                );
            }
            model.dead.clear();
            model.settle();
            assert_eq!(
                model.voters.len() % 2,
                1,
                "seed {seed}: {:?} of {:?}",
                model.voters,
                model.members
            );
            assert!(
                model.voters.len() + 1 >= model.members.len().min(VOTERS_MAX),
                "seed {seed}: {:?}",
                model.voters
            );
        }
    }
}
