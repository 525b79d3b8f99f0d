//! Idle timeout of a stream: detects that the other side does not respond any more. A deadline for
//! the whole call would not work, because a healthy stream has no end.
//!
//! Time counts only while a response is outstanding. The lock is held only to read and write a few
//! words.

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use proto::quoratepb::AppendRequest;
use tokio::time::{Instant, sleep_until};

use crate::{Requests, is_commit_notice};

/// Number of outstanding responses of the other side, and the time since when it is silent. Clones
/// share both.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watchdog {
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    outstanding: u64,
    /// Time of the latest response, or of the request that ended an idle period. `None` if no
    /// response is outstanding.
    since: Option<Instant>,
}

impl Watchdog {
    /// Expects one response for each request but commit notices, from the moment when it is sent.
    pub(crate) fn expect_responses(
        &self,
        requests: Requests<AppendRequest>,
    ) -> impl Stream<Item = AppendRequest> + Send + 'static {
        let watchdog = self.clone();
        requests.inspect(move |request| {
            if !is_commit_notice(request) {
                watchdog.record_request();
            }
        })
    }

    /// Expects after each item of `pieces` that the receiver reads the next one.
    pub(crate) fn expect_reads<T>(
        &self,
        mut pieces: impl Stream<Item = T> + Send + Unpin + 'static,
    ) -> impl Stream<Item = T> + Send + 'static {
        let watchdog = self.clone();
        futures::stream::poll_fn(move |cx| {
            watchdog.record_response();
            let polled = pieces.poll_next_unpin(cx);
            if let std::task::Poll::Ready(Some(_)) = polled {
                watchdog.record_request();
            }
            polled
        })
    }

    fn record_request(&self) {
        let mut state = self.state.lock();
        state.outstanding += 1;
        state.since.get_or_insert_with(Instant::now);
    }

    /// Counts one response. The time of the remaining ones begins again.
    pub(crate) fn record_response(&self) {
        let mut state = self.state.lock();
        state.outstanding = state.outstanding.saturating_sub(1);
        state.since = (state.outstanding > 0).then(Instant::now);
    }

    /// Returns when responses have been outstanding for `idle`, and none has arrived meanwhile.
    pub(crate) async fn overdue(self, idle: Duration) {
        loop {
            let since = self.state.lock().since;
            let deadline = since.unwrap_or_else(Instant::now) + idle;
            if since.is_some() && deadline <= Instant::now() {
                return;
            }
            sleep_until(deadline).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, stream};
    use tokio::time::{advance, timeout};

    use super::*;

    const IDLE: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn without_outstanding_responses_nothing_is_overdue() {
        let watchdog = Watchdog::default();
        assert!(
            timeout(IDLE * 100, watchdog.clone().overdue(IDLE))
                .await
                .is_err()
        );
        watchdog.record_request();
        watchdog.record_response();
        assert!(timeout(IDLE * 100, watchdog.overdue(IDLE)).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_is_overdue_exactly_after_the_idle_time() {
        let watchdog = Watchdog::default();
        let mut overdue = Box::pin(watchdog.clone().overdue(IDLE));
        assert!(overdue.as_mut().now_or_never().is_none());
        advance(IDLE * 3 / 4).await;
        let requested = Instant::now();
        watchdog.record_request();
        overdue.await;
        assert_eq!(requested.elapsed(), IDLE);
    }

    #[tokio::test(start_paused = true)]
    async fn every_response_restarts_the_time() {
        let watchdog = Watchdog::default();
        let begun = Instant::now();
        watchdog.record_request();
        watchdog.record_request();
        let watched = tokio::spawn(watchdog.clone().overdue(IDLE));
        advance(IDLE * 3 / 4).await;
        watchdog.record_response();
        watched.await.expect("no panic");
        assert_eq!(begun.elapsed(), IDLE * 7 / 4);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_receiver_is_overdue_and_a_slow_source_is_not() {
        let watchdog = Watchdog::default();
        let mut pieces = watchdog.expect_reads(stream::iter([1]).chain(stream::pending()).boxed());
        let mut overdue = Box::pin(watchdog.clone().overdue(IDLE));
        assert_eq!(pieces.next().now_or_never(), Some(Some(1)));
        assert!(
            timeout(IDLE * 2, overdue.as_mut()).await.is_ok(),
            "one piece was taken, and no other asked for"
        );
        assert!(pieces.next().now_or_never().is_none());
        assert!(
            timeout(IDLE * 100, watchdog.overdue(IDLE)).await.is_err(),
            "the source has nothing"
        );
    }
}
