//! Defines our openraft type configuration and converts between openraft's log IDs and the model's.
//!
//! By default, openraft permits multiple leaders per term. We use its standard `LeaderId` instead,
//! which allows only one, so that a term and an index identify an entry just as they do in the Raft
//! paper and in etcd.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use model::{ClusterVersion, LogIndex, Term};
use openraft::alias::{
    CommittedLeaderIdOf, EntryOf, LogIdOf, StoredMembershipOf, VoteOf, WatchReceiverOf,
};
use openraft::errors::NodeNotFound;
use openraft::metrics::{RaftDataMetrics, RaftServerMetrics};
use openraft::raft::ClientWriteResult;
use openraft::raft::responder::Responder;
use tokio::sync::oneshot;

use crate::ProposeError;
use crate::propose::admission::Admitted;
use crate::runtime::Runtime;

pub(crate) type Payload = openraft::impls::EntryPayload<Command, Membership>;
pub(crate) type Membership = openraft::impls::Membership<u64, Arc<MemberInfo>>;
pub(crate) type Entry = EntryOf<TypeConfig>;
pub(crate) type RaftLogId = LogIdOf<TypeConfig>;
pub(crate) type StoredMembership = StoredMembershipOf<TypeConfig>;
pub(crate) type Vote = VoteOf<TypeConfig>;
pub(crate) type DataMetrics = WatchReceiverOf<TypeConfig, RaftDataMetrics<TypeConfig>>;
pub(crate) type ServerMetrics = WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TypeConfig;

impl openraft::RaftTypeConfig for TypeConfig {
    type D = Command;
    type R = state::Reply;
    type NodeId = u64;
    /// A follower's openraft core clones the leader's node on every iteration, so we share it.
    type Node = Arc<MemberInfo>;
    type Term = u64;
    type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::impls::ChangeMembers<u64, Arc<MemberInfo>>;
    type Payload = Payload;
    type Entry = openraft::impls::Entry<
        <Self::LeaderId as openraft::vote::RaftLeaderId>::Committed,
        Payload,
    >;
    type Responder<T>
        = ProposalResponder<T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type AsyncRuntime = Runtime;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// Builds a membership from its sets of voters and its members.
///
/// # Errors
///
/// Fails if a voter isn't one of the members.
pub(crate) fn new_membership(
    voters: Vec<BTreeSet<u64>>,
    members: BTreeMap<u64, MemberInfo>,
) -> Result<Membership, NodeNotFound<u64>> {
    Membership::new(voters, nodes_of(members))
}

/// Converts members to the form that openraft takes.
pub(crate) fn nodes_of(members: BTreeMap<u64, MemberInfo>) -> BTreeMap<u64, Arc<MemberInfo>> {
    let nodes = members.into_iter().map(|(id, info)| (id, Arc::new(info)));
    nodes.collect()
}

/// An encoded state machine command, which is opaque to the consensus layer.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Command(pub(crate) Bytes);

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.0.len())
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Receives openraft's response to a proposal, and holds the proposal's pipeline permit until that
/// response arrives.
pub(crate) struct ProposalResponder<T> {
    waiting: oneshot::Sender<Result<T, ProposeError>>,
    _permit: Admitted,
}

impl<T> std::fmt::Debug for ProposalResponder<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ProposalResponder")
    }
}

impl<T: Send + 'static> Responder<TypeConfig, T> for ProposalResponder<T> {
    fn on_complete(self, result: T) {
        // The send fails if the caller has stopped waiting, but the entry is still applied.
        let _ = self.waiting.send(Ok(result));
    }
}

impl<T> ProposalResponder<T> {
    pub(crate) fn new(waiting: oneshot::Sender<Result<T, ProposeError>>, permit: Admitted) -> Self {
        Self {
            waiting,
            _permit: permit,
        }
    }

    /// Tells the proposer that its proposal was never submitted.
    pub(crate) fn reject(self, error: ProposeError) {
        let _ = self.waiting.send(Err(error));
    }
}

pub(crate) type Outcome = ClientWriteResult<TypeConfig>;

/// A proposal that has been committed and applied on this member.
#[derive(Debug)]
pub struct Committed {
    /// The ID of the proposal's log entry.
    pub log_id: model::LogId,
    /// The state machine's reply, which may be either an outcome or a rejection.
    pub reply: state::Reply,
}

/// The result of a proposal. An error means that we didn't get the state machine's result.
pub(crate) type ProposeResult = Result<Committed, ProposeError>;

/// The data stored for each member in the replicated membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberInfo {
    /// The member's name, which is empty until the member has started.
    pub name: String,
    /// The URLs at which other members can reach this member.
    pub peer_urls: Vec<String>,
    /// The URLs at which the member serves clients. The list is empty until the member has started.
    pub client_urls: Vec<String>,
    /// Whether and when the member may become a voter.
    pub voting_role: VotingRole,
    /// The highest cluster version that the member's build supports, as announced the last time the
    /// member started. This is zero if the member hasn't started yet.
    pub max_cluster_version: ClusterVersion,
}

/// A member's eligibility to become a voter. The Raft configuration determines which members
/// actually vote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VotingRole {
    /// Becomes a voter when that would improve fault tolerance. This is the role of the initial
    /// members, and of any member that joined on its own.
    #[default]
    Spare,
    /// Never becomes a voter unless an operator promotes it.
    Learner,
    /// Becomes a voter as soon as it has caught up, because an operator added it as a voter or
    /// promoted it.
    Voter,
    /// A read replica, which joined with `--vote=false`. Unlike a learner, it serves all requests.
    Replica,
}

impl VotingRole {
    /// Returns whether the leader may make the member a voter without an operator promoting it.
    #[must_use]
    pub const fn is_eligible(self) -> bool {
        matches!(self, Self::Spare | Self::Voter)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Starting,
    Running,
    Stopping,
}

pub(crate) fn model_log_id(id: RaftLogId) -> model::LogId {
    model::LogId {
        term: Term::new(id.leader_id.term),
        index: LogIndex::new(id.index),
    }
}

pub(crate) fn raft_log_id(id: model::LogId) -> RaftLogId {
    log_id(id.term.get(), id.index.get())
}

pub(crate) fn log_id(term: u64, index: u64) -> RaftLogId {
    RaftLogId::new(CommittedLeaderIdOf::<TypeConfig>::new(term), index)
}

/// Returns the index that follows `id`, or the index of the first entry (zero) if `id` is `None`.
pub(crate) fn next(id: Option<RaftLogId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}

pub(crate) fn from_wal(id: wal::LogId) -> RaftLogId {
    log_id(id.term, id.index)
}

pub(crate) fn to_wal(id: RaftLogId) -> wal::LogId {
    wal::LogId {
        term: id.leader_id.term,
        index: id.index,
    }
}
