//! Tracks the membership as of the last entry that this member applied. This membership is
//! therefore always committed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use model::{ClusterVersion, MemberId};
use tokio::sync::watch;

use crate::types::{MemberInfo, Membership, RaftLogId, StoredMembership, VotingRole};

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's ID, which is tied to one data directory and is never reused.
    pub id: MemberId,
    /// The member's name, addresses, and role.
    pub info: MemberInfo,
    /// Whether the member is currently a voter.
    pub votes: bool,
}

impl Member {
    /// Returns whether the member is an etcd-style learner, which doesn't vote unless an operator
    /// promotes it.
    #[must_use]
    pub fn is_learner(&self) -> bool {
        !self.votes && self.info.voting_role == VotingRole::Learner
    }

    /// Returns whether the member is a read replica, which serves all requests but doesn't vote.
    #[must_use]
    pub fn is_replica(&self) -> bool {
        !self.votes && self.info.voting_role == VotingRole::Replica
    }
}

/// The latest committed membership on this member. Clones are cheap, and only the apply worker
/// writes to it.
#[derive(Clone, Debug)]
pub(crate) struct Roster {
    newest: watch::Sender<StoredMembership>,
    cluster_version: Arc<AtomicU32>,
}

impl Roster {
    pub(crate) fn new(membership: StoredMembership) -> Self {
        Self {
            newest: watch::Sender::new(membership),
            cluster_version: Arc::default(),
        }
    }

    /// Returns the cluster version as of the last applied entry.
    pub(crate) fn cluster_version(&self) -> ClusterVersion {
        ClusterVersion::new(self.cluster_version.load(Ordering::Relaxed))
    }

    /// Sets the cluster version and returns the previous one.
    pub(crate) fn set_cluster_version(&self, cluster_version: ClusterVersion) -> ClusterVersion {
        ClusterVersion::new(
            self.cluster_version
                .swap(cluster_version.get(), Ordering::Relaxed),
        )
    }

