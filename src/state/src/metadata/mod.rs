//! Metadata: small replicated settings and records of the cluster that are not client keys, such as
//! users, roles and alarms.
//!
//! A metadata entry is a value with a name. Only the machine writes metadata, while it executes a
//! command. Each flush writes it together with the head, so a store always holds exactly the
//! metadata of the entries up to its head. Metadata is part of exports, imports and
//! [`Reader::hash`](crate::Reader::hash). They have no revisions, history or watchers, and are
//! always in memory, so they suit small data that seldom changes.
//!
//! To add a kind of metadata entry, choose a prefix of names ("auth/", "alarm/" …) and a binary
//! form for the values. Execute its commands in the machine, with every refusal *before* the first
//! [`MetadataTable::set`], because a set metadata entry is not undone. Read it with
//! [`MetadataTable::get`] there, and through [`Reader::metadata`](crate::Reader::metadata)
//! elsewhere. Readers see the metadata of a group of entries together with its revision or slightly
//! earlier. Keep a decoded copy of metadata entries that are read often.

pub(crate) mod alarm;
pub(crate) mod auth;
pub(crate) mod auth_change;
pub(crate) mod auth_record;
pub(crate) mod cluster_record;
pub(crate) mod downgrade;
pub(crate) mod lease;
pub(crate) mod quota_accounts;
mod service_tokens;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::{Fault, format};

/// Maximum length of a metadata entry's name in bytes. The storage engine's limit for keys is
/// 65,535.
pub const METADATA_NAME_BYTES_MAX: usize = 40_000;

/// Memory of a record besides name and value: its nodes in the maps and the allocator's overhead.
const RECORD_BYTES: usize = 128;

/// All metadata at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    by_name: BTreeMap<Bytes, Bytes>,
}

impl Metadata {
    /// The metadata entry of that name.
    #[must_use]
    pub fn get(&self, name: &[u8]) -> Option<&Bytes> {
        self.by_name.get(name)
    }

    /// The metadata entries whose names begin with `prefix`, by name.
    pub fn under<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = (&'a Bytes, &'a Bytes)> {
        let from = (Bound::Included(prefix), Bound::Unbounded);
        self.by_name
            .range::<[u8], _>(from)
            .take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// Loads a record of the store, in memory of its own.
    pub(crate) fn load(&mut self, key: &[u8], record: &[u8]) -> Result<(), Fault> {
        let name = format::decode_metadata_key(key)?;
        self.by_name.insert(name, Bytes::copy_from_slice(record));
        Ok(())
    }
}

/// The machine's own metadata, with the changes for the next flush.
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

    /// The present metadata.
    pub(crate) const fn metadata(&self) -> &Arc<Metadata> {
        &self.metadata
    }

    /// Sets a metadata entry. The caller must have refused names longer than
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

    /// Deletes a metadata entry, if it exists.
    pub(crate) fn remove(&mut self, name: &[u8]) {
        if self.metadata.get(name).is_some() {
            self.mark_unflushed(name, None);
            Arc::make_mut(&mut self.metadata).by_name.remove(name);
        }
    }

    /// Returns the records that have changed since the last call, by stored key.
    pub(crate) fn take_unflushed(&mut self) -> BTreeMap<Bytes, Option<Bytes>> {
        self.unflushed_bytes = 0;
        std::mem::take(&mut self.unflushed)
    }

    /// Size of those records in memory.
    pub(crate) const fn unflushed_bytes(&self) -> usize {
        self.unflushed_bytes
    }

    fn mark_unflushed(&mut self, name: &[u8], record: Option<Bytes>) {
        self.unflushed_bytes += RECORD_BYTES + name.len() + record.as_ref().map_or(0, Bytes::len);
        self.unflushed.insert(format::metadata_key(name), record);
    }
}
