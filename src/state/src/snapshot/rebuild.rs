//! Builds a state from the data in a different store: its users, roles, and leases, and its events
//! in revision order.
//!
//! The output uses the same format as a state transfer between members, so it can be passed to
//! [`crate::Import`]. The resulting state has a single applied entry, which stands in for all the
//! earlier history. Leases, users, and roles are kept in memory, while the events are sorted on
//! disk.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use model::{
    AUTH_NAME_BYTES_MAX, ClusterVersion, Event, EventKind, KeyValue, LeaseId, LogId, Permission,
    Revision,
};

use crate::format::{self, Head, HistoryKey, LeaseRecord, Position};
use crate::history_bytes::{HistoryBytes, version_bytes};
use crate::metadata::auth::{Role, User};
use crate::metadata::auth_record::{self, ROLES, STORE, USERS};
use crate::read::key_counts::NewBlocks;
use crate::snapshot::chunk::Encoder;
use crate::snapshot::sorter::{Sorted, Sorter};
use crate::{DataSize, Fault};

/// A state that's being built from a different store's data.
#[derive(Debug)]
pub struct Rebuild {
    /// The records for leases, users, and roles.
    resident: BTreeMap<Bytes, Bytes>,
    /// All the records that aren't in `resident`.
    records: Sorter,
    /// The events, sorted by key and then by revision.
    by_key: Sorter,
    /// The size of each superseded version, indexed by the revision of its successor.
    superseded: Sorter,
    leases: BTreeSet<LeaseId>,
    revision: Revision,
    compact_revision: Revision,
    last: Position,
}

impl Rebuild {
    /// Starts building a state.
    ///
    /// `compact_revision` is the oldest readable revision, or zero if the source has never been
    /// compacted. The `scratch` directory must be on a disk with room for three copies of the
    /// events.
    ///
    /// # Errors
    ///
    /// Returns [`Fault::Storage`] if the directory isn't writable.
    pub fn new(compact_revision: Revision, scratch: &Path) -> Result<Self, Fault> {
        Ok(Self {
            resident: BTreeMap::new(),
            records: Sorter::new(scratch)?,
            by_key: Sorter::new(scratch)?,
            superseded: Sorter::new(scratch)?,
            leases: BTreeSet::new(),
            revision: Revision::FIRST.max(compact_revision),
            compact_revision,
            last: Position::default(),
        })
    }

    /// Adds a lease, which starts out with its full TTL.
    pub fn lease(&mut self, id: LeaseId, ttl: i64) {
        let record = LeaseRecord {
            ttl,
            remaining: 0,
            key: b"",
            owner: "",
            charged_to: "",
            is_chosen: false,
            namespace: b"",
        };
        self.resident.insert(format::lease_key(id), record.encode());
        self.leases.insert(id);
    }

    /// Sets whether authentication is enabled, along with the auth store's revision.
    pub fn auth(&mut self, is_enabled: bool, revision: u64) {
        self.resident.insert(
            format::metadata_key(STORE),
            auth_record::store_record(is_enabled, revision),
        );
    }

    /// Adds a role with the given permissions.
    ///
    /// # Errors
    ///
    /// Returns [`Fault::Corrupt`] if the name is invalid.
    pub fn role(
        &mut self,
        name: &str,
        permissions: impl IntoIterator<Item = Permission>,
    ) -> Result<(), Fault> {
        let permissions = permissions.into_iter();
        let granted = permissions.map(|Permission { access, range }| {
            ((range.start().clone(), range.range_end()), access)
        });
        self.metadata(
            ROLES,
            name,
            auth_record::role_record(&Role {
                permissions: granted.collect(),
            }),
        )
    }

    /// Adds a user. `password` is the password hash, if the user has one.
    ///
    /// # Errors
    ///
    /// Returns [`Fault::Corrupt`] if the name is invalid.
    pub fn user(
        &mut self,
        name: &str,
        password: Option<Bytes>,
        roles: BTreeSet<String>,
    ) -> Result<(), Fault> {
        let user = User {
            password,
            roles,
            permissions: Arc::default(),
            added: 0,
            since: 0,
        };
        self.metadata(USERS, name, auth_record::user_record(&user))
    }

    fn metadata(&mut self, prefix: &[u8], name: &str, record: Bytes) -> Result<(), Fault> {
        if name.is_empty() || name.len() > AUTH_NAME_BYTES_MAX {
            return Err(Fault::Corrupt("user or role name is empty or too long"));
        }
        self.resident.insert(
            format::metadata_key(&auth_record::name_under(prefix, name)),
            record,
        );
        Ok(())
    }

