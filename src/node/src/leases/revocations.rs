//! The revocations of expired leases that are in progress.
//!
//! All writes wait while a lease with much data ends. So such *long* revocations run one after the
//! other, with a pause between two. They are in a wait queue of their own, and delay no short one:
//! the lock of another client may depend on it.
//!
//! Many *medium* revocations in a row would delay writes as much. They have a third wait queue, in
//! which several run together, also with pauses.
//!
//! A tenant enters each of these two wait queues with only as many leases as can run together. So
//! the tenants are served round-robin.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, select};
use model::{LeaseId, Rejection};
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::Instant;

use crate::error::Error;
use crate::keyed_semaphore::KeyedSemaphore;
use crate::long_requests::backoff_after;

/// Maximum number of concurrent short revocations (etcd's figure). More would delay the requests of
/// clients after an election.
const SHORT_MAX: usize = 16;

/// Maximum [weight](state::DataSize::weight) of all concurrent medium revocations.
const MEDIUM_WEIGHT_MAX: u32 = 1_000;

/// Weight of the leases that the keeper weighs between two pauses. That takes up to 10 ms, and all
/// keepalives wait meanwhile.
const WEIGHED_MAX: u32 = 5 * MEDIUM_WEIGHT_MAX;

/// Duration of such a pause.
const WEIGHING_PAUSE: Duration = Duration::from_millis(5);

/// A lease, and the result of its revocation.
type Revoked = (LeaseId, Result<(), Error>);

/// The revocations in progress. Each lease has at most one.
pub(crate) struct Revocations {
    short: FuturesUnordered<BoxFuture<'static, Revoked>>,
    /// The medium and the long ones.
    paced: FuturesUnordered<BoxFuture<'static, Revoked>>,
    medium: PermitPool,
    long: PermitPool,
    /// Dropping one of these ends the wait of a revocation for its permit.
    waits: BTreeMap<LeaseId, oneshot::Sender<()>>,
    /// Weight of the medium leases since the last pause. A long lease counts as the largest medium
    /// one.
    weighed: u32,
    pause_end: Option<Instant>,
}

/// The permits of a wait queue: those of each tenant, and those of all tenants together.
struct PermitPool {
    tenants: KeyedSemaphore,
    all: Arc<Semaphore>,
}

/// The permits of one revocation, from both semaphores of its wait queue.
type Permits = Result<[OwnedSemaphorePermit; 2], AcquireError>;

impl Revocations {
    pub(crate) fn new() -> Self {
        Self {
            short: FuturesUnordered::new(),
            paced: FuturesUnordered::new(),
            medium: PermitPool::new(MEDIUM_WEIGHT_MAX as usize),
            long: PermitPool::new(1),
            waits: BTreeMap::new(),
            weighed: 0,
            pause_end: None,
        }
    }

    /// Whether another revocation may be added.
    pub(crate) fn has_capacity(&self) -> bool {
        self.short.len() < SHORT_MAX && self.pause_end.is_none()
    }

    /// Time at which the keeper must call [`Self::resume`]. Until then, there is no capacity.
    pub(crate) const fn pause_end(&self) -> Option<Instant> {
        self.pause_end
    }

    /// Ends a pause that is over at `now`.
    pub(crate) fn resume(&mut self, now: Instant) {
        self.pause_end = self.pause_end.filter(|end| now < *end);
    }

    /// Counts a lease that the keeper has weighed. The wait queues take any number of leases, so
    /// only a pause interrupts this work.
    fn count_weighed(&mut self, weight: u32) {
        self.weighed += weight;
        if self.weighed >= WEIGHED_MAX {
            (self.weighed, self.pause_end) = (0, Some(Instant::now() + WEIGHING_PAUSE));
        }
    }

    pub(crate) fn add_short(
        &mut self,
        id: LeaseId,
        revoke: impl Future<Output = Result<(), Error>> + Send + 'static,
    ) {
        self.short.push(Box::pin(async move { (id, revoke.await) }));
    }

    /// Adds the revocation of a lease of this [weight](state::DataSize::weight).
    pub(crate) fn add_medium(
        &mut self,
        tenant: &Bytes,
        id: LeaseId,
        weight: i64,
        revoke: impl Future<Output = Result<(), Error>> + Send + 'static,
    ) {
        let weight = u32::try_from(weight)
            .unwrap_or(u32::MAX)
            .min(MEDIUM_WEIGHT_MAX);
        self.count_weighed(weight);
        let permit = self.medium.acquire(tenant, weight);
        self.add_paced(id, permit, revoke, ready(()));
    }

    /// Adds a long revocation. The next one waits for `flushed`: if it filled a memtable during a
    /// flush, all writes would wait for the disk.
    pub(crate) fn add_long(
        &mut self,
        tenant: &Bytes,
        id: LeaseId,
        revoke: impl Future<Output = Result<(), Error>> + Send + 'static,
        flushed: impl Future<Output = ()> + Send + 'static,
    ) {
        self.count_weighed(MEDIUM_WEIGHT_MAX);
        let permit = self.long.acquire(tenant, 1);
        self.add_paced(id, permit, revoke, flushed);
    }

