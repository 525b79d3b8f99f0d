//! Rendering of large responses. Parsing stored values and writing them as JSON can take seconds,
//! in which the thread would serve no other request.
//!
//! So this work runs beside the other tasks of the thread. Each namespace has a limited number of
//! permits, so that threads remain for other work. Plain keys have no namespace, so each tenant has
//! permits for them.
//!
//! One write can wake thousands of streams. If each of them reads much for its event, their
//! half-built events fill the memory. So the streams of a tenant also need permits to read.

use std::thread::available_parallelism;

use bytes::Bytes;
use model::{Identity, KeyValue};
use node::{KeyedSemaphore, block_in_place};
use recipes::names::Namespace;
use tokio::sync::OwnedSemaphorePermit;

use crate::config::shared::SharedValues;
use crate::events::framing::Frame;

/// Size in bytes up to which values are rendered at once. That takes a few milliseconds at most.
pub(crate) const AT_ONCE_BYTES: usize = 64 * 1024;

/// Maximum number of streams of one user that read for an event at a time.
const READERS_MAX: usize = 16;

/// Permits for the rendering of large responses, and events that several streams need.
#[derive(Debug)]
pub(crate) struct Rendering {
    permits: KeyedSemaphore,
    readers: KeyedSemaphore,
    /// Events that streams render or send now, by everything on which they depend.
    pub(crate) events: SharedValues<String, Vec<Frame>>,
}

impl Default for Rendering {
    fn default() -> Self {
        let permits = available_parallelism().map_or(1, |processors| processors.get().div_ceil(2));
        Self {
            permits: KeyedSemaphore::new(permits),
            readers: KeyedSemaphore::new(READERS_MAX),
            events: SharedValues::default(),
        }
    }
}

impl Rendering {
    /// Runs work on `bytes` of stored keys and values for a client of a namespace.
    pub(crate) async fn run<T>(
        &self,
        namespace: &Namespace,
        bytes: usize,
        work: impl FnOnce() -> T,
    ) -> T {
        self.run_with_permit(|| namespace.keys(), bytes, work).await
    }

    /// Runs work on `bytes` of plain keys and values for a user. The work should also write and
    /// drop its documents.
    pub(crate) async fn run_for<T>(
        &self,
        caller: &Identity,
        bytes: usize,
        work: impl FnOnce() -> T,
    ) -> T {
        self.run_with_permit(|| format!("tenant {}", caller.tenant()).into(), bytes, work)
            .await
    }

    /// Waits until a stream of a user may read for an event.
    pub(crate) async fn permit_to_read(&self, caller: &Identity) -> Option<OwnedSemaphorePermit> {
        self.reader_permit(caller, b"").await
    }

    /// Waits until a user may read a release. These permits are separate, because the read can wait
    /// for other clients of the namespace.
    pub(crate) async fn permit_to_read_release(
        &self,
        caller: &Identity,
        namespace: &Namespace,
    ) -> Option<OwnedSemaphorePermit> {
        self.reader_permit(caller, &namespace.keys()).await
    }

    /// Clients without a login need no permit, so that they do not wait for each other.
    async fn reader_permit(&self, caller: &Identity, key: &[u8]) -> Option<OwnedSemaphorePermit> {
        if caller.user.is_empty() {
            return None;
        }
        self.readers
            .of(&[key, b" ", caller.tenant().as_bytes()].concat())
            .acquire_owned()
            .await
            .ok()
    }

    async fn run_with_permit<T>(
        &self,
        owner: impl FnOnce() -> Bytes,
        bytes: usize,
        work: impl FnOnce() -> T,
    ) -> T {
        if bytes <= AT_ONCE_BYTES {
            return work();
        }
        let permits = self.permits.of(&owner());
        let _permit = permits
            .acquire()
            .await
            .expect("the semaphore is never closed");
        block_in_place(work)
    }
}

/// Runs work on `bytes` of stored keys and values, without permits.
pub(crate) fn render<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes <= AT_ONCE_BYTES {
        work()
    } else {
        block_in_place(work)
    }
}

/// Size of keys with their values in bytes.
pub(crate) fn bytes_of<'a>(kvs: impl IntoIterator<Item = &'a KeyValue>) -> usize {
    kvs.into_iter()
        .map(|kv| kv.key.len() + kv.value.len())
        .sum()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn large_work_waits_for_the_permits_of_its_own_user() {
        let rendering = Rendering {
            permits: KeyedSemaphore::new(1),
            ..Rendering::default()
        };
        let permits = rendering.permits.of(b"tenant busy");
        let _permit = permits.acquire().await.unwrap();
        let runs = |user: &str, bytes| {
            let caller = Identity {
                user: user.to_owned(),
                ..Identity::default()
            };
            rendering
                .run_for(&caller, bytes, || ())
                .now_or_never()
                .is_some()
        };
        assert!(!runs("busy", AT_ONCE_BYTES + 1));
        assert!(runs("busy", AT_ONCE_BYTES) && runs("other", AT_ONCE_BYTES + 1));
    }

    #[tokio::test]
    async fn few_streams_of_a_user_read_at_a_time() {
        let rendering = Rendering::default();
        let permit = |user: &str| {
            let caller = Identity {
                user: user.to_owned(),
                ..Identity::default()
            };
            rendering.permit_to_read(&caller).now_or_never()
        };
        let permits: Vec<_> = (0..READERS_MAX)
            .flat_map(|_| [permit("busy"), permit("")])
            .collect();
        assert!(permits.iter().all(Option::is_some) && permit("busy").is_none());
        assert!(permit("other").is_some() && permit("").is_some());
        let busy = Identity {
            user: "busy".to_owned(),
            ..Identity::default()
        };
        assert!(
            rendering
                .permit_to_read_release(&busy, &Namespace::default())
                .now_or_never()
                .is_some()
        );
    }
}
