//! Limit on the keys that this member keeps in memory for the streams and the waiting requests of one user. Without authentication, all clients
//! are one user. The keys of a follower that requests share count for their namespace instead.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, OwnedSemaphorePermit};

use crate::keyed_semaphore::KeyedSemaphore;
use crate::memory_budget::{MemoryBudget, MemoryReservation};
use crate::weak_map::WeakMap;

/// Maximum size of these keys and their values in bytes. Above it, a user cannot follow further keys.
const BYTES_MAX: usize = if cfg!(test) { 1024 * 1024 } else { 256 * 1024 * 1024 };

/// Memory of a key beside its name and value.
pub(crate) const KEY_BYTES: usize = 200;

/// The inbox of a shared follower. Its type depends on the summary.
pub(crate) type AnyInbox = Box<dyn Any + Send + Sync>;

/// Memory budgets of the users that follow keys, and the followers that requests share.
#[derive(Debug)]
pub(crate) struct FollowedKeys {
    users: Mutex<BTreeMap<String, MemoryBudget>>,
    long_reads: KeyedSemaphore,
    /// The inboxes of the shared followers, by the prefix of their keys and the type of their summary.
    pub(crate) inboxes: WeakMap<(Bytes, TypeId), OnceCell<AnyInbox>>,
}

impl Default for FollowedKeys {
    fn default() -> Self {
        Self { users: Mutex::default(), long_reads: KeyedSemaphore::new(1), inboxes: WeakMap::default() }
    }
}

impl FollowedKeys {
    /// Waits until no other follower of a user reads many keys. Keys count only after they are read, so concurrent reads would pass the limit.
    pub(crate) async fn turn(&self, user: &str) -> OwnedSemaphorePermit {
        let turns = self.long_reads.of(user.as_bytes());
        turns.acquire_owned().await.expect("the semaphore is never closed")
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
