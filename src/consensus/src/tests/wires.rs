//! Simulates connections between members within one process.
//!
//! An RPC reaches the member that's plugged in at its URL, unless the wire has been cut.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{FutureExt, StreamExt, future, stream};
use parking_lot::Mutex;
use proto::quoratepb as pb;
use transport::{
    CallError, Dialer, Peer, PeerCall, PeerReply, Requests, ResponseFuture, Responses,
};

/// The simulated network. Clones are cheap and share the same state.
#[derive(Clone, Default)]
pub(crate) struct Wires {
    shared: Arc<Mutex<Shared>>,
}

#[derive(Default)]
struct Shared {
    plugged: BTreeMap<String, Arc<dyn Peer>>,
    cut: BTreeSet<String>,
    /// Members that can't be reached but can still make outbound calls.
    closed: BTreeSet<String>,
    /// Members that receive everything except entries.
    starved: BTreeSet<String>,
    /// For each member, how long to delay every message that carries entries or snapshot data.
    slow: BTreeMap<String, Duration>,
    /// For each member, how long to delay every unary RPC sent to it.
    call_delays: BTreeMap<String, Duration>,
    /// The number of frames after which a snapshot connection breaks.
    snapshot_frames_max: Option<usize>,
    /// The IDs of the snapshots whose transfers have started.
    snapshots: BTreeSet<u64>,
    pre_votes: usize,
    heartbeats: usize,
    probes: usize,
    streams: usize,
}

impl Wires {
    pub(crate) fn plug(&self, url: &str, peer: Arc<dyn Peer>) {
        self.shared.lock().plugged.insert(url.to_owned(), peer);
    }

    pub(crate) fn unplug(&self, url: &str) {
        self.shared.lock().plugged.remove(url);
    }

    /// Disconnects the member at `url` in both directions.
    pub(crate) fn cut(&self, url: &str) {
        self.shared.lock().cut.insert(url.to_owned());
    }

    pub(crate) fn heal(&self, url: &str) {
        self.shared.lock().cut.remove(url);
    }

    /// Blocks only inbound calls to the member at `url`.
    pub(crate) fn close_port(&self, url: &str) {
        self.shared.lock().closed.insert(url.to_owned());
    }

    pub(crate) fn open_port(&self, url: &str) {
        self.shared.lock().closed.remove(url);
    }

    /// Stops any more entries from reaching `url`, although those already in transit will still
    /// arrive. Heartbeats and the member's outbound RPCs aren't affected.
    pub(crate) fn starve(&self, url: &str) {
        self.shared.lock().starved.insert(url.to_owned());
    }

    pub(crate) fn feed(&self, url: &str) {
        self.shared.lock().starved.remove(url);
    }

    /// Delays each message that carries entries or snapshot data to `url`. The delays add up, since
    /// each message waits for the one before it.
    pub(crate) fn slow_down(&self, url: &str, pause: Duration) {
        self.shared.lock().slow.insert(url.to_owned(), pause);
    }

    /// Delays each unary RPC to `url`. The RPCs don't wait for each other.
    pub(crate) fn delay_calls(&self, url: &str, delay: Duration) {
        self.shared.lock().call_delays.insert(url.to_owned(), delay);
    }

    /// Makes every snapshot connection break after the given number of frames.
    pub(crate) fn break_snapshots_after(&self, frames: usize) {
        self.shared.lock().snapshot_frames_max = Some(frames);
    }

    /// Returns the number of snapshot transfers started. Resuming a transfer doesn't count it
    /// again.
    pub(crate) fn snapshots(&self) -> usize {
        self.shared.lock().snapshots.len()
    }

    pub(crate) fn pre_votes(&self) -> usize {
        self.shared.lock().pre_votes
    }

    /// Returns the number of attempts to open a replication stream.
    pub(crate) fn streams(&self) -> usize {
        self.shared.lock().streams
    }

    pub(crate) fn probes(&self) -> usize {
        self.shared.lock().probes
    }

    pub(crate) fn heartbeats(&self) -> usize {
        self.shared.lock().heartbeats
    }
}

/// One member's view of the network. Cutting the member off also blocks its outbound RPCs.
#[derive(Clone)]
pub(crate) struct MemberWires {
    pub(crate) wires: Wires,
    pub(crate) own_url: String,
}

impl Dialer for MemberWires {
    fn timing(&self) -> crate::Timing {
        crate::Timing::default()
    }

    fn dial(&self, urls: &[String]) -> Arc<dyn Peer> {
        Arc::new(Wire {
            outlet: self.clone(),
            url: urls.first().cloned().unwrap_or_default(),
        })
    }
}

impl Dialer for Wires {
    fn timing(&self) -> crate::Timing {
        crate::Timing::default()
    }

    fn dial(&self, urls: &[String]) -> Arc<dyn Peer> {
        MemberWires {
            wires: self.clone(),
            own_url: String::new(),
        }
        .dial(urls)
    }
}

#[derive(Clone)]
struct Wire {
    outlet: MemberWires,
    url: String,
}

impl Wire {
    fn is_cut(&self) -> bool {
        let shared = self.outlet.wires.shared.lock();
        shared.cut.contains(&self.url)
            || shared.cut.contains(&self.outlet.own_url)
            || shared.closed.contains(&self.url)
    }

