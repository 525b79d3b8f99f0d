//! Handles membership change requests, either rejecting them or writing one log entry for each
//! step.
//!
//! Each change is based on the latest membership and carries that membership's log ID, so a
//! concurrent change forces it to start over. We change only one voter at a time, so a crash can
//! never leave the cluster in a joint configuration (section 4.1 of the Raft thesis).
//!
//! Names and addresses are part of the membership, so they're changed through the log too.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{ClusterVersion, MemberId, Term};
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::entry::RaftPayload;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::impls::ChangeMembers;
use openraft::raft::Precondition;
use proto::quoratepb as pb;
use proto::quoratepb::members_refusal::Reason;
use tokio::time::{Instant, sleep, timeout_at};

use crate::handle::Handle;
use crate::membership::join_requests::JoiningMember;
use crate::membership::reconfiguration::{Health, Step, plan, plan_promotion};
use crate::membership::roster::{Member, members_of};
use crate::peers::frames::{self, Malformed};
use crate::peers::time_left;
use crate::runtime::spawn;
use crate::types::{MemberInfo, Payload, StoredMembership, TypeConfig, VotingRole, nodes_of};
use crate::{Leadership, MemberChange, MembersError};

/// How long to wait before retrying after a conflict with another change.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// How often a roll call checks for responses.
const ROLL_CALL_INTERVAL: Duration = Duration::from_millis(10);

