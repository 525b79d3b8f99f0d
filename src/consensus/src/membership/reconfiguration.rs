//! The rules for membership changes, written as a pure function that turns a request into either
//! the next step or a rejection.
//!
//! The rules come from etcd (`server/etcdserver/api/membership/cluster.go` and `server.go`). A
//! change must leave a quorum of voters that have started, are responsive, and are accepting
//! entries, so that further changes remain possible.
//!
//! An added voter becomes a member immediately, but it doesn't vote until it has started and caught
//! up (see `voter_selection`). A single-member cluster therefore keeps working while it waits for
//! its second member, even if that member never starts.

use std::collections::{BTreeMap, BTreeSet};

use model::{ClusterVersion, MemberId};
use openraft::metrics::RaftDataMetrics;

use crate::error::MembersError;
use crate::membership::roster::Member;
use crate::types::{
    MemberInfo, Membership, StoredMembership, TypeConfig, VotingRole, new_membership,
};

/// The percentage of the leader's log that a member needs before it may vote. The value comes from
/// etcd.
const READY_PERCENT: u64 = 90;

/// An additional limit on how many entries a member may be behind before it gets a vote.
const READY_LACKS_MAX: u64 = 1_000;

/// The settings that govern membership changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reconfiguration {
    /// Whether to reject changes that could cost the cluster its quorum
    /// (`--strict-reconfig-check`).
    pub strict: bool,
    /// The maximum number of learners (`--max-learners`).
    pub learners_max: usize,
    /// Whether members can join, be replaced, and get votes without an operator's command
    /// (`--auto-membership`).
    pub is_automatic: bool,
}

/// A requested change to the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds a voter or learner, which the operator will then start.
    Add(Member),
    /// Removes a member. Its ID is never reused.
    Remove(MemberId),
    /// Changes a member's peer URLs.
    Update {
        /// The member to update.
        id: MemberId,
        /// The new peer URLs.
        peer_urls: Vec<String>,
    },
    /// Promotes a learner to a voter.
    Promote(MemberId),
    /// Checks that a member exists, without changing anything. A leader only reports that the
    /// member doesn't exist after a majority has confirmed its leadership.
    ///
    /// When sent to the member itself, this serves as a removal notice.
    Confirm(MemberId),
    /// Sets a member's name, client URLs, and maximum cluster version. Each member announces these
    /// at startup.
    Describe {
        /// The member being described.
        id: MemberId,
        /// The member's name.
        name: String,
        /// The URLs at which the member serves clients.
        client_urls: Vec<String>,
        /// The highest cluster version that the member's build supports.
        max_cluster_version: ClusterVersion,
    },
}

/// The leader's view of each member's health.
#[derive(Clone, Debug)]
pub(crate) struct Health {
    /// The leader that's making the change.
    pub(crate) leader: u64,
    /// The members that are responsive and aren't stuck, including the leader.
    pub(crate) active: BTreeSet<u64>,
    /// The members that have caught up enough to vote.
    pub(crate) ready: BTreeSet<u64>,
    pub(crate) rules: Reconfiguration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The membership already matches the request.
    Nothing,
    /// Changes the set of members.
    Members(Membership),
    /// Keeps the same members but changes their names or addresses.
    Infos(BTreeMap<u64, MemberInfo>),
}

impl Health {
    pub(crate) fn now(
        member: u64,
        metrics: &RaftDataMetrics<TypeConfig>,
        active: BTreeSet<u64>,
        rules: Reconfiguration,
    ) -> Self {
        let last = metrics.last_log.map_or(0, |id| id.index);
        let matched = metrics.replication.iter().flatten();
        let is_ready = |index: u64| {
            index.saturating_mul(100) >= last.saturating_mul(READY_PERCENT)
                && index + READY_LACKS_MAX > last
        };
        let ready = matched
            .filter(|(_, at)| at.is_some_and(|at| is_ready(at.index)))
            .map(|(id, _)| *id);
        Self {
            leader: member,
            active,
            ready: ready.collect(),
            rules,
        }
    }
}

