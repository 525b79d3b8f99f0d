//! Limit on the keys that this member keeps in memory for the streams and the waiting requests of one user. Without authentication, all clients
//! are one user. The keys of a follower that requests share count for their namespace instead.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use crate::keyed_semaphore::KeyedSemaphore;
use crate::memory_budget::{MemoryBudget, MemoryReservation};

/// Maximum size of these keys and their values in bytes. Above it, a user cannot follow further keys.
const BYTES_MAX: usize = if cfg!(test) { 1024 * 1024 } else { 256 * 1024 * 1024 };

/// Memory of a key beside its name and value.
pub(crate) const KEY_BYTES: usize = 200;

/// Memory budgets of the users that follow keys.
#[derive(Debug)]
pub(crate) struct FollowedKeys {
    users: Mutex<BTreeMap<String, MemoryBudget>>,
    long_reads: KeyedSemaphore,
    /// The inboxes of the shared followers, by the prefixes of their keys.
    shared: Mutex<BTreeMap<Bytes, Weak<dyn Any + Send + Sync>>>,
    starts: KeyedSemaphore,
}

impl Default for FollowedKeys {
    fn default() -> Self {
        Self {
            users: Mutex::default(),
            long_reads: KeyedSemaphore::new(1),
            shared: Mutex::default(),
            starts: KeyedSemaphore::new(1),
        }
    }
}

impl FollowedKeys {
    /// Waits until no other follower of a user reads many keys. Keys count only after they are read, so concurrent reads would pass the limit.
    pub(crate) async fn turn(&self, user: &str) -> OwnedSemaphorePermit {
        let turns = self.long_reads.of(&Bytes::copy_from_slice(user.as_bytes()));
        turns.acquire_owned().await.expect("the semaphore is never closed")
    }

    /// Returns the inbox of the shared follower of a prefix, if there is one.
    pub(crate) fn shared<T: Any + Send + Sync>(&self, prefix: &Bytes) -> Option<Arc<T>> {
        self.shared.lock().get(prefix)?.upgrade()?.downcast().ok()
    }

    /// Waits until no other request starts the shared follower of a prefix.
    pub(crate) async fn turn_to_share(&self, prefix: &Bytes) -> OwnedSemaphorePermit {
        self.starts.of(prefix).acquire_owned().await.expect("the semaphore is never closed")
    }

    /// Registers the inbox of a shared follower.
    pub(crate) fn share(&self, prefix: Bytes, inbox: Weak<dyn Any + Send + Sync>) {
        self.shared.lock().insert(prefix, inbox);
    }

    /// Removes the inbox of a shared follower, unless another one has replaced it.
    pub(crate) fn unshare(&self, prefix: &Bytes, inbox: &Weak<dyn Any + Send + Sync>) {
        let mut shared = self.shared.lock();
        if shared.get(prefix).is_some_and(|known| known.ptr_eq(inbox)) {
            shared.remove(prefix);
        }
    }

    /// Returns an empty reservation for one stream or request of a user.
    pub(crate) fn reservation(&self, user: &str) -> MemoryReservation {
        let mut users = self.users.lock();
        if let Some(budget) = users.get(user) {
            return budget.reservation();
        }
        users.retain(|_, budget| budget.is_in_use());
        users.entry(user.to_owned()).or_insert_with(|| MemoryBudget::new(BYTES_MAX)).reservation()
    }
}
