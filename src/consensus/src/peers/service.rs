//! Serves RPCs from this member's peers. After validating the caller, it routes Raft RPCs to
//! openraft and everything else to the handle.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, future, stream};
use model::{ClusterVersion, LeaseId, LogIndex, Revision, Wire};
use openraft::raft::{AppendEntriesRequest, AppendError, VoteRequest};
use parking_lot::Mutex;
use proto::quoratepb as pb;
use proto::quoratepb::refusal::Reason;
use tokio::time::{Instant, timeout};
use transport::{
    CallError, Header, Local, Peer, PeerCall, PeerReply, Requests, ResponseFuture, Responses,
};

use crate::apply::machine;
use crate::config::milliseconds;
use crate::error::MembersError;
use crate::fault::FaultReport;
use crate::handle::Handle;
use crate::leader::announcements::Announcement;
use crate::leader::failover;
use crate::leader::keepalives::UNCONFIRMED_TTL;
use crate::leader::known_commit::KnownCommit;
use crate::leader::lease_source::{LeaseSource, NotLeading};
use crate::log::log_reader::LogView;
use crate::membership::join_requests::{JoiningMember, NotAdmitted};
use crate::membership::members::{self, MemberRequest};
use crate::membership::roster::members_of;
use crate::peers::commit_notices::without_repeats;
use crate::peers::frames::{self, Malformed};
use crate::peers::key_hashes::KeysHash;
use crate::propose::forward;
use crate::snapshot::receive::SnapshotReceiver;
use crate::snapshot::send::SnapshotSender;
use crate::types::{TypeConfig, Vote, model_log_id};
use crate::{Error, Leadership, MemberChange};

type LeaseResponse<T> = BoxFuture<'static, Result<T, NotLeading>>;

#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) handle: Handle,
    pub(crate) known_commit: KnownCommit,
    pub(crate) snapshots: SnapshotReceiver,
    pub(crate) fault: FaultReport,
}

impl Service {
    /// Rejects an RPC if it's addressed to someone else or if this build might not understand it.
    pub(crate) fn check(&self, header: Option<Header>) -> Result<Header, CallError> {
        let config = &self.handle.config;
        let local = Local {
            cluster_id: config.cluster.get(),
            member_id: config.member.get(),
        };
        transport::check(header.as_ref(), local).map_err(CallError::Refused)?;
        let header = frames::due(header, "missing header")?;
        self.check_cluster_version(&header)?;
        if self.handle.applied.roster.has(header.from) {
            self.handle.recent_callers.lock().insert(header.from);
            let restarts = self.handle.peers.restarts();
            restarts.observe(header.from, header.process);
        }
        Ok(header)
    }

    /// Rejects a sender if this build doesn't support its cluster version. In that case, the
    /// cluster has moved on without this member, so the member stops.
    fn check_cluster_version(&self, header: &Header) -> Result<(), CallError> {
        let cluster_version = ClusterVersion::new(header.version);
        let Err(unsupported) = cluster_version.check_cluster() else {
            return Ok(());
        };
        self.fault.report(unsupported.into());
        let receiver = Some(self.handle.peers.header(header.from));
        Err(CallError::Refused(pb::Refusal {
            reason: Reason::VersionUnsupported.into(),
            receiver,
        }))
    }

    fn not_leader(&self) -> pb::NotLeader {
        let status = self.handle.status();
        pb::NotLeader {
            leader_id: status.leader.map_or(0, model::MemberId::get),
            term: status.term.get(),
        }
    }

    /// Decodes a vote request. If this member must not support the candidate, we reject the request
    /// here, before it reaches openraft.
    fn read_vote_request(
        &self,
        request: pb::VoteRequest,
    ) -> Result<VoteRequest<TypeConfig>, CallError> {
        let request = frames::read_vote_request(request)?;
        let may_elect = self
            .known_commit
            .may_elect(request.last_log_id, self.handle.last_log());
        if may_elect {
            Ok(request)
        } else {
            Err(CallError::NotServing)
        }
    }