/// Returns the next step needed to make `change`.
///
/// # Errors
///
/// Returns [`MembersError`] if the change is invalid or currently unsafe. The caller should return
/// the rejection without proposing anything.
pub(crate) fn plan(
    observed: &StoredMembership,
    change: &MemberChange,
    health: &Health,
) -> Result<Step, MembersError> {
    let members = Draft::new(observed);
    // A leader that has removed itself stays on until the others have the entry. The next change is
    // up to its successor.
    if !members.infos.contains_key(&health.leader) {
        return Err(MembersError::NoLeader);
    }
    match change {
        MemberChange::Add(member) => members.add(member, health),
        MemberChange::Remove(id) => members.remove(id.get(), health),
        MemberChange::Promote(id) => members.promote(id.get(), health),
        MemberChange::Update { id, peer_urls } => {
            members.is_free(peer_urls, Some(*id))?;
            members.describe(*id, |info| info.peer_urls.clone_from(peer_urls))
        }
        MemberChange::Describe {
            id,
            name,
            client_urls,
            max_cluster_version,
        } => members.describe(*id, |info| {
            info.name.clone_from(name);
            info.client_urls.clone_from(client_urls);
            info.max_cluster_version = *max_cluster_version;
        }),
        MemberChange::Confirm(id) => members.describe(*id, |_| {}),
    }
}

/// Plans the first step of a promotion, which makes the learner eligible to vote. This is a
/// separate step because openraft can't change voters and member data at the same time.
///
/// # Errors
///
/// Returns a [`MembersError`] that explains why the learner can't be promoted.
pub(crate) fn plan_promotion(
    observed: &StoredMembership,
    id: MemberId,
    health: &Health,
) -> Result<Step, MembersError> {
    let members = Draft::new(observed);
    if members.voters.contains(&id.get()) {
        return Err(MembersError::NotLearner);
    }
    Draft::new(observed).promote(id.get(), health)?;
    members.describe(id, |info| info.voting_role = VotingRole::Voter)
}

/// A membership that's being edited.
pub(crate) struct Draft {
    pub(crate) voters: BTreeSet<u64>,
    pub(crate) infos: BTreeMap<u64, MemberInfo>,
}

impl Draft {
    pub(crate) fn new(observed: &StoredMembership) -> Self {
        let infos = observed
            .nodes()
            .map(|(id, info)| (*id, MemberInfo::clone(info)))
            .collect();
        Self {
            voters: observed.voter_ids().collect(),
            infos,
        }
    }

    fn add(mut self, member: &Member, health: &Health) -> Result<Step, MembersError> {
        let id = member.id.get();
        if self.infos.contains_key(&id) {
            return Err(MembersError::IdExists);
        }
        self.is_free(&member.info.peer_urls, None)?;
        if member.info.voting_role == VotingRole::Learner {
            let meant = self
                .infos
                .iter()
                .filter(|(_, info)| info.voting_role == VotingRole::Learner);
            if meant.filter(|(id, _)| !self.voters.contains(id)).count()
                >= health.rules.learners_max
            {
                return Err(MembersError::TooManyLearners);
            }
        } else if health.rules.strict {
            self.may_grow(health)?;
        }
        self.infos.insert(id, member.info.clone());
        Ok(self.members())
    }

    /// Checks that the cluster would keep its quorum if the new member were down. As an exception,
    /// a single-member cluster may always add a second member, since otherwise no cluster could
    /// grow.
    fn may_grow(&self, health: &Health) -> Result<(), MembersError> {
        let needed = quorum(self.expected().count() + 1);
        let started = self.started();
        if self.expected().count() == 1 && started == 1 {
            return Ok(());
        }
        if started < needed {
            return Err(MembersError::NotEnoughStarted);
        }
        if self.active(health) < needed {
            Err(MembersError::Unhealthy)
        } else {
            Ok(())
        }
    }

