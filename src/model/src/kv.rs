//! Keys with their values, and the events that changed them.

use bytes::Bytes;

use crate::{LeaseId, Revision};

/// One version of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyValue {
    /// The key; never empty.
    pub key: Bytes,
    /// The value; may be empty.
    pub value: Bytes,
    /// Revision of the put that created the current generation. Of a lock's key it is the fencing
    /// token.
    pub create_revision: Revision,
    /// Revision of the last put.
    pub mod_revision: Revision,
    /// Puts in this generation: 1 when created.
    pub version: i64,
    /// Lease of the last put, or [`LeaseId::NONE`].
    pub lease: LeaseId,
}

/// Kind of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// A key was written.
    Put,
    /// A key was deleted, directly or with its lease.
    Delete,
}

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Its kind.
    pub kind: EventKind,
    /// The new version. Of a delete only `key` and `mod_revision` are set.
    pub kv: KeyValue,
    /// The previous version. A live batch always has it; history never does (look it up at
    /// `mod_revision - 1`). None for a put that created the key.
    pub previous: Option<KeyValue>,
}

impl Event {
    /// Whether the key has a lease, or had one before.
    #[must_use]
    pub fn concerns_lease(&self) -> bool {
        let previous = self.previous.as_ref();
        self.kv.lease.is_some() || previous.is_some_and(|previous| previous.lease.is_some())
    }

    /// Whether the event created a key. Then there is no previous version.
    #[must_use]
    pub fn is_create(&self) -> bool {
        self.kind == EventKind::Put && self.kv.create_revision == self.kv.mod_revision
    }
}
