//! What the requests and streams of all configurations share at one member.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use configuration::release::Release;
use model::Revision;
use parking_lot::Mutex;

use crate::config::cache::Cache;
use crate::config::feed::Feeds;
use crate::config::held_release::ReleaseId;
use crate::config::shared::{Shared, SharedValues};

/// The shared state. Nothing in it checks rights: a request does so before it takes a value.
#[derive(Debug)]
pub(crate) struct ConfigState {
    pub(super) cache: Cache,
    pub(super) feeds: Feeds,
    /// The releases that streams and requests hold, by tenant, key and revision. The cache may have
    /// dropped them.
    pub(super) releases: SharedValues<(String, Bytes, Revision), Option<Arc<Release>>>,
    /// The last transitions of streams.
    pub(super) transitions: SharedValues<TransitionKey, Transition>,
    /// The rendered releases that streams hold, by tenant, variant and release. The cache may have
    /// dropped them.
    pub(super) texts: SharedValues<(String, Arc<str>, ReleaseId), Bytes>,
    /// The numbers of sets, by their prefixes, with the live release and that of the rollout.
    pub(super) counts: Mutex<BTreeMap<Bytes, ([ReleaseId; 2], SetCounts)>>,
}

impl ConfigState {
    pub(crate) fn new(cache_bytes_max: usize) -> Self {
        Self {
            cache: Cache::new(cache_bytes_max),
            feeds: Feeds::default(),
            releases: SharedValues::default(),
            transitions: SharedValues::default(),
            texts: SharedValues::default(),
            counts: Mutex::default(),
        }
    }
}

/// The result of moving a stream to its next configuration. Streams with the same key share it, so
/// only the first of them reads the store.
#[derive(Debug)]
pub(super) struct Transition {
    /// The release of the client, or [`ReleaseId::NONE`].
    pub(super) id: ReleaseId,
    /// Its text; `None` if there is no release, or if the client has it already.
    pub(super) text: Option<Shared<Bytes>>,
}

/// Everything on which a [`Transition`] depends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TransitionKey {
    pub(super) revision: Revision,
    pub(super) tenant: String,
    /// The set, and the options of the stream that shape its events.
    pub(super) variant: Arc<str>,
    /// The release that the client does not need again.
    pub(super) known: Option<ReleaseId>,
    pub(super) version: Option<u64>,
}

/// Numbers of a set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SetCounts {
    /// Flags of the live release.
    pub flags: usize,
    /// Number of keys whose secret the member's first key does not decrypt: in the live release,
    /// or in the release of the active rollout.
    pub old_key_secrets: usize,
}