    /// Queries the local lease keeper. This only succeeds on the leader.
    async fn query_lease_source<T>(
        &self,
        follower: Option<(u64, Vote)>,
        checked_at: Option<LogIndex>,
        time_limit: Duration,
        may_skip: impl FnMut(u64) -> bool,
        request: impl Fn(&dyn LeaseSource) -> LeaseResponse<T>,
    ) -> Result<T, NotLeading> {
        let source = self
            .handle
            .lease_source
            .get()
            .filter(|_| !self.follows())
            .ok_or(NotLeading)?;
        timeout(
            time_limit,
            self.handle
                .query_with_vote(follower, checked_at, may_skip, || request(&**source)),
        )
        .await
        .unwrap_or(Err(NotLeading))
    }

    fn follows(&self) -> bool {
        matches!(
            *self.handle.leadership().borrow(),
            Leadership::Follower { .. }
        )
    }

    /// Responds to a call whose header has already been validated.
    async fn respond(
        self,
        from: u64,
        call: PeerCall,
        timeout: Duration,
    ) -> Result<PeerReply, CallError> {
        Ok(match call {
            PeerCall::Heartbeat(request) => {
                *self.handle.heartbeat_sender.lock() = Some(model::MemberId::new(from));
                PeerReply::Heartbeat(self.heartbeat_now(request).await?)
            }
            PeerCall::Vote(request) => PeerReply::Vote(self.vote(request).await?),
            PeerCall::PreVote(request) => PeerReply::PreVote(self.pre_vote(request).await?),
            PeerCall::TransferLeader(request) => {
                PeerReply::TransferLeader(self.follow_transfer(request).await?)
            }
            PeerCall::ReadIndex(request) => {
                PeerReply::ReadIndex(self.read_index(from, request, timeout).await?)
            }
            PeerCall::Propose(request) => {
                PeerReply::Propose(self.propose_all(request, timeout).await)
            }
            PeerCall::RenewLeases(request) => {
                PeerReply::RenewLeases(self.renew_leases(from, request, timeout).await)
            }
            PeerCall::LeaseLifetime(request) => {
                PeerReply::LeaseLifetime(self.lease_lifetime(request, timeout).await)
            }
            PeerCall::ChangeMembers(request) => {
                PeerReply::ChangeMembers(match read_change(request)? {
                    MemberRequest::Change(change) => self.change_members_now(change, timeout).await,
                    MemberRequest::Admission(joining) => self.admit_now(joining, timeout).await,
                })
            }
            PeerCall::HashKeys(request) => {
                PeerReply::HashKeys(self.hash_keys(request, timeout).await)
            }
            PeerCall::Losses(request) => PeerReply::Losses(self.handle.own_losses(request)?),
            PeerCall::Report(request) => PeerReply::Report(self.handle.own_report(request.scope())),
            PeerCall::SnapshotProgress(request) => {
                PeerReply::SnapshotProgress(self.report_progress(request).await?)
            }
        })
    }

    async fn vote(self, request: pb::VoteRequest) -> Result<pb::VoteResponse, CallError> {
        let request = self.read_vote_request(request)?;
        let response = self
            .handle
            .raft
            .vote(request)
            .await
            .map_err(|_stopped| CallError::NotServing)?;
        Ok(frames::vote_response(&response))
    }

    async fn pre_vote(self, request: pb::VoteRequest) -> Result<pb::VoteResponse, CallError> {
        let request = self.read_vote_request(request)?;
        let response = match request.leadership_transfer_from {
            Some(leader) => failover::own_report(&self.handle, leader).await,
            None => self.handle.raft.pre_vote(request).await.ok(),
        };
        let response = response.ok_or(CallError::NotServing)?;
        #[cfg(feature = "seeded-bugs")]
        let response = openraft::raft::VoteResponse {
            vote_granted: response.vote_granted
                || model::seeded_bug("pre-vote that is always granted"),
            ..response
        };
        Ok(frames::vote_response(&response))
    }

