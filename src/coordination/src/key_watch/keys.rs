//! Watches a range for a client that keeps its own copy of the keys.
//!
//! The client receives a snapshot in parts, followed by every revision that changes the keys. If
//! the changes it needs are compacted, it gets a new snapshot, so nothing is skipped. The caller is
//! responsible for checking that the client still has read permission.

use bytes::Bytes;
use model::{Identity, KeyRange, KeyValue, RangeRequest, RangeResponse, Revision};
use node::{Error, MemoryReservation, Unavailable, WatchEvents};

use crate::coordinator::Coordinator;
use crate::key_watch::resumable::{ResumableWatch, WatchUpdate};
use crate::read_at::bytes_of;

/// The maximum number of keys in a snapshot.
const SNAPSHOT_KEYS_MAX: usize = 50_000;

const PART_KEYS_MAX: i64 = 500;

/// Truncates a read to the keys that fit in one event, and sets `more` if it removed any.
type Cut = Box<dyn Fn(&mut RangeResponse) + Send + Sync>;

/// A client's watch on a range of keys. The watch doesn't store the keys itself.
pub struct KeyWatch {
    coordinator: Coordinator,
    caller: Identity,
    range: KeyRange,
    cut: Cut,
    /// The next part of the snapshot. We read one part ahead so that the first read happens in
    /// `open`, where a failure can still be returned as an HTTP status.
    part: Option<SnapshotPart>,
    /// The underlying watch, or `None` during a snapshot.
    watch: Option<ResumableWatch>,
    received: Option<WatchUpdate>,
}

/// An event in a client's key stream.
#[derive(Debug)]
pub enum KeyEvent {
    /// One part of a snapshot.
    Part(SnapshotPart),
    /// All the changes from one or more revisions.
    Changes(WatchEvents),
    /// There are no further changes up to and including this revision.
    Progress(Revision),
    /// The changes after this revision have been compacted. A snapshot comes next.
    Compacted(Revision),
}

/// One part of a snapshot. Its memory is charged to the client until it's dropped.
#[derive(Debug)]
pub struct SnapshotPart {
    /// The keys in this part, in byte order.
    pub kvs: Vec<KeyValue>,
    /// The snapshot's revision, which is the same for all of its parts.
    pub revision: Revision,
    /// The key where the next part starts, or `None` if this is the last part.
    pub next: Option<Bytes>,
    _memory: Option<MemoryReservation>,
}

/// The reason a snapshot couldn't be read.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The range contains too many keys, so the client has to watch a smaller one.
    #[error("the watch matches {keys} keys, but a snapshot is limited to {max}", max = SNAPSHOT_KEYS_MAX)]
    TooLarge {
        /// The number of keys in the range.
        keys: usize,
        /// The revision at which the keys were counted.
        revision: Revision,
    },
    /// The read failed with one of the errors from [`node::Handle::range`].
    #[error(transparent)]
    Read(#[from] Error),
}

impl KeyWatch {
    /// Starts watching `range` for changes after `seen`. If `seen` is `None`, the watch begins with
    /// a snapshot.
    ///
    /// Only the caller knows how large the values will be once they're encoded, so it provides
    /// `cut` to trim each part to fit in an event.
    ///
    /// # Errors
    ///
    /// Fails if the first part of the snapshot can't be read. Report the error to the client.
    pub async fn open(
        coordinator: &Coordinator,
        caller: &Identity,
        range: KeyRange,
        seen: Option<Revision>,
        cut: impl Fn(&mut RangeResponse) + Send + Sync + 'static,
    ) -> Result<Self, SnapshotError> {
        let mut keys = Self {
            coordinator: coordinator.clone(),
            caller: caller.clone(),
            range,
            cut: Box::new(cut),
            part: None,
            watch: None,
            received: None,
        };
        match seen {
            Some(seen) => keys.watch_after(seen).await,
            None => keys.begin_snapshot().await?,
        }
        Ok(keys)
    }

