//! Deletion of compacted data from the store: superseded versions, and events below the compact
//! revision.
//!
//! The log of events leads to the versions: each event names its key, and its revision is the
//! successor of the version that it superseded. So a cleanup reads the log and never scans the
//! keys. It works in chunks. The cursor is written together with the deletions of its chunk, on the
//! same partition; the events before it are deleted only afterwards.

use std::sync::{Arc, Weak};

use bytes::Bytes;

use crate::flush::SPARE_BYTES;
use crate::format::{self, Cursor, Position};
use crate::layers::Shared;
use crate::{Fault, stored};

/// Number of events in a chunk: some megabytes of memory and 0.1 s, without many small tables. The
/// events of the last revision stay in one chunk.
const CHUNK_EVENTS: usize = 50_000;

/// Number of bytes of a key and its value that count as another event. The cleanup reads each
/// value, and flushes wait for it.
const BYTES_OF_AN_EVENT: usize = 1024;

/// A cleanup, to be run on a blocking thread. It can be run repeatedly. It does not keep a replaced
/// store alive.
#[derive(Clone)]
pub struct CleanupJob {
    shared: Weak<Shared>,
    chunk_events: usize,
}

impl CleanupJob {
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::downgrade(shared),
            chunk_events: CHUNK_EVENTS,
        }
    }

    /// The same job, with chunks that a test can fill.
    #[cfg(test)]
    pub(crate) fn in_chunks_of(self, chunk_events: usize) -> Self {
        Self {
            chunk_events,
            ..self
        }
    }

    /// Whether the disk has free space for the next chunk, which writes before it frees space.
    /// Without free space it may fail, and it can wait.
    #[must_use]
    pub fn has_capacity(&self) -> bool {
        self.shared
            .upgrade()
            .is_none_or(|shared| shared.storage.has_capacity(SPARE_BYTES))
    }

    /// Cleans up one chunk and returns whether there is more. Waits for a running flush. The caller
    /// sets the pace.
    ///
    /// # Errors
    ///
    /// [`Fault::Unread`]: the events cannot be read, and nothing was written; retry later. Any
    /// other: end the process; the next start continues from the cursor.
    pub fn run(&self) -> Result<bool, Fault> {
        let Some(shared) = self.shared.upgrade() else {
            return Ok(false);
        };
        let mut cursor = shared.cursor.lock();
        let floor = shared.compact_revision();
        let end = shared.cleanup_end(floor);
        if cursor.next.revision >= end {
            return Ok(false);
        }
        let mut next = Cursor {
            next: Position {
                revision: end,
                sub: 0,
            },
            floor,
        };
        let mut versions: Vec<Bytes> = Vec::new();
        let view = shared.storage.view();
        let mut events = 0;
        for event in stored::events(&*view, cursor.next, end) {
            let (position, event) = event.map_err(|fault| match fault {
                Fault::Storage(_) => Fault::Unread,
                other => other,
            })?;
            if events >= self.chunk_events && position.revision < end {
                next.next = position;
                break;
            }
            events += 1 + (event.kv.key.len() + event.kv.value.len()) / BYTES_OF_AN_EVENT;
            if !event.is_create() {
                versions.push(format::history_key(&event.kv.key, position.revision));
            }
        }
        drop(view);
        versions.sort_unstable();
        // A revision from etcd can change a key several times.
        versions.dedup();
        let count = versions.len();
        let removed = versions.into_iter().map(|key| (key, None));
        shared.storage.ingest(
            &mut std::iter::once((format::CURSOR_KEY, Some(next.encode()))).chain(removed),
        )?;
        shared
            .storage
            .discard(format::LOG_START, &format::log_key(next.next))?;
        *cursor = next;
        shared.record_cleaned(next, count);
        Ok(next.next.revision < end)
    }
}

impl std::fmt::Debug for CleanupJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let cleaned = self
            .shared
            .upgrade()
            .map(|shared| shared.cleaned_revision());
        f.debug_struct("CleanupJob")
            .field("cleaned", &cleaned)
            .finish_non_exhaustive()
    }
}
