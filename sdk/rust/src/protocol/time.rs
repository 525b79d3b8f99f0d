//! Provides deadlines for waits, backoff for retries, and a termination signal.

use std::future::pending;
use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::error::{Error, Result};

/// The longest that a single long poll waits. We keep it short because a load balancer can hide the
/// fact that a member is paused.
pub(crate) const POLL_MAX: Duration = Duration::from_secs(5);
/// How long a caller waits for a release before leaving it to finish in the background.
pub(crate) const RELEASE_WAIT: Duration = Duration::from_secs(1);
/// How long a request may take if it has to wait out a Raft leader election.
pub(crate) const ELECTION_TIME: Duration = Duration::from_secs(3);
/// The minimum time we allow for a call that waits for other clients. It leaves room for a second
/// attempt after a frozen member, and for that attempt to wait out an election.
const CALL_TIME_MIN: Duration = Duration::from_secs(7);
/// Extra time for the member's final response to arrive after a wait has ended.
const WAIT_MARGIN: Duration = Duration::from_secs(1);

tokio::task_local! {
    /// The deadline of the call that the current task is running.
    pub(super) static DEADLINE: Limit;
}

/// An optional deadline, either for a call or for a wait on other clients.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limit(Option<Instant>);

impl Limit {
    pub(crate) fn after(wait: Duration) -> Self {
        Self(Instant::now().checked_add(wait))
    }

    /// Returns the current call's deadline. Background work doesn't have one.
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

    /// Returns the total time allowed for a call that waits until this limit, including all of the
    /// call's steps.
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
        sleep(self.next_delay()).await;
    }

    pub(crate) fn next_delay(&mut self) -> Duration {
        let delay = self.next.mul_f64(rand::random_range(0.5..1.0));
        self.next = (self.next * 2).min(self.max);
        delay
    }
}

/// Signals that a session or claim has terminated. Only the first cause is kept.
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
