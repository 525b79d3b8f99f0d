//! Times at which the present first contender of each queue became the first.
//!
//! No key contains that time, so only members that followed the queue at that time have it.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::Revision;
use parking_lot::RwLock;

/// Milliseconds since 1970 by prefix, each with the revision that created the contender.
#[derive(Debug, Default)]
pub(crate) struct QueueHeads(RwLock<BTreeMap<Bytes, (Revision, u64)>>);

impl QueueHeads {
    /// The time since which the contender created at `first` is the first of its queue, if this
    /// member followed the queue at that time.
    pub(crate) fn since(&self, prefix: &[u8], first: Revision) -> Option<u64> {
        self.0
            .read()
            .get(prefix)
            .filter(|(known, _)| *known == first)
            .map(|(_, since_ms)| *since_ms)
    }

    /// Records that a queue has another first contender since `now_ms`, or none.
    pub(crate) fn change(&self, prefix: &Bytes, first: Option<Revision>, now_ms: u64) {
        let mut heads = self.0.write();
        match first {
            Some(first) => _ = heads.insert(prefix.clone(), (first, now_ms)),
            None => _ = heads.remove(prefix),
        }
    }

    pub(crate) fn clear(&self) {
        self.0.write().clear();
    }
}
