//! Checksums of the store, for etcd's tools.

use model::{Identity, Revision};
use tokio::time::Instant;

use crate::error::Error;
use crate::sub_handles::Maintenance;

impl Maintenance<'_> {
    /// A checksum of all keys with their history as of `revision` (zero: now), equal on all members
    /// that agree on it: (checksum, revision hashed, compact revision).
    ///
    /// # Errors
    ///
    /// [`model::Rejection::Compacted`] or [`model::Rejection::FutureRevision`]: the revision is too
    /// old or too new; choose another. [`Error::Unavailable`] or [`Error::Fault`]: this member
    /// cannot serve the read; retry with backoff, or at another member.
    pub async fn hash_kv(self, revision: Revision) -> Result<state::HashKv, Error> {
        let begun = Instant::now();
        let hash = self
            .handle
            .read_blocking(&Identity::cluster(), move |reader| reader.hash_kv(revision))
            .await?;
        self.handle
            .context()
            .metrics
            .hashes
            .observe(begun.elapsed());
        Ok(hash)
    }

    /// A checksum of the whole state, leases included: comparable between members that have applied
    /// the same entries and are applying none.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] or [`Error::Fault`]: this member cannot serve the read; retry with
    /// backoff, or at another member.
    pub async fn hash(self) -> Result<u32, Error> {
        let begun = Instant::now();
        let hash = self
            .handle
            .read_blocking(&Identity::cluster(), |reader| Ok(reader.hash()?))
            .await?;
        self.handle
            .context()
            .metrics
            .whole_hashes
            .observe(begun.elapsed());
        Ok(hash)
    }
}
