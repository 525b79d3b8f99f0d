//! What the requests and streams of all configurations share at one member.

use std::sync::Arc;

use bytes::Bytes;
use configuration::release::Release;
use model::Revision;

use crate::config::cache::Cache;
use crate::config::feed::Feeds;
use crate::config::releases::layered::{Effective, ReleaseId};
use crate::config::shared::SharedValues;
use crate::events::framing::Frame;

/// The shared state. Nothing in it checks rights: a request does so before it takes a value.
#[derive(Debug, Default)]
pub(crate) struct ConfigState {
    pub(crate) cache: Cache,
    pub(crate) feeds: Feeds,
    /// The releases that streams and requests hold, by tenant, key and revision. The cache may have
    /// dropped them.
    pub(crate) releases: SharedValues<(String, Bytes, Revision), Option<Arc<Release>>>,
    /// The transitions that streams prepare or send now.
    pub(crate) transitions: SharedValues<TransitionKey, Transition>,
}

/// The way of a stream to its next configuration.
#[derive(Debug)]
pub(crate) struct Transition {
    /// The frames of the event; none if the client keeps its configuration.
    pub(crate) frames: Arc<Vec<Frame>>,
    /// The configuration of the client after them.
    pub(crate) after: Arc<Effective>,
}

/// Everything on which a [`Transition`] depends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TransitionKey {
    pub(crate) revision: Revision,
    pub(crate) coalesced: bool,
    pub(crate) tenant: String,
    /// The options of the stream that shape its events.
    pub(crate) variant: Arc<str>,
    pub(crate) before: Vec<ReleaseId>,
    pub(crate) versions: Vec<Option<u64>>,
}
