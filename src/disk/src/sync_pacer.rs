//! Decides how often to sync a large file while it's being written.
//!
//! Everything else that uses the disk has to queue behind a sync, so we keep each one small. With
//! three members on one disk, going from 2 MiB steps to 384 KiB cut the p99 latency of 4 KiB
//! puts by about 40%. On a disk where even a small sync is slow, though, small steps wouldn't
//! shorten anyone's wait and would only limit throughput.

use std::io;
use std::time::{Duration, Instant};

/// How many bytes are written between syncs.
const STEP_BYTES: usize = 384 << 10;

/// How many bytes are written between syncs on a slow disk.
const SLOW_STEP_BYTES: usize = 2 << 20;

/// A disk counts as slow if no sync has finished within this time. We go by the fastest sync so
/// that a disk that's merely busy doesn't count.
const SLOW_SYNC: Duration = Duration::from_millis(10);

/// Counts the bytes written to a file and syncs it at regular steps.
#[derive(Debug, Default)]
pub struct SyncPacer {
    unsynced_bytes: usize,
    fastest_sync: Option<Duration>,
}

impl SyncPacer {
    /// Records that `bytes` have been written, and calls `sync` once enough have accumulated.
    ///
    /// # Errors
    ///
    /// Returns the error from `sync`. Data may have been lost, so the caller must fail the write.
    pub fn wrote(&mut self, bytes: usize, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.unsynced_bytes += bytes;
        if self.unsynced_bytes < self.step_bytes() {
            return Ok(());
        }
        let started = Instant::now();
        sync()?;
        self.record_sync(started.elapsed());
        Ok(())
    }

    fn record_sync(&mut self, took: Duration) {
        self.unsynced_bytes = 0;
        self.fastest_sync = Some(self.fastest_sync.map_or(took, |fastest| fastest.min(took)));
    }

    fn step_bytes(&self) -> usize {
        if self.fastest_sync.is_some_and(|fastest| fastest > SLOW_SYNC) {
            SLOW_STEP_BYTES
        } else {
            STEP_BYTES
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syncs_once_per_step() {
        let mut pacer = SyncPacer::default();
        pacer.record_sync(Duration::ZERO);
        let mut syncs = 0;
        for _ in 0..14 {
            let sync = || {
                syncs += 1;
                Ok(())
            };
            pacer.wrote(STEP_BYTES / 4, sync).unwrap();
        }
        assert_eq!(syncs, 3);
    }

    #[test]
    fn steps_are_only_large_while_every_sync_has_been_slow() {
        let mut pacer = SyncPacer::default();
        assert_eq!(pacer.step_bytes(), STEP_BYTES);
        pacer.record_sync(2 * SLOW_SYNC);
        assert_eq!(pacer.step_bytes(), SLOW_STEP_BYTES);
        pacer.record_sync(SLOW_SYNC / 2);
        pacer.record_sync(2 * SLOW_SYNC);
        assert_eq!(pacer.step_bytes(), STEP_BYTES);
    }
}
