//! Implements the server side of the peer protocol, dispatching RPCs to a [`Peer`] and mapping its
//! errors to gRPC statuses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt, future, stream};
use net::grpc_timeout;
use proto::quoratepb::multiplex_request::Call;
use proto::quoratepb::peer_server::{self, PeerServer};
use proto::quoratepb::{
    AppendRequest, AppendResponse, ChangeMembersRequest, ChangeMembersResponse, Failure,
    FetchRequest, HashKeysRequest, HashKeysResponse, LeaseLifetimeRequest, LeaseLifetimeResponse,
    LossesRequest, LossesResponse, MultiplexRequest, MultiplexResponse, ProbeRequest,
    ProbeResponse, ReportRequest, ReportResponse, SnapshotChunk, SnapshotProgressRequest,
    SnapshotProgressResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse, multiplex_response,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::take_until_error::take_until_error;
use crate::{
    CallError, MESSAGE_BYTES_MAX, Peer, Requests, ResponseFuture, Responses, Timing, status,
};

/// The maximum number of concurrent requests per stream. At the limit, we stop reading from the
/// stream.
const REQUESTS_MAX: usize = 1024;

/// The gRPC service for the peer protocol. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Service {
    peer: watch::Receiver<Arc<dyn Peer>>,
    stopping: CancellationToken,
    /// The timeout that we pass to the local member when a request doesn't specify one. The caller
    /// enforces its own timeout.
    timeout: Duration,
}

impl Service {
    pub(crate) fn new(
        peer: watch::Receiver<Arc<dyn Peer>>,
        stopping: CancellationToken,
        timing: Timing,
    ) -> Self {
        Self {
            peer,
            stopping,
            timeout: timing.call(),
        }
    }

    fn peer(&self) -> Arc<dyn Peer> {
        Arc::clone(&self.peer.borrow())
    }

    pub(crate) fn server(&self) -> PeerServer<Self> {
        PeerServer::new(self.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Responds with `frames`, cutting the stream off when the member stops.
    fn stream<T: Send + 'static>(
        &self,
        frames: Responses<T>,
    ) -> Response<BoxStream<'static, Result<T, Status>>> {
        let stopped = self
            .stopping
            .clone()
            .cancelled_owned()
            .map(|()| CallError::NotServing);
        Response::new(
            take_until_error(frames, stopped.boxed())
                .map_err(status::write)
                .boxed(),
        )
    }

    async fn respond<Q, A>(
        &self,
        request: Request<Q>,
        call: impl FnOnce(Q, Duration) -> ResponseFuture<A>,
    ) -> Result<Response<A>, Status> {
        let timeout = request
            .metadata()
            .get(grpc_timeout::HEADER)
            .and_then(|value| grpc_timeout::parse(value.to_str().ok()?))
            .unwrap_or(self.timeout);
        call(request.into_inner(), timeout)
            .await
            .map(Response::new)
            .map_err(status::write)
    }
}

/// Returns the frames of a streaming request.
///
/// If the connection breaks or a frame is malformed, the stream ends early and the error is only
/// logged. The reader must therefore not treat the end of the stream as success.
fn frames<T: Send + 'static>(request: Request<Streaming<T>>) -> Requests<T> {
    let frames = request
        .into_inner()
        .inspect_err(|error| tracing::debug!(%error, "peer stream closed unexpectedly"));
    frames
        .scan((), |(), frame| future::ready(frame.ok()))
        .boxed()
}

async fn respond_multiplexed(peer: Arc<dyn Peer>, request: MultiplexRequest) -> MultiplexResponse {
    let timeout = Duration::from_millis(request.timeout_ms.into());
    let response = match request.call {
        Some(Call::Heartbeat(request)) => peer
            .heartbeat(request, timeout)
            .await
            .map(multiplex_response::Response::Heartbeat),
        Some(Call::ReadIndex(request)) => peer
            .read_index(request, timeout)
            .await
            .map(multiplex_response::Response::ReadIndex),
        Some(Call::Propose(request)) => peer
            .propose(request, timeout)
            .await
            .map(multiplex_response::Response::Propose),
        Some(Call::RenewLeases(request)) => peer
            .renew_leases(request, timeout)
            .await
            .map(multiplex_response::Response::RenewLeases),
        None => Err(CallError::Malformed("unsupported request type".to_owned())),
    };
    let response = response.unwrap_or_else(|error| {
        let status = status::write(error);
        let details = Bytes::copy_from_slice(status.details());
        let failure = Failure {
            code: status.code().into(),
            message: status.message().to_owned(),
            details,
        };
        multiplex_response::Response::Failure(failure)
    });
    MultiplexResponse {
        id: request.id,
        response: Some(response),
    }
}