    /// Returns the next event. If there isn't one yet, this returns `None`, and the caller should
    /// wait in [`Self::changed`].
    ///
    /// # Errors
    ///
    /// Fails if part of a snapshot can't be read. The caller should close the stream.
    pub async fn next_event(&mut self) -> Result<Option<KeyEvent>, SnapshotError> {
        if let Some(part) = self.part.take() {
            match part.next.clone() {
                Some(start) => self.continue_snapshot(start, part.revision).await?,
                None => self.watch_after(part.revision).await,
            }
            return Ok(Some(KeyEvent::Part(part)));
        }
        Ok(match self.received.take() {
            Some(WatchUpdate::Events(events)) => Some(KeyEvent::Changes(events)),
            Some(WatchUpdate::Progress { revision, is_newer }) => {
                is_newer.then_some(KeyEvent::Progress(revision))
            }
            Some(WatchUpdate::Compacted(seen)) => {
                self.begin_snapshot().await?;
                Some(KeyEvent::Compacted(seen))
            }
            Some(WatchUpdate::Started) | None => None,
        })
    }

    /// Waits until another event may be ready. This method is cancel safe.
    ///
    /// # Errors
    ///
    /// Returns [`Unavailable::Stopped`] if the member is stopping. The client has to resume on
    /// another member.
    pub async fn changed(&mut self) -> Result<(), Error> {
        if let (Some(watch), None) = (&self.watch, &self.received) {
            self.received = Some(watch.next_update().await.ok_or(Unavailable::Stopped)?);
        }
        Ok(())
    }

    /// Requests a [`KeyEvent::Progress`], which is only delivered if the store has a newer
    /// revision.
    pub async fn request_progress(&self) {
        if let Some(watch) = &self.watch {
            watch.request_progress().await;
        }
    }

    async fn watch_after(&mut self, seen: Revision) {
        let range = self.range.clone();
        let watch = ResumableWatch::after(&self.coordinator, &self.caller, range, seen).await;
        self.watch = Some(watch);
    }

    async fn begin_snapshot(&mut self) -> Result<(), SnapshotError> {
        self.watch = None;
        let (part, keys) = self.read(RangeRequest::new(self.range.clone())).await?;
        if keys > SNAPSHOT_KEYS_MAX {
            let revision = part.revision;
            return Err(SnapshotError::TooLarge { keys, revision });
        }
        self.part = Some(part);
        Ok(())
    }

    async fn continue_snapshot(&mut self, start: Bytes, revision: Revision) -> Result<(), Error> {
        let from_here = KeyRange::from_wire(start, self.range.range_end());
        // A local read is enough, because a quorum confirmed this revision for the first part and
        // this member has applied it.
        let request = RangeRequest {
            serializable: true,
            ..RangeRequest::new(from_here).at(revision)
        };
        let (part, _) = self.read(request).await?;
        self.part = Some(SnapshotPart { revision, ..part });
        Ok(())
    }

    /// Reads the first keys in a range, and returns them along with the total number of keys.
    async fn read(&self, request: RangeRequest) -> Result<(SnapshotPart, usize), Error> {
        let coordinator = &self.coordinator;
        let request = request.with_limit(PART_KEYS_MAX);
        let mut read = coordinator
            .handle
            .first_of_range(&self.caller, request)
            .await?;
        let bytes = bytes_of(&read.kvs);
        (self.cut)(&mut read);
        let last = read.kvs.last().filter(|_| read.more);
        // The smallest key after `key` is `key` followed by a zero byte.
        let next = last.map(|kv| Bytes::from([kv.key.as_ref(), &[0]].concat()));
        let part = SnapshotPart {
            kvs: read.kvs,
            revision: read.revision,
            next,
            _memory: coordinator.count_kept(&self.caller, self.range.start(), bytes)?,
        };
        Ok((part, usize::try_from(read.count).unwrap_or(0)))
    }
}
