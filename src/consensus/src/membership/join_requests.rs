//! Admits members to the cluster when they have no data.
//!
//! The leader calls the applicant back at its URLs and then admits it in a single log entry. If the
//! applicant replaces a former member, the same entry removes that member. The entry is committed
//! by a majority of the remaining voters, which hold all earlier entries, so no acknowledged write
//! depends on the lost disk.
//!
//! The new member doesn't get a vote until it has the log (see `voter_selection`).

use std::collections::BTreeSet;

use model::MemberId;
use thiserror::Error;
use tokio::time::Instant;

use crate::error::MembersError;
use crate::handle::Handle;
use crate::membership::reconfiguration::{Draft, Health, Step};
use crate::membership::roster::Member;
use crate::types::{MemberInfo, StoredMembership, VotingRole};
use crate::{JoinPolicy, WaitingMember};

/// We assume that a member isn't running once it has failed to respond for this many checks in a
/// row (see `voter_selection`).
const SILENT_CHECKS: u32 = 5;

#[derive(Clone, Debug)]
pub(crate) struct JoiningMember {
    pub(crate) member: Member,
    pub(crate) token: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum NotAdmitted {
    /// An operator has already added a member with these URLs, and that member has never started.
    /// The applicant must use that member's ID.
    #[error("a member ID has already been assigned")]
    AssignedId(MemberId),
    /// The request was rejected. The text tells the operator what to do.
    #[error("{0}")]
    Rejected(String),
    /// This member isn't the leader, or the entry wasn't committed. The applicant should retry.
    #[error(transparent)]
    Members(#[from] MembersError),
}

/// What the leader knows in addition to the membership.
struct JoinContext<'a> {
    join_policy: &'a JoinPolicy,
    /// Whether an operator removed a member with the applicant's name.
    is_removed: bool,
    /// The members that we assume aren't running.
    silent: &'a BTreeSet<u64>,
}

impl Handle {
    /// Returns the applicants that this member has rejected. Only the leader handles join requests,
    /// so the list is empty on other members.
    #[must_use]
    pub fn waiting_members(&self) -> Vec<WaitingMember> {
        self.rejected_joins.recent()
    }

    /// Handles a request to join the cluster. This only succeeds on the leader.
    pub(crate) async fn admit_member(
        &self,
        joining: JoiningMember,
        deadline: Instant,
    ) -> Result<Vec<Member>, NotAdmitted> {
        if !self.is_followed() {
            return Err(MembersError::NoLeader.into());
        }
        let known = self.effective_membership();
        let JoiningMember {
            member: Member { id, info, .. },
            ..
        } = &joining;
        let is_in = |members: &StoredMembership| {
            members
                .get_node(&id.get())
                .is_some_and(|info| !info.name.is_empty())
        };
        if !is_in(&known) {
            self.call_back(&joining.member)
                .await
                .inspect_err(|error| self.record_rejection(&joining, error))?;
        }
        let is_removed = self.applied.reader.removed_member(&info.name).is_some();
        let plan = |observed: &StoredMembership, health: &Health| {
            // Another applicant with the same URLs may have been admitted since our callback. We
            // must not replace that member without making another callback.
            if !is_in(observed) && observed.log_id() != known.log_id() {
                return Err(MembersError::NoLeader.into());
            }
            let silent = self.silent_members.silent(SILENT_CHECKS);
            decide(
                observed,
                &joining,
                health,
                &JoinContext {
                    join_policy: &self.config.join_policy,
                    is_removed,
                    silent: &silent,
                },
            )
        };
        let admitted = self.write(plan, deadline).await;
        match &admitted {
            Ok(_) => tracing::info!(
                name = info.name,
                urls = info.peer_urls.join(","),
                "accepted a member's request to join"
            ),
            Err(error) => self.record_rejection(&joining, error),
        }
        admitted
    }

    fn record_rejection(&self, joining: &JoiningMember, error: &NotAdmitted) {
        if let NotAdmitted::Rejected(reason) = error {
            self.rejected_joins.record(&joining.member.info, reason);
        }
    }