impl Handle {
    /// Returns the members in the latest membership known to be committed.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.applied.roster.members()
    }

    /// Returns whether this member is a voter.
    #[must_use]
    pub fn has_vote(&self) -> bool {
        self.applied.roster.has_vote(self.config.member.get())
    }

    /// Returns whether this member is an etcd-style learner, which doesn't vote unless an operator
    /// promotes it.
    #[must_use]
    pub fn is_learner(&self) -> bool {
        self.applied.roster.is_learner(self.config.member.get())
    }

    /// Returns whether this member is a read replica, which serves all requests but doesn't vote.
    #[must_use]
    pub fn is_replica(&self) -> bool {
        self.applied.roster.is_replica(self.config.member.get())
    }

    /// Returns whether this member is the only voter in the committed membership.
    #[must_use]
    pub fn is_sole_voter(&self) -> bool {
        self.applied.roster.is_sole_voter(self.config.member.get())
    }

    /// Returns the latest membership in the local log, even if it hasn't been committed.
    pub(crate) fn effective_membership(&self) -> Arc<StoredMembership> {
        Arc::clone(
            &self
                .raft
                .server_metrics()
                .borrow_watched()
                .membership_config,
        )
    }

    /// Asks the leader to change the membership, and returns the resulting members.
    ///
    /// # Errors
    ///
    /// Returns [`MembersError`] if the change fails. After [`MembersError::Unknown`], the change
    /// may still have taken effect. After any other error, the membership is unchanged.
    pub fn change_members(
        &self,
        change: MemberChange,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Member>, MembersError>> {
        Box::pin(async move {
            let mut leadership = self.leadership();
            loop {
                let known = *leadership.borrow_and_update();
                let changed = match known {
                    Leadership::Follower { leader } => {
                        self.change_members_there(leader, &change, deadline).await
                    }
                    Leadership::Leader { .. } => self.change_members_here(&change, deadline).await,
                    Leadership::None => Err(MembersError::NoLeader),
                };
                if changed != Err(MembersError::NoLeader) || Instant::now() >= deadline {
                    return changed;
                }
                if let Ok(Err(_stopped)) = timeout_at(
                    deadline.min(Instant::now() + RETRY_INTERVAL),
                    leadership.changed(),
                )
                .await
                {
                    return changed;
                }
            }
        })
    }

    /// Changes the membership through the local log. This only works on the leader.
    pub(crate) async fn change_members_here(
        &self,
        change: &MemberChange,
        deadline: Instant,
    ) -> Result<Vec<Member>, MembersError> {
        // These changes act on the members' health before they touch the voters, which is when
        // `write` would call the roll.
        let relies_on_health = match change {
            MemberChange::Add(member) => member.info.voting_role != VotingRole::Learner,
            MemberChange::Remove(id) => *id == self.config.member,
            MemberChange::Promote(_) => true,
            MemberChange::Update { .. }
            | MemberChange::Confirm(_)
            | MemberChange::Describe { .. } => false,
        };
        if relies_on_health {
            self.roll_call(deadline).await?;
        }
        let term = self.term();
        let before = self.effective_membership();
        // A leader that removed itself would briefly leave the cluster without a leader, so
        // transfer leadership first. The caller then retries, and the new leader removes this
        // member as an ordinary follower.
        if *change == MemberChange::Remove(self.config.member)
            && plan(&before, change, &self.health()).is_ok()
        {
            let deadline = deadline.min(Instant::now() + self.config.timing.hand_over());
            self.hand_over(|_| true, deadline).await;
        }
        if let MemberChange::Promote(id) = change {
            self.write(
                |observed, health| plan_promotion(observed, *id, health),
                deadline,
            )
            .await?;
        }
        let mut changed = self
            .write(|observed, health| plan(observed, change, health), deadline)
            .await;
        // Retry instead of failing. The member was ready only moments ago, and now that the
        // promotion's first step is done, it's going to get its vote regardless.
        while matches!(change, MemberChange::Promote(_))
            && changed == Err(MembersError::LearnerNotReady)
            && Instant::now() < deadline
        {
            sleep(RETRY_INTERVAL).await;
            changed = self
                .write(|observed, health| plan(observed, change, health), deadline)
                .await;
        }
        // Automatic voter selection may have granted the vote between the two steps of the
        // promotion.
        if matches!(change, MemberChange::Promote(_)) && changed == Err(MembersError::NotLearner) {
            changed = Ok(members_of(&self.effective_membership()));
        }
        if changed.is_ok() {
            log(change);
            if let MemberChange::Remove(id) = change
                && *id != self.config.member
                && let Some(info) = before.get_node(&id.get())
            {
                self.send_removal_notice(*id, info);
            }
            if matches!(change, MemberChange::Promote(_)) {
                self.applied.metrics.promoted();
            }
        }
        // If a leader has been deposed without knowing it, its membership is stale and must not be
        // used to reject anything. In particular, a member wipes its data when it gets `NotFound`.
        let is_refused_by_membership = matches!(
            changed,
            Err(MembersError::NotFound
                | MembersError::IdExists
                | MembersError::PeerUrlExists
                | MembersError::TooManyLearners
                | MembersError::NotLearner)
        );
        if is_refused_by_membership && !self.still_leads(term, deadline).await {
            return Err(MembersError::NoLeader);
        }
        changed
    }

    /// Tells a removed member to stop, so that its clients fail over. If the notice is lost, the
    /// member will notice the missing heartbeats and ask about its membership a few seconds later.
    fn send_removal_notice(&self, id: MemberId, info: &MemberInfo) {
        let request = pb::ChangeMembersRequest {
            header: Some(self.peers.header(id.get())),
            change: Some(encode(&MemberChange::Confirm(id))),
        };
        let peer = self.peers.dialer().dial(&info.peer_urls);
        let timeout = self.config.timing.call();
        spawn(async move { peer.change_members(request, timeout).await });
    }

    /// Returns whether a majority confirms that this member is still the leader in `term`.
    async fn still_leads(&self, term: Term, deadline: Instant) -> bool {
        let is_confirmed = self.confirmed_index(deadline).await.is_ok();
        let status = self.status();
        is_confirmed && status.is_leader && status.term == term
    }

    /// Calls `plan` on the latest membership to compute a step, writes that step, and returns the
    /// resulting members. This only works on the leader.
    pub(crate) async fn write<E: From<MembersError>>(
        &self,
        plan: impl Fn(&StoredMembership, &Health) -> Result<Step, E>,
        deadline: Instant,
    ) -> Result<Vec<Member>, E> {
        let mut metrics = self.raft.server_metrics();
        let mut has_called_roll = false;
        loop {
            let observed = metrics.borrow_and_update().membership_config.clone();
            // Only the leader knows the health of the other members.
            if !self.status().is_leader {
                return Err(MembersError::NoLeader.into());
            }
            let is_late = Instant::now() >= deadline;
            let is_agreed = *observed.log_id() <= self.applied.roster.log_id();
            let appended = match plan(&observed, &self.health()) {
                // The latest membership hasn't been committed yet, and it may come from an earlier
                // request for this same change.
                Err(_) | Ok(Step::Nothing) if !is_agreed && !is_late => Err(Overtaken::Retry),
                Err(_) | Ok(Step::Nothing) if !is_agreed => Err(Overtaken::Unknown),
                Ok(Step::Members(next))
                    if !has_called_roll && !next.voter_ids().eq(observed.voter_ids()) =>
                {
                    self.roll_call(deadline).await?;
                    has_called_roll = true;
                    continue;
                }
                // A step that times out may still be committed.
                step => timeout_at(deadline, self.append_step(&observed, step?))
                    .await
                    .unwrap_or(Err(Overtaken::Unknown)),
            };
            match appended {
                Ok(()) => {
                    // openraft may not have published the membership that we just applied.
                    let (applied, effective) =
                        (self.applied.roster.newest(), self.effective_membership());
                    let is_stale = effective.log_id() < applied.log_id();
                    return Ok(members_of(if is_stale { &applied } else { &effective }));
                }
                Err(Overtaken::Retry) if !is_late => {}
                Err(Overtaken::Retry | Overtaken::NotLeader) => {
                    return Err(MembersError::NoLeader.into());
                }
                Err(Overtaken::Unknown) => return Err(MembersError::Unknown.into()),
            }
            if let Ok(Err(_stopped)) =
                timeout_at(Instant::now() + RETRY_INTERVAL, metrics.changed()).await
            {
                return Err(MembersError::NoLeader.into());
            }
        }
    }

    /// Appends a step that's based on `observed` and waits for it to be committed.
    pub(crate) async fn append_step(
        &self,
        observed: &StoredMembership,
        step: Step,
    ) -> Result<(), Overtaken> {
        let precondition = [Precondition::LastMembershipLogId {
            last_membership_log_id: *observed.log_id(),
        }];
        let written = match step {
            Step::Nothing => return Ok(()),
            Step::Members(membership) => {
                self.raft
                    .append_membership(membership, Payload::blank(), precondition)
                    .await
            }
            Step::Infos(infos) => {
                self.raft
                    .change_membership_if(
                        ChangeMembers::SetNodes(nodes_of(infos)),
                        true,
                        precondition,
                    )
                    .await
            }
        };
        match written {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(error)) => Err(overtaken(&error)),
            Err(RaftError::Fatal(_)) => Err(Overtaken::Unknown),
        }
    }

    async fn change_members_there(
        &self,
        leader: MemberId,
        change: &MemberChange,
        deadline: Instant,
    ) -> Result<Vec<Member>, MembersError> {
        use pb::change_members_response::Outcome;
        let peer = self.peers.to(leader.get()).ok_or(MembersError::NoLeader)?;
        let request = pb::ChangeMembersRequest {
            header: Some(self.peers.header(leader.get())),
            change: Some(encode(change)),
        };
        match peer.change_members(request, time_left(deadline)).await {
            Ok(response) => match response.outcome {
                Some(Outcome::Members(members)) => Ok(members
                    .members
                    .into_iter()
                    .map(frames::read_member)
                    .collect()),
                Some(Outcome::Refused(refusal)) => Err(read_refusal(refusal.reason())),
                Some(Outcome::NotLeader(_)) => Err(MembersError::NoLeader),
                Some(Outcome::NotAdmitted(_) | Outcome::AssignedId(_)) | None => {
                    Err(MembersError::Unknown)
                }
            },
            Err(error) if error.may_have_happened() => Err(MembersError::Unknown),
            Err(_) => Err(MembersError::NoLeader),
        }
    }

    /// Returns the members that have responded recently, including this one.
    ///
    /// Returns `None` unless this member is the leader, since only the leader hears from everyone.
    #[must_use]
    pub fn reachable(&self) -> Option<BTreeSet<MemberId>> {
        let leads = self.status().leader == Some(self.config.member);
        leads.then(|| self.responding().into_iter().map(MemberId::new).collect())
    }

    /// Returns this leader and the members that have responded to it recently.
    pub(crate) fn responding(&self) -> BTreeSet<u64> {
        self.responded_within(self.config.timing.down_after())
    }

    /// Returns this leader and the members that have acknowledged a message sent in the last `age`.
    fn responded_within(&self, age: Duration) -> BTreeSet<u64> {
        let data = self.leader_lease.data.borrow_watched();
        let heartbeats = data.heartbeat.iter().flatten();
        heartbeats
            .filter(|(_, at)| at.is_some_and(|at| at.elapsed() <= age))
            .map(|(id, _)| *id)
            .chain([self.config.member.get()])
            .collect()
    }

    /// Waits until [`Self::health`] only counts members that have responded since this call began.
    ///
    /// A member that just died still looks healthy for a while. A change that relied on it would
    /// take effect as soon as it was logged, and leave the cluster without a quorum. This normally
    /// takes one heartbeat, or up to `down_after` if a member has just gone silent.
    ///
    /// # Errors
    ///
    /// Returns [`MembersError::NoLeader`] if the deadline passes first.
    pub(crate) async fn roll_call(&self, deadline: Instant) -> Result<(), MembersError> {
        let begun = Instant::now();
        while self.responded_within(begun.elapsed()) != self.responding()
            && begun.elapsed() < self.config.timing.down_after()
        {
            if Instant::now() >= deadline {
                return Err(MembersError::NoLeader);
            }
            sleep(ROLL_CALL_INTERVAL).await;
        }
        Ok(())
    }

    pub(crate) fn health(&self) -> Health {
        let active = &self.responding() - &self.stuck();
        Health::now(
            self.config.member.get(),
            &self.leader_lease.data.borrow_watched(),
            active,
            self.config.reconfiguration,
        )
    }
}

