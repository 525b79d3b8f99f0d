//! Validation of a state in chunks without storing it.

use model::{LogId, Revision};

use crate::snapshot::chunk::Decoder;
use crate::snapshot::resident::ResidentLoader;
use crate::{Fault, format};

/// A validation in progress. It holds one record and the leases in memory.
#[derive(Debug, Default)]
pub struct SnapshotCheck {
    decoder: Decoder,
    loader: ResidentLoader,
    keys: u64,
}

/// Information about a valid snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotSummary {
    /// The last entry whose effects are included.
    pub applied: Option<LogId>,
    /// The newest revision.
    pub revision: Revision,
    /// The oldest readable revision; zero if history was never compacted.
    pub compact_revision: Revision,
    /// Number of live keys at the newest revision.
    pub keys: u64,
}

impl SnapshotCheck {
    /// Checks the next chunk.
    ///
    /// # Errors
    ///
    /// The chunk is malformed, damaged, from another program, or of an unsupported cluster version.
    /// Do not use the snapshot.
    pub fn read(&mut self, chunk: &[u8]) -> Result<(), Fault> {
        self.decoder.feed(chunk)?;
        while let Some((key, value)) = self.decoder.next()? {
            self.keys += u64::from(format::is_current(&key));
            self.loader.take(&key, &value)?;
        }
        Ok(())
    }

    /// Completes the validation after the last chunk.
    ///
    /// # Errors
    ///
    /// [`Fault::MalformedChunk`] when chunks are missing; [`Fault::Damaged`].
    pub fn finish(self) -> Result<SnapshotSummary, Fault> {
        self.decoder.finish()?;
        let head = self.loader.finish()?.head;
        let format::Head {
            cluster_version: _,
            applied,
            revision,
            compact_revision,
            live_bytes: _,
        } = head;
        Ok(SnapshotSummary {
            applied,
            revision,
            compact_revision,
            keys: self.keys,
        })
    }
}
