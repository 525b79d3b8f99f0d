//! Holds the state that all of a member's config requests and streams share.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use configuration::release::Release;
use model::Revision;
use parking_lot::Mutex;

use crate::config::feed::Feeds;
use crate::config::held_release::ReleaseId;
use crate::config::shared::{Shared, SharedValues};

/// A member's shared config state. Nothing here checks permissions, so a request must check them
/// itself before fetching a value.
#[derive(Debug, Default)]
pub(crate) struct ConfigState {
    pub(super) feeds: Feeds,
    /// The releases that streams and requests are holding, keyed by tenant, store key, and
    /// revision. They may already have been evicted from the cache.
    pub(super) releases: SharedValues<(String, Bytes, Revision), Option<Arc<Release>>>,
    /// The latest transitions that streams have made.
    pub(super) transitions: SharedValues<TransitionKey, Transition>,
    /// The rendered releases that streams are holding, keyed by tenant, variant, and release. They
    /// may already have been evicted from the cache.
    pub(super) texts: SharedValues<(String, Arc<str>, ReleaseId), Bytes>,
    /// Each set's counts, keyed by its prefix. They're stored with the IDs of the live release and
    /// the rollout's release, in that order.
    pub(super) counts: Mutex<BTreeMap<Bytes, ([ReleaseId; 2], SetCounts)>>,
}

/// The result of advancing a stream to the next configuration. Streams with the same key share the
/// result, so only the first one reads from the store.
#[derive(Debug)]
pub(super) struct Transition {
    /// The client's release, or [`ReleaseId::NONE`] if it has none.
    pub(super) id: ReleaseId,
    /// The rendered release, or `None` if there's no release or the client already has it.
    pub(super) text: Option<Shared<Bytes>>,
}

/// All the inputs that determine a [`Transition`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TransitionKey {
    pub(super) revision: Revision,
    pub(super) tenant: String,
    /// The set, plus the stream options that affect its events.
    pub(super) variant: Arc<str>,
    /// The release that the client already has.
    pub(super) known: Option<ReleaseId>,
    pub(super) version: Option<u64>,
}

/// Counts of the flags and secrets in a set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SetCounts {
    /// The number of flags in the live release.
    pub flags: usize,
    /// The number of secrets that the member's first encryption key can't decrypt. This covers both
    /// the live release and the one being rolled out, counting each item key once.
    pub old_key_secrets: usize,
}
