//! Defines the RPCs that members make to each other.
//!
//! The unary RPCs are declared in a table, with one row for each.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{self, BoxFuture};
use futures::stream::BoxStream;
use prost::Message;
use proto::quoratepb::{
    AppendRequest, AppendResponse, ChangeMembersRequest, ChangeMembersResponse, FetchRequest,
    HashKeysRequest, HashKeysResponse, LeaseLifetimeRequest, LeaseLifetimeResponse, LossesRequest,
    LossesResponse, ProbeResponse, ProposeRequest, ProposeResponse, ReadIndexRequest,
    ReadIndexResponse, RenewLeasesRequest, RenewLeasesResponse, ReportRequest, ReportResponse,
    SnapshotChunk, SnapshotProgressRequest, SnapshotProgressResponse, SnapshotResponse,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};

use crate::{CallError, Header, Timing};

/// The eventual result of an RPC. It doesn't borrow the peer, so it can be awaited anywhere.
pub type ResponseFuture<T> = BoxFuture<'static, Result<T, CallError>>;

/// A stream of frames from the caller to the callee.
pub type Requests<T> = BoxStream<'static, T>;

/// A stream of frames from the callee to the caller. An error is always the last item.
pub type Responses<T> = BoxStream<'static, Result<T, CallError>>;

/// Returns whether a [`Peer::append`] request only carries a new commit index.
///
/// Such a request has no entries and isn't the first on its stream. It only gets a response if it's
/// rejected.
#[must_use]
pub fn is_commit_notice(request: &AppendRequest) -> bool {
    request.entries.is_empty() && request.header.is_none()
}

/// The maximum size in bytes for a request to share a connection with heartbeats, reads, and
/// keepalives.
const SMALL_BYTES_MAX: usize = 64 * 1024;

/// A member, as seen by the other members that call it.
///
/// This trait is implemented on the client side by a connection, and on the server side by the
/// member itself. The RPCs themselves are documented in `peer.proto`. Any RPC that isn't
/// implemented fails with [`CallError::NotServing`], and a member that's still waiting for its
/// cluster answers little besides [`Peer::probe`].
///
/// For a unary RPC, `timeout` limits the entire call. The server side may ignore the timeout, since
/// the caller will give up anyway.
pub trait Peer: Send + Sync + 'static {
    /// Replicates log entries to the member. Responses arrive in the same order as the requests.
    ///
    /// Over a connection, the RPC is aborted if a response is overdue by `idle`. See
    /// [`AppendWatchdog`](crate::AppendWatchdog).
    fn append(
        &self,
        _requests: Requests<AppendRequest>,
        _idle: Duration,
    ) -> ResponseFuture<Responses<AppendResponse>> {
        not_serving()
    }

    /// Dispatches a unary RPC. Callers should use the named methods, such as `heartbeat`, instead.
    fn call(&self, call: PeerCall, _timeout: Duration) -> ResponseFuture<PeerReply> {
        match call {
            // By default, a peer keeps nothing from an interrupted transfer, so it has no progress
            // to report.
            PeerCall::SnapshotProgress(_) => {
                future::ready(Ok(PeerReply::SnapshotProgress(SnapshotProgressResponse {
                    position: None,
                })))
                .boxed()
            }
            _ => not_serving(),
        }
    }

    /// Asks the member who it is and which cluster it belongs to.
    fn probe(&self, _timeout: Duration) -> ResponseFuture<ProbeResponse> {
        not_serving()
    }

    /// Waits until every host name in the member's URLs has either resolved or failed to resolve.
    ///
    /// Until then, a failed RPC doesn't mean that the member is down. The wait is limited only by
    /// the system resolver's timeouts.
    fn resolved(&self) -> BoxFuture<'static, ()> {
        future::ready(()).boxed()
    }

    /// Waits until an open connection has closed *and* the member's port refuses a new one.
    ///
    /// This usually means that the process has exited, although a firewall can look the same.
    /// Silence alone never counts.
    fn down(&self) -> BoxFuture<'static, ()> {
        future::pending().boxed()
    }

    /// Sends a snapshot to the member. Over a connection, the RPC is aborted if the receiver reads
    /// nothing for `idle`.
    fn snapshot(
        &self,
        _chunks: Requests<SnapshotChunk>,
        _idle: Duration,
    ) -> ResponseFuture<SnapshotResponse> {
        not_serving()
    }

    /// Requests the member's entire state. Over a connection, the RPC is aborted if nothing arrives
    /// for `idle`.
    fn fetch(
        &self,
        _request: FetchRequest,
        _idle: Duration,
    ) -> ResponseFuture<Responses<SnapshotChunk>> {
        not_serving()
    }
}

