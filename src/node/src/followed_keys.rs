//! Limit on the keys that this member keeps in memory for the streams and the waiting requests of
//! one user. Without authentication, all clients are one user. The keys of a follower that requests
//! share count for their namespace instead.
//!
//! The writers of a namespace decide the size of its keys. So each namespace has a limit of its
//! own, and one namespace alone cannot end the user's streams in others. The subjects of one
//! [tenant](model::Identity::tenant) are one user, but each has a guaranteed part of a namespace's
//! limit.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;

use bytes::Bytes;
use model::namespace_of;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, OwnedSemaphorePermit};

use crate::keyed_semaphore::KeyedSemaphore;
use crate::memory_budget::{MemoryBudget, MemoryReservation};
use crate::weak_map::WeakMap;

/// Maximum size of these keys and their values in one namespace, in bytes. Above it, a user cannot
/// follow further keys there.
const BYTES_MAX: usize = if cfg!(test) {
    1024 * 1024
} else {
    256 * 1024 * 1024
};

/// The same for all namespaces together. One namespace can take twice its limit, because its last
/// read can have that size too.
const TOTAL_BYTES_MAX: usize = 3 * BYTES_MAX;

/// Memory that one subject can use in a namespace, even if the other subjects of its tenant have
/// reached [`BYTES_MAX`].
const GUARANTEED_BYTES: usize = BYTES_MAX / 32;

/// The owner of a budget.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Account {
    Total {
        user: String,
    },
    Namespace {
        user: String,
        namespace: Vec<u8>,
    },
    Client {
        user: String,
        namespace: Vec<u8>,
        client: String,
    },
}

/// The budgets in use, and some unused ones.
#[derive(Debug, Default)]
struct Accounts {
    budgets: BTreeMap<Account, MemoryBudget>,
    /// Number of budgets at which the unused ones are removed.
    sweep_at: usize,
}

/// The namespace of a key in the limits of followed keys. For a key without a namespace, this is
/// its start up to the first slash, or empty.
#[must_use]
pub fn namespace_or_folder(key: &[u8]) -> &[u8] {
    let folder = || {
        key.iter()
            .position(|byte| *byte == b'/')
            .map_or(&[][..], |slash| &key[..=slash])
    };
    namespace_of(key).map_or_else(folder, |(name, _)| name)
}

/// Memory of a key beside its name and value.
pub(crate) const KEY_BYTES: usize = 200;

/// The inbox of a shared follower. Its type depends on the summary.
pub(crate) type AnyInbox = Box<dyn Any + Send + Sync>;

/// Memory budgets of the users that follow keys, and the followers that requests share.
#[derive(Debug)]
pub(crate) struct FollowedKeys {
    accounts: Mutex<Accounts>,
    long_reads: KeyedSemaphore,
    /// The inboxes of the shared followers, by the prefix of their keys and the type of their
    /// summary.
    pub(crate) inboxes: WeakMap<(Bytes, TypeId), OnceCell<AnyInbox>>,
}

impl Default for FollowedKeys {
    fn default() -> Self {
        Self {
            accounts: Mutex::default(),
            long_reads: KeyedSemaphore::new(1),
            inboxes: WeakMap::default(),
        }
    }
}

impl FollowedKeys {
    /// Waits until no other follower of a user reads many keys. Keys count only after they are
    /// read, so concurrent reads would pass the limit.
    pub(crate) async fn acquire_permit(&self, user: &str) -> OwnedSemaphorePermit {
        let permits = self.long_reads.of(user.as_bytes());
        permits
            .acquire_owned()
            .await
            .expect("the semaphore is never closed")
    }

    /// Returns an empty reservation for one stream or request in a namespace. `client` is the user
    /// itself, or one of its subjects.
    pub(crate) fn reservation(
        &self,
        user: &str,
        client: &str,
        namespace: &[u8],
    ) -> MemoryReservation {
        let account = Account::Client {
            user: user.to_owned(),
            namespace: namespace.to_vec(),
            client: client.to_owned(),
        };
        let Accounts { budgets, sweep_at } = &mut *self.accounts.lock();
        if let Some(budget) = budgets.get(&account) {
            return budget.reservation();
        }
        if budgets.len() >= *sweep_at {
            // A budget is in use while one below it exists, and there are three levels.
            for _ in 0..3 {
                budgets.retain(|_, budget| budget.is_in_use());
            }
            *sweep_at = 2 * budgets.len();
        }
        let total = budgets.entry(Account::Total {
            user: user.to_owned(),
        });
        let of_namespace = MemoryBudget::new(BYTES_MAX)
            .within(total.or_insert_with(|| MemoryBudget::new(TOTAL_BYTES_MAX)));
        let in_namespace = Account::Namespace {
            user: user.to_owned(),
            namespace: namespace.to_vec(),
        };
        let share = budgets
            .entry(in_namespace)
            .or_insert(of_namespace)
            .share(GUARANTEED_BYTES);
        budgets.entry(account).or_insert(share).reservation()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_namespace_leaves_capacity_for_the_others_up_to_the_total() {
        let followed = FollowedKeys::default();
        let reserve = |namespace: &str, bytes| {
            let mut memory = followed.reservation("user", "user", namespace.as_bytes());
            memory.grow(bytes).ok().map(|()| memory)
        };
        let _shared = [(); 2].map(|()| reserve("shared", BYTES_MAX).unwrap());
        assert!(reserve("shared", 1).is_none());
        let _own = [BYTES_MAX, 1].map(|bytes| reserve("own", bytes).unwrap());
        assert!(reserve("third", 1).is_none());
    }

    #[test]
    fn a_subject_keeps_its_guaranteed_part_of_a_full_namespace_up_to_the_total() {
        let followed = FollowedKeys::default();
        let reserve = |subject: &str, bytes| {
            let mut memory = followed.reservation("tenant", subject, b"shop");
            memory.grow(bytes).ok().map(|()| memory)
        };
        let _greedy = [(); 2].map(|()| reserve("greedy", BYTES_MAX).unwrap());
        assert!(reserve("greedy", 1).is_none());
        let _modest = reserve("modest", GUARANTEED_BYTES - 1).unwrap();
        assert!(reserve("modest", 1).is_none());
        let others: Vec<_> = (0..100)
            .map_while(|number| reserve(&number.to_string(), GUARANTEED_BYTES - 1))
            .collect();
        assert_eq!(others.len(), BYTES_MAX / GUARANTEED_BYTES);
    }

    #[test]
    fn unused_budgets_are_removed() {
        let followed = FollowedKeys::default();
        (0..100).for_each(|number| drop(followed.reservation(&number.to_string(), "", b"")));
        assert_eq!(followed.accounts.lock().budgets.len(), 3);
    }

    #[test]
    fn folders_outside_the_namespaces_count_separately() {
        let keys = ["/a/b/c", "a/b/c", "b/c", "/a", "a"];
        let names = keys.map(|key| String::from_utf8_lossy(namespace_or_folder(key.as_bytes())));
        assert_eq!(names, ["a", "a/", "b/", "/", ""]);
    }
}