    async fn follow_transfer(
        self,
        request: pb::TransferLeaderRequest,
    ) -> Result<pb::TransferLeaderResponse, CallError> {
        let reason = request.reason();
        let request = frames::read_transfer(request)?;
        self.handle.peers.announcements().record(Announcement {
            term: model::Term::new(request.from_leader().leader_id().term),
            target: model::MemberId::new(*request.to_node_id()),
            reason,
        });
        let response = self.handle.raft.handle_transfer_leader(request).await;
        Ok(frames::transferred(
            &response.map_err(|_stopped| CallError::NotServing)?,
        ))
    }

    async fn read_index(
        self,
        from: u64,
        request: pb::ReadIndexRequest,
        timeout: Duration,
    ) -> Result<pb::ReadIndexResponse, CallError> {
        use pb::read_index_response::Outcome;
        let index = match request.vote {
            Some(vote) if !self.follows() => {
                let vote = frames::read_vote(Some(vote))?;
                self.handle
                    .index_for(from, vote, Instant::now() + timeout)
                    .await
            }
            Some(_) | None => None,
        };
        let outcome = match index {
            // The term here doesn't have to match the entry's term. Readers only compare the index,
            // since a committed index can only have one term.
            Some(index) => Outcome::ReadLogId(pb::LogId {
                term: self.handle.term().get(),
                index,
            }),
            None => {
                let vote = self.handle.log.vote().ok_or(CallError::NotServing)?;
                Outcome::Vote(frames::vote(&vote))
            }
        };
        Ok(pb::ReadIndexResponse {
            outcome: Some(outcome),
        })
    }

    async fn renew_leases(
        self,
        from: u64,
        request: pb::RenewLeasesRequest,
        timeout: Duration,
    ) -> pb::RenewLeasesResponse {
        use pb::renew_leases_response::Outcome;
        let mut checked_at = request.checked_at.into_iter().map(LogIndex::new);
        // If the sender didn't catch up, its checks say nothing about how far the log is committed.
        let has_caught_up = request.auth_revision.is_none();
        let last_check = checked_at.clone().max().filter(|_| has_caught_up);
        let leases: Vec<_> = request
            .ids
            .into_iter()
            .map(|id| (LeaseId::new(id), checked_at.next()))
            .collect();
        let renew = |source: &dyn LeaseSource| {
            // If the sender has missed a change to permissions, it will retry and check again once
            // it has caught up.
            let is_outdated = match request.auth_revision {
                Some(revision) => !self.handle.is_current_auth(revision),
                None => !request.is_checked && self.handle.applied.reader.is_auth_enabled(),
            };
            if is_outdated {
                return future::ready(Err(NotLeading)).boxed();
            }
            source.renew(Vec::clone(&leases)).map(Ok).boxed()
        };
        let follower = frames::read_vote(request.vote)
            .ok()
            .map(|vote| (from, vote));
        // The positions of any leases that still depend on entries we didn't wait for. We ask the
        // follower to retry those leases, so that they don't hold up the others.
        let mut postponed = Vec::new();
        let may_skip = |index| {
            let must_wait = |at: &usize| !self.handle.can_renew_before(index, leases[*at].0);
            let waiting: Vec<usize> = (0..leases.len()).filter(must_wait).collect();
            let skips = waiting.len() < leases.len();
            if skips {
                postponed = waiting;
            }
            skips
        };
        let renewed = self
            .query_lease_source(follower, last_check, timeout, may_skip, renew)
            .await;
        let outcome = match renewed {
            Ok(mut ttls) => {
                for at in postponed {
                    ttls[at] = Err(NotLeading);
                }
                let ttls = ttls
                    .into_iter()
                    .map(|ttl| ttl.map_or(UNCONFIRMED_TTL, Option::unwrap_or_default))
                    .collect();
                Outcome::Renewed(pb::RenewedLeases { ttls })
            }
            Err(NotLeading) => Outcome::NotLeader(self.not_leader()),
        };
        pb::RenewLeasesResponse {
            outcome: Some(outcome),
        }
    }

