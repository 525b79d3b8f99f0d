//! Remembers whether this member has just been stalled or paused.

use std::time::Duration;

use tokio::time::Instant;

use crate::stall::stage::Stage;

/// A longer time between two of the watchdog's checks means that the process wasn't running.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// How long a stall counts as recent, which covers working through whatever happened during it.
const RECENT: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct RecentStall {
    checked_at: Option<Instant>,
    stalled_at: Option<Instant>,
}

impl RecentStall {
    /// Records one of the watchdog's checks, and the stalled stage that it found, if any.
    pub(super) fn check(&mut self, stalled: Option<Stage>) {
        if stalled.is_some() || self.is_paused() {
            self.stalled_at = Some(Instant::now());
        }
        self.checked_at = Some(Instant::now());
    }

    pub(super) fn is_recent(&self) -> bool {
        // After a pause, other tasks may run before the watchdog does.
        self.is_paused() || self.stalled_at.is_some_and(|at| at.elapsed() < RECENT)
    }

    fn is_paused(&self) -> bool {
        self.checked_at.is_some_and(|at| at.elapsed() >= PAUSE_MIN)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;
    use crate::stall::meter::CHECK_INTERVAL;

    async fn run_for(recent: &mut RecentStall, time: Duration) {
        let end = Instant::now() + time;
        while Instant::now() < end {
            advance(CHECK_INTERVAL).await;
            recent.check(None);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_and_stalls_are_remembered_briefly() {
        let mut recent = RecentStall::default();
        run_for(&mut recent, RECENT).await;
        assert!(!recent.is_recent());

        advance(PAUSE_MIN).await;
        assert!(recent.is_recent(), "before the next check");
        run_for(&mut recent, RECENT / 2).await;
        assert!(recent.is_recent());
        run_for(&mut recent, RECENT).await;
        assert!(!recent.is_recent());

        recent.check(Some(Stage::Log));
        assert!(recent.is_recent());
    }
}
