//! Cache of the numbers of configuration sets, each with the state of the set that was counted.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::Revision;
use parking_lot::Mutex;

/// Maximum number of sets in the cache.
pub(crate) const SETS_MAX: usize = 10_000;

/// The numbers of sets, by the key prefix of the set.
#[derive(Debug, Default)]
pub(crate) struct CountsCache(pub(crate) Mutex<BTreeMap<Bytes, (CountedState, SetCounts)>>);

/// The state of a set that was counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CountedState {
    /// Revision of the last write or deletion of an item in the draft.
    pub(crate) changed: Revision,
    /// Number of items in the draft. Other clients can delete an item without raising `changed`.
    pub(crate) items: usize,
    pub(crate) live: Option<u64>,
}

/// Numbers of a set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SetCounts {
    /// Flags of the live release.
    pub(crate) flags: usize,
    /// Number of items that a release of the draft would change. `None`: the draft cannot be
    /// published.
    pub(crate) draft_changes: Option<usize>,
}
