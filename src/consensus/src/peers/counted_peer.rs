//! Metrics of calls between members: bytes, failures, durations of heartbeats and snapshots. The
//! calls themselves pass unchanged.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use prost::Message;
use proto::quoratepb as pb;
use tokio::time::Instant;
use transport::{
    CallError, Header, Peer, PeerCall, PeerReply, Requests, ResponseFuture, Responses,
};

use crate::membership::roster::Roster;
use crate::peers::metrics::{Metrics, PeerCounters, TransferCounters, add};

/// A peer that counts its calls and passes them on.
pub(crate) struct CountedPeer {
    inner: Arc<dyn Peer>,
    side: Side,
}

/// End of the calls at which they are counted.
#[derive(Clone)]
enum Side {
    /// This member calls the other one.
    Calling(Arc<PeerCounters>),
    /// The members of the cluster call this one.
    Serving { metrics: Metrics, roster: Roster },
}

/// Counters for the calls with one member.
#[derive(Clone)]
struct Account {
    peer: Arc<PeerCounters>,
    is_caller: bool,
}

impl Account {
    fn record_request(&self, bytes: usize) {
        add(
            if self.is_caller {
                &self.peer.sent_bytes
            } else {
                &self.peer.received_bytes
            },
            bytes,
        );
    }

    fn record_response(&self, bytes: usize) {
        add(
            if self.is_caller {
                &self.peer.received_bytes
            } else {
                &self.peer.sent_bytes
            },
            bytes,
        );
    }

    fn failed(&self) {
        add(
            if self.is_caller {
                &self.peer.sent_failures
            } else {
                &self.peer.received_failures
            },
            1,
        );
    }

    /// Counts a response by its bytes, or a failure.
    fn outcome<E>(&self, outcome: Result<usize, E>) {
        match outcome {
            Ok(bytes) => self.record_response(bytes),
            Err(_) => self.failed(),
        }
    }

    fn snapshots(&self) -> &TransferCounters {
        if self.is_caller {
            &self.peer.snapshots_sent
        } else {
            &self.peer.snapshots_received
        }
    }
}

impl CountedPeer {
    /// Counts calls on a connection to `member`.
    pub(crate) fn calling(inner: Arc<dyn Peer>, member: Arc<PeerCounters>) -> Self {
        Self {
            inner,
            side: Side::Calling(member),
        }
    }

    /// Counts calls that this member serves.
    pub(crate) fn serving(inner: Arc<dyn Peer>, metrics: Metrics, roster: Roster) -> Self {
        Self {
            inner,
            side: Side::Serving { metrics, roster },
        }
    }
}

impl Side {
    /// The counters of the other member; none for a caller outside the cluster.
    fn account(&self, header: Option<&Header>) -> Option<Account> {
        match self {
            Self::Calling(peer) => Some(Account {
                peer: Arc::clone(peer),
                is_caller: true,
            }),
            Self::Serving { metrics, roster } => {
                let from = header?.from;
                roster.has(from).then(|| Account {
                    peer: metrics.peer(from),
                    is_caller: false,
                })
            }
        }
    }
}

/// The counters of a stream. Only its first frame names the caller, which may become known as a
/// member later.
#[derive(Default)]
struct StreamAccount {
    header: OnceLock<Option<Header>>,
    found: OnceLock<Account>,
}

impl StreamAccount {
    /// Updates the counters by the next frame, which has this header.
    fn with_frame(&self, side: &Side, header: Option<&Header>) -> Option<&Account> {
        if let Some(account) = self.found.get() {
            return Some(account);
        }
        let first = self.header.get_or_init(|| header.copied());
        let account = side.account(first.as_ref())?;
        Some(self.found.get_or_init(|| account))
    }
}

/// Counts the frames of a stream.
fn counted<T: Message + 'static>(
    frames: Requests<T>,
    side: Side,
    header: impl Fn(&T) -> Option<&Header> + Send + 'static,
    account: Arc<StreamAccount>,
) -> Requests<T> {
    let count = move |frame: &T| {
        if let Some(account) = account.with_frame(&side, header(frame)) {
            account.record_request(frame.encoded_len());
        }
    };
    frames.inspect(count).boxed()
}

fn header_of_chunk(chunk: &pb::SnapshotChunk) -> Option<&Header> {
    match &chunk.part {
        Some(pb::snapshot_chunk::Part::Head(head)) => head.header.as_ref(),
        Some(pb::snapshot_chunk::Part::Data(_) | pb::snapshot_chunk::Part::Tail(_)) | None => None,
    }
}

