//! Watches the keys in a range for requests that are blocked on a condition.
//!
//! A watcher reads the keys at one revision and then applies the changes from the next revision on.
//! It works on any member and makes three guarantees:
//!
//! 1. The keys are always a snapshot of a single revision. No revision that touches them is skipped
//!    unless the history has been compacted, in which case the watcher rereads the keys and returns
//!    [`KeysUpdate::Reloaded`].
//! 2. A client that loses read permission is rejected immediately.
//! 3. The end of the stream is never mistaken for a change. If the member shuts down, a waiting
//!    request finishes with its condition unmet.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use admission::MemoryReservation;
use bytes::Bytes;
use consensus::block_in_place;
use model::{
    EffectivePermissions, Event, EventKind, Identity, KeyRange, KeyValue, PermissionKind,
    RangeRequest, Rejection, Revision,
};
use node::privileged::{KEYS_AT_ONCE, SHARED_BYTES_MIN, watched_memory};
use node::{Error, PermissionWatch, Selection, Unavailable, namespace_or_folder};
use tokio::time::{Instant, timeout};

use crate::coordinator::Coordinator;
use crate::key_watch::resumable::{ResumableWatch, WatchUpdate};
use crate::wait::client_wait::wait_for_clients;
use crate::wait::watched_keys::KEY_BYTES;

/// A watcher counts as large if it covers more than this many keys. We start each user's large
/// watchers one at a time.
pub(crate) const MANY_KEYS: i64 = 2000;

/// A snapshot of the keys in a range at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keys {
    by_name: BTreeMap<Bytes, KeyValue>,
    revision: Revision,
    /// The memory used by the keys, in bytes.
    bytes: usize,
}

/// Describes how an update affected the watched keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeysUpdate {
    /// One revision changed the keys.
    Changed,
    /// All the keys were reread because the intervening history had been compacted.
    Reloaded,
    /// The revision advanced, but the keys didn't change.
    Unchanged,
}

/// Keeps a snapshot of the keys in a range up to date as they change.
#[derive(Debug)]
pub struct RangeWatcher {
    coordinator: Coordinator,
    permission: PermissionWatch,
    range: KeyRange,
    keys: Keys,
    memory: MemoryReservation,
    /// Changes that we've received but haven't applied to `keys` yet.
    coming: VecDeque<Selection>,
    /// The underlying watch, or `None` if the keys have to be reread after a compaction.
    watch: Option<ResumableWatch>,
}

impl Keys {
    /// Returns the revision of this snapshot.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns an iterator over the keys in byte order.
    pub fn iter(&self) -> impl Iterator<Item = &KeyValue> {
        self.by_name.values()
    }

    /// Returns the number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Returns `true` if there are no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Returns the entry for `key`, if there is one.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<&KeyValue> {
        self.by_name.get(key)
    }

    /// Returns the key that was created first, which belongs to the leader or the lock holder.
    #[must_use]
    pub fn first_created(&self) -> Option<&KeyValue> {
        self.by_name
            .values()
            .min_by_key(|kv| (kv.create_revision, &kv.key))
    }

    fn follow(&mut self, event: &Event) {
        let before = match event.kind {
            EventKind::Put => {
                self.bytes += bytes_of(&event.kv);
                // The event may be a slice of a large message, so we copy the key and small values
                // to avoid keeping the whole message in memory. This matters most for the key,
                // because `insert` keeps the map's existing key when it replaces a value.
                let key = Bytes::copy_from_slice(&event.kv.key);
                let value = &event.kv.value;
                let value = if value.len() < SHARED_BYTES_MIN {
                    Bytes::copy_from_slice(value)
                } else {
                    value.clone()
                };
                self.by_name.insert(
                    key.clone(),
                    KeyValue {
                        key,
                        value,
                        ..event.kv
                    },
                )
            }
            EventKind::Delete => self.by_name.remove(&event.kv.key),
        };
        self.bytes -= before.as_ref().map_or(0, bytes_of);
    }
}

fn bytes_of(kv: &KeyValue) -> usize {
    KEY_BYTES + kv.key.len() + kv.value.len()
}

/// Estimates the memory used by a range's bounds. The range watcher and its underlying watch each
/// store a start and an end, hence the factor of four.
fn bytes_of_range(range: &KeyRange) -> usize {
    4 * range.start().len()
}

