//! Passes the newest release to the program, and reports the result.
//!
//! Two calls of the program's function never overlap, because a late one could undo a rollback. So
//! a call that exceeds its timeout is reported, but not abandoned.

use std::mem::replace;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::cache::Cache;
use super::health::{Checks, Health};
use super::release::Release;
use super::status::{Outcome, Reporter};
use crate::error::{Error, Result};
use crate::protocol::context::Context;
use crate::protocol::time::Limit;

pub(super) const APPLY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

pub(super) type Accept = Box<dyn FnMut(&Release) -> Result<(), String> + Send>;

/// How the program takes its releases.
pub(super) struct ApplyOptions {
    pub(super) health: Option<Health>,
    pub(super) timeout: Duration,
    pub(super) spread: Duration,
    pub(super) retries: bool,
}

pub(super) struct Applier {
    context: Arc<Context>,
    name: String,
    options: ApplyOptions,
    accept: Arc<Mutex<Accept>>,
    reporter: Option<Arc<Reporter>>,
    cache: Option<Cache>,
    /// The last release that the program has got, also if it has refused it.
    last: Arc<Release>,
    is_refused: bool,
    in_rollout: watch::Sender<bool>,
    is_healthy: Arc<AtomicBool>,
    /// Ends the health checks of the last release.
    checks: Option<DropGuard>,
    /// Ends all health checks. A service that shuts down is not unhealthy.
    pub(super) end_of_checks: CancellationToken,
    /// Cancelled when the program has accepted a release.
    pub(super) started: CancellationToken,
}

impl Applier {
    pub(super) fn new(
        context: Arc<Context>,
        name: String,
        options: ApplyOptions,
        accept: Accept,
        reporter: Option<Arc<Reporter>>,
        cache: Option<Cache>,
    ) -> Self {
        Self {
            end_of_checks: context.closing.child_token(),
            context,
            name,
            options,
            accept: Arc::new(Mutex::new(accept)),
            reporter,
            cache,
            last: Arc::default(),
            is_refused: false,
            in_rollout: watch::Sender::new(false),
            is_healthy: Arc::default(),
            checks: None,
            started: CancellationToken::new(),
        }
    }

    pub(super) async fn load_cache(&self) -> Option<Release> {
        self.cache.clone()?.load().await
    }

    /// Starts the program with the cached release. A refusal is not reported, because the cache
    /// never holds a release that is in a rollout.
    pub(super) async fn start_from_cache(&mut self, cached: Arc<Release>) -> Result<(), String> {
        let limit = Limit::after(self.options.timeout);
        self.call(&cached).await?;
        tracing::warn!(name = self.name, "started from the cache");
        // If the program has refused a member's release, that report must stay for its rollout.
        if !self.is_refused {
            self.last = cached;
            self.report_when_healthy(limit);
        }
        self.started.cancel();
        Ok(())
    }

    pub(super) async fn run(mut self, mut newest: watch::Receiver<Arc<Release>>) {
        let mut retry_delay = RETRY_DELAY_MIN;
        loop {
            let is_retry = tokio::select! {
                changed = newest.changed() => match changed {
                    Ok(()) => false,
                    Err(_) => return,
                },
                () = sleep(retry_delay), if self.options.retries && self.is_refused => true,
            };
            let is_new = self.is_new(&newest.borrow());
            if is_new {
                retry_delay = RETRY_DELAY_MIN;
                // The random delay keeps the processes of a service from all pausing at once. An
                // unhealthy one serves nobody, so it takes the release without a delay.
                if self.is_healthy.load(Ordering::Relaxed) {
                    sleep(self.options.spread.mul_f64(rand::random())).await;
                }
            } else if is_retry {
                retry_delay = RETRY_DELAY_MAX.min(retry_delay * 2);
                self.last = Arc::default();
            }
            let release = self.announce_newest(&mut newest).await;
            if let Err(error) = self.offer(release).await {
                self.context.report(&self.name, &error);
            }
        }
    }

    /// Announces the newest release. Returns one that is still the newest after that wait.
    async fn announce_newest(
        &mut self,
        newest: &mut watch::Receiver<Arc<Release>>,
    ) -> Arc<Release> {
        loop {
            let release = Arc::clone(&newest.borrow_and_update());
            if !self.is_new(&release) {
                return release;
            }
            let has_reported = self.announce(&release).await;
            let current = Arc::clone(&newest.borrow_and_update());
            if current.has_content_of(&release) {
                return current;
            }
            if has_reported {
                // The announced release was withdrawn. If the last one has come back, it must be
                // applied and reported again, or the client would stay listed as `applying`.
                self.last = Arc::default();
            }
        }
    }

