//! Facts: small replicated settings and records of the cluster that are no client's keys, such as
//! users, roles and alarms.
//!
//! A fact is a value with a name. Only the machine writes facts, while it executes a command. Each
//! flush writes them together with the head, so a store always holds exactly the facts of the
//! entries up to its head. They are part of exports, imports and
//! [`Reader::hash`](crate::Reader::hash). They have no revisions, history or watchers, and are
//! always in memory, so they suit small data that seldom changes.
//!
//! To add a kind of fact, choose a prefix of names ("auth/", "alarm/" …) and a binary form for the
//! values. Execute its commands in the machine, with every refusal *before* the first
//! [`FactTable::set`], because a set fact is not undone. Read it with [`FactTable::get`] there, and
//! through [`Reader::facts`](crate::Reader::facts) elsewhere. Readers see the facts of a group of
//! entries together with its revision or slightly earlier. Keep a decoded copy of facts that are
//! read often.

pub(crate) mod alarm;
pub(crate) mod auth;
pub(crate) mod auth_change;
pub(crate) mod auth_record;
pub(crate) mod cluster_note;
pub(crate) mod downgrade;
pub(crate) mod lease;
pub(crate) mod permission;
pub(crate) mod tenants;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::{Fault, format};

/// Maximum length of a fact's name in bytes. The storage engine's limit for keys is 65,535.
pub const FACT_NAME_BYTES_MAX: usize = 40_000;

/// Memory of a record besides name and value: its nodes in the maps and the allocator's overhead.
const RECORD_BYTES: usize = 128;

/// All facts at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    by_name: BTreeMap<Bytes, Bytes>,
}

impl Facts {
    /// The fact of that name.
    #[must_use]
    pub fn get(&self, name: &[u8]) -> Option<&Bytes> {
        self.by_name.get(name)
    }

    /// The facts whose names begin with `prefix`, by name.
    pub fn under<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = (&'a Bytes, &'a Bytes)> {
        let from = (Bound::Included(prefix), Bound::Unbounded);
        self.by_name
            .range::<[u8], _>(from)
            .take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// Loads a record of the store, in memory of its own.
    pub(crate) fn load(&mut self, key: &[u8], record: &[u8]) -> Result<(), Fault> {
        let name = format::decode_fact_key(key)?;
        self.by_name.insert(name, Bytes::copy_from_slice(record));
        Ok(())
    }
}

/// The machine's own facts, with the changes for the next flush.
#[derive(Debug, Default)]
pub(crate) struct FactTable {
    facts: Arc<Facts>,
    unflushed: BTreeMap<Bytes, Option<Bytes>>,
    unflushed_bytes: usize,
}

impl FactTable {
    pub(crate) fn new(facts: Facts) -> Self {
        Self {
            facts: Arc::new(facts),
            ..Self::default()
        }
    }

    /// The present facts.
    pub(crate) const fn facts(&self) -> &Arc<Facts> {
        &self.facts
    }

    /// Sets a fact. The caller must have refused names longer than [`FACT_NAME_BYTES_MAX`].
    pub(crate) fn set(&mut self, name: Bytes, value: Bytes) {
        assert!(
            name.len() <= FACT_NAME_BYTES_MAX,
            "a fact's name is checked before it is set"
        );
        self.note(&name, Some(value.clone()));
        Arc::make_mut(&mut self.facts).by_name.insert(name, value);
    }

    /// Deletes a fact, if it exists.
    pub(crate) fn remove(&mut self, name: &[u8]) {
        if self.facts.get(name).is_some() {
            self.note(name, None);
            Arc::make_mut(&mut self.facts).by_name.remove(name);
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

    fn note(&mut self, name: &[u8], record: Option<Bytes>) {
        self.unflushed_bytes += RECORD_BYTES + name.len() + record.as_ref().map_or(0, Bytes::len);
        self.unflushed.insert(format::fact_key(name), record);
    }
}