/// Logs a change that an operator requested.
fn log(change: &MemberChange) {
    let (member, done) = match change {
        MemberChange::Add(member) => (member.id, "added member"),
        MemberChange::Remove(id) => (*id, "removed member"),
        MemberChange::Promote(id) => (*id, "promoted member"),
        MemberChange::Update { .. } | MemberChange::Confirm(_) | MemberChange::Describe { .. } => {
            return;
        }
    };
    tracing::info!(member = format_args!("{:x}", member.get()), "{done}");
}

/// The reason a step wasn't written, or may not have been.
pub(crate) enum Overtaken {
    Retry,
    NotLeader,
    Unknown,
}

fn overtaken(error: &ClientWriteError<TypeConfig>) -> Overtaken {
    match error {
        ClientWriteError::ForwardToLeader(_) => Overtaken::NotLeader,
        ClientWriteError::LogEntryDiscarded(_) => Overtaken::Unknown,
        ClientWriteError::PreconditionFailed(_) => Overtaken::Retry,
        ClientWriteError::ChangeMembershipError(error) => match error {
            ChangeMembershipError::InProgress(_)
            | ChangeMembershipError::UncommittedLeaderLog(_) => Overtaken::Retry,
            ChangeMembershipError::EmptyMembership(_)
            | ChangeMembershipError::LearnerNotFound(_)
            | ChangeMembershipError::UnsupportedMembershipTransition(_)
            | ChangeMembershipError::UnprovenReadWriteIntersection(_)
            | ChangeMembershipError::WriteVoterWithoutReceiveLogs(_)
            | ChangeMembershipError::UserDefined(_)
            | ChangeMembershipError::NodeMetadataChanged(_) => {
                tracing::error!(%error, "Raft rejected a planned membership change; retrying");
                Overtaken::Retry
            }
        },
    }
}

