//! Local FIFO gates, so that a client has one waiting claim for each resource.
//!
//! A gate is only a throttle: without it, the callers of one busy lock could use up the session's
//! keys. The members alone decide who holds a lock.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::request::Resource;
use super::time::Limit;

/// A gate lives as long as a caller has passed it, or waits for it.
#[derive(Default)]
pub(super) struct Gates(Mutex<HashMap<Resource, Weak<Semaphore>>>);

impl Gates {
    /// Returns `None` if the gate is not free within the limit.
    pub(super) async fn enter(
        &self,
        resource: &Resource,
        limit: Limit,
    ) -> Option<OwnedSemaphorePermit> {
        let permit = self.gate(resource).acquire_owned();
        timeout(limit.remaining(), permit).await.ok()?.ok()
    }

    fn gate(&self, resource: &Resource) -> Arc<Semaphore> {
        let mut gates = self.0.lock();
        if let Some(gate) = gates.get(resource).and_then(Weak::upgrade) {
            return gate;
        }
        // The sweep reads all entries, so it runs only when the map would have to grow.
        if gates.len() == gates.capacity() {
            gates.retain(|_, gate| gate.strong_count() > 0);
        }
        let gate = Arc::new(Semaphore::new(1));
        gates.insert(resource.clone(), Arc::downgrade(&gate));
        gate
    }
}