    fn peer(&self) -> Result<Arc<dyn Peer>, CallError> {
        let plugged = self
            .outlet
            .wires
            .shared
            .lock()
            .plugged
            .get(&self.url)
            .cloned();
        plugged
            .filter(|_| !self.is_cut())
            .ok_or_else(|| CallError::Unreachable("cut".to_owned()))
    }

    fn delayed<T: Send + 'static>(&self, reply: ResponseFuture<T>) -> ResponseFuture<T> {
        match self.outlet.wires.shared.lock().call_delays.get(&self.url) {
            Some(delay) => tokio::time::sleep(*delay).then(|()| reply).boxed(),
            None => reply,
        }
    }

    fn pass<T: Send + 'static>(
        &self,
        call: impl FnOnce(&dyn Peer) -> ResponseFuture<T>,
    ) -> ResponseFuture<T> {
        let (wire, reply) = match self.peer() {
            Ok(peer) => (self.clone(), call(&*peer)),
            Err(error) => return future::ready(Err(error)).boxed(),
        };
        async move {
            let reply = reply.await;
            if wire.is_cut() {
                Err(CallError::Interrupted("cut".to_owned()))
            } else {
                reply
            }
        }
        .boxed()
    }
}

/// Passes messages through one at a time, applying the wire's delay to each.
fn paced<T: Send + 'static>(
    wire: Wire,
    frames: stream::BoxStream<'static, T>,
) -> stream::BoxStream<'static, T> {
    let pause = move || wire.outlet.wires.shared.lock().slow.get(&wire.url).copied();
    let late = move |frame| {
        let pause = pause();
        async move {
            if let Some(pause) = pause {
                tokio::time::sleep(pause).await;
            }
            frame
        }
    };
    frames.then(late).boxed()
}

/// Ends the stream when the wire is cut.
fn while_whole<T: Send + 'static>(
    wire: Wire,
    frames: stream::BoxStream<'static, T>,
) -> stream::BoxStream<'static, T> {
    frames
        .take_while(move |_| future::ready(!wire.is_cut()))
        .boxed()
}

impl Peer for Wire {
    fn append(
        &self,
        requests: Requests<pb::AppendRequest>,
        idle: Duration,
    ) -> ResponseFuture<Responses<pb::AppendResponse>> {
        self.outlet.wires.shared.lock().streams += 1;
        let wire = self.clone();
        let is_starved =
            move |wire: &Self| wire.outlet.wires.shared.lock().starved.contains(&wire.url);
        if is_starved(self) {
            return future::ready(Err(CallError::Unreachable("starved".to_owned()))).boxed();
        }
        let eater = self.clone();
        let requests = while_whole(self.clone(), requests)
            .take_while(move |_| future::ready(!is_starved(&eater)))
            .boxed();
        let requests = paced(self.clone(), requests);
        self.pass(|peer| peer.append(requests, idle))
            .map(|opened| opened.map(|all| while_whole(wire, all)))
            .boxed()
    }

    fn call(&self, call: PeerCall, timeout: Duration) -> ResponseFuture<PeerReply> {
        match call {
            PeerCall::Heartbeat(_) => self.outlet.wires.shared.lock().heartbeats += 1,
            PeerCall::PreVote(_) => self.outlet.wires.shared.lock().pre_votes += 1,
            _ => {}
        }
        self.delayed(self.pass(|peer| peer.call(call, timeout)))
    }

    fn probe(&self, timeout: Duration) -> ResponseFuture<pb::ProbeResponse> {
        self.outlet.wires.shared.lock().probes += 1;
        self.delayed(self.pass(|peer| peer.probe(timeout)))
    }

    fn snapshot(
        &self,
        chunks: Requests<pb::SnapshotChunk>,
        idle: Duration,
    ) -> ResponseFuture<pb::SnapshotResponse> {
        let frames_max = self.outlet.wires.shared.lock().snapshot_frames_max;
        let is_broken = Arc::new(AtomicBool::new(false));
        let breaks = is_broken.clone();
        let mut frames = 0;
        let wires = self.outlet.wires.clone();
        let chunks = while_whole(self.clone(), chunks).take_while(move |chunk| {
            if let Some(pb::snapshot_chunk::Part::Head(head)) = &chunk.part {
                wires.shared.lock().snapshots.insert(head.number);
            }
            frames += 1;
            let breaks_now = frames_max.is_some_and(|most| frames > most);
            breaks.fetch_or(breaks_now, Ordering::Relaxed);
            future::ready(!breaks_now)
        });
        let chunks = paced(self.clone(), chunks.boxed());
        let reply = self.pass(|peer| peer.snapshot(chunks, idle));
        let interrupted = move |reply| {
            if is_broken.load(Ordering::Relaxed) {
                Err(CallError::Interrupted("broken".to_owned()))
            } else {
                reply
            }
        };
        reply.map(interrupted).boxed()
    }

    fn fetch(
        &self,
        request: pb::FetchRequest,
        idle: Duration,
    ) -> ResponseFuture<Responses<pb::SnapshotChunk>> {
        let wire = self.clone();
        self.pass(|peer| peer.fetch(request, idle))
            .map(|opened| opened.map(|all| while_whole(wire, all)))
            .boxed()
    }
}