    /// Verifies that the applicant answers at its URLs. This proves that peers can reach it and
    /// that any former member at those URLs is gone.
    async fn call_back(&self, member: &Member) -> Result<(), NotAdmitted> {
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("join without a reachability check") {
            return Ok(());
        }
        let name = &member.info.name;
        let urls = member.info.peer_urls.join(",");
        let peer = self.peers.dialer().dial(&member.info.peer_urls);
        peer.resolved().await;
        let reply = peer.probe(self.config.timing.call()).await;
        let found = match reply {
            Ok(reply) if reply.member_id == member.id.get() => return Ok(()),
            Ok(reply) => format!(
                "expected {name} at {urls} but found member {:x}",
                reply.member_id
            ),
            Err(_) => format!("cannot reach {name} at {urls}"),
        };
        Err(NotAdmitted::Rejected(format!(
            "the leader {found}; set --initial-advertise-peer-urls to an address the other \
             members can reach"
        )))
    }
}

/// Decides how to change the membership for an applicant. The applicant must have answered our
/// callback or already be a member.
fn decide(
    observed: &StoredMembership,
    joining: &JoiningMember,
    health: &Health,
    context: &JoinContext<'_>,
) -> Result<Step, NotAdmitted> {
    let mut members = Draft::new(observed);
    let Member { id, info, .. } = &joining.member;
    let name = &info.name;
    let urls = info.peer_urls.join(",");
    if let Some(known) = members.infos.get(&id.get()) {
        if !known.name.is_empty() {
            return Ok(Step::Nothing);
        }
        let started = MemberInfo {
            voting_role: inherited_role(known.voting_role, info.voting_role),
            ..info.clone()
        };
        return Ok(Step::Infos([(id.get(), started)].into()));
    }
    let is_here = |known: &MemberInfo| {
        known
            .peer_urls
            .iter()
            .any(|url| info.peer_urls.contains(url))
    };
    let here = members.infos.iter().find(|(_, known)| is_here(known));
    if let Some((id, _)) = here.filter(|(_, known)| known.name.is_empty()) {
        return Err(NotAdmitted::AssignedId(MemberId::new(*id)));
    }
    let add_it = format!("etcdctl member add {name} --peer-urls={urls}");
    let refused = |reason: String| Err(NotAdmitted::Rejected(reason));
    if !health.rules.is_automatic {
        return refused(format!(
            "automatic joining is disabled (--auto-membership=false). To add {name}, run: {add_it}"
        ));
    }
    if joining.token != context.join_policy.token {
        return refused(format!(
            "--initial-cluster-token on {name} does not match the cluster's"
        ));
    }
    let namesake = members.infos.iter().find(|(_, known)| known.name == *name);
    if let (None, Some((running, known))) = (here, namesake)
        && !context.silent.contains(running)
    {
        let known = known.peer_urls.join(",");
        return refused(format!(
            "{name} is already running at {known}; stop it or choose a different --name"
        ));
    }
    let former = here.or(namesake).map(|(former, _)| *former);
    let voting_role = former
        .and_then(|former| members.infos.remove(&former))
        .map_or(info.voting_role, |former| {
            inherited_role(former.voting_role, info.voting_role)
        });
    if former.is_none() && context.is_removed {
        return refused(format!(
            "{name} was removed by an operator. To add it back, run: {add_it}"
        ));
    }
    if former.is_none() && !context.join_policy.is_authenticated {
        return refused(format!(
            "{name} is not a member, and the cluster cannot authenticate new members without \
             --cluster-secret-file. To add it manually, run: {add_it}"
        ));
    }
    members.infos.insert(
        id.get(),
        MemberInfo {
            voting_role,
            ..info.clone()
        },
    );
    if let Some(former) = former {
        members.voters.remove(&former);
    }
    if !members.can_agree(health) {
        return refused(
            "not enough members are reachable to commit the membership change".to_owned(),
        );
    }
    Ok(members.members())
}

/// Returns the role of an applicant that takes over an existing membership entry.
///
/// Only the applicant's `--vote` flag determines whether it's a replica. The other roles are the
/// operator's choice, so we preserve them.
fn inherited_role(former: VotingRole, requested: VotingRole) -> VotingRole {
    if former == VotingRole::Replica || requested == VotingRole::Replica {
        requested
    } else {
        former
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::membership::reconfiguration::Reconfiguration;
    use crate::types::{log_id, new_membership};

    fn info(name: &str, url: &str) -> MemberInfo {
        MemberInfo {
            name: name.to_owned(),
            peer_urls: vec![url.to_owned()],
            ..MemberInfo::default()
        }
    }

    /// Returns a membership with three voters and one member that an operator added.
    fn observed() -> StoredMembership {
        let id = MemberInfo {
            voting_role: VotingRole::Learner,
            ..info("", "u4")
        };
        let members = [
            (1, info("n1", "u1")),
            (2, info("n2", "u2")),
            (3, info("n3", "u3")),
            (4, id),
        ];
        let membership = new_membership(vec![BTreeSet::from([1, 2, 3])], BTreeMap::from(members));
        StoredMembership::new(Some(log_id(1, 1)), membership.unwrap())
    }

    struct Case {
        join_policy: JoinPolicy,
        is_removed: bool,
        silent: BTreeSet<u64>,
        active: BTreeSet<u64>,
        is_automatic: bool,
    }

    fn case() -> Case {
        Case {
            join_policy: JoinPolicy {
                token: "t".to_owned(),
                is_authenticated: true,
            },
            is_removed: false,
            silent: BTreeSet::new(),
            active: BTreeSet::from([1, 2, 3]),
            is_automatic: true,
        }
    }

    impl Case {
        fn decide(&self, id: u64, info: MemberInfo, token: &str) -> Result<Step, NotAdmitted> {
            let member = Member {
                id: MemberId::new(id),
                info,
                votes: true,
            };
            let rules = Reconfiguration {
                strict: true,
                learners_max: 1,
                is_automatic: self.is_automatic,
            };
            let health = Health {
                leader: 1,
                active: self.active.clone(),
                ready: BTreeSet::new(),
                rules,
            };
            let context = JoinContext {
                join_policy: &self.join_policy,
                is_removed: self.is_removed,
                silent: &self.silent,
            };
            decide(
                &observed(),
                &JoiningMember {
                    member,
                    token: token.to_owned(),
                },
                &health,
                &context,
            )
        }

        /// Admits member 9 and returns the resulting voters and the full member list.
        fn admits(&self, info: MemberInfo) -> (Vec<u64>, Vec<u64>) {
            let Ok(Step::Members(after)) = self.decide(9, info, "t") else {
                panic!("not admitted")
            };
            assert!(after.get_node(&9).is_some());
            assert!(
                !after.voter_ids().any(|voter| voter == 9),
                "a member gets its vote only after the log"
            );
            (
                after.voter_ids().collect(),
                after.nodes().map(|(id, _)| *id).collect(),
            )
        }

        fn rejects(&self, info: MemberInfo, token: &str) -> String {
            match self.decide(9, info, token) {
                Err(NotAdmitted::Rejected(reason)) => reason,
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn rejoining_member_replaces_its_old_identity() {
        assert_eq!(
            case().admits(info("n3", "u3")),
            (vec![1, 2], vec![1, 2, 4, 9])
        );
        assert_eq!(
            case().admits(info("renamed", "u3")),
            (vec![1, 2], vec![1, 2, 4, 9])
        );
        let moved = info("n3", "elsewhere");
        assert!(
            case()
                .rejects(moved.clone(), "t")
                .contains("n3 is already running at u3")
        );
        let silent = Case {
            silent: BTreeSet::from([3]),
            ..case()
        };
        assert_eq!(silent.admits(moved), (vec![1, 2], vec![1, 2, 4, 9]));
        let open = Case {
            join_policy: JoinPolicy {
                is_authenticated: false,
                ..case().join_policy
            },
            ..case()
        };
        assert_eq!(
            open.admits(info("n3", "u3")).0,
            [1, 2],
            "also without authentication of callers"
        );
    }

    #[test]
    fn joining_member_is_replica_only_if_it_asks_to_be() {
        use VotingRole::{Learner, Replica, Spare, Voter};
        for former in [Spare, Learner, Voter] {
            assert_eq!(inherited_role(former, Replica), Replica);
            assert_eq!(inherited_role(former, Spare), former);
        }
        assert_eq!(inherited_role(Replica, Spare), Spare);
    }

    #[test]
    fn unknown_member_joins_only_when_peers_are_authenticated() {
        assert_eq!(
            case().admits(info("n5", "u5")),
            (vec![1, 2, 3], vec![1, 2, 3, 4, 9])
        );
        let open = Case {
            join_policy: JoinPolicy {
                is_authenticated: false,
                ..case().join_policy
            },
            ..case()
        };
        for (refusing, token, reason) in [
            (open, "t", "etcdctl member add n5 --peer-urls=u5"),
            (
                Case {
                    is_removed: true,
                    ..case()
                },
                "t",
                "n5 was removed by an operator",
            ),
            (
                Case {
                    is_automatic: false,
                    ..case()
                },
                "t",
                "--auto-membership=false",
            ),
            (
                case(),
                "other",
                "--initial-cluster-token on n5 does not match",
            ),
            (
                Case {
                    active: BTreeSet::from([1]),
                    ..case()
                },
                "t",
                "not enough members are reachable",
            ),
        ] {
            let refused = refusing.rejects(info("n5", "u5"), token);
            assert!(refused.contains(reason), "{refused}");
        }
    }

    #[test]
    fn manually_added_member_joins_with_its_own_id() {
        let by_hand = Case {
            is_automatic: false,
            ..case()
        };
        assert_eq!(
            by_hand.decide(9, info("n4", "u4"), "other"),
            Err(NotAdmitted::AssignedId(MemberId::new(4)))
        );
        let Ok(Step::Infos(infos)) = by_hand.decide(4, info("n4", "u4"), "other") else {
            panic!("no step")
        };
        assert_eq!(
            (infos[&4].name.as_str(), infos[&4].voting_role),
            ("n4", VotingRole::Learner)
        );
        assert_eq!(
            by_hand.decide(3, info("n3", "u3"), "other"),
            Ok(Step::Nothing),
            "it asks again"
        );
    }
}
