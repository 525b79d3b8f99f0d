//! Rendering of large responses. Parsing stored values and writing them as JSON can take seconds,
//! in which the thread would serve no other request.
//!
//! So this work runs beside the other tasks of the thread, with a permit of the encoding limiter.
//!
//! One write can wake thousands of streams. If each of them reads much for its event, their
//! half-built events fill the memory. So the streams of a tenant also need permits to read.

use api::INLINE_BYTES_MAX;
use model::{Identity, KeyValue};
use node::{KeyedSemaphore, block_in_place};
use recipes::names::Namespace;
use tokio::sync::OwnedSemaphorePermit;

use crate::state::Rest;

/// Maximum number of streams of one user that read for an event at a time.
const READERS_MAX: usize = 16;

/// Permits for streams that read.
#[derive(Debug)]
pub(crate) struct Rendering {
    readers: KeyedSemaphore,
}

impl Default for Rendering {
    fn default() -> Self {
        Self {
            readers: KeyedSemaphore::new(READERS_MAX),
        }
    }
}

impl Rest {
    /// Parses or renders `bytes` of data for a caller. The work should also write and drop its
    /// documents.
    pub(crate) async fn render<T>(
        &self,
        caller: &Identity,
        bytes: usize,
        work: impl FnOnce() -> T,
    ) -> T {
        if bytes <= INLINE_BYTES_MAX {
            return work();
        }
        self.render_large(caller, work).await
    }

    /// As [`Self::render`], for work that can be long whatever the size of its data.
    pub(crate) async fn render_large<T>(&self, caller: &Identity, work: impl FnOnce() -> T) -> T {
        let share = self
            .handle
            .limiters()
            .encoding
            .share(self.handle.tenant(caller));
        // hyper polls a pending response even if its client does not read, so the wait needs no
        // separate task. On the heap, because each stream has this future.
        let _permit = Box::pin(share.acquire(1)).await;
        block_in_place(work)
    }
}

impl Rendering {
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
}

/// Runs work on `bytes` of stored keys and values, for a stream that cannot wait. The wake queue of
/// its tenant bounds the threads.
pub(crate) fn render<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes <= INLINE_BYTES_MAX {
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
