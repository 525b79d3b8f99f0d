//! The policy of the default compaction. It bounds the history by its bytes, by the free disk space
//! and by its number of versions.
//!
//! It only chooses a revision. The caller passes the time, and proposes the compaction.

use std::collections::VecDeque;
use std::time::Duration;

use model::Revision;

use crate::Reader;

/// Size of the history in bytes that is not worth a compaction, even on a full disk.
const SMALL_HISTORY_BYTES: u64 = 16 << 20;

/// Limits of the history. A compaction keeps the newer half.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryBounds {
    /// Maximum [size](Reader::history_bytes) in bytes.
    pub bytes_max: u64,
    /// Maximum number of versions. Merges, backups and reads of old revisions pay for each one.
    pub versions_max: u64,
    /// Time for which revisions stay readable in spite of `versions_max`.
    pub retention_min: Duration,
}

impl HistoryBounds {
    /// The default limits for a quota of this many bytes.
    #[must_use]
    pub const fn from_quota(quota_bytes: u64) -> Self {
        Self {
            bytes_max: quota_bytes,
            versions_max: 1_000_000,
            retention_min: Duration::from_secs(600),
        }
    }
}

/// Decides when a compaction is due.
#[derive(Debug)]
pub struct DefaultCompaction {
    bounds: HistoryBounds,
    /// The time and the revision of each check within the retention, oldest first.
    samples: VecDeque<(Duration, Revision)>,
    /// The newest revision that is known to be older than the retention.
    expired: Revision,
}

impl DefaultCompaction {
    /// Interval at which to call [`Self::check`].
    pub const INTERVAL: Duration = Duration::from_millis(500);

    /// A policy that takes all existing revisions for new.
    #[must_use]
    pub const fn new(bounds: HistoryBounds) -> Self {
        Self {
            bounds,
            samples: VecDeque::new(),
            expired: Revision::ZERO,
        }
    }

    /// Returns the revision to compact to, if a compaction is due. `now` is the time since any
    /// fixed moment. `spare_bytes` is the disk space that the store may still take.
    pub fn check(&mut self, reader: &Reader, now: Duration, spare_bytes: u64) -> Option<Revision> {
        self.samples.push_back((now, reader.revision()));
        while let Some(&(time, revision)) = self.samples.front()
            && time + self.bounds.retention_min <= now
        {
            self.expired = revision;
            self.samples.pop_front();
        }
        self.by_bytes(reader, spare_bytes)
            .max(self.by_versions(reader))
    }

    fn by_bytes(&self, reader: &Reader, spare_bytes: u64) -> Option<Revision> {
        // A merge copies the history, and small versions take twice their size in a table.
        let fitting = (spare_bytes / 2).max(SMALL_HISTORY_BYTES);
        let limit = self.bounds.bytes_max.min(fitting);
        if reader.history_bytes() <= limit {
            return None;
        }
        reader.revision_keeping(limit / 2)
    }

    /// Waits until half of the versions have expired. Smaller compactions would rewrite the history
    /// more often.
    fn by_versions(&self, reader: &Reader) -> Option<Revision> {
        let versions = reader.history_versions();
        if versions <= self.bounds.versions_max {
            return None;
        }
        reader
            .revision_keeping_versions(versions / 2)
            .filter(|revision| *revision <= self.expired)
    }
}