impl Coordinator {
    /// Performs a linearizable read of `range` and starts watching it from that revision.
    ///
    /// # Errors
    ///
    /// - A rejection, such as a missing permission, should be reported to the client.
    /// - [`Error::LimitReached`] means that the user must first close another stream or finish
    ///   another wait.
    /// - [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read.
    ///   Retry with backoff or on another member.
    pub async fn watch_range(
        &self,
        caller: &Identity,
        range: KeyRange,
    ) -> Result<RangeWatcher, Error> {
        self.watch_from(caller, range, None).await
    }

    /// Reads `range` at `revision` and starts watching it from there.
    ///
    /// # Errors
    ///
    /// - [`Rejection::Compacted`] means that the revision is too old, and
    ///   [`Rejection::FutureRevision`] that it's too new. Choose a different revision.
    /// - Other rejections and [`Error::LimitReached`] should be reported to the client.
    /// - [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read.
    ///   Retry with backoff or on another member.
    pub async fn watch_range_since(
        &self,
        caller: &Identity,
        range: KeyRange,
        revision: Revision,
    ) -> Result<RangeWatcher, Error> {
        self.watch_from(caller, range, Some(revision)).await
    }

    /// Resumes watching `range` after the revision `seen`. Returns the watcher, along with whether
    /// resuming succeeded. If `seen` is `None` or has been compacted, the watcher starts from the
    /// current keys instead.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::watch_range_since`], except that compaction isn't an
    /// error.
    pub async fn resume_keys(
        &self,
        caller: &Identity,
        range: KeyRange,
        seen: Option<Revision>,
    ) -> Result<(RangeWatcher, bool), Error> {
        if let Some(seen) = seen {
            match self.watch_range_since(caller, range.clone(), seen).await {
                Err(Error::Rejected(Rejection::Compacted)) => {}
                resumed => return Ok((resumed?, true)),
            }
        }
        Ok((self.watch_range(caller, range).await?, false))
    }

    /// Waits until `decide` returns a value for the keys in `range`. Returns `None` if `wait`
    /// elapses or the member stops first.
    ///
    /// `decide` is called at least once, and again after every change.
    ///
    /// # Errors
    ///
    /// - A rejection, such as a missing permission, should be reported to the client.
    /// - [`Error::LimitReached`] means that the user must first close another stream or finish
    ///   another wait.
    /// - [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read.
    ///   Retry with backoff or on another member.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn wait_until<T>(
        &self,
        caller: &Identity,
        range: KeyRange,
        wait: Duration,
        decide: impl FnMut(&Keys) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let watcher = self.watch_range(caller, range).await?;
        watcher.wait_until(wait, decide).await
    }

    /// Returns the keys in `range`, using a linearizable read.
    ///
    /// # Errors
    ///
    /// - A rejection, such as a missing permission, should be reported to the client.
    /// - [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read.
    ///   Retry with backoff or on another member.
    pub async fn keys(&self, caller: &Identity, range: KeyRange) -> Result<Keys, Error> {
        self.read_keys(caller, RangeRequest::new(range)).await
    }

    pub(crate) async fn read_keys(
        &self,
        caller: &Identity,
        read: RangeRequest,
    ) -> Result<Keys, Error> {
        let pinned = Some(read.revision).filter(|revision| *revision > Revision::ZERO);
        let read = self.handle.range(caller, read).await?;
        let bytes = read.kvs.iter().map(bytes_of).sum();
        let is_long = read.kvs.len() > KEYS_AT_ONCE;
        let collect = || {
            read.kvs
                .into_iter()
                .map(|kv| (kv.key.clone(), kv))
                .collect()
        };
        let by_name = if is_long {
            block_in_place(collect)
        } else {
            collect()
        };
        Ok(Keys {
            by_name,
            revision: pinned.unwrap_or(read.revision),
            bytes,
        })
    }

    async fn watch_from(
        &self,
        caller: &Identity,
        range: KeyRange,
        since: Option<Revision>,
    ) -> Result<RangeWatcher, Error> {
        let watched = &self.shared.watched_keys;
        let _permit = if self.reader().size_within(&range).keys > MANY_KEYS {
            let permit = timeout(
                self.handle.config().request_timeout(),
                watched.acquire_permit(caller.tenant()),
            )
            .await;
            Some(permit.map_err(|_elapsed| Unavailable::TooManyRequests)?)
        } else {
            None
        };
        let mut memory = watched_memory(
            self.handle.memory(),
            caller.tenant(),
            namespace_or_folder(range.start()),
        );
        // If the user is over the limit, reject the request before doing an expensive read.
        memory.grow(bytes_of_range(&range))?;
        let keys = self
            .read_keys(
                caller,
                RangeRequest::new(range.clone()).at(since.unwrap_or(Revision::ZERO)),
            )
            .await?;
        memory.grow(keys.bytes)?;
        let watch = ResumableWatch::after(self, caller, range.clone(), keys.revision).await;
        let coordinator = self.clone();
        let permission = self.handle.auth().watch_permission(caller);
        Ok(RangeWatcher {
            coordinator,
            permission,
            range,
            keys,
            memory,
            coming: VecDeque::new(),
            watch: Some(watch),
        })
    }
}

