//! Handle of the hub for all other tasks.

use std::sync::Arc;

use admission::{QueueMemory, Queued};
use model::AppliedBatch;
use tokio::sync::mpsc;

use crate::counters::Counters;
use crate::hub_waker::HubWaker;
use crate::queue::StreamQueue;
use crate::stream::WatchStream;

/// Handle of the hub. Cheap to clone. The hub stops when the last handle is dropped.
#[derive(Clone, Debug)]
pub struct HubHandle {
    pub(crate) batches: mpsc::Sender<Queued<Arc<AppliedBatch>>>,
    pub(crate) memory: QueueMemory,
    pub(crate) waker: Arc<HubWaker>,
    pub(crate) counters: Arc<Counters>,
}

impl HubHandle {
    /// Passes a batch to all watchers. Batches must come in log order, each only after the history
    /// has it. This never waits: if the hub's queue is full, the hub reads the changes from the
    /// history.
    pub fn publish(&self, batch: Arc<AppliedBatch>) {
        if batch.changes.is_empty() {
            return;
        }
        let bytes = batch.memory_bytes();
        let admitted = self.memory.admit(batch, bytes);
        if admitted.is_none_or(|batch| self.batches.try_send(batch).is_err()) {
            self.waker.wake_for_missed();
        }
    }

    /// Reports that a newer history has replaced the old one, for example by an installed snapshot.
    /// Every watcher continues from its revision, or gets the error that this was compacted.
    pub fn reset(&self) {
        self.waker.wake_for_missed();
    }

    /// Opens a stream without watchers. Its queue takes `capacity` messages, at least one. If the
    /// hub has stopped, the stream ends at once.
    #[must_use]
    pub fn open_stream(&self, capacity: usize) -> WatchStream {
        let queue = StreamQueue::new(capacity, Arc::clone(&self.waker));
        queue.wake_hub();
        WatchStream::new(queue, Arc::clone(&self.counters))
    }

    /// Numbers for metrics.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }
}