    fn add_paced(
        &mut self,
        id: LeaseId,
        permit: impl Future<Output = Permits> + Send + 'static,
        revoke: impl Future<Output = Result<(), Error>> + Send + 'static,
        flushed: impl Future<Output = ()> + Send + 'static,
    ) {
        let (wait, cancelled) = oneshot::channel();
        self.waits.insert(id, wait);
        self.paced.push(Box::pin(async move {
            let _permit = tokio::select! {
                biased;
                _ = cancelled => return (id, Err(Rejection::LeaseNotFound.into())),
                permit = permit => permit,
            };
            let begun = Instant::now();
            let result = revoke.await;
            if result.is_ok() {
                backoff_after(begun, flushed).await;
            }
            (id, result)
        }));
    }

    /// Cancels the revocation of a lease that has ended, if it waits for its permit. A new lease
    /// can get the same id.
    pub(crate) fn cancel(&mut self, id: LeaseId) {
        self.waits.remove(&id);
    }

    /// Runs the revocations until one has ended; `None` if there are none. Cancel safe.
    pub(crate) async fn ended(&mut self) -> Option<Revoked> {
        select(&mut self.short, &mut self.paced).next().await
    }
}

impl PermitPool {
    fn new(permits: usize) -> Self {
        Self {
            tenants: KeyedSemaphore::new(permits),
            all: Arc::new(Semaphore::new(permits)),
        }
    }

    /// Waits for the permits of a tenant, and then for those of the wait queue.
    fn acquire(&self, tenant: &Bytes, permits: u32) -> impl Future<Output = Permits> + use<> {
        let own = self.tenants.of(tenant);
        let all = Arc::clone(&self.all);
        async move {
            Ok([
                own.acquire_many_owned(permits).await?,
                all.acquire_many_owned(permits).await?,
            ])
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures::FutureExt;
    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::long_requests::STORE_WAIT_MAX;

    #[tokio::test(start_paused = true)]
    async fn short_revocations_pass_long_ones() {
        let mut revocations = Revocations::new();
        for id in 1..=100 {
            revocations.add_long(&Bytes::new(), LeaseId::new(id), pending(), ready(()));
        }
        revocations.resume(Instant::now() + WEIGHING_PAUSE);
        assert!(revocations.has_capacity());
        let short = LeaseId::new(101);
        revocations.add_short(short, ready(Ok(())));
        assert_eq!(
            revocations.ended().now_or_never(),
            Some(Some((short, Ok(()))))
        );
    }

    #[tokio::test(start_paused = true)]
    async fn medium_revocations_run_together_up_to_a_weight_and_pass_long_ones() {
        let mut revocations = Revocations::new();
        let half = i64::from(MEDIUM_WEIGHT_MAX / 2);
        revocations.add_long(&Bytes::new(), LeaseId::new(1), pending(), ready(()));
        revocations.add_medium(&Bytes::new(), LeaseId::new(2), half, pending());
        revocations.add_medium(&Bytes::new(), LeaseId::new(3), half, ready(Ok(())));
        assert_eq!(revocations.ended().await, Some((LeaseId::new(3), Ok(()))));
        revocations.add_medium(&Bytes::new(), LeaseId::new(4), half + 1, ready(Ok(())));
        assert!(
            timeout(STORE_WAIT_MAX, revocations.ended()).await.is_err(),
            "it waits for its turn"
        );
        assert!(revocations.has_capacity());
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_revocation_waits_for_the_flush_of_the_last_one_but_not_forever() {
        let mut revocations = Revocations::new();
        let begun = Instant::now();
        let first = LeaseId::new(1);
        let second = LeaseId::new(2);
        revocations.add_long(&Bytes::new(), first, ready(Ok(())), pending());
        revocations.add_long(&Bytes::new(), second, ready(Ok(())), ready(()));
        assert_eq!(revocations.ended().await, Some((first, Ok(()))));
        assert!(begun.elapsed() >= STORE_WAIT_MAX);
        assert_eq!(revocations.ended().await, Some((second, Ok(()))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_revocation_that_waits_for_its_permit_ends_with_its_lease() {
        let mut revocations = Revocations::new();
        let ended = LeaseId::new(2);
        revocations.add_long(&Bytes::new(), LeaseId::new(1), pending(), ready(()));
        revocations.add_long(&Bytes::new(), ended, ready(Ok(())), ready(()));
        revocations.cancel(ended);
        assert_eq!(
            revocations.ended().await,
            Some((ended, Err(Rejection::LeaseNotFound.into())))
        );
    }

    #[tokio::test(start_paused = true)]
    async fn tenants_take_turns_with_their_medium_and_long_revocations() {
        for is_long in [false, true] {
            let mut revocations = Revocations::new();
            for id in 1..=10 {
                let tenant = Bytes::from(if id < 10 { "busy" } else { "other" });
                let id = LeaseId::new(id);
                let revoke = async {
                    sleep(Duration::from_millis(10)).await;
                    Ok(())
                };
                if is_long {
                    revocations.add_long(&tenant, id, revoke, ready(()));
                } else {
                    revocations.add_medium(&tenant, id, MEDIUM_WEIGHT_MAX.into(), revoke);
                }
            }
            for id in [1, 10, 2] {
                assert_eq!(revocations.ended().await, Some((LeaseId::new(id), Ok(()))));
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_keeper_pauses_between_many_large_leases() {
        let mut revocations = Revocations::new();
        for id in 1..=10 {
            assert!(revocations.has_capacity());
            revocations.add_medium(&Bytes::new(), LeaseId::new(id), 500, pending());
        }
        revocations.resume(Instant::now());
        assert!(!revocations.has_capacity());
        revocations.resume(revocations.pause_end().unwrap());
        assert!(revocations.has_capacity() && revocations.pause_end().is_none());
    }
}
