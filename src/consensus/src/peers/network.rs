//! The network layer for openraft. It turns each RPC into a frame with a header, and sends the
//! frame to the target member.
//!
//! Replication, heartbeats, and snapshots use separate connections to each member so that they
//! don't delay one another. The transport chooses the connections.
//!
//! openraft never cancels an RPC, so each one needs a timeout at the transport level. openraft's
//! own timeouts are far too short for slow links and disks, but it still accepts responses that
//! arrive after they expire.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt, future};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential,
};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use proto::quoratepb as pb;
use tokio::time::Instant;
use transport::{CallError, Peer, ResponseFuture};

use crate::leader::known_commit::KnownCommit;
use crate::log::log_reader::LogView;
use crate::peers::Peers;
use crate::peers::commit_notices::coalesce;
use crate::peers::frames::{self, Malformed};
use crate::peers::heartbeat_failures::HeartbeatFailures;
use crate::peers::read_ahead::read_ahead;
use crate::snapshot::SnapshotData;
use crate::snapshot::send::SnapshotSender;
use crate::types::{MemberInfo, TypeConfig};

/// How long to wait before retrying a member that was unreachable.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) peers: Peers,
    pub(crate) heartbeat_pause: Arc<AtomicBool>,
    /// Determines whether this member may campaign.
    pub(crate) known_commit: KnownCommit,
    pub(crate) log: Arc<LogView>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkKind {
    /// Carries many concurrent requests.
    Replication,
    /// Carries one request at a time, each with its own response.
    Heartbeats,
}

#[derive(Clone)]
pub(crate) struct Link {
    network: Network,
    /// The connection that we had when the link was opened.
    first: Arc<dyn Peer>,
    target: u64,
    kind: LinkKind,
    /// The target's name, for log messages.
    name: String,
    heartbeat_failures: HeartbeatFailures,
}

type AppendResults<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>;

