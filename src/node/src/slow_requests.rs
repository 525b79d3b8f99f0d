//! The log of slow requests. Each line names the phase that took the time.
//!
//! A wait for other clients, such as for a lock, is no phase. The tracing span of the connection
//! adds the client's address.

use std::time::Duration;

use model::KeyRange;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Minimum time between two lines about one cause. A stall delays thousands of requests.
const INTERVAL: Duration = Duration::from_secs(1);

/// Length in bytes at which the log cuts a key.
const KEY_BYTES_MAX: usize = 128;

/// The phase in which a request spent its time.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cause {
    Commit,
    ReadIndex,
    StoreRead,
}

impl Cause {
    const fn text(self) -> &'static str {
        match self {
            Self::Commit => "waited for the commit and apply of its log entry",
            Self::ReadIndex => "waited for the leader's read index, or for apply to reach it",
            Self::StoreRead => "read the store, or waited for other long reads",
        }
    }
}

/// Logs the phases that exceed a threshold.
#[derive(Debug)]
pub(crate) struct SlowRequests {
    threshold: Duration,
    /// One for each [`Cause`].
    throttles: [Mutex<Throttle>; 3],
}

impl SlowRequests {
    pub(crate) fn new(threshold: Duration) -> Self {
        Self {
            threshold,
            throttles: Default::default(),
        }
    }

    /// Begins a phase. `describe` names the request, and never includes a value.
    pub(crate) fn begin<D: Fn() -> String>(&self, cause: Cause, describe: D) -> Phase<'_, D> {
        Phase {
            log: self,
            cause,
            describe,
            begun: Instant::now(),
        }
    }
}

/// A phase in progress. It ends when it is dropped, so a request whose client gave up counts too.
#[must_use]
pub(crate) struct Phase<'a, D: Fn() -> String> {
    log: &'a SlowRequests,
    cause: Cause,
    describe: D,
    begun: Instant,
}

impl<D: Fn() -> String> Drop for Phase<'_, D> {
    fn drop(&mut self) {
        let took = self.begun.elapsed();
        if took < self.log.threshold {
            return;
        }
        let Some(suppressed) = self.log.throttles[self.cause as usize].lock().admit() else {
            return;
        };
        let cause = self.cause.text();
        let request = (self.describe)();
        tracing::warn!(?took, cause, request, suppressed, "slow request");
    }
}

#[derive(Debug, Default)]
struct Throttle {
    logged_at: Option<Instant>,
    suppressed: u64,
}

impl Throttle {
    /// If a line is due, returns the number of lines that were suppressed since the last one.
    fn admit(&mut self) -> Option<u64> {
        if self.logged_at.is_some_and(|at| at.elapsed() < INTERVAL) {
            self.suppressed += 1;
            return None;
        }
        self.logged_at = Some(Instant::now());
        Some(std::mem::take(&mut self.suppressed))
    }
}

/// Writes a range for the log, with escapes for bytes that are not printable.
pub(crate) fn describe_range(range: &KeyRange) -> String {
    let show = |key: &[u8]| {
        key[..key.len().min(KEY_BYTES_MAX)]
            .escape_ascii()
            .to_string()
    };
    match range {
        KeyRange::Single(key) => show(key),
        KeyRange::From(start) => format!("[{}, end)", show(start)),
        KeyRange::Span { start, end } => format!("[{}, {})", show(start), show(end)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_next_line_counts_the_suppressed_ones() {
        let mut throttle = Throttle::default();
        assert_eq!(throttle.admit(), Some(0));
        assert_eq!([throttle.admit(), throttle.admit()], [None, None]);
        tokio::time::advance(INTERVAL).await;
        assert_eq!(throttle.admit(), Some(2));
    }
}
