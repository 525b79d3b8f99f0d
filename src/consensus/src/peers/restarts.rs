//! Notices when another member's messages start coming from a new process.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

#[derive(Debug, Default)]
pub(crate) struct Restarts {
    /// The process that each member's latest message came from.
    processes: Mutex<BTreeMap<u64, u64>>,
    count: AtomicU64,
}

impl Restarts {
    /// Records the sender of a message. A member's first message counts as a restart, since we can't
    /// tell how long its process has been running.
    pub(crate) fn observe(&self, member: u64, process: u64) {
        if process != 0 && self.processes.lock().insert(member, process) != Some(process) {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }
}
