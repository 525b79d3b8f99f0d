//! Calls to a member over the network: [`Peer`] on three connections.
//!
//! Replication, small calls and snapshots have a connection each. On a shared one, bulk would delay
//! everything that is sent after it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use prost::Message;
use proto::quoratepb::peer_client::PeerClient;
use proto::quoratepb::{
    AppendRequest, AppendResponse, FetchRequest, ProbeRequest, ProbeResponse, SnapshotChunk,
    SnapshotResponse, multiplex_request, multiplex_response,
};
use tls::Connector;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::{Request, Response, Status};

use crate::connection::Connection;
use crate::endpoint::{Endpoint, Traffic};
use crate::multiplexer::Multiplexer;
use crate::reconnector::Reconnector;
use crate::take_until_error::take_until_error;
use crate::watchdog::Watchdog;
use crate::{
    CallError, MESSAGE_BYTES_MAX, Peer, PeerCall, PeerReply, Requests, ResponseFuture, Responses,
    status,
};

/// Member at one of several URLs.
pub(crate) struct RemotePeer {
    append: Arc<Reconnector>,
    calls: Arc<Reconnector>,
    snapshots: Arc<Reconnector>,
}

type Client = PeerClient<Connection>;

/// Largest request in bytes that shares a stream with others.
const SHARED_BYTES_MAX: usize = 64 * 1024;

/// Maximum overhead of a request in bytes.
const REQUEST_HEAD_BYTES_MAX: usize = 32;

impl RemotePeer {
    pub(crate) fn new(urls: &[String], tls: Option<&Connector>) -> Self {
        let reconnector = |traffic| {
            Arc::new(Reconnector::new(Endpoint {
                urls: urls.to_vec(),
                tls: tls.cloned(),
                traffic,
            }))
        };
        Self {
            append: reconnector(Traffic::Bulk),
            calls: reconnector(Traffic::Calls),
            snapshots: reconnector(Traffic::Bulk),
        }
    }

    /// Sends a call with one response.
    fn send<Q, A, F>(
        &self,
        request: Q,
        timeout: Duration,
        send: impl FnOnce(Client, Request<Q>) -> F + Send + 'static,
    ) -> ResponseFuture<A>
    where
        Q: Message + 'static,
        F: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let reconnector = self.calls.clone();
        async move {
            // The encoder would reset the call without a reason.
            if request.encoded_len() > MESSAGE_BYTES_MAX {
                return Err(CallError::Malformed(
                    "larger than a message may be".to_owned(),
                ));
            }
            let deadline = Instant::now() + timeout;
            let connection = reconnector.connection(timeout).await?;
            let mut request = Request::new(request);
            request.set_timeout(deadline.saturating_duration_since(Instant::now()));
            match timeout_at(deadline, send(connection.client(), request)).await {
                Ok(Ok(response)) => Ok(response.into_inner()),
                Ok(Err(status)) => Err(status::read(&status)),
                Err(_) => Err(CallError::Timeout),
            }
        }
        .boxed()
    }

    /// Sends a request over the shared stream. A large one gets its own stream, so that it does
    /// not delay the others.
    fn multiplex(
        &self,
        call: multiplex_request::Call,
        timeout: Duration,
    ) -> ResponseFuture<PeerReply> {
        let reconnector = self.calls.clone();
        async move {
            let bytes = call.encoded_len();
            // The encoder would end the stream.
            if bytes > MESSAGE_BYTES_MAX - REQUEST_HEAD_BYTES_MAX {
                return Err(CallError::Malformed(
                    "larger than a message may be".to_owned(),
                ));
            }
            let deadline = Instant::now() + timeout;
            let connection = reconnector.connection(timeout).await?;
            let left = deadline.saturating_duration_since(Instant::now());
            let request = async {
                if bytes > SHARED_BYTES_MAX {
                    Multiplexer::over(connection.client())
                        .multiplex(call, left)
                        .await
                } else {
                    connection.multiplexer().multiplex(call, left).await
                }
            };
            let response = timeout_at(deadline, request)
                .await
                .map_err(|_| CallError::Timeout)??;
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
                    "a failure without a status".to_owned(),
                )),
            }
        }
        .boxed()
    }
}

