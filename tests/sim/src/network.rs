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

use crate::condition::Condition;
use crate::message::{Message, MessageObserver};
use crate::trace::{Trace, trace};
use crate::uplinks::Uplinks;

/// Number of a member in the simulation, from 1.
pub(crate) type NodeIndex = u64;

/// Faults of one direction between two members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    /// No frames arrive.
    pub(crate) is_cut: bool,
    /// No calls arrive, as if a firewall closed the receiver's port. Responses to the receiver's
    /// own calls arrive.
    pub(crate) is_closed: bool,
    /// Percentage of the frames that are lost with a reset of their call or stream.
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
    pub(crate) condition: Condition,
    pub(crate) uplinks: Arc<Uplinks>,
}

struct Shared {
    rng: Rng,
    links: BTreeMap<(NodeIndex, NodeIndex), Link>,
    servers: BTreeMap<NodeIndex, Server>,
    /// Tells the first member that the second one is down.
    down_signals: BTreeMap<(NodeIndex, NodeIndex), Arc<Notify>>,
}

impl Network {
    pub(crate) fn new(rng: Rng, condition: Condition, trace: Trace) -> Self {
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
            condition,
            uplinks: Arc::new(Uplinks::new(condition)),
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
        tokio::time::sleep(self.delay(self.link(to, from))).await;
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

    /// Removes the faults of all links. The lasting condition stays.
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

    /// Draws the time for which a frame is in transit.
    fn delay(&self, link: Link) -> Duration {
        let rng = &mut self.shared.lock().rng;
        let delay = Duration::from_millis(rng.between(link.delay.0, link.delay.1));
        delay.max(self.condition.transit(rng))
    }

    /// Decides whether a call arrives a second time, and after which delay.
    pub(crate) fn duplicate(&self, from: NodeIndex, to: NodeIndex) -> Option<Duration> {
        let link = self.link(from, to);
        let is_doubled = self.shared.lock().rng.percent(link.doubled);
        is_doubled.then(|| self.delay(link))
    }

    /// Whether `process` is the one that listens at `node`.
    pub(crate) fn listens(&self, node: NodeIndex, process: &SimProcess) -> bool {
        let shared = self.shared.lock();
        let server = shared.servers.get(&node);
        server.is_some_and(|server| server.incarnation.is(process))
    }

    /// Returns the time of arrival of a frame. Waits while the link is cut, as TCP does, which
    /// repeats lost packets.
    ///
    /// Returns `None` if the connection broke: by chance, because the link was cut for `timeout`,
    /// or because a process at its ends died during the cut.
    pub(crate) async fn arrival(
        &self,
        from: NodeIndex,
        to: NodeIndex,
        frame: Frame,
        timeout: Duration,
    ) -> Option<Instant> {
        if self.link(from, to).stops(frame) {
            let ends = [from, to].map(|node| Some((node, self.server(node)?.incarnation)));
            let mut changed = self.changed.subscribe();
            let repaired = changed.wait_for(|_| !self.link(from, to).stops(frame));
            tokio::time::timeout(timeout, repaired).await.ok()?.ok()?;
            let mut ends = ends.iter().flatten();
            if !ends.all(|(node, process)| self.listens(*node, process)) {
                return None;
            }
        }
        let link = self.link(from, to);
        let is_lost = self.shared.lock().rng.percent(link.lost);
        (!is_lost).then(|| Instant::now() + self.delay(link))
    }
}