macro_rules! calls {
    ($($(#[$doc:meta])+ $call:ident: $Kind:ident($Request:ty) -> $Response:ty;)+) => {
        /// A unary RPC together with its request.
        #[derive(Clone, Debug)]
        pub enum PeerCall {
            $($(#[$doc])+ $Kind($Request),)+
        }

        /// The response to a [`PeerCall`]. Each variant has the same name as the call that it
        /// answers.
        #[derive(Clone, Debug)]
        #[expect(clippy::large_enum_variant, reason = "replies are short-lived and never stored")]
        pub enum PeerReply {
            $($(#[$doc])+ $Kind($Response),)+
        }

        impl PeerCall {
            /// Returns the name of the RPC.
            #[must_use]
            pub const fn name(&self) -> &'static str {
                match self {
                    $(Self::$Kind(_) => stringify!($call),)+
                }
            }

            /// Returns the request's header, if it has one.
            #[must_use]
            pub const fn header(&self) -> Option<&Header> {
                match self {
                    $(Self::$Kind(request) => request.header.as_ref(),)+
                }
            }

            /// Returns the size of the encoded request in bytes.
            #[must_use]
            pub fn encoded_len(&self) -> usize {
                match self {
                    $(Self::$Kind(request) => request.encoded_len(),)+
                }
            }
        }

        impl PeerReply {
            /// Returns the size of the encoded response in bytes.
            #[must_use]
            pub fn encoded_len(&self) -> usize {
                match self {
                    $(Self::$Kind(response) => response.encoded_len(),)+
                }
            }
        }

        impl dyn Peer + '_ {
            $(
                $(#[$doc])+
                pub fn $call(
                    &self, request: $Request, timeout: Duration
                ) -> ResponseFuture<$Response> {
                    let reply = self.call(PeerCall::$Kind(request), timeout);
                    let response = |reply| match reply {
                        Ok(PeerReply::$Kind(response)) => Ok(response),
                        Ok(_) =>
                            Err(CallError::Interrupted("response type does not match the request".to_owned())),
                        Err(error) => Err(error),
                    };
                    reply.map(response).boxed()
                }
            )+
        }
    };
}

calls! {
    /// Confirms the sender's leadership.
    heartbeat: Heartbeat(AppendRequest) -> AppendResponse;
    /// Requests a vote.
    vote: Vote(VoteRequest) -> VoteResponse;
    /// Asks whether a vote would be granted.
    pre_vote: PreVote(VoteRequest) -> VoteResponse;
    /// Announces that the leader is handing over to another member.
    transfer_leader: TransferLeader(TransferLeaderRequest) -> TransferLeaderResponse;
    /// Asks the leader for a read index.
    read_index: ReadIndex(ReadIndexRequest) -> ReadIndexResponse;
    /// Forwards proposals to the leader.
    propose: Propose(ProposeRequest) -> ProposeResponse;
    /// Forwards keepalives to the leader.
    renew_leases: RenewLeases(RenewLeasesRequest) -> RenewLeasesResponse;
    /// Asks how much time the given leases have left.
    lease_lifetime: LeaseLifetime(LeaseLifetimeRequest) -> LeaseLifetimeResponse;
    /// Forwards a membership change to the leader.
    change_members: ChangeMembers(ChangeMembersRequest) -> ChangeMembersResponse;
    /// Asks for a checksum of all keys.
    hash_keys: HashKeys(HashKeysRequest) -> HashKeysResponse;
    /// Asks for a report on the member's health and traffic.
    report: Report(ReportRequest) -> ReportResponse;
    /// Asks for part of the member's record of lost locks.
    losses: Losses(LossesRequest) -> LossesResponse;
    /// Asks how much of a snapshot has arrived.
    snapshot_progress: SnapshotProgress(SnapshotProgressRequest) -> SnapshotProgressResponse;
}

impl PeerCall {
    /// Returns whether the request is larger than 64 KiB, or its response may be. Such requests use
    /// a separate connection so that they don't delay small RPCs.
    #[must_use]
    pub fn is_bulk(&self) -> bool {
        matches!(self, Self::Losses(_)) || self.encoded_len() > SMALL_BYTES_MAX
    }
}

/// A peer that serves nothing, used while a member is starting or stopping.
#[derive(Clone, Copy, Debug)]
pub struct Absent;

impl Peer for Absent {}

fn not_serving<T: Send + 'static>() -> ResponseFuture<T> {
    future::ready(Err(CallError::NotServing)).boxed()
}

/// Creates connections to other members.
pub trait Dialer: Send + Sync + 'static {
    /// Returns a connection to the member at one of `urls`, without blocking.
    ///
    /// The connection is opened lazily by the first RPC. If it's lost, a later RPC reopens it.
    fn dial(&self, urls: &[String]) -> Arc<dyn Peer>;

    /// Returns the deadlines for RPCs on this network.
    fn timing(&self) -> Timing;
}
