//! The revocations of expired leases that are in progress.
//!
//! All writes wait while a lease with much data ends. So such *long* revocations run one after the other, with a pause between two. They wait
//! in a line of their own, and delay no short one: the lock of another client may depend on it.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, select};
use model::LeaseId;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use crate::error::Error;

/// Maximum number of concurrent short revocations (etcd's figure). More would delay the requests of clients after an election.
const SHORT_MAX: usize = 16;

/// Longest wait for the store between two long revocations. Leases must end even if the store cannot flush.
const STORE_WAIT_MAX: Duration = Duration::from_secs(3);

/// A lease, and the result of its revocation.
type Revoked = (LeaseId, Result<(), Error>);

/// The revocations in progress. Each lease has at most one.
pub(crate) struct Revocations {
    short: FuturesUnordered<BoxFuture<'static, Revoked>>,
    long: FuturesUnordered<BoxFuture<'static, Revoked>>,
    long_turn: Arc<Semaphore>,
}

impl Revocations {
    pub(crate) fn new() -> Self {
        Self { short: FuturesUnordered::new(), long: FuturesUnordered::new(), long_turn: Arc::new(Semaphore::new(1)) }
    }

    /// Whether another revocation may be added.
    pub(crate) fn has_room(&self) -> bool {
        self.short.len() < SHORT_MAX
    }

    pub(crate) fn add_short(&mut self, id: LeaseId, revoke: impl Future<Output = Result<(), Error>> + Send + 'static) {
        self.short.push(Box::pin(async move { (id, revoke.await) }));
    }

    /// Adds a long revocation. The next one waits for `flushed`: if it filled a memtable during a flush, all writes would wait for the disk.
    pub(crate) fn add_long(
        &mut self,
        id: LeaseId,
        revoke: impl Future<Output = Result<(), Error>> + Send + 'static,
        flushed: impl Future<Output = ()> + Send + 'static,
    ) {
        let turn = Arc::clone(&self.long_turn).acquire_owned();
        self.long.push(Box::pin(async move {
            let (_turn, begun) = (turn.await, Instant::now());
            let result = revoke.await;
            if result.is_ok() {
                // Other writes get at least half of the time.
                sleep(begun.elapsed()).await;
                let _late = timeout(STORE_WAIT_MAX, flushed).await;
            }
            (id, result)
        }));
    }

    /// Runs the revocations until one has ended; `None` if there are none. Cancel safe.
    pub(crate) async fn ended(&mut self) -> Option<Revoked> {
        select(&mut self.short, &mut self.long).next().await
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn short_revocations_pass_long_ones() {
        let mut revocations = Revocations::new();
        for id in 1..=100 {
            revocations.add_long(LeaseId::new(id), pending(), ready(()));
        }
        assert!(revocations.has_room());
        let short = LeaseId::new(101);
        revocations.add_short(short, ready(Ok(())));
        assert_eq!(revocations.ended().now_or_never(), Some(Some((short, Ok(())))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_revocation_waits_for_the_flush_of_the_last_one_but_not_forever() {
        let (mut revocations, begun) = (Revocations::new(), Instant::now());
        let (first, second) = (LeaseId::new(1), LeaseId::new(2));
        revocations.add_long(first, ready(Ok(())), pending());
        revocations.add_long(second, ready(Ok(())), ready(()));
        assert_eq!(revocations.ended().await, Some((first, Ok(()))));
        assert!(begun.elapsed() >= STORE_WAIT_MAX);
        assert_eq!(revocations.ended().await, Some((second, Ok(()))));
    }
}
