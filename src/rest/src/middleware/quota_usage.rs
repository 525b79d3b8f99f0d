//! Usage of quotas by namespaces at this member: writes in a second, streams, and requests that
//! wait.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use governor::clock::DefaultClock;
use governor::middleware::StateInformationMiddleware;
use governor::state::keyed::DashMapStateStore;
use governor::{Quota as Rate, RateLimiter};
use parking_lot::Mutex;

/// Number of subjects in a rate limiter from which on idle ones are removed.
const REMEMBERED_MAX: usize = 10_000;

type Limiter =
    RateLimiter<String, DashMapStateStore<String>, DefaultClock, StateInformationMiddleware>;

/// Usage of all namespaces at this member.
#[derive(Debug, Default)]
pub(crate) struct QuotaUsage(Mutex<HashMap<String, Arc<NamespaceUsage>>>);

#[derive(Debug, Default)]
pub(crate) struct NamespaceUsage {
    pub(crate) streams: Arc<AtomicU64>,
    pub(crate) waiters: Arc<AtomicU64>,
    pub(crate) writes: Writes,
    pub(crate) writes_of_subjects: Writes,
}

/// Counts the writes of a second for each subject.
#[derive(Debug, Default)]
pub(crate) struct Writes {
    limiter: Mutex<Option<(NonZeroU32, Arc<Limiter>)>>,
    /// Counted writes that were given back. They are used when the limiter has none left.
    spare: AtomicU64,
}

/// A slot of a quota. Dropping it frees it.
pub(crate) struct Slot(Arc<AtomicU64>);

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl QuotaUsage {
    /// The usage of a namespace. Callers ask only for namespaces with quotas, so administrators
    /// bound the size of the map.
    pub(crate) fn get(&self, namespace: &str) -> Arc<NamespaceUsage> {
        let mut all = self.0.lock();
        if let Some(share) = all.get(namespace) {
            return Arc::clone(share);
        }
        Arc::clone(all.entry(namespace.to_owned()).or_default())
    }
}

impl Writes {
    /// Counts a write of `who`, with `limit` writes in a second. Returns the remainder, or `None`
    /// if the limit was reached.
    pub(crate) fn count(&self, limit: u64, who: &str) -> Option<u32> {
        let rate = NonZeroU32::new(u32::try_from(limit).unwrap_or(u32::MAX))?;
        let limiter = self.limiter(rate);
        if limiter.len() > REMEMBERED_MAX {
            limiter.retain_recent();
        }
        let left = limiter
            .check_key(&who.to_owned())
            .ok()
            .map(|left| left.remaining_burst_capacity());
        let take = |spare: u64| spare.checked_sub(1);
        left.or_else(|| {
            self.spare
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, take)
                .ok()
                .map(|_| 0)
        })
    }

    /// Gives a counted write back, for any subject. At most `limit` writes are kept in this way.
    pub(crate) fn refund(&self, limit: u64) {
        _ = self
            .spare
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |spare| {
                (spare < limit).then(|| spare + 1)
            });
    }

    /// The limiter for a rate. A change of the rate resets all counts.
    fn limiter(&self, rate: NonZeroU32) -> Arc<Limiter> {
        let mut known = self.limiter.lock();
        if let Some((_, limiter)) = known.as_ref().filter(|(known, _)| *known == rate) {
            return Arc::clone(limiter);
        }
        let limiter = RateLimiter::dashmap(Rate::per_second(rate))
            .with_middleware::<StateInformationMiddleware>();
        let limiter = Arc::new(limiter);
        *known = Some((rate, Arc::clone(&limiter)));
        self.spare.store(0, Ordering::Relaxed);
        limiter
    }
}

/// Takes one of `limit` slots. Returns it with the number of free slots.
pub(crate) fn take_slot(slots: &Arc<AtomicU64>, limit: u64) -> Option<(Slot, u64)> {
    let taken = Slot(Arc::clone(slots));
    let before = slots.fetch_add(1, Ordering::Relaxed);
    (before < limit).then(|| (taken, limit - before - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_slots_are_free_again() {
        let slots = Arc::default();
        let (first, left) = take_slot(&slots, 1).expect("a free slot");
        assert!(left == 0 && take_slot(&slots, 1).is_none());
        drop(first);
        assert!(take_slot(&slots, 1).is_some());
        assert!(take_slot(&slots, 0).is_none());
        assert_eq!(slots.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn each_subject_has_its_own_count() {
        let writes = Writes::default();
        let count = |limit, who| writes.count(limit, who);
        assert_eq!(
            [count(2, "a"), count(2, "a"), count(2, "a")],
            [Some(1), Some(0), None]
        );
        assert_eq!(count(2, "b"), Some(1));
        assert_eq!(count(4, "a"), Some(3), "another quota resets the counts");
        assert_eq!(count(0, "a"), None);
    }
}
