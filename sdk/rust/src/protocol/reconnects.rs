//! Spreads the streams of a failed member's clients over time. Each needs a new connection, and
//! their handshakes must not delay keepalives.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dial::uptime;
use parking_lot::Mutex;
use tokio::time::sleep;

const DELAY_MAX: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Reconnects {
    /// The uptime at which streams may connect again.
    resume_at: Mutex<Duration>,
    is_keepalive_overdue: AtomicBool,
}

impl Reconnects {
    /// Begins a random delay, unless one is running.
    pub(super) fn postpone(&self) {
        let mut resume_at = self.resume_at.lock();
        if *resume_at <= uptime() {
            *resume_at = uptime() + DELAY_MAX.mul_f64(rand::random());
        }
    }

    pub(super) fn set_keepalive_overdue(&self, is_overdue: bool) {
        self.is_keepalive_overdue
            .store(is_overdue, Ordering::Relaxed);
    }

    /// Returns when a stream may connect again, or when it `is_urgent`.
    pub(crate) async fn wait(&self, is_urgent: impl Fn() -> bool) {
        let resume_at = *self.resume_at.lock();
        while (uptime() < resume_at || self.is_keepalive_overdue.load(Ordering::Relaxed))
            && !is_urgent()
        {
            sleep(POLL_INTERVAL).await;
        }
    }
}