    fn remove(mut self, id: u64, health: &Health) -> Result<Step, MembersError> {
        if self.infos.remove(&id).is_none() {
            return Err(MembersError::NotFound);
        }
        if self.voters.remove(&id) {
            let needed = quorum(self.voters.len());
            if self.voters.is_empty() || health.rules.strict && self.started() < needed {
                return Err(MembersError::NotEnoughStarted);
            }
            // Removing a member that's down is always allowed.
            if health.rules.strict && health.active.contains(&id) && self.active(health) < needed {
                return Err(MembersError::Unhealthy);
            }
        }
        Ok(self.members())
    }

    fn promote(mut self, id: u64, health: &Health) -> Result<Step, MembersError> {
        if !self.infos.contains_key(&id) {
            return Err(MembersError::NotFound);
        }
        if !self.voters.insert(id) {
            return Ok(Step::Nothing);
        }
        if !health.ready.contains(&id) {
            return Err(MembersError::LearnerNotReady);
        }
        let needed = quorum(self.voters.len());
        if health.rules.strict && self.started() < needed {
            return Err(MembersError::NotEnoughStarted);
        }
        // The member was ready earlier, but it may have stopped since then. In that case, this
        // change itself might never be committed.
        if health.rules.strict && self.active(health) < needed {
            return Err(MembersError::Unhealthy);
        }
        Ok(self.members())
    }

    fn describe(
        mut self,
        id: MemberId,
        change: impl FnOnce(&mut MemberInfo),
    ) -> Result<Step, MembersError> {
        let info = self
            .infos
            .get_mut(&id.get())
            .ok_or(MembersError::NotFound)?;
        let before = info.clone();
        change(info);
        if *info == before {
            return Ok(Step::Nothing);
        }
        Ok(Step::Infos(BTreeMap::from([(id.get(), info.clone())])))
    }

    fn is_free(&self, urls: &[String], of: Option<MemberId>) -> Result<(), MembersError> {
        let others = self
            .infos
            .iter()
            .filter(|(id, _)| Some(**id) != of.map(MemberId::get));
        let is_taken = others
            .flat_map(|(_, info)| &info.peer_urls)
            .any(|url| urls.contains(url));
        if is_taken {
            Err(MembersError::PeerUrlExists)
        } else {
            Ok(())
        }
    }

    /// Returns the current voters, plus the members that will get a vote because their role is
    /// `Voter`.
    fn expected(&self) -> impl Iterator<Item = &MemberInfo> {
        let infos = self.infos.iter();
        infos
            .filter(|(id, info)| info.voting_role == VotingRole::Voter || self.voters.contains(id))
            .map(|(_, info)| info)
    }

    fn started(&self) -> usize {
        self.expected().filter(|info| !info.name.is_empty()).count()
    }

    fn active(&self, health: &Health) -> usize {
        self.voters
            .iter()
            .filter(|id| health.active.contains(id))
            .count()
    }

    /// Returns whether the active voters form a majority and can therefore commit this membership.
    pub(crate) fn can_agree(&self, health: &Health) -> bool {
        self.active(health) >= quorum(self.voters.len())
    }

    pub(crate) fn members(self) -> Step {
        let membership = new_membership(vec![self.voters], self.infos);
        Step::Members(membership.expect("every voter has an entry of its own"))
    }
}

