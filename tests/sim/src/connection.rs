//! A connection between two members: `transport::Peer` over the simulated network. It calls the
//! `Peer` that the other member serves.
//!
//! A call has one frame in each direction. The network decides separately about each frame, so
//! calls can overtake each other. A stream keeps its order and breaks as a whole. The called member
//! continues a call even after the caller has stopped waiting.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use consensus::SimProcess;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use proto::quoratepb::{
    AppendRequest, AppendResponse, FetchRequest, ProbeResponse, SnapshotChunk, SnapshotResponse,
};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use transport::{
    CallError, Dialer, Peer, PeerCall, PeerReply, Requests, ResponseFuture, Responses,
};

use crate::message::Message;
use crate::network::{Frame, FrameOutcome, Network, NodeIndex, Server};

/// Largest number of frames in transit in one direction of a stream.
const WINDOW: usize = 64;

/// Returns the peer URL of a member.
pub(crate) fn url(node: NodeIndex) -> String {
    format!("http://m{node}:2380")
}

/// Returns the member with this peer URL.
pub(crate) fn node_of(url: &str) -> NodeIndex {
    let host = url.trim_start_matches("http://m").trim_end_matches(":2380");
    host.parse().expect("an address that the simulation gave")
}

/// Opens the connections of one member, until its process ends.
#[derive(Clone)]
pub(crate) struct SimDialer {
    pub(crate) network: Network,
    pub(crate) from: NodeIndex,
    pub(crate) incarnation: SimProcess,
}

impl Dialer for SimDialer {
    fn dial(&self, urls: &[String]) -> Arc<dyn Peer> {
        let to = node_of(urls.first().expect("a member has an address"));
        Arc::new(Connection {
            network: self.network.clone(),
            from: self.from,
            to,
            incarnation: self.incarnation.clone(),
        })
    }
}

#[derive(Clone)]
struct Connection {
    network: Network,
    from: NodeIndex,
    to: NodeIndex,
    /// The calling process.
    incarnation: SimProcess,
}

/// Functions of one kind of call: they describe its messages to observers, and run it at the called
/// member.
struct Exchange<Q, R> {
    name: &'static str,
    /// Whether the protocol must tolerate a second delivery.
    may_double: bool,
    requests: for<'a> fn(&'a Q) -> Message<'a>,
    completed: for<'a> fn(&'a Q, &'a R) -> Message<'a>,
    serve: fn(&dyn Peer, Q, Duration) -> ResponseFuture<R>,
}

fn requests(call: &PeerCall) -> Message<'_> {
    match call {
        PeerCall::Heartbeat(request) => Message::Heartbeat(request),
        PeerCall::Vote(request) => Message::Vote(request),
        PeerCall::PreVote(request) => Message::PreVote(request),
        other => Message::Other(other.name()),
    }
}

fn completed<'a>(call: &'a PeerCall, reply: &'a PeerReply) -> Message<'a> {
    match (call, reply) {
        (_, PeerReply::Heartbeat(response)) => Message::HeartbeatResponse(response),
        (PeerCall::Vote(request), PeerReply::Vote(response)) => {
            Message::VoteResponse(request, response)
        }
        (_, PeerReply::PreVote(response)) => Message::PreVoteResponse(response),
        (other, _) => Message::OtherResponse(other.name()),
    }
}

fn broken() -> CallError {
    CallError::Interrupted("the connection broke".to_owned())
}

fn refused() -> CallError {
    CallError::Unreachable("the member does not run".to_owned())
}

impl Connection {
    fn send_request<Q, R>(
        &self,
        request: Q,
        time_limit: Duration,
        exchange: Exchange<Q, R>,
    ) -> ResponseFuture<R>
    where
        Q: Clone + Send + Sync + 'static,
        R: Send + Sync + 'static,
    {
        let connection = self.clone();
        async move {
            let network = &connection.network;
            network.sent(
                connection.from,
                connection.to,
                &(exchange.requests)(&request),
            );
            let name = exchange.name;
            let response = timeout(
                time_limit,
                connection.deliver(request, time_limit, exchange),
            )
            .await;
            let response = response.unwrap_or(Err(CallError::Timeout));
            if response.is_err() {
                network.sent(connection.from, connection.to, &Message::Failed(name));
            }
            response
        }
        .boxed()
    }

