//! Metrics of the consensus and of its calls with each other member. No decision depends on these
//! numbers. The bounds of durations are etcd's.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use model::{DurationCounts, Durations, MemberId};
use parking_lot::Mutex;

/// Time after which applying a group of entries counts as slow (etcd's figure for one entry).
const SLOW_APPLY: Duration = Duration::from_millis(100);

/// Counters of one member. Clones are cheap and share all state.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    applies: Durations<20>,
    slow_applies: AtomicU64,
    promotions: AtomicU64,
    flushes: Durations<14>,
    /// Locked only briefly, never across an await.
    peers: Mutex<BTreeMap<u64, Arc<PeerCounters>>>,
}

/// Counters of the calls with one other member.
#[derive(Debug)]
pub(crate) struct PeerCounters {
    pub(crate) sent_bytes: AtomicU64,
    pub(crate) received_bytes: AtomicU64,
    pub(crate) sent_failures: AtomicU64,
    pub(crate) received_failures: AtomicU64,
    pub(crate) heartbeats_failed: AtomicU64,
    pub(crate) round_trips: Durations<16>,
    pub(crate) snapshots_sent: TransferCounters,
    pub(crate) snapshots_received: TransferCounters,
}

/// Counters of snapshots in transit.
#[derive(Debug)]
pub(crate) struct TransferCounters {
    in_progress: AtomicU64,
    succeeded: AtomicU64,
    failed: AtomicU64,
    took: Durations<10>,
}

/// Values of the consensus metrics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RaftMetrics {
    /// Applied groups of entries.
    pub applies: DurationCounts,
    /// Number of groups that took longer than 100 ms.
    pub slow_applies: u64,
    /// Number of learners that became voters while this member led.
    pub promotions: u64,
    /// Flushes of the state to the disk.
    pub flushes: DurationCounts,
    /// Calls with each other member, if there were any.
    pub peers: Vec<PeerMetrics>,
}

/// Values of the metrics of calls with one other member.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PeerMetrics {
    /// The member.
    pub member: MemberId,
    /// Bytes sent to it.
    pub sent_bytes: u64,
    /// Bytes received from it.
    pub received_bytes: u64,
    /// Number of failed calls to it.
    pub sent_failures: u64,
    /// Number of failed calls from it.
    pub received_failures: u64,
    /// Number of failed heartbeats to it.
    pub heartbeats_failed: u64,
    /// Round-trip times of heartbeats.
    pub round_trips: DurationCounts,
    /// Snapshots to it.
    pub snapshots_sent: TransferMetrics,
    /// Snapshots from it.
    pub snapshots_received: TransferMetrics,
}

/// Values of the metrics of snapshots in one direction.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TransferMetrics {
    /// Number of snapshots in transit.
    pub in_progress: u64,
    /// Number of snapshots that arrived and were installed.
    pub succeeded: u64,
    /// Number of snapshots that failed.
    pub failed: u64,
    /// Durations of successful transfers.
    pub took: DurationCounts,
}

impl Metrics {
    pub(crate) fn new() -> Self {
        let shared = Shared {
            applies: Durations::doubling(Duration::from_micros(100)),
            slow_applies: AtomicU64::default(),
            promotions: AtomicU64::default(),
            flushes: Durations::doubling(Duration::from_millis(1)),
            peers: Mutex::default(),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    pub(crate) fn applied(&self, took: Duration) {
        self.shared.applies.observe(took);
        if took > SLOW_APPLY {
            add(&self.shared.slow_applies, 1);
        }
    }

    pub(crate) fn promoted(&self) {
        add(&self.shared.promotions, 1);
    }

    pub(crate) fn flushed(&self, took: Duration) {
        self.shared.flushes.observe(took);
    }

    /// The counters of calls with `member`, which has to belong to the cluster, because counters
    /// are never removed.
    pub(crate) fn peer(&self, member: u64) -> Arc<PeerCounters> {
        Arc::clone(
            self.shared
                .peers
                .lock()
                .entry(member)
                .or_insert_with(|| Arc::new(PeerCounters::new())),
        )
    }

    pub(crate) fn read(&self) -> RaftMetrics {
        let peers = self.shared.peers.lock().clone();
        RaftMetrics {
            applies: self.shared.applies.counts(),
            slow_applies: read(&self.shared.slow_applies),
            promotions: read(&self.shared.promotions),
            flushes: self.shared.flushes.counts(),
            peers: peers
                .iter()
                .map(|(member, metrics)| metrics.read(MemberId::new(*member)))
                .collect(),
        }
    }
}

impl PeerCounters {
    fn new() -> Self {
        Self {
            sent_bytes: AtomicU64::default(),
            received_bytes: AtomicU64::default(),
            sent_failures: AtomicU64::default(),
            received_failures: AtomicU64::default(),
            heartbeats_failed: AtomicU64::default(),
            round_trips: Durations::doubling(Duration::from_micros(100)),
            snapshots_sent: TransferCounters::new(),
            snapshots_received: TransferCounters::new(),
        }
    }

    fn read(&self, member: MemberId) -> PeerMetrics {
        PeerMetrics {
            member,
            sent_bytes: read(&self.sent_bytes),
            received_bytes: read(&self.received_bytes),
            sent_failures: read(&self.sent_failures),
            received_failures: read(&self.received_failures),
            heartbeats_failed: read(&self.heartbeats_failed),
            round_trips: self.round_trips.counts(),
            snapshots_sent: self.snapshots_sent.read(),
            snapshots_received: self.snapshots_received.read(),
        }
    }
}

impl TransferCounters {
    fn new() -> Self {
        Self {
            in_progress: AtomicU64::default(),
            succeeded: AtomicU64::default(),
            failed: AtomicU64::default(),
            took: Durations::doubling(Duration::from_millis(100)),
        }
    }

    pub(crate) fn begun(&self) {
        add(&self.in_progress, 1);
    }

    /// A transfer ended: it arrived after this time, or failed.
    pub(crate) fn ended(&self, arrived_after: Option<Duration>) {
        self.in_progress.fetch_sub(1, Ordering::Relaxed);
        match arrived_after {
            Some(took) => {
                add(&self.succeeded, 1);
                self.took.observe(took);
            }
            None => add(&self.failed, 1),
        }
    }

    fn read(&self) -> TransferMetrics {
        TransferMetrics {
            in_progress: read(&self.in_progress),
            succeeded: read(&self.succeeded),
            failed: read(&self.failed),
            took: self.took.counts(),
        }
    }
}

/// Adds to a counter.
pub(crate) fn add(counter: &AtomicU64, number: usize) {
    counter.fetch_add(number as u64, Ordering::Relaxed);
}

fn read(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}