impl RangeWatcher {
    /// Returns the keys as of the last update.
    #[must_use]
    pub const fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Watches the keys until `decide` returns a value. Returns `None` in the same cases as
    /// [`Coordinator::wait_until`].
    pub(crate) async fn wait_until<T>(
        mut self,
        wait: Duration,
        mut decide: impl FnMut(&Keys) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let deadline = Instant::now() + wait;
        loop {
            if let Some(decided) = decide(&self.keys) {
                return Ok(Some(decided));
            }
            match wait_for_clients(deadline, self.next_update()).await {
                Ok(Ok(_)) => {}
                Ok(Err(Error::Unavailable(Unavailable::Stopped))) | Err(_) => return Ok(None),
                Ok(Err(error)) => return Err(error),
            }
        }
    }

    /// Waits for the next update and applies it to the keys.
    ///
    /// # Errors
    ///
    /// - [`Rejection::PermissionDenied`] means that the client has lost read permission, and
    ///   [`Error::LimitReached`] that the user is watching too much data. In either case, terminate
    ///   the request.
    /// - [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read.
    ///   Retry with backoff or on another member.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn next_update(&mut self) -> Result<KeysUpdate, Error> {
        let may_read =
            |permissions: &EffectivePermissions| permissions.may(PermissionKind::Read, &self.range);
        loop {
            self.permission.check(may_read)?;
            if let Some(change) = self.coming.pop_front() {
                let before = self.keys.bytes;
                change.iter().for_each(|event| self.keys.follow(event));
                self.keys.revision = change.revision();
                return account(&mut self.memory, before, self.keys.bytes)
                    .map(|()| KeysUpdate::Changed);
            }
            let Some(watch) = &self.watch else {
                let caller = self.permission.identity();
                let read = RangeRequest::new(self.range.clone());
                let keys = self.coordinator.read_keys(caller, read).await?;
                let range = self.range.clone();
                let watch = ResumableWatch::after(&self.coordinator, caller, range, keys.revision);
                self.watch = Some(watch.await);
                let before = std::mem::replace(&mut self.keys, keys).bytes;
                return account(&mut self.memory, before, self.keys.bytes)
                    .map(|()| KeysUpdate::Reloaded);
            };
            let update = self
                .permission
                .during(may_read, watch.next_update())
                .await?;
            match update.ok_or(Unavailable::Stopped)? {
                WatchUpdate::Events(events) => {
                    self.coming.extend(events.selections().iter().cloned());
                }
                WatchUpdate::Progress { revision, is_newer } if is_newer => {
                    self.keys.revision = revision;
                    return Ok(KeysUpdate::Unchanged);
                }
                WatchUpdate::Started | WatchUpdate::Progress { .. } => {}
                WatchUpdate::Compacted(_) => self.watch = None,
            }
        }
    }

    /// Requests a progress notification, which arrives as [`KeysUpdate::Unchanged`].
    pub async fn request_progress(&self) {
        if let Some(watch) = &self.watch {
            watch.request_progress().await;
        }
    }
}

/// Resizes the reservation from `before` to `now` bytes.
fn account(memory: &mut MemoryReservation, before: usize, now: usize) -> Result<(), Error> {
    if now <= before {
        memory.shrink(before - now);
        return Ok(());
    }
    Ok(memory.grow(now - before)?)
}

#[cfg(test)]
mod tests;
