//! Watches a prefix for a client that's sent either one key's change or all of the keys.
//!
//! The watch doesn't store the keys. They're read and rendered once per revision for all the watches
//! on a prefix, so a thousand clients need little more memory than one. The caller is responsible
//! for checking that the client still has read permission.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use model::{EventKind, Identity, KeyRange, KeyValue, RangeRequest, Rejection, Revision};
use node::{Error, Selection, Unavailable};

use crate::cache::Key;
use crate::coordinator::Coordinator;
use crate::key_watch::resumable::{ResumableWatch, WatchUpdate};
use crate::{Keys, bytes_of};

/// A client's watch on the keys under a prefix.
pub struct PrefixWatch {
    coordinator: Coordinator,
    caller: Identity,
    prefix: Bytes,
    watch: ResumableWatch,
    /// Changes that we've received but haven't reported yet.
    coming: VecDeque<Selection>,
    received: Option<WatchUpdate>,
}

/// What happened under a watched prefix.
#[derive(Debug)]
pub enum PrefixEvent {
    /// This revision changed the keys. Includes the change if it only added or removed one key.
    Changed(Revision, Option<KeyChange>),
    /// There are no further changes up to and including this revision.
    Progress(Revision),
}

/// A key that appeared under the prefix or disappeared from it.
#[derive(Debug)]
pub enum KeyChange {
    /// The key was created.
    Added(KeyValue),
    /// The key was deleted. This is how it was before.
    Removed(KeyValue),
}

impl PrefixWatch {
    /// Starts watching for changes after `seen`, or after the current revision if that's `None`.
    /// Returns the watch and the revision that it starts after.
    ///
    /// # Errors
    ///
    /// Fails like [`Coordinator::watch_range_since`].
    pub async fn open(
        coordinator: &Coordinator,
        caller: &Identity,
        prefix: Bytes,
        seen: Option<Revision>,
    ) -> Result<(Self, Revision), Error> {
        let range = KeyRange::prefix(prefix.clone());
        // This read checks the client's permission and revision with a quorum.
        let request = RangeRequest::new(range.clone()).at(seen.unwrap_or(Revision::ZERO));
        let read = coordinator
            .handle
            .range(caller, request.with_limit(1))
            .await?;
        let seen = seen.unwrap_or(read.revision);
        let watch = Self {
            watch: ResumableWatch::after(coordinator, caller, range, seen).await,
            coordinator: coordinator.clone(),
            caller: caller.clone(),
            prefix,
            coming: VecDeque::new(),
            received: None,
        };
        Ok((watch, seen))
    }

    /// Returns the next event. If there isn't one yet, this returns `None`, and the caller should
    /// wait in [`Self::changed`].
    ///
    /// # Errors
    ///
    /// After [`Rejection::Compacted`], open a new watch. Report any other error to the client.
    pub async fn next_event(&mut self) -> Result<Option<PrefixEvent>, Error> {
        match self.received.take() {
            Some(WatchUpdate::Events(events)) => {
                self.coming.extend(events.selections().iter().cloned());
            }
            Some(WatchUpdate::Progress { revision, is_newer }) => {
                return Ok(is_newer.then_some(PrefixEvent::Progress(revision)));
            }
            Some(WatchUpdate::Compacted(_)) => return Err(Rejection::Compacted.into()),
            Some(WatchUpdate::Started) | None => {}
        }
        let Some(changes) = self.coming.pop_front() else {
            return Ok(None);
        };
        let change = self.only_change(&changes).await?;
        Ok(Some(PrefixEvent::Changed(changes.revision(), change)))
    }

    /// Waits until another event may be ready. This method is cancel safe.
    ///
    /// # Errors
    ///
    /// Returns [`Unavailable::Stopped`] if the member is stopping. The client has to resume on
    /// another member.
    pub async fn changed(&mut self) -> Result<(), Error> {
        if self.received.is_none() && self.coming.is_empty() {
            self.received = Some(self.watch.next_update().await.ok_or(Unavailable::Stopped)?);
        }
        Ok(())
    }

    /// Requests a [`PrefixEvent::Progress`], which is only delivered if the store has a newer
    /// revision.
    pub async fn request_progress(&self) {
        self.watch.request_progress().await;
    }

    /// Renders the keys at `revision`, unless another watch already has in the same `format`. `work`
    /// returns the result and its size in bytes, and must not depend on the client.
    ///
    /// # Errors
    ///
    /// Fails like [`Self::next_event`].
    pub async fn render<T: Send + Sync + 'static>(
        &self,
        revision: Revision,
        format: &'static str,
        work: impl FnOnce(&Keys) -> (T, usize),
    ) -> Result<Arc<T>, Error> {
        let (coordinator, caller) = (&self.coordinator, &self.caller);
        let make = || async {
            let _permit = coordinator.read_permits().permit_to_read(caller).await;
            let request = local_read(KeyRange::prefix(self.prefix.clone()), revision);
            let keys = coordinator.read_keys(caller, request).await?;
            let bytes = bytes_of(keys.iter());
            Ok(coordinator.render(caller, bytes, || work(&keys)).await)
        };
        let key = Key::State(self.prefix.clone(), revision, format);
        coordinator
            .shared
            .cache
            .get_or_make(caller.tenant(), key, make)
            .await
    }

    async fn only_change(&self, changes: &Selection) -> Result<Option<KeyChange>, Error> {
        let Some(event) = changes.iter().next().filter(|_| changes.len() == 1) else {
            return Ok(None);
        };
        let kv = &event.kv;
        Ok(match (event.kind, &event.previous) {
            (EventKind::Put, _) => {
                (kv.create_revision == kv.mod_revision).then(|| KeyChange::Added(kv.clone()))
            }
            (EventKind::Delete, Some(previous)) => Some(KeyChange::Removed(previous.clone())),
            // Events from the history don't include the previous version.
            (EventKind::Delete, None) => {
                let key = KeyRange::Single(kv.key.clone());
                let request = local_read(key, kv.mod_revision.previous());
                let mut read = self.coordinator.handle.range(&self.caller, request).await?;
                read.kvs.pop().map(KeyChange::Removed)
            }
        })
    }
}

/// Reads a revision that this member is known to have applied, so no quorum is needed.
fn local_read(range: KeyRange, revision: Revision) -> RangeRequest {
    RangeRequest {
        serializable: true,
        ..RangeRequest::new(range).at(revision)
    }
}
