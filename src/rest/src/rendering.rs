//! Rendering of large answers. Parsing stored values and writing them as JSON can take seconds, in
//! which the thread would serve no other request.
//!
//! So this work runs beside the other tasks of the thread. Each namespace has a limited number of
//! turns, so that threads remain for other work. Plain keys have no namespace, so each tenant has
//! turns for them.
//!
//! One write can wake thousands of streams. If each of them reads much for its event, their
//! half-built events fill the memory. So the streams of a tenant also take turns to read.

use std::thread::available_parallelism;

use bytes::Bytes;
use model::{Identity, KeyValue};
use node::{KeyedSemaphore, beside_other_tasks};
use recipes::names::Namespace;
use tokio::sync::OwnedSemaphorePermit;

use crate::config::shared::SharedValues;
use crate::events::framing::Frame;

/// Size in bytes up to which values are rendered at once. That takes a few milliseconds at most.
pub(crate) const AT_ONCE_BYTES: usize = 64 * 1024;

/// Maximum number of streams of one user that read for an event at a time.
const READERS_MAX: usize = 16;

/// Turns for the rendering of large answers, and events that several streams need.
#[derive(Debug)]
pub(crate) struct Rendering {
    turns: KeyedSemaphore,
    readers: KeyedSemaphore,
    /// Events that streams render or send now, by everything on which they depend.
    pub(crate) events: SharedValues<String, Vec<Frame>>,
}

impl Default for Rendering {
    fn default() -> Self {
        let turns = available_parallelism().map_or(1, |processors| processors.get().div_ceil(2));
        Self {
            turns: KeyedSemaphore::new(turns),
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
        self.run_in_turn(|| namespace.keys(), bytes, work).await
    }

    /// Runs work on `bytes` of plain keys and values for a user. The work should also write and
    /// drop its documents.
    pub(crate) async fn run_for<T>(
        &self,
        caller: &Identity,
        bytes: usize,
        work: impl FnOnce() -> T,
    ) -> T {
        self.run_in_turn(|| format!("tenant {}", caller.tenant()).into(), bytes, work)
            .await
    }

    /// Waits until a stream of a user may read for an event.
    pub(crate) async fn turn_to_read(&self, caller: &Identity) -> Option<OwnedSemaphorePermit> {
        self.reader_turn(caller, b"").await
    }

    /// Waits until a user may read a release. These turns are separate, because the read can wait
    /// for other clients of the namespace.
    pub(crate) async fn turn_to_read_release(
        &self,
        caller: &Identity,
        namespace: &Namespace,
    ) -> Option<OwnedSemaphorePermit> {
        self.reader_turn(caller, &namespace.keys()).await
    }

    /// Clients without a login need no turn, so that they do not wait for each other.
    async fn reader_turn(&self, caller: &Identity, place: &[u8]) -> Option<OwnedSemaphorePermit> {
        if caller.user.is_empty() {
            return None;
        }
        self.readers
            .of(&[place, b" ", caller.tenant().as_bytes()].concat())
            .acquire_owned()
            .await
            .ok()
    }

    async fn run_in_turn<T>(
        &self,
        owner: impl FnOnce() -> Bytes,
        bytes: usize,
        work: impl FnOnce() -> T,
    ) -> T {
        if bytes <= AT_ONCE_BYTES {
            return work();
        }
        let turns = self.turns.of(&owner());
        let _turn = turns
            .acquire()
            .await
            .expect("the semaphore is never closed");
        beside_other_tasks(work)
    }
}

/// Runs work on `bytes` of stored keys and values, without turns.
pub(crate) fn render<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes <= AT_ONCE_BYTES {
        work()
    } else {
        beside_other_tasks(work)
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
    async fn large_work_waits_for_the_turns_of_its_own_user() {
        let rendering = Rendering {
            turns: KeyedSemaphore::new(1),
            ..Rendering::default()
        };
        let turns = rendering.turns.of(b"tenant busy");
        let _turn = turns.acquire().await.unwrap();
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
        let turn = |user: &str| {
            let caller = Identity {
                user: user.to_owned(),
                ..Identity::default()
            };
            rendering.turn_to_read(&caller).now_or_never()
        };
        let turns: Vec<_> = (0..READERS_MAX)
            .flat_map(|_| [turn("busy"), turn("")])
            .collect();
        assert!(turns.iter().all(Option::is_some) && turn("busy").is_none());
        assert!(turn("other").is_some() && turn("").is_some());
        let busy = Identity {
            user: "busy".to_owned(),
            ..Identity::default()
        };
        assert!(
            rendering
                .turn_to_read_release(&busy, &Namespace::default())
                .now_or_never()
                .is_some()
        );
    }
}
