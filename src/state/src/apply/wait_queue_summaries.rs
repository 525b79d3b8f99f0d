//! Exposes part of the machine's wait queue index to readers.
//!
//! A summary provides two things. One is the time when the first contender reached the front of the
//! queue. That time isn't stored in any key, so members only know it if they were tracking the
//! queue at that point. The other is the keys at the front of the queue, which save readers a scan
//! when they want its first page, or all of a short queue. Every session that has used a lock
//! leaves a tombstone under the lock's prefix, and a scan would have to pass over all of them.
//!
//! The machine updates or removes a summary before publishing a change's revision. A summary's keys
//! are therefore correct at the revision where they last changed, and at every published revision
//! after that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use model::{Event, EventKind, Revision};
use parking_lot::{Mutex, RwLock};
use recipes::{Contender, WaitQueue};

/// The summary of each indexed wait queue, by prefix.
#[derive(Debug, Default)]
pub(crate) struct WaitQueueSummaries(RwLock<BTreeMap<Bytes, Arc<Mutex<WaitQueueSummary>>>>);

#[derive(Debug, Default)]
pub(crate) struct WaitQueueSummary {
    /// The first contender's create revision, and the time it reached the front of the queue, in
    /// Unix milliseconds.
    pub(super) first_since: Option<(Revision, u64)>,
    front: Front,
    /// The revision from which `front` is valid.
    valid_from: Revision,
}

/// The first [`summary_keys_max`](crate::Options::summary_keys_max) keys of a wait queue.
#[derive(Debug, Default)]
pub(crate) struct Front {
    /// Each key with its create revision, which puts them in the queue's order.
    positions: BTreeSet<(Revision, Bytes)>,
    /// The number of keys in the whole queue.
    pub(crate) queue_len: usize,
}

impl Front {
    /// Iterates over the keys in the queue's order.
    pub(crate) fn keys(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.positions.iter().map(|(_, key)| key)
    }

    /// Returns `true` if the queue has no other keys.
    pub(crate) fn is_whole(&self) -> bool {
        self.positions.len() == self.queue_len
    }
}

impl WaitQueueSummaries {
    /// Returns when the contender created at revision `first` reached the front of the queue, or
    /// `None` if this member wasn't tracking the queue at the time.
    pub(crate) fn first_since(&self, prefix: &[u8], first: Revision) -> Option<u64> {
        let (known, since_ms) = self.0.read().get(prefix)?.lock().first_since?;
        (known == first).then_some(since_ms)
    }

    /// Calls `read` with the front of the queue under `prefix` at the published revision `at`, if a
    /// summary has it.
    ///
    /// The machine may be blocked while `read` runs.
    pub(crate) fn with_front<T>(
        &self,
        prefix: &[u8],
        at: Revision,
        read: impl FnOnce(&Front) -> Option<T>,
    ) -> Option<T> {
        let summaries = self.0.read();
        let summary = summaries.get(prefix)?.lock();
        (summary.valid_from <= at).then(|| read(&summary.front))?
    }

    pub(super) fn insert(&self, prefix: &[u8], summary: Arc<Mutex<WaitQueueSummary>>) {
        self.0
            .write()
            .insert(Bytes::copy_from_slice(prefix), summary);
    }

    pub(super) fn remove(&self, prefix: &[u8]) {
        self.0.write().remove(prefix);
    }

    pub(super) fn remove_empty(&self) {
        self.0
            .write()
            .retain(|_, summary| summary.lock().front.queue_len > 0);
    }

    pub(super) fn clear(&self) {
        self.0.write().clear();
    }
}

impl WaitQueueSummary {
    /// Summarizes a wait queue that was read at `revision`.
    pub(super) fn new(wait_queue: &WaitQueue, revision: Revision, keys_max: usize) -> Self {
        Self {
            first_since: None,
            front: Front {
                positions: wait_queue.iter().take(keys_max).map(position).collect(),
                queue_len: wait_queue.len(),
            },
            valid_from: revision,
        }
    }

    /// Updates the summary for an event, which `wait_queue` must already reflect.
    pub(super) fn follow(&mut self, event: &Event, wait_queue: &WaitQueue, keys_max: usize) {
        let kv = &event.kv;
        self.valid_from = kv.mod_revision;
        self.front.queue_len = wait_queue.len();
        let positions = &mut self.front.positions;
        match event.kind {
            EventKind::Put => {
                let is_ahead_of = |(created, key): &(Revision, Bytes)| {
                    (kv.create_revision, &kv.key) < (*created, key)
                };
                if positions.len() < keys_max || positions.last().is_some_and(is_ahead_of) {
                    // Use the queue's copy of the key, since the event's would pin its log entry.
                    let ahead = wait_queue.ahead_of(kv.create_revision, &kv.key);
                    positions.extend(wait_queue.nth(ahead).map(position));
                }
                if positions.len() > keys_max {
                    positions.pop_last();
                }
            }
            EventKind::Delete => {
                if let Some(previous) = &event.previous
                    && positions.remove(&(previous.create_revision, kv.key.clone()))
                {
                    positions.extend(wait_queue.nth(positions.len()).map(position));
                }
            }
        }
    }
}

fn position(contender: &Contender) -> (Revision, Bytes) {
    (contender.create_revision, contender.key.clone())
}