pub(crate) fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::roster::members_of;
    use crate::types::log_id;

    fn info(id: u64) -> MemberInfo {
        MemberInfo {
            name: format!("n{id}"),
            peer_urls: vec![format!("http://{id}")],
            ..MemberInfo::default()
        }
    }

    fn observed(voters: &[u64], learners: &[u64], unstarted: &[u64]) -> StoredMembership {
        let ids = voters.iter().chain(learners);
        let infos = ids.map(|id| {
            let name = if unstarted.contains(id) {
                String::new()
            } else {
                info(*id).name
            };
            let voting_role = if learners.contains(id) {
                VotingRole::Learner
            } else {
                VotingRole::Spare
            };
            (
                *id,
                MemberInfo {
                    name,
                    voting_role,
                    ..info(*id)
                },
            )
        });
        let membership = new_membership(
            vec![voters.iter().copied().collect()],
            infos.collect::<BTreeMap<_, _>>(),
        );
        StoredMembership::new(Some(log_id(1, 1)), membership.unwrap())
    }

    fn health(active: &[u64], ready: &[u64]) -> Health {
        let rules = Reconfiguration {
            strict: true,
            learners_max: 1,
            is_automatic: true,
        };
        Health {
            leader: 1,
            active: active.iter().copied().collect(),
            ready: ready.iter().copied().collect(),
            rules,
        }
    }

    fn add(id: u64, voting_role: VotingRole) -> MemberChange {
        MemberChange::Add(Member {
            id: MemberId::new(id),
            info: MemberInfo {
                voting_role,
                ..info(id)
            },
            votes: false,
        })
    }

    fn remove(id: u64) -> MemberChange {
        MemberChange::Remove(MemberId::new(id))
    }

    fn voters(step: Result<Step, MembersError>) -> Vec<u64> {
        match step.unwrap() {
            Step::Members(membership) => membership.voter_ids().collect(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn adding_voter_requires_quorum_of_enlarged_cluster() {
        let two = observed(&[1, 2], &[], &[2]);
        assert_eq!(
            plan(&two, &add(3, VotingRole::Voter), &health(&[1, 2], &[])),
            Err(MembersError::NotEnoughStarted)
        );
        let three = observed(&[1, 2, 3], &[], &[]);
        assert_eq!(
            voters(plan(
                &three,
                &add(4, VotingRole::Voter),
                &health(&[1, 2, 3], &[])
            )),
            [1, 2, 3],
            "it gets its vote later, when it has caught up"
        );
        assert_eq!(
            plan(&three, &add(4, VotingRole::Voter), &health(&[1, 2], &[])),
            Err(MembersError::Unhealthy)
        );
        let mut lax = health(&[1], &[]);
        lax.rules.strict = false;
        assert_eq!(
            voters(plan(&three, &add(4, VotingRole::Voter), &lax)),
            [1, 2, 3]
        );
    }

    #[test]
    fn single_member_cluster_keeps_quorum_when_adding_second() {
        let alone = health(&[1], &[]);
        let Ok(Step::Members(grown)) = plan(
            &observed(&[1], &[], &[]),
            &add(2, VotingRole::Voter),
            &alone,
        ) else {
            panic!("no step")
        };
        assert_eq!(grown.voter_ids().collect::<Vec<_>>(), [1]);
        let grown = StoredMembership::new(Some(log_id(1, 2)), grown);
        assert!(members_of(&grown).iter().all(|member| !member.is_learner()));
        assert_eq!(voters(plan(&grown, &remove(2), &alone)), [1]);
        let MemberInfo {
            name,
            client_urls,
            max_cluster_version,
            ..
        } = info(2);
        let here = MemberChange::Describe {
            id: MemberId::new(2),
            name,
            client_urls,
            max_cluster_version,
        };
        assert_eq!(
            plan(&grown, &here, &health(&[1, 2], &[2])),
            Ok(Step::Nothing),
            "it cannot give itself a vote"
        );
        assert_eq!(
            plan(&grown, &MemberChange::Confirm(MemberId::new(2)), &alone),
            Ok(Step::Nothing)
        );
        assert_eq!(
            plan(&grown, &MemberChange::Confirm(MemberId::new(3)), &alone),
            Err(MembersError::NotFound)
        );
    }

    #[test]
    fn member_ids_and_peer_urls_must_be_unique() {
        let three = observed(&[1, 2], &[3], &[]);
        let all = health(&[1, 2, 3], &[]);
        assert_eq!(
            plan(&three, &add(3, VotingRole::Voter), &all),
            Err(MembersError::IdExists)
        );
        let same_url = MemberChange::Add(Member {
            id: MemberId::new(9),
            info: info(3),
            votes: false,
        });
        assert_eq!(
            plan(&three, &same_url, &all),
            Err(MembersError::PeerUrlExists)
        );
        let update = |id, url| MemberChange::Update {
            id: MemberId::new(id),
            peer_urls: info(url).peer_urls,
        };
        assert_eq!(
            plan(&three, &update(1, 3), &all),
            Err(MembersError::PeerUrlExists)
        );
        assert_eq!(plan(&three, &update(1, 1), &all), Ok(Step::Nothing));
        assert_eq!(
            plan(&three, &update(9, 9), &all),
            Err(MembersError::NotFound)
        );
        let Ok(Step::Infos(infos)) = plan(&three, &update(1, 7), &all) else {
            panic!("no step")
        };
        assert_eq!(infos[&1].peer_urls, info(7).peer_urls);
        assert_eq!(infos[&1].name, "n1");
    }

    #[test]
    fn down_member_can_be_removed_but_removal_that_breaks_quorum_is_rejected() {
        let three = observed(&[1, 2, 3], &[], &[]);
        assert_eq!(
            voters(plan(&three, &remove(3), &health(&[1, 2], &[]))),
            [1, 2]
        );
        assert_eq!(
            plan(&three, &remove(2), &health(&[1, 2], &[])),
            Err(MembersError::Unhealthy)
        );
        assert_eq!(
            plan(&three, &remove(4), &health(&[1, 2, 3], &[])),
            Err(MembersError::NotFound)
        );
        let unstarted = observed(&[1, 2, 3], &[], &[2, 3]);
        assert_eq!(
            plan(&unstarted, &remove(1), &health(&[1, 2, 3], &[])),
            Err(MembersError::NotEnoughStarted)
        );
        assert_eq!(
            plan(&observed(&[1], &[], &[]), &remove(1), &health(&[1], &[])),
            Err(MembersError::NotEnoughStarted)
        );
    }

    #[test]
    fn removed_leader_rejects_further_membership_changes() {
        let all = health(&[1, 2, 3], &[]);
        assert_eq!(
            plan(&observed(&[2, 3], &[], &[]), &remove(3), &all),
            Err(MembersError::NoLeader)
        );
        assert_eq!(
            plan(&observed(&[2, 3], &[], &[]), &remove(1), &all),
            Err(MembersError::NoLeader)
        );
    }

    #[test]
    fn learners_are_capped_and_must_catch_up_before_promotion() {
        let with_learner = observed(&[1, 2], &[3], &[]);
        let all = health(&[1, 2, 3], &[]);
        assert_eq!(
            plan(&with_learner, &add(4, VotingRole::Learner), &all),
            Err(MembersError::TooManyLearners)
        );
        let promote = |observed, id, health| plan_promotion(observed, MemberId::new(id), health);
        assert_eq!(
            promote(&with_learner, 3, &all),
            Err(MembersError::LearnerNotReady)
        );
        assert_eq!(
            promote(&with_learner, 1, &all),
            Err(MembersError::NotLearner)
        );
        assert_eq!(promote(&with_learner, 9, &all), Err(MembersError::NotFound));
        let pair = observed(&[1], &[3], &[]);
        let gone = health(&[1], &[3]);
        assert_eq!(
            promote(&pair, 3, &gone),
            Err(MembersError::Unhealthy),
            "a member that is down gets no vote"
        );
        let ready = health(&[1, 2, 3], &[3]);
        let Ok(Step::Infos(infos)) = promote(&with_learner, 3, &ready) else {
            panic!("no step")
        };
        assert_eq!(infos[&3].voting_role, VotingRole::Voter);
        assert_eq!(
            voters(plan(
                &with_learner,
                &MemberChange::Promote(MemberId::new(3)),
                &ready
            )),
            [1, 2, 3]
        );
        assert_eq!(
            voters(plan(&with_learner, &remove(3), &health(&[1, 2], &[]))),
            [1, 2]
        );
    }
}