/// Returns the responses to `requests`. The first poll opens the stream, because the other side may
/// wait for a request before it responds.
fn replicate(
    connection: Connection,
    requests: Requests<AppendRequest>,
    idle: Duration,
) -> Responses<AppendResponse> {
    let watchdog = Watchdog::default();
    let requests = watchdog.expect_responses(requests);
    let mut client = connection.client();
    let opening = async move { client.append(requests).await.map(Response::into_inner) };
    let responded = watchdog.clone();
    let responses = opening
        .try_flatten_stream()
        .inspect_ok(move |_| responded.record_response())
        .map_err(|status| status::read(&status))
        .boxed();
    let overdue = watchdog.overdue(idle).map(move |()| {
        connection.give_up();
        CallError::Timeout
    });
    take_until_error(responses, overdue.boxed())
}

/// Returns the same frames, and ends with [`CallError::Timeout`] if one of them takes longer than
/// `idle`.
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
        async move {
            Ok(replicate(
                reconnector.connection(idle).await?,
                requests,
                idle,
            ))
        }
        .boxed()
    }

    fn call(&self, call: PeerCall, timeout: Duration) -> ResponseFuture<PeerReply> {
        macro_rules! send {
            ($call:ident($request:ident) -> $Kind:ident) => {{
                let send = |mut client: Client, request| async move { client.$call(request).await };
                self.send($request, timeout, send)
                    .map_ok(PeerReply::$Kind)
                    .boxed()
            }};
        }
        match call {
            PeerCall::Heartbeat(request) => {
                self.multiplex(multiplex_request::Call::Heartbeat(request), timeout)
            }
            PeerCall::ReadIndex(request) => {
                self.multiplex(multiplex_request::Call::ReadIndex(request), timeout)
            }
            PeerCall::Propose(request) => {
                self.multiplex(multiplex_request::Call::Propose(request), timeout)
            }
            PeerCall::RenewLeases(request) => {
                self.multiplex(multiplex_request::Call::RenewLeases(request), timeout)
            }
            PeerCall::Vote(request) => send!(vote(request) -> Vote),
            PeerCall::PreVote(request) => send!(pre_vote(request) -> PreVote),
            PeerCall::TransferLeader(request) => send!(transfer_leader(request) -> TransferLeader),
            PeerCall::LeaseLifetime(request) => send!(lease_lifetime(request) -> LeaseLifetime),
            PeerCall::ChangeMembers(request) => send!(change_members(request) -> ChangeMembers),
            PeerCall::HashKeys(request) => send!(hash_keys(request) -> HashKeys),
            PeerCall::Report(request) => send!(report(request) -> Report),
            PeerCall::SnapshotProgress(request) => {
                send!(snapshot_progress(request) -> SnapshotProgress)
            }
        }
    }

    fn probe(&self, timeout: Duration) -> ResponseFuture<ProbeResponse> {
        self.send(ProbeRequest {}, timeout, |mut client, request| async move {
            client.probe(request).await
        })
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
            let watchdog = Watchdog::default();
            let chunks = watchdog.expect_reads(chunks);
            let mut client = connection.client();
            tokio::select! {
                biased;
                response = client.snapshot(chunks) => {
                    response.map(Response::into_inner).map_err(|status| status::read(&status))
                }
                () = watchdog.overdue(idle) => {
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
            let chunks = opened.map_err(|status| status::read(&status))?.into_inner();
            Ok(each_within(
                idle,
                chunks.map_err(|status| status::read(&status)).boxed(),
            ))
        }
        .boxed()
    }
}
