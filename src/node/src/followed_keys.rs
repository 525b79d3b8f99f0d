//! The keys that this member keeps in memory for streams and waiting requests. They count in the
//! memory account of their tenant, with a further limit for each namespace. The keys of a follower
//! that requests share count for their namespace instead.

use std::any::{Any, TypeId};

use admission::{MemoryAccount, MemoryReservation, Purpose, WeakMap};
use bytes::Bytes;
use model::namespace_of;
use tokio::sync::{OnceCell, OwnedSemaphorePermit};

use crate::keyed_semaphore::KeyedSemaphore;

/// Returns an empty reservation for keys that a tenant follows in a namespace.
pub(crate) fn followed_memory(
    member: &MemoryAccount,
    tenant: &str,
    namespace: &[u8],
) -> MemoryReservation {
    member
        .tenant(tenant)
        .followed_keys(namespace)
        .count(Purpose::Streams, 0)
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

/// The permits for long reads of followers, and the followers that requests share.
#[derive(Debug)]
pub(crate) struct FollowedKeys {
    long_reads: KeyedSemaphore,
    /// The inboxes of the shared followers, by the prefix of their keys and the type of their
    /// summary.
    pub(crate) inboxes: WeakMap<(Bytes, TypeId), OnceCell<AnyInbox>>,
}

impl Default for FollowedKeys {
    fn default() -> Self {
        Self {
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_outside_the_namespaces_count_separately() {
        let keys = ["/a/b/c", "a/b/c", "b/c", "/a", "a"];
        let names = keys.map(|key| String::from_utf8_lossy(namespace_or_folder(key.as_bytes())));
        assert_eq!(names, ["a", "a/", "b/", "/", ""]);
    }
}
