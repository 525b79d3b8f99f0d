//! Served side of the peer protocol. It passes every call to the [`Peer`], and converts errors to
//! statuses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt, future, stream};
use proto::quoratepb::peer_server::{self, PeerServer};
use proto::quoratepb::question::Call;
use proto::quoratepb::{
    AppendRequest, AppendResponse, ChangeMembersRequest, ChangeMembersResponse, Failure,
    FetchRequest, HashKeysRequest, HashKeysResponse, LeaseLifeRequest, LeaseLifeResponse,
    ProbeRequest, ProbeResponse, Question, Reply, ReportRequest, ReportResponse, SnapshotChunk,
    SnapshotProgressRequest, SnapshotProgressResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse, reply,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::take_until_error::take_until_error;
use crate::{
    Answer, CallError, MESSAGE_BYTES_MAX, Peer, Requests, Responses, grpc_timeout, status,
};

/// Idle timeout that the served member gets. The member may ignore it: the caller applies its own,
/// which is not in the request.
const IDLE: Duration = Duration::from_secs(10);

/// Maximum number of questions of one stream that are answered at the same time. The stream does
/// not read further ones meanwhile.
const QUESTIONS_MAX: usize = 1024;

/// Passes calls to the served member. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Service {
    peer: watch::Receiver<Arc<dyn Peer>>,
    stopping: CancellationToken,
}

impl Service {
    pub(crate) fn new(peer: watch::Receiver<Arc<dyn Peer>>, stopping: CancellationToken) -> Self {
        Self { peer, stopping }
    }

    /// Returns the member that is served at present.
    fn peer(&self) -> Arc<dyn Peer> {
        Arc::clone(&self.peer.borrow())
    }

    /// Returns the service in the form that tonic serves.
    pub(crate) fn server(&self) -> PeerServer<Self> {
        PeerServer::new(self.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns the response with `frames`, which end when the member stops.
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
}

async fn answer<Q, A>(
    request: Request<Q>,
    call: impl FnOnce(Q, Duration) -> Answer<A>,
) -> Result<Response<A>, Status> {
    let timeout = grpc_timeout::read(request.metadata());
    call(request.into_inner(), timeout)
        .await
        .map(Response::new)
        .map_err(status::write)
}

/// Returns the received frames. They end early after a broken connection or a malformed frame, and
/// only the log shows the error. So a reader must not take the end alone for success.
fn frames<T: Send + 'static>(request: Request<Streaming<T>>) -> Requests<T> {
    let frames = request
        .into_inner()
        .inspect_err(|error| tracing::debug!(%error, "a stream of a peer ended early"));
    frames
        .scan((), |(), frame| future::ready(frame.ok()))
        .boxed()
}

async fn reply(peer: Arc<dyn Peer>, question: Question) -> Reply {
    let timeout = Duration::from_millis(question.timeout_ms.into());
    let answer = match question.call {
        Some(Call::Heartbeat(request)) => peer
            .heartbeat(request, timeout)
            .await
            .map(reply::Answer::Heartbeat),
        Some(Call::ReadIndex(request)) => peer
            .read_index(request, timeout)
            .await
            .map(reply::Answer::ReadIndex),
        Some(Call::Propose(request)) => peer
            .propose(request, timeout)
            .await
            .map(reply::Answer::Propose),
        Some(Call::RenewLeases(request)) => peer
            .renew_leases(request, timeout)
            .await
            .map(reply::Answer::RenewLeases),
        None => Err(CallError::Malformed(
            "a question of an unsupported kind".to_owned(),
        )),
    };
    let answer = answer.unwrap_or_else(|error| {
        let status = status::write(error);
        let details = Bytes::copy_from_slice(status.details());
        let failure = Failure {
            code: status.code().into(),
            message: status.message().to_owned(),
            details,
        };
        reply::Answer::Failure(failure)
    });
    Reply {
        id: question.id,
        answer: Some(answer),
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
            .append(frames(request), IDLE)
            .await
            .map_err(status::write)?;
        Ok(self.stream(responses))
    }

    type AskStream = BoxStream<'static, Result<Reply, Status>>;

    async fn ask(
        &self,
        request: Request<Streaming<Question>>,
    ) -> Result<Response<Self::AskStream>, Status> {
        let service = self.clone();
        let questions = frames(request).take_until(self.stopping.clone().cancelled_owned());
        let replies = questions
            .map(move |question| reply(service.peer(), question))
            .buffer_unordered(QUESTIONS_MAX);
        // All earlier questions have been answered by then.
        let end = stream::once(future::ready(Err(status::write(CallError::NotServing))));
        Ok(Response::new(replies.map(Ok).chain(end).boxed()))
    }

    async fn vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteResponse>, Status> {
        answer(request, |request, timeout| {
            self.peer().vote(request, timeout)
        })
        .await
    }

    async fn pre_vote(
        &self,
        request: Request<VoteRequest>,
    ) -> Result<Response<VoteResponse>, Status> {
        answer(request, |request, timeout| {
            self.peer().pre_vote(request, timeout)
        })
        .await
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        answer(request, |request, timeout| {
            self.peer().transfer_leader(request, timeout)
        })
        .await
    }

    async fn lease_life(
        &self,
        request: Request<LeaseLifeRequest>,
    ) -> Result<Response<LeaseLifeResponse>, Status> {
        answer(request, |request, timeout| {
            self.peer().lease_life(request, timeout)
        })
        .await
    }

    async fn change_members(
        &self,
        request: Request<ChangeMembersRequest>,
    ) -> Result<Response<ChangeMembersResponse>, Status> {
        answer(request, |request, timeout| {
            self.peer().change_members(request, timeout)
        })
        .await
    }

    async fn hash_keys(
        &self,
        request: Request<HashKeysRequest>,
    ) -> Result<Response<HashKeysResponse>, Status> {
        answer(request, |request, timeout| {
            self.peer().hash_keys(request, timeout)
        })
        .await
    }

    async fn report(
        &self,
        request: Request<ReportRequest>,
    ) -> Result<Response<ReportResponse>, Status> {
        answer(request, |request, timeout| {
            self.peer().report(request, timeout)
        })
        .await
    }

    async fn probe(
        &self,
        request: Request<ProbeRequest>,
    ) -> Result<Response<ProbeResponse>, Status> {
        answer(request, |ProbeRequest {}, timeout| {
            self.peer().probe(timeout)
        })
        .await
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<SnapshotResponse>, Status> {
        self.peer()
            .snapshot(frames(request), IDLE)
            .await
            .map(Response::new)
            .map_err(status::write)
    }

    async fn snapshot_progress(
        &self,
        request: Request<SnapshotProgressRequest>,
    ) -> Result<Response<SnapshotProgressResponse>, Status> {
        answer(request, |request, timeout| {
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
            .fetch(request.into_inner(), IDLE)
            .await
            .map_err(status::write)?;
        Ok(self.stream(chunks))
    }
}
