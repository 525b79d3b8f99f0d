//! The due times of an open loop.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;

/// Due times at a fixed rate. None is skipped, however late the clients are.
pub(super) struct Schedule {
    first: Instant,
    interval: Duration,
    /// Has a permit for each operation that is due and has no client yet.
    due: Semaphore,
    taken: AtomicU32,
}

impl Schedule {
    /// Starts a schedule with `rate` operations a second. It runs until it is dropped.
    pub(super) fn start(first: Instant, rate: u32) -> Arc<Self> {
        let schedule = Arc::new(Self {
            first,
            interval: Duration::from_secs(1) / rate,
            due: Semaphore::new(0),
            taken: AtomicU32::new(0),
        });
        let weak = Arc::downgrade(&schedule);
        // Tokio's timers would add up to a millisecond to each latency.
        std::thread::spawn(move || {
            let mut next = first;
            while let Some(schedule) = weak.upgrade() {
                std::thread::sleep(next.saturating_duration_since(Instant::now()));
                schedule.due.add_permits(1);
                next += schedule.interval;
            }
        });
        schedule
    }

    /// Waits until an operation is due, and returns its due time.
    pub(super) async fn next(&self) -> Instant {
        self.due.acquire().await.expect("never closed").forget();
        self.first + self.interval * self.taken.fetch_add(1, Ordering::Relaxed)
    }
}
