//! Counts the claims on resources that several sessions can hold at once.

use std::collections::BTreeMap;
use std::convert::Infallible;

use bytes::Bytes;
use consensus::block_in_place;
use model::{Identity, KeyRange, KeyValue, RangeRequest, Revision};
use node::privileged::KEYS_AT_ONCE;
use node::{Error, Totals};
use recipes::lock::{ClaimTarget, Contenders, SemaphoreLimit, readers};
use recipes::{Contender, WaitQueue};

use crate::coordinator::Coordinator;
use crate::read_at::ReadAt;

/// The claim counts for one wait queue at one revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClaimCounts {
    /// How many claims there are in total, and how many of them are holders.
    pub counts: recipes::lock::ClaimCounts,
    /// The create revision of the last holder's claim, or zero if there are no holders.
    pub last_holder: Revision,
    /// The total weight of the holders. For a semaphore, this is the number of permits in use.
    pub held: u64,
    /// Whether this is a read-write lock that's held by readers.
    pub is_shared: bool,
}

struct WaitQueuesAtRevision {
    wait_queues: BTreeMap<Bytes, WaitQueue>,
    limit: Option<SemaphoreLimit>,
    nobody: WaitQueue,
}

impl Contenders for WaitQueuesAtRevision {
    type Fault = Infallible;

    fn wait_queue(&mut self, prefix: &Bytes) -> Result<&WaitQueue, Infallible> {
        Ok(self.wait_queues.get(prefix).unwrap_or(&self.nobody))
    }

    fn limit(&mut self, _: &Bytes) -> Result<Option<SemaphoreLimit>, Infallible> {
        Ok(self.limit)
    }
}

/// Returns when the claim with `token` reached the head of the wait queue at `prefix`, in
/// milliseconds since the Unix epoch.
///
/// Returns `None` if that happened before this member started.
#[must_use]
pub fn first_since(coordinator: &Coordinator, prefix: &[u8], token: Revision) -> Option<u64> {
    coordinator.reader().first_since(prefix, token)
}

/// Counts the claims in the target's wait queue. The first count at a revision reads the entire
/// queue.
///
/// This member must already have applied `revision`.
///
/// # Errors
///
/// A rejection, such as a missing permission, should be reported to the client.
/// [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read, so retry
/// with backoff or try another member.
pub async fn count(
    coordinator: &Coordinator,
    identity: &Identity,
    target: &ClaimTarget,
    revision: Revision,
) -> Result<ClaimCounts, Error> {
    let at = coordinator.at(identity, revision);
    let mut limit = None;
    if let ClaimTarget::Permits { limit: key, .. } = target {
        let record = at.key(key.clone()).await?;
        limit = record.map(|kv| SemaphoreLimit::read(&kv.value));
    }
    let claims = KeyRange::prefix(target.wait_queue().clone());
    let compute = async {
        let value = read_counts(at, target, limit).await?;
        Ok(Totals {
            value,
            keys: value.counts.positions,
            bytes: 0,
        })
    };
    let counts = coordinator
        .handle
        .page_totals(identity, &claims, revision, compute, |error| error);
    Ok(*counts.await?)
}

async fn read_counts(
    at: ReadAt<'_>,
    target: &ClaimTarget,
    limit: Option<SemaphoreLimit>,
) -> Result<ClaimCounts, Error> {
    let mut wait_queues = Vec::new();
    for prefix in target.wait_queues() {
        let claims = RangeRequest::new(KeyRange::prefix(prefix.clone()));
        wait_queues.push((prefix, at.range(claims).await?.kvs));
    }
    if wait_queues.iter().all(|(_, kvs)| kvs.len() <= KEYS_AT_ONCE) {
        return Ok(ClaimCounts::new(target, wait_queues, limit));
    }
    // A long queue is slow to count, so we use `block_in_place` to avoid delaying other tasks. The
    // permit limits each tenant to one thread.
    let _permit = at
        .coordinator
        .shared
        .watched_keys
        .acquire_permit(at.caller.tenant())
        .await;
    Ok(block_in_place(|| {
        ClaimCounts::new(target, wait_queues, limit)
    }))
}

impl ClaimCounts {
    /// Counts the claims among the keys in the target's wait queues.
    ///
    /// We take the keys by value because freeing a lot of them is also slow, and should happen
    /// inside the caller's `block_in_place`.
    fn new(
        target: &ClaimTarget,
        wait_queues: Vec<(Bytes, Vec<KeyValue>)>,
        limit: Option<SemaphoreLimit>,
    ) -> Self {
        let queue = |kvs: Vec<KeyValue>| {
            WaitQueue::from(kvs.iter().map(Contender::from_kv).collect::<Vec<_>>())
        };
        let wait_queues = wait_queues
            .into_iter()
            .map(|(prefix, kvs)| (prefix, queue(kvs)))
            .collect();
        let mut contenders = WaitQueuesAtRevision {
            wait_queues,
            limit,
            nobody: WaitQueue::default(),
        };
        let Ok(counts) = target.claim_counts(&mut contenders);
        let Ok(wait_queue) = contenders.wait_queue(target.wait_queue());
        let last = counts
            .holders
            .checked_sub(1)
            .and_then(|ahead| wait_queue.nth(ahead));
        let Some(last) = last else {
            return Self {
                counts,
                last_holder: Revision::ZERO,
                held: 0,
                is_shared: false,
            };
        };
        Self {
            counts,
            last_holder: last.create_revision,
            held: wait_queue.weight_ahead_of(last.create_revision, &last.key)
                + u64::from(last.weight),
            is_shared: last.key.starts_with(&readers(target.wait_queue())),
        }
    }
}