    async fn deliver<Q, R>(
        &self,
        request: Q,
        timeout: Duration,
        exchange: Exchange<Q, R>,
    ) -> Result<R, CallError>
    where
        Q: Clone + Send + Sync + 'static,
        R: Send + Sync + 'static,
    {
        let FrameOutcome::Arrives { after, again_after } =
            self.network.frame_outcome(self.from, self.to, Frame::Call)
        else {
            return pending().await;
        };
        if let Some(after) = again_after.filter(|_| exchange.may_double) {
            let connection = self.clone();
            let request = request.clone();
            self.incarnation.spawn(async move {
                sleep(after).await;
                if let Some(server) = connection.network.server(connection.to) {
                    server.incarnation.spawn(async move {
                        (exchange.serve)(&*server.peer, request, timeout)
                            .await
                            .map(drop)
                    });
                }
            });
        }
        sleep(after).await;
        let server = self.network.server(self.to).ok_or_else(refused)?;
        let connection = self.clone();
        let peer = server.peer;
        let response = server.incarnation.spawn(async move {
            let response = (exchange.serve)(&*peer, request.clone(), timeout).await?;
            connection.network.sent(
                connection.to,
                connection.from,
                &(exchange.completed)(&request, &response),
            );
            Ok(response)
        });
        let response = response.await.map_err(|_died| broken())?;
        match self
            .network
            .frame_outcome(self.to, self.from, Frame::Response)
        {
            FrameOutcome::Arrives { after, .. } => sleep(after).await,
            FrameOutcome::Lost => pending().await,
        }
        response
    }

    /// Sends a stream of requests to the called member. The task returns whether the connection
    /// broke.
    fn transmit<Q: Send + 'static>(
        &self,
        requests: Requests<Q>,
        timeout: Duration,
        sent: impl Fn(&Network, &Q) + Send + 'static,
    ) -> (Requests<Q>, JoinHandle<bool>) {
        let (sender, carried) = mpsc::channel::<(Instant, Q)>(WINDOW);
        let connection = self.clone();
        let carrying = self.incarnation.spawn(async move {
            let mut requests = requests;
            let mut last = Instant::now();
            while let Some(request) = requests.next().await {
                sent(&connection.network, &request);
                let from = connection.from;
                let to = connection.to;
                let arrival = connection
                    .network
                    .arrival(from, to, Frame::Call, last, timeout)
                    .await;
                let Ok(arrival) = arrival else { return true };
                last = arrival;
                if sender.send((arrival, request)).await.is_err() {
                    return false;
                }
            }
            false
        });
        (arriving(carried), carrying)
    }

    /// Returns a stream of responses from the called member to the caller.
    async fn respond<R: Send + 'static>(
        self,
        mut responses: Responses<R>,
        timeout: Duration,
        back: mpsc::Sender<(Instant, Option<Result<R, CallError>>)>,
        shown: for<'a> fn(&'a R) -> Message<'a>,
    ) {
        let mut last = Instant::now();
        loop {
            let response = responses.next().await;
            if let Some(Ok(response)) = &response {
                self.network.sent(self.to, self.from, &shown(response));
            }
            let is_end = !matches!(response, Some(Ok(_)));
            let arrival = self
                .network
                .arrival(self.to, self.from, Frame::Response, last, timeout)
                .await;
            let Ok(arrival) = arrival else { return };
            last = arrival;
            if back.send((arrival, response)).await.is_err() || is_end {
                return;
            }
        }
    }

    async fn open(&self, timeout: Duration) -> Result<Server, CallError> {
        let there = self
            .network
            .arrival(self.from, self.to, Frame::Call, Instant::now(), timeout)
            .await;
        sleep_until(there.map_err(|()| CallError::Timeout)?).await;
        self.network.server(self.to).ok_or_else(refused)
    }
}

/// Returns the frames of a stream, each at its time of arrival.
fn arriving<T: Send + 'static>(frames: mpsc::Receiver<(Instant, T)>) -> Requests<T> {
    stream::unfold(frames, |mut frames| async move {
        let (arrival, frame) = frames.recv().await?;
        sleep_until(arrival).await;
        Some((frame, frames))
    })
    .boxed()
}

