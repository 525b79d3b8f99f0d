//! Mirrors the wait queues of read-write locks and semaphores, so that we can tell whether a claim
//! that ends was holding or only waiting.

use std::collections::BTreeMap;
use std::convert::Infallible;

use bytes::Bytes;
use model::KeyValue;
use recipes::lock::{ClaimRecord, ClaimStatus, Contenders, SemaphoreLimit, weight_of, writers};
use recipes::{Resource, ResourceKind, WaitQueue, wait_queue_of};

/// The nonempty wait queues, by prefix.
#[derive(Debug, Default)]
pub(super) struct SharedClaims(BTreeMap<Bytes, WaitQueue>);

struct WithLimit<'a> {
    claims: &'a SharedClaims,
    limit: Option<SemaphoreLimit>,
    nobody: WaitQueue,
}

impl SharedClaims {
    /// Adds or updates `kv` if it's in the wait queue of a read-write lock or a semaphore.
    pub(super) fn insert(&mut self, kv: &KeyValue) {
        for prefix in wait_queues_of(&kv.key) {
            self.0.entry(prefix).or_default().join(kv);
        }
    }

    pub(super) fn remove(&mut self, kv: &KeyValue) {
        for prefix in wait_queues_of(&kv.key) {
            if let Some(wait_queue) = self.0.get_mut(&prefix) {
                wait_queue.remove(kv.create_revision, &kv.key);
                if wait_queue.is_empty() {
                    self.0.remove(&prefix);
                }
            }
        }
    }

    /// Returns whether the claim `kv` holds `resource`. `limit` only matters for a semaphore.
    pub(super) fn is_holding(
        &self,
        resource: &Resource,
        kv: &KeyValue,
        limit: Option<SemaphoreLimit>,
    ) -> bool {
        let target = resource.claimable().target(&ClaimRecord {
            key: Some(String::from_utf8_lossy(&kv.key).into_owned()),
            permits: Some(weight_of(&kv.value)),
            ..ClaimRecord::default()
        });
        let mut contenders = WithLimit {
            claims: self,
            limit,
            nobody: WaitQueue::default(),
        };
        let Ok(status) = target.status(&mut contenders, kv.create_revision, &kv.key);
        status == ClaimStatus::Granted
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Contenders for WithLimit<'_> {
    type Fault = Infallible;

    fn wait_queue(&mut self, prefix: &Bytes) -> Result<&WaitQueue, Infallible> {
        Ok(self.claims.0.get(prefix).unwrap_or(&self.nobody))
    }

    fn limit(&mut self, _: &Bytes) -> Result<Option<SemaphoreLimit>, Infallible> {
        Ok(self.limit)
    }
}

/// Returns the prefixes of the shared locks' wait queues that contain `key`.
fn wait_queues_of(key: &[u8]) -> Vec<Bytes> {
    let mut prefixes = match wait_queue_of(key) {
        Some((ResourceKind::RwLocks, lock)) => vec![Bytes::copy_from_slice(lock), writers(lock)],
        Some((ResourceKind::Semaphores, lock)) => vec![[lock, b"claims/"].concat().into()],
        _ => Vec::new(),
    };
    prefixes.retain(|prefix| key.starts_with(prefix));
    prefixes
}
