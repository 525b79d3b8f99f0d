//! Implements [`Peer`] over the network.
//!
//! We use four lazily opened connections, one each for replication, small RPCs, large RPCs, and
//! snapshots. On a shared connection, bulk traffic would delay everything behind it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt, TryFutureExt, TryStreamExt, stream};
use prost::Message;
use proto::quoratepb::{
    AppendRequest, AppendResponse, FetchRequest, ProbeRequest, ProbeResponse, SnapshotChunk,
    SnapshotResponse, multiplex_request, multiplex_response,
};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::{Request, Response, Status};

use crate::connection::Connection;
use crate::endpoint::{Endpoint, Settings, Traffic};
use crate::multiplexer::Multiplexer;
use crate::reconnector::Reconnector;
use crate::watchdog::Watchdog;
use crate::{
    AppendWatchdog, CallError, MESSAGE_BYTES_MAX, Peer, PeerCall, PeerReply, Requests,
    ResponseFuture, Responses, status,
};

/// A member that can be reached at any of several URLs.
pub(crate) struct RemotePeer {
    append: Arc<Reconnector>,
    calls: Arc<Reconnector>,
    bulk_calls: Arc<Reconnector>,
    snapshots: Arc<Reconnector>,
    watchdog: AppendWatchdog,
}

/// The maximum overhead per request, in bytes.
const REQUEST_HEAD_BYTES_MAX: usize = 32;

impl RemotePeer {
    pub(crate) fn new(urls: &[String], settings: &Settings) -> Self {
        let reconnector =
            |traffic| Arc::new(Reconnector::new(Endpoint::new(urls, settings, traffic)));
        Self {
            append: reconnector(Traffic::Bulk),
            calls: reconnector(Traffic::Calls),
            bulk_calls: reconnector(Traffic::Bulk),
            snapshots: reconnector(Traffic::Bulk),
            watchdog: AppendWatchdog::default(),
        }
    }

    fn reconnector(&self, traffic: Traffic) -> Arc<Reconnector> {
        match traffic {
            Traffic::Calls => self.calls.clone(),
            Traffic::Bulk => self.bulk_calls.clone(),
        }
    }

    /// Sends a unary RPC.
    fn send<Q, A, F>(
        &self,
        traffic: Traffic,
        request: Q,
        timeout: Duration,
        send: impl FnOnce(Connection, Request<Q>) -> F + Send + 'static,
    ) -> ResponseFuture<A>
    where
        Q: Message + 'static,
        F: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let reconnector = self.reconnector(traffic);
        async move {
            // Without this check, the encoder would reset the RPC and give no reason.
            if request.encoded_len() > MESSAGE_BYTES_MAX {
                return Err(CallError::Malformed(
                    "message exceeds the maximum size".to_owned(),
                ));
            }
            let deadline = Instant::now() + timeout;
            let connection = reconnector.connection(timeout).await?;
            let mut request = Request::new(request);
            request.set_timeout(deadline.saturating_duration_since(Instant::now()));
            match timeout_at(deadline, send(connection.clone(), request)).await {
                Ok(Ok(response)) => Ok(response.into_inner()),
                Ok(Err(status)) => Err(failure(&connection, &status)),
                Err(_) => Err(CallError::Timeout),
            }
        }
        .boxed()
    }

    /// Sends an RPC over the shared stream. A large request gets its own stream so that it doesn't
    /// delay the others.
    fn multiplex(
        &self,
        traffic: Traffic,
        call: multiplex_request::Call,
        timeout: Duration,
    ) -> ResponseFuture<PeerReply> {
        let reconnector = self.reconnector(traffic);
        async move {
            // Without this check, the encoder would kill the whole stream.
            if call.encoded_len() > MESSAGE_BYTES_MAX - REQUEST_HEAD_BYTES_MAX {
                return Err(CallError::Malformed(
                    "message exceeds the maximum size".to_owned(),
                ));
            }
            let deadline = Instant::now() + timeout;
            let connection = reconnector.connection(timeout).await?;
            let left = deadline.saturating_duration_since(Instant::now());
            let request = async {
                if traffic == Traffic::Bulk {
                    Multiplexer::over(connection.client())
                        .multiplex(call, left)
                        .await
                } else {
                    connection.multiplexer().multiplex(call, left).await
                }
            };
            let response = timeout_at(deadline, request)
                .await
                .map_err(|_| CallError::Timeout)?
                .inspect_err(|_| connection.check_address())?;
            match response {
                multiplex_response::Response::Heartbeat(response) => {
                    Ok(PeerReply::Heartbeat(response))
                }
                multiplex_response::Response::ReadIndex(response) => {
                    Ok(PeerReply::ReadIndex(response))
                }
                multiplex_response::Response::Propose(response) => Ok(PeerReply::Propose(response)),
                multiplex_response::Response::RenewLeases(response) => {
                    Ok(PeerReply::RenewLeases(response))
                }
                multiplex_response::Response::Failure(_) => Err(CallError::Interrupted(
                    "error response is missing its status".to_owned(),
                )),
            }
        }
        .boxed()
    }
}

/// Converts a status to an error, and rechecks the address in case the member has moved.
fn failure(connection: &Connection, status: &Status) -> CallError {
    connection.check_address();
    status::read(status)
}