/// Returns the stream for the caller. It ends as the other side ended it, or with an error if the
/// connection broke.
fn until_broken<R: Send + 'static>(
    frames: mpsc::Receiver<(Instant, Option<Result<R, CallError>>)>,
) -> Responses<R> {
    stream::unfold(Some(frames), |frames| async move {
        let mut frames = frames?;
        let Some((arrival, frame)) = frames.recv().await else {
            return Some((Err(broken()), None));
        };
        sleep_until(arrival).await;
        let frame = frame?;
        let rest = frame.is_ok().then_some(frames);
        Some((frame, rest))
    })
    .boxed()
}

impl Peer for Connection {
    fn append(
        &self,
        requests: Requests<AppendRequest>,
        idle: Duration,
    ) -> ResponseFuture<Responses<AppendResponse>> {
        let connection = self.clone();
        async move {
            let server = connection.open(idle).await?;
            let from = connection.from;
            let to = connection.to;
            let sent = move |network: &Network, request: &AppendRequest| {
                network.sent(from, to, &Message::Append(request));
            };
            let (requests, _) = connection.transmit(requests, idle, sent);
            let (back, frames) = mpsc::channel(WINDOW);
            server.incarnation.clone().spawn(async move {
                match server.peer.append(requests, idle).await {
                    Ok(responses) => {
                        connection
                            .respond(responses, idle, back, |response| {
                                Message::Appended(response)
                            })
                            .await;
                    }
                    Err(error) => drop(back.send((Instant::now(), Some(Err(error)))).await),
                }
            });
            Ok(until_broken(frames))
        }
        .boxed()
    }

    fn call(&self, call: PeerCall, timeout: Duration) -> ResponseFuture<PeerReply> {
        let may_double = !matches!(
            call,
            PeerCall::TransferLeader(_) | PeerCall::Propose(_) | PeerCall::ChangeMembers(_)
        );
        let serve = |peer: &dyn Peer, call, timeout| peer.call(call, timeout);
        let exchange = Exchange {
            name: call.name(),
            may_double,
            requests,
            completed,
            serve,
        };
        self.send_request(call, timeout, exchange)
    }

    fn probe(&self, timeout: Duration) -> ResponseFuture<ProbeResponse> {
        let exchange = Exchange {
            name: "probe",
            may_double: true,
            requests: |()| Message::Other("probe"),
            completed: |(), _| Message::OtherResponse("probe"),
            serve: |peer, (), timeout| peer.probe(timeout),
        };
        self.send_request((), timeout, exchange)
    }

    fn down(&self) -> BoxFuture<'static, ()> {
        self.network.clone().down(self.from, self.to).boxed()
    }

    fn snapshot(
        &self,
        chunks: Requests<SnapshotChunk>,
        idle: Duration,
    ) -> ResponseFuture<SnapshotResponse> {
        let connection = self.clone();
        async move {
            let server = connection.open(idle).await?;
            let from = connection.from;
            let to = connection.to;
            let sent = move |network: &Network, _: &SnapshotChunk| {
                network.sent(from, to, &Message::Other("chunk"))
            };
            let (chunks, carrying) = connection.transmit(chunks, idle, sent);
            let peer = server.peer;
            let network = connection.network.clone();
            let response = server.incarnation.spawn(async move {
                let response = peer.snapshot(chunks, idle).await?;
                network.sent(to, from, &Message::OtherResponse("snapshot"));
                Ok(response)
            });
            let response = response.await.map_err(|_died| broken())?;
            let back = connection
                .network
                .arrival(to, from, Frame::Response, Instant::now(), idle)
                .await;
            sleep_until(back.map_err(|()| broken())?).await;
            // The connection that broke cannot return the result of an incomplete stream.
            if response.is_err() && carrying.await.unwrap_or(true) {
                Err(broken())
            } else {
                response
            }
        }
        .boxed()
    }

    fn fetch(
        &self,
        request: FetchRequest,
        idle: Duration,
    ) -> ResponseFuture<Responses<SnapshotChunk>> {
        let connection = self.clone();
        async move {
            let server = connection.open(idle).await?;
            connection
                .network
                .sent(connection.from, connection.to, &Message::Other("fetch"));
            let (back, frames) = mpsc::channel(WINDOW);
            server.incarnation.clone().spawn(async move {
                match server.peer.fetch(request, idle).await {
                    Ok(chunks) => {
                        connection
                            .respond(chunks, idle, back, |_| Message::OtherResponse("fetch"))
                            .await
                    }
                    Err(error) => drop(back.send((Instant::now(), Some(Err(error)))).await),
                }
            });
            Ok(until_broken(frames))
        }
        .boxed()
    }
}