    pub(crate) fn set(&self, membership: StoredMembership) {
        self.newest.send_replace(membership);
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<StoredMembership> {
        self.newest.subscribe()
    }

    pub(crate) fn newest(&self) -> StoredMembership {
        self.newest.borrow().clone()
    }

    /// Returns the ID of the entry that holds the latest membership, or `None` if there hasn't been
    /// one yet.
    pub(crate) fn log_id(&self) -> Option<RaftLogId> {
        *self.newest.borrow().log_id()
    }

    /// Returns the members in ascending order of ID.
    pub(crate) fn members(&self) -> Vec<Member> {
        members_of(&self.newest.borrow())
    }

    pub(crate) fn peer_urls(&self, member: u64) -> Option<Vec<String>> {
        self.newest
            .borrow()
            .get_node(&member)
            .map(|info| info.peer_urls.clone())
    }

    /// Returns whether `member` belongs to the cluster, whether or not it votes.
    pub(crate) fn has(&self, member: u64) -> bool {
        self.newest.borrow().get_node(&member).is_some()
    }

    pub(crate) fn has_vote(&self, member: u64) -> bool {
        has_vote(&self.newest.borrow(), member)
    }

    /// Returns whether `member` is an etcd-style learner. This is checked on every client request.
    pub(crate) fn is_learner(&self, member: u64) -> bool {
        is_non_voter(&self.newest.borrow(), member, VotingRole::Learner)
    }

    pub(crate) fn is_replica(&self, member: u64) -> bool {
        is_non_voter(&self.newest.borrow(), member, VotingRole::Replica)
    }

    pub(crate) fn is_quorum(&self, members: &[u64]) -> bool {
        are_quorum(members, self.newest.borrow().membership())
    }

    pub(crate) fn is_sole_voter(&self, member: u64) -> bool {
        self.newest.borrow().voter_ids().eq([member])
    }
}

/// Returns whether `members` include a majority of the voters. A joint configuration requires a
/// majority of both halves.
pub(crate) fn are_quorum(members: &[u64], membership: &Membership) -> bool {
    membership.get_joint_config().iter().all(|voters| {
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("read index confirmed by a replica") {
            return members.len() > voters.len() / 2;
        }
        let voting = members
            .iter()
            .filter(|member| voters.contains(member))
            .count();
        voting > voters.len() / 2
    })
}

fn is_non_voter(membership: &StoredMembership, member: u64, role: VotingRole) -> bool {
    let info = membership.get_node(&member);
    info.is_some_and(|info| info.voting_role == role) && !has_vote(membership, member)
}

fn has_vote(membership: &StoredMembership, member: u64) -> bool {
    membership
        .get_joint_config()
        .iter()
        .any(|config| config.contains(&member))
}

/// Returns the members in ascending order of ID.
pub(crate) fn members_of(membership: &StoredMembership) -> Vec<Member> {
    let member = |(id, info): (&u64, &Arc<MemberInfo>)| Member {
        id: MemberId::new(*id),
        info: MemberInfo::clone(info),
        votes: has_vote(membership, *id),
    };
    membership.nodes().map(member).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::types::{Membership, log_id, new_membership};

    fn membership(index: u64, voters: &[u64], learners: &[u64]) -> StoredMembership {
        let learner = MemberInfo {
            voting_role: VotingRole::Learner,
            ..MemberInfo::default()
        };
        let nodes = voters.iter().map(|id| (*id, MemberInfo::default()));
        let nodes: BTreeMap<_, _> = nodes
            .chain(learners.iter().map(|id| (*id, learner.clone())))
            .collect();
        let voters = BTreeSet::from_iter(voters.iter().copied());
        StoredMembership::new(
            Some(log_id(1, index)),
            new_membership(vec![voters], nodes).unwrap(),
        )
    }

    #[test]
    fn roster_sorts_members_and_marks_learners() {
        let roster = Roster::new(membership(7, &[9, 2], &[5]));
        let found: Vec<_> = roster
            .members()
            .into_iter()
            .map(|member| (member.id.get(), member.is_learner()))
            .collect();
        assert_eq!(found, [(2, false), (5, true), (9, false)]);
        assert!(!roster.is_sole_voter(2));
        assert!(roster.is_learner(5) && !roster.is_learner(2) && !roster.is_learner(7));
        roster.set(membership(8, &[2], &[5]));
        assert!(roster.is_sole_voter(2) && roster.peer_urls(9).is_none());
    }

    fn joint(configs: &[&[u64]]) -> Membership {
        let configs: Vec<BTreeSet<u64>> = configs
            .iter()
            .map(|voters| voters.iter().copied().collect())
            .collect();
        let nodes: BTreeMap<u64, MemberInfo> = (1..=5)
            .map(|member| (member, MemberInfo::default()))
            .collect();
        new_membership(configs, nodes).expect("all voters are members")
    }

    #[test]
    fn joint_quorum_requires_majority_of_both_configs() {
        for (members, configs, expected) in [
            (&[1, 2][..], &[&[1, 2][..]][..], true),
            (&[1, 2], &[&[1, 2, 3]], true),
            (&[1, 2], &[&[1, 3, 4]], false),
            (&[1, 2], &[&[1, 2, 3, 4]], false),
            (&[1, 2, 5], &[&[1, 2, 3, 4]], false),
            (&[1, 2, 5], &[&[1, 2, 3, 4, 5]], true),
            (&[1], &[&[1]], true),
            (&[1, 2], &[&[1, 2, 3], &[1, 2, 4]], true),
            (&[1, 2], &[&[1, 2, 3], &[1, 3, 4]], false),
            (&[1, 2], &[&[1, 2, 3], &[1, 2, 3, 4, 5]], false),
        ] {
            assert_eq!(
                are_quorum(members, &joint(configs)),
                expected,
                "{members:?} of {configs:?}"
            );
        }
    }
}