    /// Returns whether it has reported `applying`.
    pub(super) async fn announce(&self, release: &Release) -> bool {
        match &self.reporter {
            Some(reporter) if !release.stale => {
                reporter.announce(release.version, release.in_rollout).await
            }
            _ => false,
        }
    }

    /// Whether the program has not got this release yet. Version 0 means that the configuration has
    /// no release, and the program then keeps its values.
    fn is_new(&self, release: &Release) -> bool {
        release.version != 0 && !release.has_content_of(&self.last)
    }

    /// Passes a release to the program, if it is new, and caches it once it is accepted and live.
    pub(super) async fn offer(&mut self, release: Arc<Release>) -> Result<()> {
        let is_new = self.is_new(&release);
        let before = replace(&mut self.last, release.clone());
        self.in_rollout.send_replace(release.in_rollout);
        if release.version == 0 {
            drop(self.checks.take());
            self.is_refused = false;
            return Ok(());
        }
        if is_new {
            self.apply(&release).await.map_err(Error::Config)?;
        }
        if self.is_refused {
            return Ok(());
        }
        if release.is_live()
            && (is_new || !before.is_live())
            && let Some(cache) = self.cache.clone()
        {
            cache.store(Release::clone(&release)).await;
        }
        self.started.cancel();
        Ok(())
    }

    async fn apply(&mut self, release: &Arc<Release>) -> Result<(), String> {
        if release.stale {
            tracing::warn!(name = self.name, "no quorum: the release may be stale");
        }
        drop(self.checks.take());
        let limit = Limit::after(self.options.timeout);
        let result = self.call(release).await;
        self.is_refused = result.is_err();
        match &result {
            Ok(()) => self.report_when_healthy(limit),
            Err(error) => self.report(release.version, Outcome::Refused(error)),
        }
        result
    }

    async fn call(&self, release: &Arc<Release>) -> Result<(), String> {
        let (accept, own) = (self.accept.clone(), release.clone());
        let mut call = spawn_blocking(move || {
            let mut accept = accept.lock();
            (*accept)(&own)
        });
        let result = match timeout(self.options.timeout, &mut call).await {
            Ok(result) => result,
            Err(_) => {
                let outcome = Outcome::TimedOut(self.options.timeout);
                self.report(release.version, outcome);
                self.context
                    .report(&self.name, &Error::Config(outcome.error(false)));
                call.await
            }
        };
        result.unwrap_or_else(|_| Err("apply panicked".to_owned()))
    }

    /// Reports the last release as applied: at once, or after its first health check has passed.
    fn report_when_healthy(&mut self, limit: Limit) {
        // A new flag, because the checks of the release before may still write theirs.
        self.is_healthy = Arc::new(AtomicBool::new(self.options.health.is_none()));
        let Some(health) = self.options.health.clone() else {
            self.report(self.last.version, Outcome::Applied);
            return;
        };
        let stop = self.end_of_checks.child_token();
        let checks = Checks {
            context: self.context.clone(),
            reporter: self.reporter.clone(),
            name: self.name.clone(),
            version: self.last.version,
            health,
            apply_timeout: self.options.timeout,
            is_healthy: self.is_healthy.clone(),
            stop: stop.clone(),
        };
        let run = checks.run(limit, self.in_rollout.subscribe());
        tokio::spawn(stop.clone().run_until_cancelled_owned(run));
        self.checks = Some(stop.drop_guard());
    }

    fn report(&self, version: u64, outcome: Outcome<'_>) {
        if let Some(reporter) = &self.reporter {
            reporter.set(version, outcome);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;
    use tokio::task::yield_now;

    use super::*;
    use crate::protocol::options::Options;

    fn release(version: u64) -> Arc<Release> {
        Arc::new(Release {
            version,
            ..Release::default()
        })
    }

    #[tokio::test(start_paused = true)]
    async fn a_release_that_is_replaced_during_the_spread_is_never_applied() {
        let context = Arc::new(Context::new(Options::new(|_| None)).unwrap());
        let options = ApplyOptions {
            health: None,
            timeout: APPLY_TIMEOUT,
            spread: Duration::from_secs(86_400),
            retries: false,
        };
        let (sender, mut applied) = mpsc::channel(3);
        let accept = move |release: &Release| {
            sender
                .try_send(release.version)
                .map_err(|error| error.to_string())
        };
        let name = "shop/prod".to_owned();
        let mut applier = Applier::new(context, name, options, Box::new(accept), None, None);
        applier.offer(release(1)).await.unwrap();
        let newest = watch::Sender::new(release(1));
        tokio::spawn(applier.run(newest.subscribe()));
        newest.send_replace(release(2));
        yield_now().await;
        newest.send_replace(release(3));
        assert_eq!(applied.recv().await, Some(1));
        assert_eq!(applied.recv().await, Some(3));
    }
}