impl Network {
    fn link(&self, target: u64, info: &MemberInfo, kind: LinkKind) -> Link {
        let first = self.peers.at(target, &info.peer_urls);
        Link {
            network: self.clone(),
            first,
            target,
            kind,
            name: info.name.clone(),
            heartbeat_failures: HeartbeatFailures::default(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: u64, info: &Arc<MemberInfo>) -> Link {
        self.link(target, info, LinkKind::Replication)
    }

    async fn new_heartbeat_client(&mut self, target: u64, info: &Arc<MemberInfo>) -> Link {
        self.link(target, info, LinkKind::Heartbeats)
    }
}

impl Link {
    /// Returns a connection to the target's committed address.
    ///
    /// openraft switches to a new address as soon as it's in the log. But we may need the target
    /// itself in order to commit that change, and the target is still listening on its old address.
    fn peer(&self) -> Arc<dyn Peer> {
        self.network
            .peers
            .to(self.target)
            .unwrap_or_else(|| Arc::clone(&self.first))
    }

    fn timeout(&self) -> Duration {
        self.network.peers.timing().call()
    }

    /// Awaits an RPC and records its round-trip time. Only use this for RPCs that involve no disk
    /// I/O.
    async fn timed<T>(&self, call: ResponseFuture<T>) -> Result<T, CallError> {
        let sent = Instant::now();
        let response = call.await?;
        let peers = &self.network.peers;
        peers.record_round_trip(self.target, &self.name, sent.elapsed());
        Ok(response)
    }

    fn log_refusal<T>(&self, outcome: Result<T, CallError>) -> Result<T, CallError> {
        self.network.peers.log_refusal(self.target, outcome)
    }

    async fn replicate<S>(self, input: S) -> Result<AppendResults<'static>, RPCError<TypeConfig>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let mut header = Some(self.network.peers.header(self.target));
        let requests = read_ahead(input).map(move |request| frames::append(header.take(), request));
        let requests = coalesce(requests).boxed();
        let idle = self.network.peers.timing().down_after();
        let opened = self.peer().append(requests, idle).await;
        let responses = self.log_refusal(opened).map_err(rpc_error)?;
        let results = responses.map(move |response| {
            let response = self.log_refusal(response).map_err(rpc_error)?;
            let result = frames::read_appended(response).map_err(unreadable)?;
            let log_retention = self.network.peers.log_retention();
            // The member has lost entries, and it will find that out from the next heartbeat. Hide
            // the conflict from openraft. Otherwise, openraft would retry immediately, and it would
            // skip heartbeats because it counts each conflict as a response.
            if let Err(AppendError::Conflict { log_id, .. }) = &result
                && log_retention.has_acknowledged(self.target, log_id.index)
            {
                return Err(rpc_error(CallError::NotServing));
            }
            // We have to abort the stream, because openraft won't purge entries that a stream may
            // still send.
            let matched = result
                .as_ref()
                .ok()
                .map(|matched| matched.map_or(0, |matched| matched.index));
            if matched.is_some_and(|matched| log_retention.is_given_up(self.target, matched)) {
                return Err(rpc_error(CallError::Interrupted(
                    "member is replicating too slowly to catch up from the log".to_owned(),
                )));
            }
            Ok(result)
        });
        Ok(end_after_refusal(results).boxed())
    }

    /// Records a heartbeat's outcome, and logs when the member stops responding or recovers.
    fn record(&mut self, error: Option<&CallError>) {
        let member = format_args!("{:x}", self.target);
        let name = &self.name;
        match error {
            Some(error) if self.heartbeat_failures.fail() => {
                tracing::warn!(name, member, %error, "member is not responding to heartbeats");
            }
            None if self.heartbeat_failures.end() => {
                tracing::info!(name, member, "member is responding to heartbeats again");
            }
            Some(_) | None => {}
        }
    }

    /// Builds a vote request, or fails if this member must not become the leader.
    fn candidacy(
        &self,
        rpc: &VoteRequest<TypeConfig>,
    ) -> Result<pb::VoteRequest, RPCError<TypeConfig>> {
        if !self
            .network
            .known_commit
            .may_elect(rpc.last_log_id, rpc.last_log_id)
        {
            return Err(rpc_error(CallError::NotServing));
        }
        Ok(frames::vote_request(
            self.network.peers.header(self.target),
            rpc,
        ))
    }
}

/// Ends the stream after the first result that isn't an acknowledgment, as openraft expects.
fn end_after_refusal(
    results: impl Stream<Item = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>> + Send,
) -> impl Stream<Item = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>> + Send {
    results.scan(false, |is_over, result| {
        let item = (!*is_over).then_some(result);
        *is_over = !matches!(item, Some(Ok(Ok(_))));
        future::ready(item)
    })
}

impl RaftNetworkV2<TypeConfig> for Link {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        if self.network.heartbeat_pause.load(Ordering::Relaxed) {
            return Err(rpc_error(CallError::Unreachable(
                "lost contact with a quorum; pausing heartbeats so the other members can elect a \
                 leader"
                    .to_owned(),
            )));
        }
        let request = frames::append(Some(self.network.peers.header(self.target)), rpc);
        let timeout = self.timeout();
        #[cfg(feature = "seeded-bugs")]
        let timeout = if model::seeded_bug("late heartbeat response that is dropped") {
            Duration::from_millis(75)
        } else {
            timeout
        };
        let reply = self.timed(self.peer().heartbeat(request, timeout)).await;
        self.record(reply.as_ref().err());
        frames::read_appended(self.log_refusal(reply).map_err(rpc_error)?).map_err(unreadable)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        match self.kind {
            LinkKind::Replication => {
                let link = self.clone();
                async move {
                    link.replicate(input)
                        .await
                        .map(|results| -> AppendResults<'s> { results })
                }
                .boxed()
            }
            LinkKind::Heartbeats => stream_append_sequential(self, input, option),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = self.candidacy(&rpc)?;
        let timeout = self.timeout();
        #[cfg(feature = "seeded-bugs")]
        let timeout = if model::seeded_bug("late vote that is dropped") {
            Duration::from_millis(150)
        } else {
            timeout
        };
        let reply = self.peer().vote(request, timeout).await;
        frames::read_vote_response(self.log_refusal(reply).map_err(rpc_error)?).map_err(unreadable)
    }

    /// Sends a pre-vote request. We have to override this method because openraft's default
    /// implementation *grants* the vote, which would let an isolated member elect itself.
    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = self.candidacy(&rpc)?;
        let reply = self
            .timed(self.peer().pre_vote(request, self.timeout()))
            .await;
        frames::read_vote_response(self.log_refusal(reply).map_err(rpc_error)?).map_err(unreadable)
    }

    /// Returns the intervals between attempts to reconnect.
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_BACKOFF)))
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let delivery = SnapshotSender::new(self.network.peers.header(self.target), snapshot);
        let term_start = *self.network.log.term_start.lock();
        let delivery = delivery.with_leader(&vote, self.network.peers.count_snapshot(), term_start);
        let peer = self.peer();
        let reply = tokio::select! {
            biased;
            closed = cancel => return Err(closed.into()),
            reply = delivery.send(&self.network.peers, &*peer) => reply,
        };
        let response = reply.map_err(rpc_error)?;
        self.network.peers.log_retention().arrived(self.target);
        let vote = frames::read_vote(response.vote).map_err(unreadable)?;
        Ok(SnapshotResponse::new(vote))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let reason = self.network.peers.announcements().reason();
        let frame = frames::transfer(self.network.peers.header(self.target), &request, reason);
        let reply = self.peer().transfer_leader(frame, self.timeout()).await;
        let response = self.log_refusal(reply).map_err(rpc_error)?;
        frames::read_transferred(&request, response).map_err(unreadable)
    }
}

/// Converts a transport error for openraft. The variant matters, because openraft retries
/// immediately after a network error but backs off if the member is unreachable.
fn rpc_error(error: CallError) -> RPCError<TypeConfig> {
    match error {
        CallError::Interrupted(_) | CallError::Timeout => {
            RPCError::Network(NetworkError::new(&error))
        }
        CallError::Unreachable(_)
        | CallError::Refused(_)
        | CallError::NotServing
        | CallError::Malformed(_) => RPCError::Unreachable(Unreachable::new(&error)),
    }
}

fn unreadable(malformed: Malformed) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::new(&io::Error::new(
        io::ErrorKind::InvalidData,
        malformed.0,
    )))
}