/// Returns a replication stream that doesn't open until it's first polled. We defer opening it
/// because the peer may wait for a request before it responds.
fn replicate(
    connection: Connection,
    requests: impl Stream<Item = AppendRequest> + Send + 'static,
) -> Responses<AppendResponse> {
    let mut client = connection.client();
    let opening = async move { client.append(requests).await.map(Response::into_inner) };
    opening
        .try_flatten_stream()
        .map_err(move |status| failure(&connection, &status))
        .boxed()
}

/// Ends the stream with [`CallError::Timeout`] if any frame takes longer than `idle` to arrive.
fn each_within<T: Send + 'static>(idle: Duration, frames: Responses<T>) -> Responses<T> {
    let next = move |mut frames: Responses<T>| async move {
        let frame = timeout(idle, frames.next())
            .await
            .map_err(|_| CallError::Timeout)?;
        Ok(frame.transpose()?.map(|frame| (frame, frames)))
    };
    stream::try_unfold(frames, next).boxed()
}

impl Peer for RemotePeer {
    fn append(
        &self,
        requests: Requests<AppendRequest>,
        idle: Duration,
    ) -> ResponseFuture<Responses<AppendResponse>> {
        let reconnector = self.append.clone();
        let watchdog = self.watchdog.clone();
        async move {
            let connection = reconnector.connection(idle).await?;
            let send = |requests| replicate(connection.clone(), requests);
            let responses = watchdog.watch(requests, idle, send);
            let give_up = move |error: &CallError| {
                if *error == CallError::Timeout {
                    connection.give_up();
                }
            };
            Ok(responses.inspect_err(give_up).boxed())
        }
        .boxed()
    }

    fn call(&self, call: PeerCall, timeout: Duration) -> ResponseFuture<PeerReply> {
        let traffic = if call.is_bulk() {
            Traffic::Bulk
        } else {
            Traffic::Calls
        };
        macro_rules! send {
            ($call:ident($request:ident) -> $Kind:ident) => {{
                let send = |connection: Connection, request| async move {
                    connection.client().$call(request).await
                };
                self.send(traffic, $request, timeout, send)
                    .map_ok(PeerReply::$Kind)
                    .boxed()
            }};
        }
        let multiplex = |call| self.multiplex(traffic, call, timeout);
        match call {
            PeerCall::Heartbeat(request) => multiplex(multiplex_request::Call::Heartbeat(request)),
            PeerCall::ReadIndex(request) => multiplex(multiplex_request::Call::ReadIndex(request)),
            PeerCall::Propose(request) => multiplex(multiplex_request::Call::Propose(request)),
            PeerCall::RenewLeases(request) => {
                multiplex(multiplex_request::Call::RenewLeases(request))
            }
            PeerCall::Vote(request) => send!(vote(request) -> Vote),
            PeerCall::PreVote(request) => send!(pre_vote(request) -> PreVote),
            PeerCall::TransferLeader(request) => send!(transfer_leader(request) -> TransferLeader),
            PeerCall::LeaseLifetime(request) => send!(lease_lifetime(request) -> LeaseLifetime),
            PeerCall::ChangeMembers(request) => send!(change_members(request) -> ChangeMembers),
            PeerCall::HashKeys(request) => send!(hash_keys(request) -> HashKeys),
            PeerCall::Losses(request) => send!(losses(request) -> Losses),
            PeerCall::Report(request) => send!(report(request) -> Report),
            PeerCall::SnapshotProgress(request) => {
                send!(snapshot_progress(request) -> SnapshotProgress)
            }
        }
    }

    fn probe(&self, timeout: Duration) -> ResponseFuture<ProbeResponse> {
        let send = |connection: Connection, request| async move {
            // Any member will answer a probe, so a stale address would never cause an error. Check
            // the address up front instead.
            connection.check_address();
            connection.client().probe(request).await
        };
        self.send(Traffic::Calls, ProbeRequest {}, timeout, send)
    }

    fn resolved(&self) -> BoxFuture<'static, ()> {
        let reconnector = self.calls.clone();
        async move { reconnector.resolved().await }.boxed()
    }

    fn down(&self) -> BoxFuture<'static, ()> {
        let reconnector = self.calls.clone();
        async move { reconnector.down().await }.boxed()
    }

    fn snapshot(
        &self,
        chunks: Requests<SnapshotChunk>,
        idle: Duration,
    ) -> ResponseFuture<SnapshotResponse> {
        let reconnector = self.snapshots.clone();
        async move {
            let connection = reconnector.connection(idle).await?;
            let watchdog = Watchdog::new(idle);
            let chunks = watchdog.expect_reads(chunks);
            let mut client = connection.client();
            tokio::select! {
                biased;
                response = client.snapshot(chunks) => {
                    let response = response.map_err(|status| failure(&connection, &status))?;
                    Ok(response.into_inner())
                }
                () = watchdog.overdue() => {
                    connection.give_up();
                    Err(CallError::Timeout)
                }
            }
        }
        .boxed()
    }

    fn fetch(
        &self,
        request: FetchRequest,
        idle: Duration,
    ) -> ResponseFuture<Responses<SnapshotChunk>> {
        let reconnector = self.snapshots.clone();
        async move {
            let connection = reconnector.connection(idle).await?;
            let opened = timeout(idle, connection.client().fetch(request))
                .await
                .map_err(|_| CallError::Timeout)?;
            let chunks = opened
                .map_err(|status| failure(&connection, &status))?
                .into_inner();
            Ok(each_within(
                idle,
                chunks.map_err(|status| status::read(&status)).boxed(),
            ))
        }
        .boxed()
    }
}