fn encode(change: &MemberChange) -> pb::change_members_request::Change {
    use pb::change_members_request::Change;
    let with = |id: &MemberId, info| {
        frames::member(&Member {
            id: *id,
            info,
            votes: false,
        })
    };
    match change {
        MemberChange::Add(member) => Change::Add(frames::member(member)),
        MemberChange::Remove(id) => Change::Remove(id.get()),
        MemberChange::Promote(id) => Change::Promote(id.get()),
        MemberChange::Confirm(id) => Change::Confirm(id.get()),
        MemberChange::Update { id, peer_urls } => Change::Update(with(
            id,
            MemberInfo {
                peer_urls: peer_urls.clone(),
                ..MemberInfo::default()
            },
        )),
        MemberChange::Describe {
            id,
            name,
            client_urls,
            max_cluster_version,
        } => Change::Describe(with(
            id,
            MemberInfo {
                name: name.clone(),
                client_urls: client_urls.clone(),
                max_cluster_version: *max_cluster_version,
                ..MemberInfo::default()
            },
        )),
    }
}

pub(crate) enum MemberRequest {
    Change(MemberChange),
    Admission(JoiningMember),
}

pub(crate) fn decode(
    change: pb::change_members_request::Change,
) -> Result<MemberRequest, Malformed> {
    use pb::change_members_request::Change;
    Ok(MemberRequest::Change(match change {
        Change::Add(member) => MemberChange::Add(frames::read_member(member)),
        Change::Remove(id) => MemberChange::Remove(MemberId::new(id)),
        Change::Promote(id) => MemberChange::Promote(MemberId::new(id)),
        Change::Confirm(id) => MemberChange::Confirm(MemberId::new(id)),
        Change::Update(member) => MemberChange::Update {
            id: MemberId::new(member.id),
            peer_urls: member.peer_urls,
        },
        Change::Describe(member) => MemberChange::Describe {
            id: MemberId::new(member.id),
            name: member.name,
            client_urls: member.client_urls,
            max_cluster_version: ClusterVersion::new(member.max_cluster_version),
        },
        Change::Join(pb::JoinRequest { member, token }) => {
            let member = frames::read_member(frames::due(
                member,
                "join request does not specify a member",
            )?);
            return Ok(MemberRequest::Admission(JoiningMember { member, token }));
        }
    }))
}

