//! Time of the last message from a leader. A follower that was cut off must not keep reporting its
//! former leader.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Time of the last message from a leader. Clones are cheap and share all state.
#[derive(Clone, Debug)]
pub(crate) struct LastHeartbeat {
    last: Arc<Mutex<Instant>>,
}

impl LastHeartbeat {
    /// Begins with the present time, so that a leader has time to appear after a start.
    pub(crate) fn new() -> Self {
        Self {
            last: Arc::new(Mutex::new(Instant::now())),
        }
    }

    /// Records a message from a leader.
    pub(crate) fn record(&self) {
        *self.last.lock() = Instant::now();
    }

    /// Whether a message from a leader came within `period`.
    pub(crate) fn is_within(&self, period: Duration) -> bool {
        self.last.lock().elapsed() <= period
    }
}
