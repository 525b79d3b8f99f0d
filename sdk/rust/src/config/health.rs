//! Runs the application's health check for one release, and reports whenever the result changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::status::{Outcome, Reporter};
use crate::error::Error;
use crate::health::{Checker, Health, TOLERANCE};
use crate::protocol::context::Context;
use crate::protocol::time::Limit;

pub(super) struct Checks {
    pub(super) context: Arc<Context>,
    pub(super) reporter: Option<Arc<Reporter>>,
    pub(super) name: String,
    pub(super) version: u64,
    pub(super) health: Health,
    pub(super) apply_timeout: Duration,
    /// Whether the last report from these checks was `applied`.
    pub(super) is_healthy: Arc<AtomicBool>,
    pub(super) stop: CancellationToken,
    /// Canceled when the first report is made.
    pub(super) reported: CancellationToken,
}

impl Checks {
    /// Runs the check until it passes, and then keeps running it while the release is part of a
    /// rollout. The first pass is due by `limit`.
    pub(super) async fn run(self, limit: Limit, mut in_rollout: watch::Receiver<bool>) {
        let mut checker = Checker::new(self.health.clone(), TOLERANCE.min(self.apply_timeout));
        let first_pass = timeout(limit.remaining(), self.until_first_pass(&mut checker)).await;
        let mut result = first_pass.map_err(|_| checker.reason());
        loop {
            if let Err(reason) = result {
                let outcome = Outcome::Unhealthy(&reason);
                self.report(outcome);
                self.context
                    .report(&self.name, &Error::Config(outcome.error(false)));
                checker.until_pass().await;
            }
            self.report(Outcome::Applied);
            checker.until_due().await;
            if in_rollout.wait_for(|is_in| *is_in).await.is_err() {
                return;
            }
            result = checker.pass_within_tolerance().await;
        }
    }

    async fn until_first_pass(&self, checker: &mut Checker) {
        while !checker.passes().await {
            if !self.reported.is_cancelled() {
                self.report(Outcome::Applying);
            }
        }
    }

    fn report(&self, outcome: Outcome<'_>) {
        let is_healthy = matches!(outcome, Outcome::Applied);
        self.is_healthy.store(is_healthy, Ordering::Relaxed);
        if let Some(reporter) = &self.reporter {
            reporter.set_unless(&self.stop, self.version, outcome);
        }
        self.reported.cancel();
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use dial::BoxError;
    use futures::FutureExt;
    use parking_lot::Mutex;
    use tokio::time::sleep;

    use super::*;
    use crate::health::INTERVAL;
    use crate::protocol::options::Options;

    /// Returns whether a release fails within two minutes if its check results follow the repeating
    /// pattern `cycle`. A `+` is a pass, and anything else is a failure.
    async fn fails_with(cycle: &'static str) -> bool {
        let results = Mutex::new(cycle.chars().cycle());
        let check = move || match results.lock().next() {
            Some('+') => Ok(()),
            _ => Err(BoxError::from("sick")),
        };
        let is_healthy = Arc::new(AtomicBool::new(false));
        let checks = Checks {
            context: Context::new(Options::new(|_| None)).unwrap(),
            reporter: None,
            name: String::new(),
            version: 2,
            health: Arc::new(move || ready(check()).boxed()),
            apply_timeout: Duration::MAX,
            is_healthy: is_healthy.clone(),
            stop: CancellationToken::new(),
            reported: CancellationToken::new(),
        };
        let in_rollout = watch::Sender::new(true);
        tokio::spawn(checks.run(Limit::after(Duration::MAX), in_rollout.subscribe()));
        let mut has_failed = false;
        for _ in 0..1200 {
            sleep(INTERVAL / 10).await;
            has_failed |= !is_healthy.load(Ordering::Relaxed);
        }
        has_failed
    }

    #[tokio::test(start_paused = true)]
    async fn only_frequent_health_failures_exhaust_tolerance() {
        assert!(fails_with("+----").await);
        assert!(fails_with("++-").await);
        assert!(!fails_with("++++++++++-").await);
    }
}
