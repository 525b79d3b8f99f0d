//! Validates the chunks of a state without storing them.

use model::{LeaseId, LogId, Revision};

use crate::snapshot::chunk::Decoder;
use crate::snapshot::resident::{Resident, ResidentLoader};
use crate::{Auth, Fault, RevisionGaps};

/// Validates a snapshot, keeping only the leases and one record at a time in memory.
#[derive(Debug, Default)]
pub struct SnapshotCheck {
    decoder: Decoder,
    loader: ResidentLoader,
}

/// A summary of a valid snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotSummary {
    /// The last log entry reflected in the snapshot.
    pub applied: Option<LogId>,
    /// The latest revision.
    pub revision: Revision,
    /// The oldest readable revision, or zero if the store was never compacted.
    pub compact_revision: Revision,
    /// The revisions that the cluster skipped.
    pub gaps: RevisionGaps,
    /// The number of live keys at `revision`.
    pub keys: u64,
    /// The ID of each lease and its TTL in seconds.
    pub leases: Vec<(LeaseId, i64)>,
    /// The users, roles, and service tokens.
    pub auth: Auth,
    /// The number of namespaces that have a quota.
    pub quotas: usize,
}

impl SnapshotCheck {
    /// Checks the next chunk.
    ///
    /// # Errors
    ///
    /// Fails if the chunk is malformed or corrupt, was written by other software, or has an
    /// unsupported cluster version. The snapshot must not be used.
    pub fn read(&mut self, chunk: &[u8]) -> Result<(), Fault> {
        self.decoder.feed(chunk)?;
        while let Some((key, value)) = self.decoder.next()? {
            self.loader.take(&key, &value)?;
        }
        Ok(())
    }

    /// Completes the check after the last chunk, and returns a summary of the snapshot.
    ///
    /// # Errors
    ///
    /// Returns [`Fault::MalformedChunk`] if chunks are missing, or [`Fault::Corrupt`] if the
    /// snapshot is corrupt.
    pub fn finish(self) -> Result<SnapshotSummary, Fault> {
        self.decoder.finish()?;
        let keys = self.loader.verify_keys()?;
        SnapshotSummary::new(&self.loader.finish()?, keys)
    }
}

impl SnapshotSummary {
    pub(super) fn new(resident: &Resident, keys: u64) -> Result<Self, Fault> {
        let head = resident.head;
        // Cleanup may have progressed beyond the flush that wrote the head.
        let cleaned = resident.cursor.floor.min(head.revision);
        let leases = resident.leases.all().into_iter();
        Ok(Self {
            applied: head.applied,
            revision: head.revision,
            compact_revision: head.compact_revision.max(cleaned),
            gaps: RevisionGaps::read(&resident.metadata),
            keys,
            leases: leases.map(|(id, ttl, _remaining)| (id, ttl)).collect(),
            auth: Auth::load(&resident.metadata)?,
            quotas: resident.quota_accounts.all().count(),
        })
    }
}
