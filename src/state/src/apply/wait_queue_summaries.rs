//! The part of the machine's index of wait queues that readers use.
//!
//! - The time at which the first contender became the first. No key contains it, so only members
//!   that followed the queue at that time have it.
//! - The keys of a short queue. Each session that has used a lock leaves a deleted key below its
//!   prefix, and a scan would pass all of them.
//!
//! The machine updates or removes a summary before it publishes the revision of a change. So the
//! keys are valid at each published revision from their last change on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use model::{Event, EventKind, Revision};
use parking_lot::{Mutex, RwLock};
use recipes::WaitQueue;

/// The summary of each queue in the index, by prefix.
#[derive(Debug, Default)]
pub(crate) struct WaitQueueSummaries(RwLock<BTreeMap<Bytes, Arc<Mutex<WaitQueueSummary>>>>);

/// The summary of one queue.
#[derive(Debug, Default)]
pub(crate) struct WaitQueueSummary {
    /// The create revision of the first contender, and the time since which it is the first, in
    /// milliseconds since 1970.
    pub(super) first_since: Option<(Revision, u64)>,
    /// `None` while the queue is long.
    keys: Option<BTreeSet<Bytes>>,
    /// The revision from which `keys` are valid.
    valid_from: Revision,
}

impl WaitQueueSummaries {
    /// The time since which the contender created at `first` is the first of its queue, if this
    /// member followed the queue at that time.
    pub(crate) fn first_since(&self, prefix: &[u8], first: Revision) -> Option<u64> {
        let (known, since_ms) = self.0.read().get(prefix)?.lock().first_since?;
        (known == first).then_some(since_ms)
    }

    /// Calls `read` with all keys below `prefix` at the published revision `at`, if a summary has
    /// them. The machine may wait for `read`.
    pub(crate) fn with_keys<T>(
        &self,
        prefix: &[u8],
        at: Revision,
        read: impl FnOnce(&BTreeSet<Bytes>) -> T,
    ) -> Option<T> {
        let summaries = self.0.read();
        let summary = summaries.get(prefix)?.lock();
        summary
            .keys
            .as_ref()
            .filter(|_| summary.valid_from <= at)
            .map(read)
    }

    pub(super) fn insert(&self, prefix: &[u8], summary: Arc<Mutex<WaitQueueSummary>>) {
        self.0
            .write()
            .insert(Bytes::copy_from_slice(prefix), summary);
    }

    pub(super) fn remove(&self, prefix: &[u8]) {
        self.0.write().remove(prefix);
    }

    /// Removes the summaries of the queues without contenders.
    pub(super) fn remove_empty(&self) {
        self.0
            .write()
            .retain(|_, summary| !summary.lock().keys.as_ref().is_some_and(BTreeSet::is_empty));
    }

    pub(super) fn clear(&self) {
        self.0.write().clear();
    }
}

impl WaitQueueSummary {
    /// The summary of a queue that was read at `revision`.
    pub(super) fn new(wait_queue: &WaitQueue, revision: Revision, keys_max: usize) -> Self {
        Self {
            first_since: None,
            keys: keys_if_short(wait_queue, keys_max),
            valid_from: revision,
        }
    }

    /// Updates the keys by an event that `queue` already includes.
    pub(super) fn follow(&mut self, event: &Event, wait_queue: &WaitQueue, keys_max: usize) {
        let kv = &event.kv;
        self.valid_from = kv.mod_revision;
        let Some(keys) = self.keys.as_mut().filter(|_| wait_queue.len() <= keys_max) else {
            self.keys = keys_if_short(wait_queue, keys_max);
            return;
        };
        match event.kind {
            EventKind::Put => {
                // The key of the event would keep the memory of its log entry.
                let contender = wait_queue.nth(wait_queue.ahead_of(kv.create_revision, &kv.key));
                keys.extend(contender.map(|contender| contender.key.clone()));
            }
            EventKind::Delete => _ = keys.remove(&kv.key),
        }
    }
}

/// Copies the keys of a queue up to half of the maximum, so that a queue at the maximum is not
/// copied for each event.
fn keys_if_short(wait_queue: &WaitQueue, keys_max: usize) -> Option<BTreeSet<Bytes>> {
    let keys = wait_queue.iter().map(|contender| contender.key.clone());
    (wait_queue.len() <= keys_max / 2).then(|| keys.collect())
}