    /// Adds an event, where `sub` is its position within its revision.
    ///
    /// Events must be added in order, and a single revision may change the same key more than once.
    /// Below the compact revision, we only keep the versions that were live at that revision.
    ///
    /// # Errors
    ///
    /// Returns [`Fault::Corrupt`] if the event is out of order, or [`Fault::Storage`] if the disk
    /// fails.
    pub fn event(&mut self, event: Event, sub: u32) -> Result<(), Fault> {
        let revision = event.kv.mod_revision;
        let position = Position { revision, sub };
        if position <= self.last || event.kv.key.is_empty() {
            return Err(Fault::Corrupt("event is out of order or has an empty key"));
        }
        self.last = position;
        self.revision = self.revision.max(revision);
        let record = format::event_record(&event);
        if revision >= self.compact_revision {
            self.records.push(&format::log_key(position), &record)?;
        }
        self.by_key
            .push(&format::history_key(&event.kv.key, revision), &record)
    }

    /// Completes the state, with `applied` as its last log entry.
    ///
    /// # Errors
    ///
    /// Returns [`Fault::Storage`] if the disk fails.
    pub fn finish(self, applied: LogId) -> Result<Rebuilt, Fault> {
        let mut versions = Versions {
            records: self.records,
            superseded: self.superseded,
            leases: self.leases,
            blocks: NewBlocks::default(),
            keys: 0,
            live_bytes: 0,
        };
        versions.add_all(self.by_key.finish()?, self.compact_revision)?;
        let mut records = versions.records;
        for (key, record) in versions.blocks.into_records().chain(self.resident) {
            records.push(&key, &record)?;
        }
        let mut history = HistoryBytes::default();
        let mut superseded = versions.superseded.finish()?;
        while let Some((mut revision, mut bytes)) = superseded.next()? {
            history.add(Revision::new(revision.get_i64()), bytes.get_u64(), 1);
        }
        records.push(&format::HISTORY_BYTES_KEY, &history.encode())?;
        let head = Head {
            cluster_version: ClusterVersion::default(),
            applied: Some(applied),
            revision: self.revision,
            compact_revision: self.compact_revision,
            live_bytes: versions.live_bytes,
        };
        for (key, record) in format::marks(&head) {
            records.push(&key, &record.unwrap_or_default())?;
        }
        Ok(Rebuilt {
            revision: self.revision,
            keys: versions.keys,
            records: records.finish()?,
            encoder: Encoder::default(),
            is_ended: false,
        })
    }
}

/// Turns each key's events into version records.
struct Versions {
    records: Sorter,
    superseded: Sorter,
    leases: BTreeSet<LeaseId>,
    blocks: NewBlocks,
    keys: usize,
    live_bytes: u64,
}

impl Versions {
    fn add_all(&mut self, mut by_key: Sorted, compact_revision: Revision) -> Result<(), Fault> {
        let mut previous: Option<KeyValue> = None;
        while let Some((key, record)) = by_key.next()? {
            let revision = HistoryKey::decode(&key)?.successor;
            let event = format::decode_event(revision, record)?;
            match previous {
                Some(kv) if kv.key != event.kv.key => self.add_live(&kv)?,
                // The match guard drops versions that were superseded at or before the compact
                // revision. etcd may not have finished compacting them, and our own cleanup would
                // never find the leftovers.
                Some(kv) if kv.mod_revision.max(compact_revision) < revision => {
                    self.records.push(&key, &format::version_record(&kv))?;
                    let bytes = version_bytes(&kv).to_be_bytes();
                    self.superseded
                        .push(&revision.get().to_be_bytes(), &bytes)?;
                }
                Some(_) | None => {}
            }
            previous = (event.kind == EventKind::Put).then_some(event.kv);
        }
        previous.map_or(Ok(()), |kv| self.add_live(&kv))
    }

    fn add_live(&mut self, kv: &KeyValue) -> Result<(), Fault> {
        self.keys += 1;
        self.live_bytes += version_bytes(kv);
        self.blocks.add(kv);
        if self.leases.contains(&kv.lease) {
            self.records.push(
                &format::attachment_key(kv.lease, &kv.key),
                &format::attachment_record(DataSize::from_kv(kv)),
            )?;
        }
        self.records
            .push(&format::current_key(&kv.key), &format::version_record(kv))
    }
}

/// The state produced by a finished [`Rebuild`].
#[derive(Debug)]
pub struct Rebuilt {
    /// The latest revision.
    pub revision: Revision,
    /// The number of live keys at `revision`.
    pub keys: usize,
    records: Sorted,
    encoder: Encoder,
    is_ended: bool,
}

impl Rebuilt {
    /// Returns the next chunk of at most `bytes_max` bytes, or `None` after the last one.
    ///
    /// # Errors
    ///
    /// Returns [`Fault::Storage`] if the disk fails, in which case this state must be abandoned.
    pub fn next_chunk(&mut self, bytes_max: usize) -> Result<Option<Bytes>, Fault> {
        while !self.is_ended && !self.encoder.fills(bytes_max) {
            match self.records.next()? {
                Some((key, record)) => self.encoder.push(&key, &record)?,
                None => {
                    self.encoder.end();
                    self.is_ended = true;
                }
            }
        }
        Ok(self.encoder.cut(bytes_max))
    }
}
