//! Passes the latest release to the application and reports the outcome.
//!
//! Calls to the application's callback never overlap, because a call that finished late could undo
//! a rollback. If a call times out, we report the timeout but still wait for it to return.

use std::future::pending;
use std::mem::replace;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::cache::Cache;
use super::health::Checks;
use super::release::Release;
use super::status::{Outcome, Reporter};
use crate::error::{Error, Result};
use crate::health::Health;
use crate::protocol::context::Context;
use crate::protocol::time::{ELECTION_TIME, Limit};

pub(super) const APPLY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

/// Receives a new release, followed by the one that's in use.
pub(super) type Accept = Box<dyn FnMut(&Release, &Release) -> Result<(), String> + Send>;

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
    /// The last release delivered to the application, whether it was accepted or rejected.
    last: Arc<Release>,
    is_rejected: bool,
    /// The last release that the application accepted, or else the cached one.
    in_use: Arc<Release>,
    /// If the application rejects a release at startup, we keep retrying until this deadline
    /// without reporting a failure. That's because a sidecar often starts before the service it
    /// reloads.
    start_limit: Option<Limit>,
    in_rollout: watch::Sender<bool>,
    is_healthy: Arc<AtomicBool>,
    /// Cancels the last release's health checks when dropped.
    checks: Option<DropGuard>,
    /// Canceled when the client starts closing or the application drops its settings.
    pub(super) leaving: CancellationToken,
    /// Holds a token from the time a release is announced until its first health check finishes.
    under_way: TaskTracker,
    /// Cancels all health checks after a crash.
    pub(super) end_of_checks: CancellationToken,
    /// Canceled once the application has accepted a release.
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
            leaving: context.closing.child_token(),
            under_way: TaskTracker::new(),
            end_of_checks: CancellationToken::new(),
            context,
            name,
            options,
            accept: Arc::new(Mutex::new(accept)),
            reporter,
            cache,
            last: Arc::default(),
            is_rejected: false,
            in_use: Arc::default(),
            start_limit: None,
            in_rollout: watch::Sender::new(false),
            is_healthy: Arc::default(),
            checks: None,
            started: CancellationToken::new(),
        }
    }

    /// Returns a future that sends the final report when the application leaves.
    ///
    /// Closing the client waits for this future, because a rollout counts a client as failed if it
    /// closes in the `applying` state.
    pub(super) fn last_report(&self) -> impl Future<Output = ()> + use<> {
        let (leaving, under_way) = (self.leaving.clone(), self.under_way.clone());
        let reporter = self.reporter.clone();
        self.context.last_reports.track_future(async move {
            let Some(reporter) = reporter else { return };
            leaving.cancelled().await;
            under_way.close();
            let _ = timeout(ELECTION_TIME, under_way.wait()).await;
            reporter.flush().await;
        })
    }

    pub(super) async fn load_cache(&mut self) -> Option<Arc<Release>> {
        self.in_use = Arc::new(self.cache.clone()?.load().await?);
        Some(self.in_use.clone())
    }

    /// Starts the application with the cached release. We don't report a rejection here, since the
    /// cache never holds a release that's being rolled out.
    pub(super) async fn start_from_cache(&mut self, cached: Arc<Release>) -> Result<(), String> {
        let limit = Limit::after(self.options.timeout);
        self.call(&cached).await?;
        tracing::warn!(name = self.name, "starting with the cached release");
        // If the application rejected a member's release, don't overwrite the failure report,
        // because the rollout needs to see it.
        if !self.is_rejected {
            self.last = cached;
            self.report_when_healthy(limit);
        }
        self.started.cancel();
        Ok(())
    }

    pub(super) async fn run(mut self, mut newest: watch::Receiver<Arc<Release>>) {
        let mut retry_delay = RETRY_DELAY_MIN;
        loop {
            // Schedule a retry for exactly the startup deadline, so that we report the failure on
            // time.
            let limit = self.start_limit.filter(|limit| !limit.is_over());
            let delay = retry_delay.min(limit.map_or(Duration::MAX, Limit::remaining));
            let is_retry = tokio::select! {
                changed = newest.changed() => match changed {
                    Ok(()) => false,
                    // Returning here would cancel the health check that the final report is waiting
                    // for.
                    Err(_) => pending().await,
                },
                () = sleep(delay), if self.options.retries && self.is_rejected => true,
            };
            let is_new = self.is_new(&newest.borrow());
            if is_new {
                retry_delay = RETRY_DELAY_MIN;
                self.start_limit = None;
                // Add jitter so that a service's processes don't all pause together. An unhealthy
                // process isn't serving anyway, so it doesn't need to wait.
                if self.is_healthy.load(Ordering::Relaxed) {
                    sleep(self.options.spread.mul_f64(rand::random())).await;
                }
            } else if is_retry {
                retry_delay = RETRY_DELAY_MAX.min(retry_delay * 2);
                self.last = Arc::default();
            }
            match self.take_newest(&mut newest).await {
                Ok(()) | Err(Error::Closed) => {}
                Err(error) => self.context.report(&self.name, &error),
            }
        }
    }

    /// Offers the latest release to the application.
    ///
    /// If the release is part of a rollout, we announce it first and then check that it's still the
    /// latest. Once the application is leaving, we don't announce any more releases, but we do
    /// finish applying one that we've already announced, since the rollout is already counting it.
    pub(super) async fn take_newest(
        &mut self,
        newest: &mut watch::Receiver<Arc<Release>>,
    ) -> Result<()> {
        let _under_way = self.under_way.token();
        let mut release = Arc::clone(&newest.borrow_and_update());
        while release.in_rollout && self.is_new(&release) {
            if self.leaving.is_cancelled() {
                return Err(Error::Closed);
            }
            let Some(reporter) = self.reporter.as_ref().filter(|_| !release.stale) else {
                break;
            };
            reporter.announce(release.version).await;
            let announced = replace(&mut release, Arc::clone(&newest.borrow_and_update()));
            if release.has_content_of(&announced) {
                break;
            }
            reporter.withdraw();
        }
        self.offer(release).await
    }

    /// Returns whether `release` has yet to be delivered to the application.
    ///
    /// Version 0 means that the configuration has no release. It never counts as new, so the
    /// application keeps its values.
    fn is_new(&self, release: &Release) -> bool {
        release.version != 0 && !release.has_content_of(&self.last)
    }

    /// Delivers `release` to the application if it's new, and caches it once it's both accepted and
    /// live.
    async fn offer(&mut self, release: Arc<Release>) -> Result<()> {
        let is_new = self.is_new(&release);
        let before = replace(&mut self.last, release.clone());
        self.in_rollout.send_replace(release.in_rollout);
        if release.version == 0 {
            drop(self.checks.take());
            self.is_rejected = false;
            return Ok(());
        }
        if is_new {
            self.apply(&release).await.map_err(Error::Config)?;
        }
        if self.is_rejected {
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
            tracing::warn!(
                name = self.name,
                "member has no quorum; the release may be stale"
            );
        }
        drop(self.checks.take());
        if let Some(reporter) = &self.reporter {
            reporter.confirm();
        }
        let limit = Limit::after(self.options.timeout);
        let result = self.call(release).await;
        self.is_rejected = result.is_err();
        let is_starting = self.options.retries && !self.started.is_cancelled();
        let start_limit = is_starting.then(|| *self.start_limit.get_or_insert(limit));
        match &result {
            Ok(()) => self.report_when_healthy(limit),
            Err(_) if start_limit.is_some_and(|limit| !limit.is_over()) => {
                self.report(release.version, Outcome::Applying);
            }
            Err(error) => self.report(release.version, Outcome::Rejected(error)),
        }
        result
    }

    async fn call(&mut self, release: &Arc<Release>) -> Result<(), String> {
        let (accept, own, in_use) = (self.accept.clone(), release.clone(), self.in_use.clone());
        let mut call = spawn_blocking(move || {
            let mut accept = accept.lock();
            (*accept)(&own, &in_use)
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
        result.unwrap_or_else(|_| Err("the apply callback panicked".to_owned()))?;
        self.in_use = release.clone();
        Ok(())
    }

    /// Reports the last release as applied. If there's a health check, the report is deferred until
    /// the check first passes.
    fn report_when_healthy(&mut self, limit: Limit) {
        // Use a fresh flag, because the previous release's checks may still write to the old one.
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
            reported: CancellationToken::new(),
        };
        // We don't want to report a service as unhealthy just because it's shutting down. Once it
        // starts leaving, we only let the first check finish.
        let first_check = checks.reported.clone().cancelled_owned();
        let first_check = self.under_way.track_future(first_check);
        let (leaving, in_rollout) = (self.leaving.clone(), self.in_rollout.subscribe());
        tokio::spawn(stop.clone().run_until_cancelled_owned(async move {
            tokio::select! {
                biased;
                _ = join(first_check, leaving.cancelled()) => {}
                () = checks.run(limit, in_rollout) => {}
            }
        }));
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
    async fn release_is_never_applied_if_superseded_during_spread_delay() {
        let context = Context::new(Options::new(|_| None)).unwrap();
        let options = ApplyOptions {
            health: None,
            timeout: APPLY_TIMEOUT,
            spread: Duration::from_secs(86_400),
            retries: false,
        };
        let (sender, mut applied) = mpsc::channel(3);
        let accept = move |release: &Release, _: &Release| {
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