    async fn lease_lifetime(
        self,
        request: pb::LeaseLifetimeRequest,
        timeout: Duration,
    ) -> pb::LeaseLifetimeResponse {
        use pb::lease_lifetime_response::Outcome;
        let ids: Vec<LeaseId> = request.ids.into_iter().map(LeaseId::new).collect();
        let checked_at = request.checked_at.map(LogIndex::new);
        let outcome = match self
            .query_lease_source(
                None,
                checked_at,
                timeout,
                |_| false,
                |source| source.lifetimes(ids.clone(), checked_at),
            )
            .await
        {
            Ok(lifetimes) => {
                let lifetimes = lifetimes
                    .into_iter()
                    .map(Option::unwrap_or_default)
                    .collect();
                Outcome::Lifetimes(pb::LeaseLifetimes { lifetimes })
            }
            Err(NotLeading) => Outcome::NotLeader(self.not_leader()),
        };
        pb::LeaseLifetimeResponse {
            outcome: Some(outcome),
        }
    }

    async fn hash_keys(
        self,
        request: pb::HashKeysRequest,
        timeout: Duration,
    ) -> pb::HashKeysResponse {
        use pb::hash_keys_response::Outcome;
        let hash = match self.handle.hash_source.get() {
            Some(source) => {
                source
                    .hash(Revision::new(request.revision), Instant::now() + timeout)
                    .await
            }
            None => None,
        };
        let outcome = match hash {
            Some(KeysHash {
                hash,
                live_hash,
                compact_revision,
            }) => Outcome::Hash(pb::KeysHash {
                crc32c: hash,
                live_crc32c: live_hash,
                compact_revision: compact_revision.get(),
            }),
            None => Outcome::None(pb::NoKeysHash {}),
        };
        pb::HashKeysResponse {
            outcome: Some(outcome),
        }
    }

    /// Streams the full applied state to a member that has lost its own copy.
    async fn serve_state(
        self,
        request: pb::FetchRequest,
    ) -> Result<Responses<pb::SnapshotChunk>, CallError> {
        let from = self.check(request.header)?.from;
        tracing::info!(
            to = format_args!("{from:x}"),
            "sending a snapshot requested by another member"
        );
        machine::flush(&self.handle.raft)
            .await
            .map_err(|_stopped| CallError::NotServing)?;
        let snapshot = self
            .handle
            .raft
            .get_snapshot()
            .await
            .map_err(|_stopped| CallError::NotServing)?;
        let snapshot = snapshot.ok_or(CallError::NotServing)?;
        let header = self.handle.peers.header(from);
        let log_retention = self.handle.peers.log_retention().clone();
        let frames = SnapshotSender::new(header, snapshot).frames(None, &log_retention);
        let sent = stream::once(async move { log_retention.arrived(from) })
            .filter_map(|()| future::ready(None));
        Ok(frames.map(Ok).chain(sent).boxed())
    }

    async fn open_append(
        self,
        mut requests: Requests<pb::AppendRequest>,
    ) -> Result<Responses<pb::AppendResponse>, CallError> {
        let first = requests
            .next()
            .await
            .ok_or(Malformed("stream closed before the first request"))?;
        self.check(first.header)?;
        // Rejecting a request terminates the request stream. The response stream then ends with the
        // reason for the rejection.
        let refusal = Arc::new(Mutex::new(None));
        let recorded = refusal.clone();
        let log = self.handle.log.clone();
        let known_commit = self.known_commit.clone();
        let requests = stream::iter([first]).chain(requests).map(move |request| {
            let request = read_append(request, &log, &known_commit);
            request.map_err(|error| *recorded.lock() = Some(error)).ok()
        });
        let requests = requests
            .take_while(|request| future::ready(request.is_some()))
            .filter_map(future::ready);
        let results = self.handle.raft.stream_append(requests);
        let last_heartbeat = self.handle.leader_lease.last_heartbeat.clone();
        let responses = results.map(move |result| {
            let result = result.map_err(|_stopped| CallError::NotServing)?;
            if result.is_ok() {
                last_heartbeat.record();
            }
            Ok(frames::appended(result))
        });
        let end = stream::once(async move { refusal.lock().take() })
            .filter_map(future::ready)
            .map(Err);
        Ok(without_repeats(responses).chain(end).boxed())
    }

