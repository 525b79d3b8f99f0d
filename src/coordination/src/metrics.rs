//! Metrics of the recipes at one member. No decision depends on them.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use model::Durations;
use tokio::sync::{Notify, watch};

/// Metrics of the recipes at one member. Only this crate changes them.
#[derive(Debug)]
pub struct Metrics {
    /// Claims and candidacies that wait, as long as a client of this member follows them. Counted
    /// once a second.
    pub claims_waiting: AtomicU64,
    /// Waiting times of the claims that were granted.
    pub claim_waits: Durations<16>,
    /// Ticks of schedules that were skipped or given up while this member led.
    pub ticks_skipped: AtomicU64,
    /// Numbers of messages in all queues.
    pub queues: QueueCensus,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            claims_waiting: AtomicU64::default(),
            claim_waits: Durations::doubling(Duration::from_millis(10)),
            ticks_skipped: AtomicU64::default(),
            queues: QueueCensus::default(),
        }
    }
}

/// Numbers of messages, including delayed ones and those in flight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueCounts {
    /// In all queues, without dead letters.
    pub messages: u64,
    /// In the longest of these queues.
    pub longest: u64,
    /// In all queues of dead letters.
    pub dead_letters: u64,
}

/// The last count of the messages in queues.
#[derive(Debug, Default)]
pub struct QueueCensus {
    pub(crate) counts: watch::Sender<QueueCounts>,
    pub(crate) requested: Notify,
}

impl QueueCensus {
    /// Returns the last count, and requests the next one. All numbers are zero before the first.
    pub fn counts(&self) -> QueueCounts {
        self.requested.notify_one();
        *self.counts.borrow()
    }
}
