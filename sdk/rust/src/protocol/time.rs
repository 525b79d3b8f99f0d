//! Limits of waits, backoff, and the signal for an end.

use std::future::pending;
use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::error::{Error, Result};

/// A long poll is short, because a load balancer can hide a paused member.
pub(crate) const POLL_MAX: Duration = Duration::from_secs(5);
/// How long a caller waits for a release, which then continues in the background.
pub(crate) const RELEASE_WAIT: Duration = Duration::from_secs(1);
/// Lets a single try survive the election of the cluster's leader.
pub(crate) const CALL_TIME_MIN: Duration = Duration::from_secs(3);
/// How long a call may outlast its wait, so that the member's last response can arrive.
const WAIT_MARGIN: Duration = Duration::from_secs(1);

tokio::task_local! {
    /// The deadline of the call that this task runs.
    pub(super) static DEADLINE: Limit;
}

/// The end of a wait for other clients or of a call, if it has one.
#[derive(Clone, Copy)]
pub(crate) struct Limit(Option<Instant>);

impl Limit {
    pub(crate) fn after(wait: Duration) -> Self {
        Self(Instant::now().checked_add(wait))
    }

    /// Returns the deadline of the running call. Background work has none.
    pub(super) fn of_call() -> Self {
        DEADLINE.try_with(|limit| *limit).unwrap_or(Self(None))
    }

    pub(crate) fn remaining(self) -> Duration {
        self.0.map_or(Duration::MAX, |end| {
            end.saturating_duration_since(Instant::now())
        })
    }

    pub(crate) fn is_over(self) -> bool {
        self.remaining().is_zero()
    }

    pub(super) async fn wait(self) {
        match self.0 {
            Some(end) => sleep_until(end).await,
            None => pending().await,
        }
    }

    /// Returns the time for all steps of the call.
    pub(crate) fn call_time(self) -> Duration {
        self.remaining()
            .saturating_add(WAIT_MARGIN)
            .max(CALL_TIME_MIN)
    }
}

/// Exponential backoff with jitter.
pub(crate) struct Backoff {
    next: Duration,
    max: Duration,
}

impl Backoff {
    const FIRST: Duration = Duration::from_millis(50);

    pub(crate) fn up_to(max: Duration) -> Self {
        Self {
            next: Self::FIRST,
            max,
        }
    }

    pub(crate) fn background() -> Self {
        Self::up_to(Duration::from_secs(5))
    }

    pub(crate) fn reset(&mut self) {
        self.next = Self::FIRST;
    }

    pub(crate) async fn wait(&mut self) {
        sleep(self.next.mul_f64(rand::random_range(0.5..1.0))).await;
        self.next = (self.next * 2).min(self.max);
    }
}

/// The end of a session or a claim. The first cause counts.
#[derive(Default)]
pub(crate) struct Ending {
    cause: OnceLock<Error>,
    signal: CancellationToken,
}

impl Ending {
    pub(crate) fn end(&self, cause: Error) {
        let _ = self.cause.set(cause);
        self.signal.cancel();
    }

    pub(crate) fn check(&self) -> Result<()> {
        self.cause.get().cloned().map_or(Ok(()), Err)
    }

    pub(crate) async fn wait(&self) -> Error {
        self.signal.cancelled().await;
        self.cause.wait().clone()
    }
}