/// A snapshot in progress. Dropping it before its end counts it as failed.
struct SnapshotTransfer {
    account: Account,
    begun: Instant,
    has_ended: AtomicBool,
}

impl SnapshotTransfer {
    fn new(account: Account) -> Self {
        account.snapshots().begun();
        Self {
            account,
            begun: Instant::now(),
            has_ended: AtomicBool::new(false),
        }
    }

    /// Ends the transfer. Only the first call counts.
    fn end(&self, arrived_after: Option<Duration>) {
        if !self.has_ended.swap(true, Ordering::Relaxed) {
            self.account.snapshots().ended(arrived_after);
        }
    }
}

impl Drop for SnapshotTransfer {
    fn drop(&mut self) {
        self.end(None);
    }
}

impl Peer for CountedPeer {
    fn append(
        &self,
        requests: Requests<pb::AppendRequest>,
        idle: Duration,
    ) -> ResponseFuture<Responses<pb::AppendResponse>> {
        let account = Arc::new(StreamAccount::default());
        let requests = counted(
            requests,
            self.side.clone(),
            |request| request.header.as_ref(),
            Arc::clone(&account),
        );
        let opening = self.inner.append(requests, idle);
        async move {
            let responses = opening.await?;
            let count = move |response: &Result<pb::AppendResponse, _>| {
                if let Some(account) = account.found.get() {
                    account.outcome(response.as_ref().map(Message::encoded_len));
                }
            };
            Ok(responses.inspect(count).boxed())
        }
        .boxed()
    }

    fn call(&self, call: PeerCall, timeout: Duration) -> ResponseFuture<PeerReply> {
        let account = self.side.account(call.header());
        let begun = Instant::now();
        let of_heartbeats = match &self.side {
            Side::Calling(peer) if matches!(call, PeerCall::Heartbeat(_)) => Some(Arc::clone(peer)),
            Side::Calling(_) | Side::Serving { .. } => None,
        };
        if let Some(account) = &account {
            account.record_request(call.encoded_len());
        }
        let count = move |outcome: &Result<PeerReply, CallError>| {
            if let Some(account) = account {
                account.outcome(outcome.as_ref().map(PeerReply::encoded_len));
            }
            match (of_heartbeats, outcome) {
                (Some(peer), Ok(_)) => peer.round_trips.observe(begun.elapsed()),
                (Some(peer), Err(_)) => add(&peer.heartbeats_failed, 1),
                (None, _) => {}
            }
        };
        self.inner.call(call, timeout).inspect(count).boxed()
    }

    /// Passes the call without counting it, because the caller may not be a member yet.
    fn probe(&self, timeout: Duration) -> ResponseFuture<pb::ProbeResponse> {
        self.inner.probe(timeout)
    }

    fn resolved(&self) -> BoxFuture<'static, ()> {
        self.inner.resolved()
    }

    fn down(&self) -> BoxFuture<'static, ()> {
        self.inner.down()
    }

    fn snapshot(
        &self,
        chunks: Requests<pb::SnapshotChunk>,
        idle: Duration,
    ) -> ResponseFuture<pb::SnapshotResponse> {
        let account = Arc::new(StreamAccount::default());
        let transfer = Arc::new(OnceLock::<SnapshotTransfer>::new());
        let chunks = counted(
            chunks,
            self.side.clone(),
            header_of_chunk,
            Arc::clone(&account),
        );
        let counting = Arc::clone(&account);
        let begun = Arc::clone(&transfer);
        let chunks = chunks.inspect(move |_| {
            if let Some(account) = counting.found.get() {
                begun.get_or_init(|| SnapshotTransfer::new(account.clone()));
            }
        });
        let reply = self.inner.snapshot(chunks.boxed(), idle);
        async move {
            let outcome = reply.await;
            if let Some(account) = account.found.get() {
                account.outcome(outcome.as_ref().map(Message::encoded_len));
            }
            if let Some(transfer) = transfer.get() {
                transfer.end(outcome.is_ok().then(|| transfer.begun.elapsed()));
            }
            outcome
        }
        .boxed()
    }

    /// Passes the call without counting it, because it happens before a member takes part.
    fn fetch(
        &self,
        request: pb::FetchRequest,
        idle: Duration,
    ) -> ResponseFuture<Responses<pb::SnapshotChunk>> {
        self.inner.fetch(request, idle)
    }
}
