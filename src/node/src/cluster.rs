//! Lists and changes the cluster's members, and reports on their health and the leader.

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
    /// Returns the members as of the last applied entry, in ascending order of ID.
    #[must_use]
    pub fn members(self) -> Vec<Member> {
        self.handle.context().consensus.members()
    }

    /// Returns the cluster version as of the last applied entry. This is 0 until a new cluster sets
    /// it.
    #[must_use]
    pub fn cluster_version(self) -> ClusterVersion {
        self.handle.context().reader.cluster_version()
    }

    /// Returns the members that have recently responded to this one, including this member itself.
    /// Only the leader contacts everyone, so this returns `None` on any other member.
    #[must_use]
    pub fn reachable(self) -> Option<BTreeSet<MemberId>> {
        self.handle.context().consensus.reachable()
    }

    /// Returns whether this member has a vote.
    #[must_use]
    pub fn has_vote(self) -> bool {
        self.handle.context().consensus.has_vote()
    }

    /// Returns whether this member is an etcd-style learner, which doesn't vote until an operator
    /// promotes it.
    #[must_use]
    pub fn is_learner(self) -> bool {
        self.handle.context().consensus.is_learner()
    }

    /// Returns whether this member is a read replica, which serves all requests but doesn't vote.
    #[must_use]
    pub fn is_replica(self) -> bool {
        self.handle.context().consensus.is_replica()
    }

    /// Adds a voter or learner at the given peer URLs, and returns its ID along with all the
    /// members.
    ///
    /// # Errors
    ///
    /// - [`MembersError::Unknown`] means that the change may still commit. List the members before
    ///   retrying.
    /// - [`MembersError::NoLeader`] means that the membership is unchanged. Retry with backoff.
    /// - Any other variant is the leader's reason for rejecting the change.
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

    /// Changes the membership and returns all the members. A member that's removed won't rejoin
    /// automatically.
    ///
    /// # Errors
    ///
    /// - [`MembersError::Unknown`] means that the change may still commit. List the members before
    ///   retrying.
    /// - [`MembersError::NoLeader`] means that the membership is unchanged. Retry with backoff.
    /// - Any other variant is the leader's reason for rejecting the change.
    pub async fn change_members(self, change: MemberChange) -> Result<Vec<Member>, MembersError> {
        let removed = match &change {
            MemberChange::Remove(id) => {
                // This member may be lagging and not know the other member's name yet.
                self.handle
                    .confirm_reads()
                    .await
                    .map_err(|_| MembersError::NoLeader)?;
                self.members().into_iter().find(|member| member.id == *id)
            }
            _ => None,
        };
        // Record the removal first. The member being removed may be this one, and it may ask to
        // rejoin the moment it's removed.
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
        // We keep the removal record even on `NotFound`. An earlier attempt may have removed the
        // member, and we may just have lost the response.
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

    /// Returns the members whose requests to join are being rejected by this leader.
    #[must_use]
    pub fn waiting_members(self) -> Vec<WaitingMember> {
        self.handle.context().consensus.waiting_members()
    }

    /// Turns a consensus fault into a failure with advice for the operator.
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

    /// Transfers leadership to `target`. This only works on the leader.
    ///
    /// # Errors
    ///
    /// - [`TransferError::NotLeader`] means that the call has to go to the leader.
    /// - [`TransferError::NotAVoter`] means that `target` can't lead. Choose a voter instead.
    /// - [`TransferError::Timeout`] means that any member could be the leader now. Check which one
    ///   it is before retrying.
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

    /// Generates an ID that has never been used. We hash the URLs, as etcd does, but also mix in a
    /// nonce.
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

    /// Returns how far this member's wall clock is ahead of the voters' median, in milliseconds.
    #[must_use]
    pub fn clock_offset_ms(self) -> i64 {
        self.handle.context().clocks.offset_ms()
    }

    /// Checks the health of all members, which includes a test write. This can take up to about two
    /// seconds.
    pub async fn health(self) -> Arc<ClusterHealth> {
        self.handle
            .inner()
            .health
            .health(self.handle.context())
            .await
    }

    /// Returns the recent traffic on all members. This can take up to about a second.
    pub async fn traffic(self) -> Arc<ClusterTraffic> {
        self.handle
            .inner()
            .health
            .traffic(self.handle.context())
            .await
    }

    /// Waits until this member knows of a leader.
    ///
    /// # Errors
    ///
    /// Returns [`Unavailable::NoLeader`] if the deadline passes, or [`Unavailable::Stopped`] if the
    /// member stops first.
    pub async fn wait_for_leader(self, deadline: Instant) -> Result<(), Unavailable> {
        let mut leadership = self.handle.context().consensus.leadership();
        let known = leadership.wait_for(|leadership| !matches!(leadership, Leadership::None));
        match timeout_at(deadline, known).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(Unavailable::Stopped),
            Err(_) => Err(Unavailable::NoLeader),
        }
    }

    /// Makes every write that's still in flight, and every later write, fail with
    /// [`Unavailable::Stopped`]. Call this just before a stopping member closes its connections.
    pub fn interrupt_writes(self) {
        self.handle.context().consensus.interrupt_proposals();
    }
}
