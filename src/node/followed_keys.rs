//! Limit on the keys that this member keeps in memory for the streams and the waiting requests of one user. Without authentication, all clients
//! are one user. The keys of a follower that requests share count for their namespace instead.
//!
//! The writers of a namespace decide the size of its keys. So each namespace has a limit of its own, and one namespace alone cannot end the user's
//! streams in others.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, OwnedSemaphorePermit};

use crate::keyed_semaphore::KeyedSemaphore;
use crate::memory_budget::{MemoryBudget, MemoryReservation};
use crate::weak_map::WeakMap;

/// Maximum size of these keys and their values in one namespace, in bytes. Above it, a user cannot follow further keys there.
const BYTES_MAX: usize = if cfg!(test) { 1024 * 1024 } else { 256 * 1024 * 1024 };

/// The same for all namespaces together. One namespace can take twice its limit, because its last read can have that size too.
const TOTAL_BYTES_MAX: usize = 3 * BYTES_MAX;

/// A user, and a namespace or all of them.
type Account = (String, Option<Vec<u8>>);

/// Memory of a key beside its name and value.
pub(crate) const KEY_BYTES: usize = 200;

/// The inbox of a shared follower. Its type depends on the summary.
pub(crate) type AnyInbox = Box<dyn Any + Send + Sync>;

/// Memory budgets of the users that follow keys, and the followers that requests share.
#[derive(Debug)]
pub(crate) struct FollowedKeys {
    users: Mutex<BTreeMap<Account, MemoryBudget>>,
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

    /// Returns an empty reservation for one stream or request of a user in a namespace.
    pub(crate) fn reservation(&self, user: &str, namespace: &[u8]) -> MemoryReservation {
        let account = (user.to_owned(), Some(namespace.to_vec()));
        let mut users = self.users.lock();
        if let Some(budget) = users.get(&account) {
            return budget.reservation();
        }
        users.retain(|_, budget| budget.is_in_use());
        let total = users.entry((user.to_owned(), None)).or_insert_with(|| MemoryBudget::new(TOTAL_BYTES_MAX));
        let budget = MemoryBudget::new(BYTES_MAX).within(total);
        users.entry(account).or_insert(budget).reservation()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_namespace_leaves_room_for_the_others_up_to_the_total() {
        let followed = FollowedKeys::default();
        let reserve = |namespace: &str, bytes| {
            let mut memory = followed.reservation("user", namespace.as_bytes());
            memory.grow(bytes).ok().map(|()| memory)
        };
        let _shared = [(); 2].map(|()| reserve("shared", BYTES_MAX).unwrap());
        assert!(reserve("shared", 1).is_none());
        let _own = [BYTES_MAX, 1].map(|bytes| reserve("own", bytes).unwrap());
        assert!(reserve("third", 1).is_none());
    }
}
