//! Rate limit for a warning about repeated failures: at once, and then once a minute.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Minimum time between two warnings.
const INTERVAL: Duration = Duration::from_secs(60);

/// Time of the last warning. Clones are cheap and share all state.
#[derive(Clone, Debug, Default)]
pub struct LogThrottle(Arc<Mutex<Option<Instant>>>);

impl LogThrottle {
    /// Whether to log the warning now. It then counts as logged.
    #[must_use]
    pub fn is_due(&self) -> bool {
        let now = Instant::now();
        let mut last = self.0.lock();
        let is_due = last.is_none_or(|last| now >= last + INTERVAL);
        if is_due {
            *last = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_warning_is_due_at_once_and_then_once_a_minute() {
        let reminder = LogThrottle::default();
        assert!(reminder.is_due());
        tokio::time::advance(INTERVAL - Duration::from_millis(1)).await;
        assert!(!reminder.clone().is_due());
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(reminder.is_due() && !reminder.is_due());
    }
}
