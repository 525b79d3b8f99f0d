//! Local FIFO gates, so that only one caller of a client waits for a resource at the members.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::request::Resource;
use super::time::Limit;

#[derive(Clone, Default)]
pub(super) struct Gates(Arc<Mutex<HashMap<Resource, Gate>>>);

struct Gate {
    semaphore: Arc<Semaphore>,
    callers: usize,
}

/// A caller that has passed a gate, or waits for it.
pub(super) struct Pass {
    gates: Gates,
    resource: Resource,
    permit: Option<OwnedSemaphorePermit>,
}

impl Gates {
    /// Returns `None` if the gate is not free within the limit.
    pub(super) async fn enter(&self, resource: &Resource, limit: Limit) -> Option<Pass> {
        let semaphore = {
            let mut gates = self.0.lock();
            let gate = gates.entry(resource.clone()).or_insert_with(|| Gate {
                semaphore: Arc::new(Semaphore::new(1)),
                callers: 0,
            });
            gate.callers += 1;
            gate.semaphore.clone()
        };
        let mut pass = Pass {
            gates: self.clone(),
            resource: resource.clone(),
            permit: None,
        };
        pass.permit = timeout(limit.remaining(), semaphore.acquire_owned())
            .await
            .ok()?
            .ok();
        Some(pass)
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        let mut gates = self.gates.0.lock();
        match gates.get_mut(&self.resource) {
            Some(gate) if gate.callers > 1 => gate.callers -= 1,
            _ => drop(gates.remove(&self.resource)),
        }
    }
}
