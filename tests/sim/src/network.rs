//! The simulated network between members. It decides whether and when a frame arrives, and shows
//! each message to the observers.
//!
//! Each direction between two members is a separate link, so partitions can be partial or in one
//! direction only. The network has its own random numbers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use consensus::SimProcess;
use parking_lot::Mutex;
use testkit::Rng;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use transport::Peer;

use crate::message::{Message, MessageObserver};
use crate::trace::{Trace, trace};

/// Number of a member in the simulation, from 1.
pub(crate) type NodeIndex = u64;

/// Condition of one direction between two members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    /// No frames arrive.
    pub(crate) is_cut: bool,
    /// No calls arrive, as if a firewall closed the receiver's port. Responses to the receiver's
    /// own calls arrive.
    pub(crate) is_closed: bool,
    /// Percentage of lost calls, and of the frames of a stream that break it.
    pub(crate) lost: u64,
    /// Percentage of calls that arrive twice, of those for which this is allowed.
    pub(crate) doubled: u64,
    /// Least and most time that a frame is in transit, in milliseconds.
    pub(crate) delay: (u64, u64),
}

impl Default for Link {
    fn default() -> Self {
        Self {
            is_cut: false,
            is_closed: false,
            lost: 0,
            doubled: 0,
            delay: (1, 2),
        }
    }
}

impl Link {
    fn stops(self, frame: Frame) -> bool {
        self.is_cut || (self.is_closed && frame == Frame::Call)
    }
}

/// Side that began the call or stream of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    /// The frame belongs to a call of the sender.
    Call,
    /// The frame responds to a call of the receiver.
    Response,
}

/// Fate of a call's frame.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FrameOutcome {
    Arrives {
        after: Duration,
        again_after: Option<Duration>,
    },
    Lost,
}

/// A member that can be called.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) peer: Arc<dyn Peer>,
    pub(crate) incarnation: SimProcess,
}

/// The network. Clones share its state.
#[derive(Clone)]
pub(crate) struct Network {
    shared: Arc<Mutex<Shared>>,
    /// Changes whenever a link changes.
    changed: watch::Sender<u64>,
    observers: Arc<Mutex<Vec<Box<dyn MessageObserver>>>>,
    pub(crate) trace: Trace,
}

struct Shared {
    rng: Rng,
    links: BTreeMap<(NodeIndex, NodeIndex), Link>,
    servers: BTreeMap<NodeIndex, Server>,
    /// Tells the first member that the second one is down.
    down_signals: BTreeMap<(NodeIndex, NodeIndex), Arc<Notify>>,
}

impl Network {
    pub(crate) fn new(rng: Rng, trace: Trace) -> Self {
        Self {
            shared: Arc::new(Mutex::new(Shared {
                rng,
                links: BTreeMap::new(),
                servers: BTreeMap::new(),
                down_signals: BTreeMap::new(),
            })),
            changed: watch::Sender::new(0),
            observers: Arc::default(),
            trace,
        }
    }

    /// Adds an observer of all sent messages.
    pub(crate) fn observe(&self, observer: Box<dyn MessageObserver>) {
        self.observers.lock().push(observer);
    }

    /// Removes all observers.
    pub(crate) fn forget_observers(&self) {
        self.observers.lock().clear();
    }

    /// Writes a sent message to the trace and to the observers.
    pub(crate) fn sent(&self, from: NodeIndex, to: NodeIndex, message: &Message<'_>) {
        trace!(self.trace, "{from}>{to} {message}");
        for observer in self.observers.lock().iter_mut() {
            observer.sent(from, to, message);
        }
    }

    /// Makes a member reachable, or unreachable.
    pub(crate) fn serve(&self, node: NodeIndex, server: Option<Server>) {
        let mut shared = self.shared.lock();
        match server {
            Some(server) => drop(shared.servers.insert(node, server)),
            None => drop(shared.servers.remove(&node)),
        }
    }

    pub(crate) fn server(&self, node: NodeIndex) -> Option<Server> {
        self.shared.lock().servers.get(&node).cloned()
    }

    /// Lets `from` see that its connection to `to` has closed, and that the port refuses it. That
    /// need not be true. A link that drops frames shows only silence.
    pub(crate) fn signal_down(&self, from: NodeIndex, to: NodeIndex) {
        if !self.link(from, to).stops(Frame::Call) && !self.link(to, from).stops(Frame::Response) {
            self.down_signal(from, to).notify_waiters();
        }
    }

    /// Waits until the next [`Self::signal_down`] has arrived.
    pub(crate) async fn down(self, from: NodeIndex, to: NodeIndex) {
        self.down_signal(from, to).notified().await;
        let (least, most) = self.link(to, from).delay;
        let delay = self.shared.lock().rng.between(least, most);
        tokio::time::sleep(Duration::from_millis(delay)).await;
        trace!(self.trace, "{from} sees that {to} is down");
    }

    fn down_signal(&self, from: NodeIndex, to: NodeIndex) -> Arc<Notify> {
        let mut shared = self.shared.lock();
        Arc::clone(shared.down_signals.entry((from, to)).or_default())
    }

    /// Changes one direction between two members.
    pub(crate) fn set(&self, from: NodeIndex, to: NodeIndex, change: impl FnOnce(&mut Link)) {
        let mut shared = self.shared.lock();
        change(shared.links.entry((from, to)).or_default());
        drop(shared);
        self.changed.send_modify(|count| *count += 1);
    }

    /// Removes the faults of all links.
    pub(crate) fn heal(&self) {
        self.shared.lock().links.clear();
        self.changed.send_modify(|count| *count += 1);
    }

    fn link(&self, from: NodeIndex, to: NodeIndex) -> Link {
        self.shared
            .lock()
            .links
            .get(&(from, to))
            .copied()
            .unwrap_or_default()
    }

    /// Decides whether and when a frame of a call arrives.
    pub(crate) fn frame_outcome(
        &self,
        from: NodeIndex,
        to: NodeIndex,
        frame: Frame,
    ) -> FrameOutcome {
        let link = self.link(from, to);
        let mut shared = self.shared.lock();
        let rng = &mut shared.rng;
        if link.stops(frame) || rng.percent(link.lost) {
            return FrameOutcome::Lost;
        }
        let mut after = || Duration::from_millis(rng.between(link.delay.0, link.delay.1));
        let first = after();
        let second = after();
        FrameOutcome::Arrives {
            after: first,
            again_after: rng.percent(link.doubled).then_some(second),
        }
    }

    /// Returns the time of arrival of the next frame of a stream. `last` is that of the previous
    /// frame. Waits while the link is cut, as a connection does that repeats lost packets.
    ///
    /// # Errors
    ///
    /// The stream broke: by chance, or because the link was cut for `timeout`.
    pub(crate) async fn arrival(
        &self,
        from: NodeIndex,
        to: NodeIndex,
        frame: Frame,
        last: Instant,
        timeout: Duration,
    ) -> Result<Instant, ()> {
        let mut changed = self.changed.subscribe();
        let deadline = Instant::now() + timeout;
        while self.link(from, to).stops(frame) {
            tokio::time::timeout_at(deadline, changed.changed())
                .await
                .map_err(drop)?
                .map_err(drop)?;
        }
        let link = self.link(from, to);
        let mut shared = self.shared.lock();
        if shared.rng.percent(link.lost) {
            return Err(());
        }
        let delay = Duration::from_millis(shared.rng.between(link.delay.0, link.delay.1));
        Ok((Instant::now() + delay).max(last))
    }
}
