//! Remembers whether the revision has been raised since the whole cluster last started (see
//! `writes/fencing.rs`).

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use model::Revision;
use state::Reader;
use tokio::sync::Semaphore;

/// What this member knows about the floor. None of it outlives the process.
#[derive(Debug)]
pub(crate) struct TokenFloor {
    /// New tokens are safe once the local revision has reached this value.
    safe_from: AtomicI64,
    /// Whether the member has caught up with the leader since it started.
    pub(crate) has_caught_up: AtomicBool,
    /// Has one permit, which is held while raising the revision, so that claims share one jump.
    pub(crate) raising: Semaphore,
}

impl Default for TokenFloor {
    fn default() -> Self {
        Self {
            safe_from: AtomicI64::new(i64::MAX),
            has_caught_up: AtomicBool::new(false),
            raising: Semaphore::new(1),
        }
    }
}

impl TokenFloor {
    /// Returns the local revision if new tokens are safe.
    pub(crate) fn raised_revision(&self, reader: &Reader) -> Option<Revision> {
        let revision = reader.revision();
        (revision.get() >= self.safe_from.load(Ordering::Relaxed)).then_some(revision)
    }

    /// Records that tokens above `revision` are safe. We keep the revision instead of a flag, so
    /// that a member that kept running can't vouch for others that were rolled back.
    pub(crate) fn learn(&self, revision: Revision) {
        self.safe_from.fetch_min(revision.get(), Ordering::Relaxed);
    }
}