    async fn heartbeat_now(
        self,
        request: pb::AppendRequest,
    ) -> Result<pb::AppendResponse, CallError> {
        let request = read_append(request, &self.handle.log, &self.known_commit)?;
        let result = self
            .handle
            .raft
            .append_entries(request)
            .await
            .map_err(|_stopped| CallError::NotServing)?;
        // A heartbeat carries a log position that this member has already acknowledged to the same
        // leader, so a conflict means that we've lost log entries.
        if let Err(AppendError::Conflict { log_id, .. }) = result {
            self.fault.report(Error::LostLog(model_log_id(log_id)));
            return Err(CallError::NotServing);
        }
        if result.is_ok() {
            self.handle.leader_lease.last_heartbeat.record();
        }
        Ok(frames::appended(result))
    }

    /// Proposes the commands in order and returns all of their outcomes together.
    async fn propose_all(
        self,
        request: pb::ProposeRequest,
        timeout: Duration,
    ) -> pb::ProposeResponse {
        let (term, commands) = (model::Term::new(request.term), request.commands);
        if self.follows() {
            let refused = |_| Err(crate::ProposeError::NoLeader);
            let outcomes = commands
                .into_iter()
                .map(refused)
                .map(|result| forward::outcome(result, || self.not_leader()));
            return pb::ProposeResponse {
                outcomes: outcomes.collect(),
            };
        }
        let deadline = Instant::now() + timeout;
        let mut submitted = Vec::with_capacity(commands.len());
        for command in commands {
            // Copy the command. A frame holds many commands, and retaining one of them must not pin
            // the whole buffer.
            let command = Bytes::copy_from_slice(&command);
            submitted.push(match state::check_forwarded(&command) {
                Ok(()) => self.handle.submit(term, command),
                Err(reason) => {
                    tracing::warn!(%reason, "rejected an invalid command forwarded by another member");
                    // This error tells the sender that the command wasn't proposed and must not be
                    // retried on another leader.
                    Err(crate::ProposeError::TooManyRequests)
                }
            });
        }
        let mut outcomes = Vec::with_capacity(submitted.len());
        for proposal in submitted {
            let result = match proposal {
                Ok(proposal) => proposal.committed(deadline).await,
                Err(error) => Err(error),
            };
            outcomes.push(forward::outcome(result, || self.not_leader()));
        }
        pb::ProposeResponse { outcomes }
    }

    async fn change_members_now(
        self,
        change: MemberChange,
        timeout: Duration,
    ) -> pb::ChangeMembersResponse {
        use pb::change_members_response::Outcome;
        if change == MemberChange::Confirm(self.handle.config.member) {
            self.handle.removal_notice.notify_one();
        }
        let changed = if self.follows() {
            Err(MembersError::NoLeader)
        } else {
            self.handle
                .change_members_here(&change, Instant::now() + timeout)
                .await
        };
        let outcome = match changed {
            Ok(members) => Outcome::Members(pb::Members {
                members: members.iter().map(frames::member).collect(),
            }),
            Err(error) => match members::refusal(error) {
                Some(refusal) => Outcome::Refused(refusal),
                None => Outcome::NotLeader(self.not_leader()),
            },
        };
        pb::ChangeMembersResponse {
            outcome: Some(outcome),
        }
    }

