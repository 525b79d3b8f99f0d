//! Calls an application's health check, one call at a time, and decides when it has failed for too
//! long. Configurations and leaders each decide what to do about that.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use dial::BoxError;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep_until, timeout};

pub(crate) const INTERVAL: Duration = Duration::from_secs(1);
/// How long checks may keep failing. A single lost request shouldn't roll back a release or depose
/// a leader.
pub(crate) const TOLERANCE: Duration = Duration::from_secs(10);
/// How much tolerance each passing check restores. If one check restored the full tolerance, a
/// service could look healthy while failing most of its checks.
const RECOVERY: Duration = Duration::from_millis(100);
/// The failure reason to report while a check is still running.
const NO_RETURN: &str = "timed out";

pub(crate) type Health = Arc<dyn Fn() -> BoxFuture<'static, Result<(), BoxError>> + Send + Sync>;

/// The state of a series of calls.
///
/// # Cancel safety
///
/// Dropping a method's future leaves the current call in place, and the next method resumes it.
pub(crate) struct Checker {
    health: Health,
    full_tolerance: Duration,
    tolerance: Duration,
    call: Option<BoxFuture<'static, Result<(), String>>>,
    /// When the latest call started.
    started: Instant,
    /// When the next call may start, or `None` if it may start now.
    due: Option<Instant>,
    /// The error from the last call that returned, unless that call passed.
    error: Option<String>,
}

impl Checker {
    pub(crate) fn new(health: Health, tolerance: Duration) -> Self {
        Self {
            health,
            full_tolerance: tolerance,
            tolerance,
            call: None,
            started: Instant::now(),
            due: None,
            error: None,
        }
    }

    /// Runs the check until it passes, and charges the time up to the start of the passing call to
    /// the tolerance. If the tolerance runs out first, this refills it and returns the reason.
    pub(crate) async fn pass_within_tolerance(&mut self) -> Result<(), String> {
        self.until_due().await;
        let began = Instant::now();
        if timeout(self.tolerance, self.until_pass()).await.is_err() {
            self.tolerance = self.full_tolerance;
            return Err(self.reason());
        }
        let left = self.tolerance.saturating_sub(self.started - began);
        self.tolerance = self.full_tolerance.min(left + RECOVERY);
        Ok(())
    }

    pub(crate) async fn until_pass(&mut self) {
        while !self.passes().await {}
    }

    /// Returns the result of the current call, or of the next one if none is running.
    pub(crate) async fn passes(&mut self) -> bool {
        if self.call.is_none() {
            self.until_due().await;
            self.started = Instant::now();
            self.call = Some(call(self.health.clone()).boxed());
        }
        self.finish_call().await;
        self.error.is_none()
    }

    /// Waits for the current call to return, if there is one.
    pub(crate) async fn finish_call(&mut self) {
        if let Some(call) = &mut self.call {
            self.error = call.await.err();
            self.call = None;
            self.due = Some(Instant::now() + INTERVAL);
        }
    }

    pub(crate) async fn until_due(&mut self) {
        if let Some(due) = self.due {
            sleep_until(due).await;
            self.due = None;
        }
    }

    /// Explains why the check hasn't passed.
    pub(crate) fn reason(&self) -> String {
        match (&self.error, &self.call) {
            (None, _) => NO_RETURN.to_owned(),
            (Some(error), None) => error.clone(),
            // The running call may have only just started.
            (Some(error), Some(_)) => format!("{NO_RETURN}; previous error: {error}"),
        }
    }
}

async fn call(health: Health) -> Result<(), String> {
    let call = AssertUnwindSafe(async { health().await });
    match call.catch_unwind().await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err("the callback panicked".to_owned()),
    }
}
