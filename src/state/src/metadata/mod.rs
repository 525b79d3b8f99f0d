//! Manages metadata: small, replicated cluster settings and records that aren't client keys, such
//! as users, roles, and alarms.
//!
//! Each entry is a name and a value. Only the machine writes entries, and only while it's executing
//! a command. Entries are flushed together with the head, so the stored metadata always reflects
//! exactly the log up to the head. Metadata is included in exports, imports, and
//! [`Reader::hash`](crate::Reader::hash).
//!
//! Metadata has no revisions, history, or watchers, and it's always kept in memory. Use it for
//! small amounts of data that rarely change.
//!
//! # Adding a kind of metadata
//!
//! 1. Choose a name prefix, such as `auth/` or `alarm/`, and an encoding for the values.
//! 2. Execute its commands in the machine. There's no rollback, so any rejection must come *before*
//!    the first call to [`MetadataTable::set`].
//! 3. Read entries through `MetadataTable::metadata` in the machine, and through
//!    [`Reader::metadata`](crate::Reader::metadata) elsewhere. Readers see a group's metadata
//!    together with its revision, or slightly earlier.
//! 4. Cache a decoded copy of any entries that are read frequently.

pub(crate) mod alarm;
pub(crate) mod auth;
pub(crate) mod auth_change;
pub(crate) mod auth_record;
pub(crate) mod cluster_record;
pub(crate) mod downgrade;
pub(crate) mod lease;
pub(crate) mod quota_accounts;
pub(crate) mod revision_gaps;
mod service_tokens;
pub(crate) mod superseded;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::{Fault, format};

/// The maximum length of a metadata entry's name in bytes. The storage engine limits keys to 65,535
/// bytes.
pub const METADATA_NAME_BYTES_MAX: usize = 40_000;

/// The memory used per record for map nodes and allocator overhead, excluding its name and value.
const RECORD_BYTES: usize = 128;

/// A point-in-time snapshot of all the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    by_name: BTreeMap<Bytes, Bytes>,
}

impl Metadata {
    /// Returns the value of the entry with this name, if there is one.
    #[must_use]
    pub fn get(&self, name: &[u8]) -> Option<&Bytes> {
        self.by_name.get(name)
    }

    /// Returns the entries whose names start with `prefix`, sorted by name.
    pub fn under<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = (&'a Bytes, &'a Bytes)> {
        let from = (Bound::Included(prefix), Bound::Unbounded);
        self.by_name
            .range::<[u8], _>(from)
            .take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// Adds a copy of a stored record.
    pub(crate) fn load(&mut self, key: &[u8], record: &[u8]) -> Result<(), Fault> {
        let name = format::decode_metadata_key(key)?;
        self.by_name.insert(name, Bytes::copy_from_slice(record));
        Ok(())
    }
}

/// The machine's own copy of the metadata, along with the changes that haven't been flushed yet.
#[derive(Debug, Default)]
pub(crate) struct MetadataTable {
    metadata: Arc<Metadata>,
    unflushed: BTreeMap<Bytes, Option<Bytes>>,
    unflushed_bytes: usize,
}

impl MetadataTable {
    pub(crate) fn new(metadata: Metadata) -> Self {
        Self {
            metadata: Arc::new(metadata),
            ..Self::default()
        }
    }

    pub(crate) const fn metadata(&self) -> &Arc<Metadata> {
        &self.metadata
    }

    /// Sets an entry. The caller must already have rejected names longer than
    /// [`METADATA_NAME_BYTES_MAX`].
    pub(crate) fn set(&mut self, name: Bytes, value: Bytes) {
        assert!(
            name.len() <= METADATA_NAME_BYTES_MAX,
            "a record's name is checked before it is set"
        );
        self.mark_unflushed(&name, Some(value.clone()));
        Arc::make_mut(&mut self.metadata)
            .by_name
            .insert(name, value);
    }

    pub(crate) fn remove(&mut self, name: &[u8]) {
        if self.metadata.get(name).is_some() {
            self.mark_unflushed(name, None);
            Arc::make_mut(&mut self.metadata).by_name.remove(name);
        }
    }

    /// Takes the records that have changed since the last call, by stored key.
    pub(crate) fn take_unflushed(&mut self) -> BTreeMap<Bytes, Option<Bytes>> {
        self.unflushed_bytes = 0;
        std::mem::take(&mut self.unflushed)
    }

    /// Returns the memory used by the records that haven't been flushed yet.
    pub(crate) const fn unflushed_bytes(&self) -> usize {
        self.unflushed_bytes
    }

    fn mark_unflushed(&mut self, name: &[u8], record: Option<Bytes>) {
        self.unflushed_bytes += RECORD_BYTES + name.len() + record.as_ref().map_or(0, Bytes::len);
        self.unflushed.insert(format::metadata_key(name), record);
    }
}