    async fn admit_now(
        self,
        joining: JoiningMember,
        timeout: Duration,
    ) -> pb::ChangeMembersResponse {
        use pb::change_members_response::Outcome;
        let outcome = match self
            .handle
            .admit_member(joining, Instant::now() + timeout)
            .await
        {
            Ok(members) => Outcome::Members(pb::Members {
                members: members.iter().map(frames::member).collect(),
            }),
            Err(NotAdmitted::AssignedId(id)) => Outcome::AssignedId(id.get()),
            Err(NotAdmitted::Rejected(reason)) => Outcome::NotAdmitted(reason),
            // The applicant retries no matter what the error was.
            Err(NotAdmitted::Members(_)) => Outcome::NotLeader(self.not_leader()),
        };
        pb::ChangeMembersResponse {
            outcome: Some(outcome),
        }
    }
}

/// Decodes entries or a heartbeat from the leader, and stops this member if the leader has lost
/// committed entries.
fn read_append(
    request: pb::AppendRequest,
    log: &LogView,
    known_commit: &KnownCommit,
) -> Result<AppendEntriesRequest<TypeConfig>, CallError> {
    let request = frames::read_append(request)?;
    if let Err(replaced) = log.check_leader(&request) {
        log.fault.report(replaced);
        return Err(CallError::NotServing);
    }
    known_commit.observe(&request);
    Ok(request)
}

fn read_change(request: pb::ChangeMembersRequest) -> Result<MemberRequest, Malformed> {
    members::decode(frames::due(request.change, "missing membership change")?)
}

impl Peer for Service {
    fn append(
        &self,
        requests: Requests<pb::AppendRequest>,
        _idle: Duration,
    ) -> ResponseFuture<Responses<pb::AppendResponse>> {
        self.clone().open_append(requests).boxed()
    }

    fn call(&self, call: PeerCall, timeout: Duration) -> ResponseFuture<PeerReply> {
        match self.check(call.header().copied()) {
            Ok(header) => self.clone().respond(header.from, call, timeout).boxed(),
            Err(refused) => future::ready(Err(refused)).boxed(),
        }
    }

    /// Responds with the latest committed membership. An initial member reports its membership even
    /// before that membership can be committed. A member that's shutting down doesn't answer.
    fn probe(&self, _timeout: Duration) -> ResponseFuture<pb::ProbeResponse> {
        if self.handle.is_stopping.load(Ordering::Relaxed) {
            return future::ready(Err(CallError::NotServing)).boxed();
        }
        let committed = self.handle.applied.roster.newest();
        let newest = self.handle.effective_membership();
        let known = if committed.log_id().is_some() {
            &committed
        } else {
            &*newest
        };
        let successions = self.handle.applied.reader.successions().unwrap_or_default();
        let response = pb::ProbeResponse {
            cluster_id: self.handle.config.cluster.get(),
            member_id: self.handle.config.member.get(),
            version: self.handle.applied.roster.cluster_version().get(),
            members: members_of(known).iter().map(frames::member).collect(),
            leader_id: self.handle.status().leader.map_or(0, model::MemberId::get),
            membership_log_id: (*known.log_id()).map(frames::log_id),
            succeeded: successions.iter().map(Wire::encode).collect(),
            storage_waits: self.handle.fitness(),
            leader_priority: self.handle.config.leader_priority,
            fit_for_ms: milliseconds(self.handle.fit_for()),
            ..pb::ProbeResponse::default()
        };
        future::ready(Ok(response)).boxed()
    }

    fn snapshot(
        &self,
        chunks: Requests<pb::SnapshotChunk>,
        _idle: Duration,
    ) -> ResponseFuture<pb::SnapshotResponse> {
        let service = self.clone();
        // Use a separate task, because a broken connection drops the RPC's future and we want to
        // keep a partially received snapshot.
        async move {
            crate::runtime::spawn(service.receive_snapshot(chunks))
                .await
                .unwrap_or(Err(CallError::NotServing))
        }
        .boxed()
    }

    fn fetch(
        &self,
        request: pb::FetchRequest,
        _idle: Duration,
    ) -> ResponseFuture<Responses<pb::SnapshotChunk>> {
        self.clone().serve_state(request).boxed()
    }
}