#[tonic::async_trait]
impl peer_server::Peer for Service {
    type AppendStream = BoxStream<'static, Result<AppendResponse, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let responses = self
            .peer()
            .append(frames(request), self.timeout)
            .await
            .map_err(status::write)?;
        Ok(self.stream(responses))
    }

    type MultiplexStream = BoxStream<'static, Result<MultiplexResponse, Status>>;

    async fn multiplex(
        &self,
        request: Request<Streaming<MultiplexRequest>>,
    ) -> Result<Response<Self::MultiplexStream>, Status> {
        let service = self.clone();
        let requests = frames(request).take_until(self.stopping.clone().cancelled_owned());
        let replies = requests
            .map(move |request| respond_multiplexed(service.peer(), request))
            .buffer_unordered(REQUESTS_MAX);
        // This is only sent after all earlier requests have been served.
        let end = stream::once(future::ready(Err(status::write(CallError::NotServing))));
        Ok(Response::new(replies.map(Ok).chain(end).boxed()))
    }

    async fn vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteResponse>, Status> {
        self.respond(request, |request, timeout| {
            self.peer().vote(request, timeout)
        })
        .await
    }

    async fn pre_vote(
        &self,
        request: Request<VoteRequest>,
    ) -> Result<Response<VoteResponse>, Status> {
        self.respond(request, |request, timeout| {
            self.peer().pre_vote(request, timeout)
        })
        .await
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        self.respond(request, |request, timeout| {
            self.peer().transfer_leader(request, timeout)
        })
        .await
    }

    async fn lease_lifetime(
        &self,
        request: Request<LeaseLifetimeRequest>,
    ) -> Result<Response<LeaseLifetimeResponse>, Status> {
        self.respond(request, |request, timeout| {
            self.peer().lease_lifetime(request, timeout)
        })
        .await
    }

    async fn change_members(
        &self,
        request: Request<ChangeMembersRequest>,
    ) -> Result<Response<ChangeMembersResponse>, Status> {
        self.respond(request, |request, timeout| {
            self.peer().change_members(request, timeout)
        })
        .await
    }

    async fn losses(
        &self,
        request: Request<LossesRequest>,
    ) -> Result<Response<LossesResponse>, Status> {
        self.respond(request, |request, timeout| {
            self.peer().losses(request, timeout)
        })
        .await
    }

    async fn hash_keys(
        &self,
        request: Request<HashKeysRequest>,
    ) -> Result<Response<HashKeysResponse>, Status> {
        self.respond(request, |request, timeout| {
            self.peer().hash_keys(request, timeout)
        })
        .await
    }

    async fn report(
        &self,
        request: Request<ReportRequest>,
    ) -> Result<Response<ReportResponse>, Status> {
        self.respond(request, |request, timeout| {
            self.peer().report(request, timeout)
        })
        .await
    }

    async fn probe(
        &self,
        request: Request<ProbeRequest>,
    ) -> Result<Response<ProbeResponse>, Status> {
        self.respond(request, |ProbeRequest {}, timeout| {
            self.peer().probe(timeout)
        })
        .await
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<SnapshotResponse>, Status> {
        self.peer()
            .snapshot(frames(request), self.timeout)
            .await
            .map(Response::new)
            .map_err(status::write)
    }

    async fn snapshot_progress(
        &self,
        request: Request<SnapshotProgressRequest>,
    ) -> Result<Response<SnapshotProgressResponse>, Status> {
        self.respond(request, |request, timeout| {
            self.peer().snapshot_progress(request, timeout)
        })
        .await
    }

    type FetchStream = BoxStream<'static, Result<SnapshotChunk, Status>>;

    async fn fetch(
        &self,
        request: Request<FetchRequest>,
    ) -> Result<Response<Self::FetchStream>, Status> {
        let chunks = self
            .peer()
            .fetch(request.into_inner(), self.timeout)
            .await
            .map_err(status::write)?;
        Ok(self.stream(chunks))
    }
}
