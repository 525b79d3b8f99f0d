//! The revocations of expired leases that are in progress.
//!
//! All writes wait while a lease with much data ends. So such *long* revocations run one after the other, with a pause between two. They wait
//! in a line of their own, and delay no short one: the lock of another client may depend on it.
//!
//! Many *medium* revocations in a row would delay writes as much. They have a third line, in which several run together, also with pauses.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, select};
use model::LeaseId;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use crate::error::Error;

/// Maximum number of concurrent short revocations (etcd's figure). More would delay the requests of clients after an election.
const SHORT_MAX: usize = 16;

/// Maximum [weight](state::DataSize::weight) of all concurrent medium revocations.
const MEDIUM_WEIGHT_MAX: u32 = 1_000;

/// Longest wait for the store between two long revocations. Leases must end even if the store cannot flush.
const STORE_WAIT_MAX: Duration = Duration::from_secs(3);

/// A lease, and the result of its revocation.
type Revoked = (LeaseId, Result<(), Error>);

/// The revocations in progress. Each lease has at most one.
pub(crate) struct Revocations {
    short: FuturesUnordered<BoxFuture<'static, Revoked>>,
    /// The medium and the long ones.
    paced: FuturesUnordered<BoxFuture<'static, Revoked>>,
    medium_turn: Arc<Semaphore>,
    long_turn: Arc<Semaphore>,
}

impl Revocations {
    pub(crate) fn new() -> Self {
        Self {
            short: FuturesUnordered::new(),
            paced: FuturesUnordered::new(),
            medium_turn: Arc::new(Semaphore::new(MEDIUM_WEIGHT_MAX as usize)),
            long_turn: Arc::new(Semaphore::new(1)),
        }
    }

    /// Whether another revocation may be added.
    pub(crate) fn has_room(&self) -> bool {
        self.short.len() < SHORT_MAX
    }

    pub(crate) fn add_short(&mut self, id: LeaseId, revoke: impl Future<Output = Result<(), Error>> + Send + 'static) {
        self.short.push(Box::pin(async move { (id, revoke.await) }));
    }

    /// Adds the revocation of a lease of this [weight](state::DataSize::weight).
    pub(crate) fn add_medium(
        &mut self,
        id: LeaseId,
        weight: i64,
        revoke: impl Future<Output = Result<(), Error>> + Send + 'static,
    ) {
        let weight = u32::try_from(weight).unwrap_or(u32::MAX).min(MEDIUM_WEIGHT_MAX);
        let turn = Arc::clone(&self.medium_turn).acquire_many_owned(weight);
        self.add_paced(id, turn, revoke, ready(()));
    }

    /// Adds a long revocation. The next one waits for `flushed`: if it filled a memtable during a flush, all writes would wait for the disk.
    pub(crate) fn add_long(
        &mut self,
        id: LeaseId,
        revoke: impl Future<Output = Result<(), Error>> + Send + 'static,
        flushed: impl Future<Output = ()> + Send + 'static,
    ) {
        let turn = Arc::clone(&self.long_turn).acquire_owned();
        self.add_paced(id, turn, revoke, flushed);
    }

    fn add_paced(
        &mut self,
        id: LeaseId,
        turn: impl Future<Output = Result<OwnedSemaphorePermit, AcquireError>> + Send + 'static,
        revoke: impl Future<Output = Result<(), Error>> + Send + 'static,
        flushed: impl Future<Output = ()> + Send + 'static,
    ) {
        self.paced.push(Box::pin(async move {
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
        select(&mut self.short, &mut self.paced).next().await
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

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
    async fn medium_revocations_run_together_up_to_a_weight_and_pass_long_ones() {
        let mut revocations = Revocations::new();
        let half = i64::from(MEDIUM_WEIGHT_MAX / 2);
        revocations.add_long(LeaseId::new(1), pending(), ready(()));
        revocations.add_medium(LeaseId::new(2), half, pending());
        revocations.add_medium(LeaseId::new(3), half, ready(Ok(())));
        assert_eq!(revocations.ended().await, Some((LeaseId::new(3), Ok(()))));
        revocations.add_medium(LeaseId::new(4), half + 1, ready(Ok(())));
        assert!(timeout(STORE_WAIT_MAX, revocations.ended()).await.is_err(), "it waits for its turn");
        assert!(revocations.has_room());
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