/// The errors that we send to peers as rejections. This includes every error except
/// [`MembersError::NoLeader`].
const REFUSALS: [(MembersError, Reason); 9] = [
    (MembersError::NotFound, Reason::NotFound),
    (MembersError::IdExists, Reason::IdExists),
    (MembersError::PeerUrlExists, Reason::PeerUrlExists),
    (MembersError::TooManyLearners, Reason::TooManyLearners),
    (MembersError::NotLearner, Reason::NotLearner),
    (MembersError::LearnerNotReady, Reason::LearnerNotReady),
    (MembersError::NotEnoughStarted, Reason::NotEnoughStarted),
    (MembersError::Unhealthy, Reason::Unhealthy),
    (MembersError::Unknown, Reason::Unknown),
];

/// Converts an error into a rejection for a peer, or returns `None` if the error just means that
/// this member isn't the leader.
pub(crate) fn refusal(error: MembersError) -> Option<pb::MembersRefusal> {
    let (_, reason) = REFUSALS.iter().find(|(known, _)| *known == error)?;
    Some(pb::MembersRefusal {
        reason: (*reason).into(),
    })
}

fn read_refusal(reason: Reason) -> MembersError {
    REFUSALS
        .iter()
        .find(|(_, known)| *known == reason)
        .map_or(MembersError::Unknown, |(error, _)| *error)
}
