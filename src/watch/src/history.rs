//! The interface to the store's history, where the hub reads changes that are no longer in memory.

use model::{Change, KeyValue, Revision};
use thiserror::Error;

/// Provides access to the store's past changes.
///
/// Methods may block on disk unless they say otherwise, and the hub calls the blocking ones on a
/// separate thread. A batch must be in the history before it's published to the hub.
pub trait History: Send + Sync + 'static {
    /// Returns the current revision. This must not block.
    fn revision(&self) -> Revision;

    /// Returns the oldest readable revision, or zero if the history has never been compacted. This
    /// must not block.
    fn compact_revision(&self) -> Revision;

    /// If the store jumped over `revision`, returns the revision that it jumped to. This must not
    /// block.
    fn floor_after(&self, revision: Revision) -> Option<Revision>;

    /// Returns complete changes in ascending order and without gaps, starting at `from`.
    ///
    /// The result contains as many changes as will fit in `bytes_max` bytes of keys and values,
    /// with a minimum of one. It's only empty if `from` is in the future.
    ///
    /// # Errors
    ///
    /// Returns [`HistoryError::Compacted`] if `from` is below the compact revision, or
    /// [`HistoryError::Fault`] if the store is broken.
    fn changes(&self, from: Revision, bytes_max: usize) -> Result<Vec<Change>, HistoryError>;

    /// Returns the version of `key` at `revision`, or `None` if the key didn't exist then.
    ///
    /// # Errors
    ///
    /// Returns [`HistoryError::Compacted`] if `revision` is below the compact revision, or
    /// [`HistoryError::Fault`] if the store is broken.
    fn value_at(&self, key: &[u8], revision: Revision) -> Result<Option<KeyValue>, HistoryError>;
}

/// An error from reading the history.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum HistoryError {
    /// The requested revision has been compacted. Contains the oldest readable revision.
    #[error("revisions before {0} have been compacted")]
    Compacted(Revision),
    /// The store is broken. The hub closes the streams that need the unreadable data. If every
    /// stream needs it, the hub exits.
    #[error("failed to read history: {0}")]
    Fault(String),
}
