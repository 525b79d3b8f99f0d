//! Members of the cluster: the list, changes of it, their health, and the leader.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::{
    Leadership, Member, MemberChange, MemberInfo, MembersError, TransferError, VotingRole,
    WaitingMember,
};
use model::{ClusterRecord, ClusterVersion, Command, MemberId};
use tokio::time::{Instant, timeout_at};

use crate::cluster_health::ClusterHealth;
use crate::error::{Error, Unavailable};
use crate::ids::hash;
use crate::lifecycle::failure::Failure;
use crate::sub_handles::Cluster;
use crate::traffic::ClusterTraffic;

impl Cluster<'_> {
    /// All members by ascending id, as of the last applied entry.
    #[must_use]
    pub fn members(self) -> Vec<Member> {
        self.handle.context().consensus.members()
    }

    /// Cluster version, as of the last applied entry; 0 until a new cluster has set it.
    #[must_use]
    pub fn cluster_version(self) -> ClusterVersion {
        self.handle.context().reader.cluster_version()
    }

    /// Members that have recently responded to this one, including itself. `None` if it does not
    /// lead, because only a leader contacts all members.
    #[must_use]
    pub fn reachable(self) -> Option<BTreeSet<MemberId>> {
        self.handle.context().consensus.reachable()
    }

    /// Whether this member votes.
    #[must_use]
    pub fn has_vote(self) -> bool {
        self.handle.context().consensus.has_vote()
    }

    /// Whether this member is a learner as in etcd: it has no vote until an operator promotes it.
    #[must_use]
    pub fn is_learner(self) -> bool {
        self.handle.context().consensus.is_learner()
    }

    /// Whether this member is a read replica: it serves all requests, and has no vote.
    #[must_use]
    pub fn is_replica(self) -> bool {
        self.handle.context().consensus.is_replica()
    }

    /// Adds a member at these peer URLs, as voter or learner, and returns its id and all members.
    ///
    /// # Errors
    ///
    /// [`MembersError::Unknown`]: the change may still commit; list the members before a retry.
    /// [`MembersError::NoLeader`]: the membership is unchanged; retry with backoff. Other variants
    /// say why the leader refused the change.
    pub async fn add_member(
        self,
        peer_urls: Vec<String>,
        is_learner: bool,
    ) -> Result<(MemberId, Vec<Member>), MembersError> {
        let id = self.new_member_id(&peer_urls);
        let voting_role = if is_learner {
            VotingRole::Learner
        } else {
            VotingRole::Voter
        };
        let info = MemberInfo {
            peer_urls,
            voting_role,
            ..MemberInfo::default()
        };
        let members = self
            .change_members(MemberChange::Add(Member {
                id,
                info,
                votes: false,
            }))
            .await?;
        Ok((id, members))
    }

    /// Changes the membership and returns all members. A removed member does not join again by
    /// itself.
    ///
    /// # Errors
    ///
    /// [`MembersError::Unknown`]: the change may still commit; list the members before a retry.
    /// [`MembersError::NoLeader`]: the membership is unchanged; retry with backoff. Other variants
    /// say why the leader refused the change.
    pub async fn change_members(self, change: MemberChange) -> Result<Vec<Member>, MembersError> {
        let removed = match &change {
            MemberChange::Remove(id) => {
                // This member may be behind, and not have the name of the other one yet.
                self.handle
                    .confirm_reads()
                    .await
                    .map_err(|_| MembersError::NoLeader)?;
                self.members().into_iter().find(|member| member.id == *id)
            }
            _ => None,
        };
        // The record comes first: the removed member may be this one, and it may request admission
        // again as soon as it is removed.
        let removed = removed
            .map(|member| (member.id, member.info.name))
            .filter(|(_, name)| !name.is_empty());
        if let Some((id, name)) = &removed {
            self.record_removal(name, Some(*id)).await?;
        }
        let changed = self
            .handle
            .context()
            .consensus
            .change_members(change, self.deadline())
            .await;
        // A member that is not found may have been removed by an earlier attempt whose response was
        // lost.
        if let (Some((_, name)), Err(error)) = (&removed, &changed)
            && !matches!(error, MembersError::Unknown | MembersError::NotFound)
        {
            let _ = self.record_removal(name, None).await;
        }
        changed
    }

    async fn record_removal(
        self,
        name: &str,
        member: Option<MemberId>,
    ) -> Result<(), MembersError> {
        let note = Command::Cluster(ClusterRecord::Removal {
            name: name.to_owned(),
            member,
        });
        let recorded = self
            .handle
            .context()
            .proposer
            .propose_as_cluster(note)
            .await;
        recorded.map(drop).map_err(|error| match error {
            Error::Unavailable(unavailable) if unavailable.outcome_unknown() => {
                MembersError::Unknown
            }
            _ => MembersError::NoLeader,
        })
    }

    /// Members that request admission from this leader and are refused.
    #[must_use]
    pub fn waiting_members(self) -> Vec<WaitingMember> {
        self.handle.context().consensus.waiting_members()
    }

    /// Converts a fault of the consensus into a failure with advice for the operator.
    pub(crate) fn explained(self, fault: consensus::Error) -> Failure {
        let config = self.handle.config();
        match fault {
            consensus::Error::Removed
                if self
                    .handle
                    .context()
                    .reader
                    .removed_member(&config.name)
                    .is_some() =>
            {
                Failure::Dismissed {
                    name: config.name.clone(),
                    urls: config.peer_urls.join(","),
                }
            }
            fault => fault.into(),
        }
    }

    /// Transfers the leadership to another member. Only the leader can do that.
    ///
    /// # Errors
    ///
    /// [`TransferError::NotLeader`]: call the leader. [`TransferError::NotAVoter`]: choose a voter.
    /// [`TransferError::Timeout`]: any member may lead now; check before a retry.
    pub async fn move_leader(self, target: MemberId) -> Result<(), TransferError> {
        self.handle
            .context()
            .consensus
            .move_leader(target, self.deadline())
            .await
    }

    fn deadline(self) -> Instant {
        Instant::now() + self.handle.config().request_timeout()
    }

    /// Returns an id that no member has had. It is a hash of the URLs, as in etcd, and of a number
    /// that is used only once.
    fn new_member_id(self, peer_urls: &[String]) -> MemberId {
        let number = self
            .handle
            .context()
            .proposer
            .ids()
            .proposal()
            .to_be_bytes();
        MemberId::new(hash([peer_urls.concat().as_bytes(), &number].concat()))
    }

    /// Milliseconds by which this member's wall clock is ahead of the median clock of the voters.
    #[must_use]
    pub fn clock_offset_ms(self) -> i64 {
        self.handle.context().clocks.offset_ms()
    }

    /// Health of all members, with a test write. Takes up to about two seconds.
    pub async fn health(self) -> Arc<ClusterHealth> {
        self.handle
            .inner()
            .health
            .health(self.handle.context())
            .await
    }

    /// Recent traffic of all members. Takes up to about a second.
    pub async fn traffic(self) -> Arc<ClusterTraffic> {
        self.handle
            .inner()
            .health
            .traffic(self.handle.context())
            .await
    }

    /// Waits until a leader is known.
    ///
    /// # Errors
    ///
    /// [`Unavailable::NoLeader`] at the deadline, [`Unavailable::Stopped`] when the member stops
    /// first.
    pub async fn wait_for_leader(self, deadline: Instant) -> Result<(), Unavailable> {
        let mut leadership = self.handle.context().consensus.leadership();
        let known = leadership.wait_for(|leadership| !matches!(leadership, Leadership::None));
        match timeout_at(deadline, known).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(Unavailable::Stopped),
            Err(_) => Err(Unavailable::NoLeader),
        }
    }
}
