//! Waiting for a condition that no event announces.

use std::time::Duration;

use tokio::time::Instant;

/// Longest time that a test waits for an expected event. It only ends a test that hangs, so it is
/// far longer than a busy machine needs.
pub const TIMEOUT: Duration = Duration::from_secs(30);

const INTERVAL: Duration = Duration::from_millis(5);

/// Paces a loop that polls a condition, and fails the test after [`TIMEOUT`].
#[derive(Debug)]
pub struct Poller {
    deadline: Instant,
}

impl Poller {
    /// Starts the timeout.
    pub fn start() -> Self {
        Self {
            deadline: Instant::now() + TIMEOUT,
        }
    }

    /// Waits until the next attempt. After the timeout, it panics with the message `failure`.
    #[track_caller]
    pub fn wait(&self, failure: &str) -> impl Future<Output = ()> + use<> {
        self.check(failure);
        tokio::time::sleep(INTERVAL)
    }

    /// Like [`Self::wait`], but blocks the thread.
    #[track_caller]
    pub fn wait_blocking(&self, failure: &str) {
        self.check(failure);
        std::thread::sleep(INTERVAL);
    }

    #[track_caller]
    fn check(&self, failure: &str) {
        assert!(
            Instant::now() < self.deadline,
            "after {TIMEOUT:?}: {failure}"
        );
    }
}
