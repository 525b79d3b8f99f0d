//! A state built from the data of another store: its users and roles, its leases, and its events by
//! revision.
//!
//! The result has the form that members send each other, for [`crate::Import`]. It has one applied
//! entry, which stands for the whole past. Everything is held in memory.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::{
    AUTH_NAME_BYTES_MAX, ClusterVersion, Event, EventKind, KeyValue, LeaseId, LogId, Permission,
    Revision, Rights,
};

use crate::format::{self, Head, LeaseRecord, Position};
use crate::history_bytes::{HistoryBytes, version_bytes};
use crate::metadata::auth::{Role, User};
use crate::metadata::auth_record::{self, ROLES, STORE, USERS};
use crate::read::key_counts;
use crate::snapshot::chunk::Encoder;
use crate::{DataSize, Fault};

/// A state under construction.
#[derive(Debug)]
pub struct Rebuild {
    /// All records but those of newest versions.
    records: BTreeMap<Bytes, Bytes>,
    newest: BTreeMap<Bytes, KeyValue>,
    leases: BTreeSet<LeaseId>,
    revision: Revision,
    compact_revision: Revision,
    history: HistoryBytes,
    last: Position,
}

impl Rebuild {
    /// Begins with the oldest readable revision; zero if history was never compacted.
    #[must_use]
    pub fn new(compact_revision: Revision) -> Self {
        Self {
            records: BTreeMap::new(),
            newest: BTreeMap::new(),
            leases: BTreeSet::new(),
            revision: Revision::FIRST.max(compact_revision),
            compact_revision,
            history: HistoryBytes::default(),
            last: Position::default(),
        }
    }

    /// Adds a lease. All leases come before the events. `remaining` is its last saved remaining
    /// life, or 0.
    pub fn lease(&mut self, id: LeaseId, ttl: i64, remaining: i64) {
        let record = LeaseRecord {
            ttl,
            remaining,
            key: b"",
            owner: "",
            charged_to: "",
            is_chosen: false,
        };
        self.records.insert(format::lease_key(id), record.encode());
        self.leases.insert(id);
    }

    /// Sets whether authentication is enabled, and the revision of the auth store.
    pub fn auth(&mut self, is_enabled: bool, revision: u64) {
        self.records.insert(
            format::metadata_key(STORE),
            auth_record::store_record(is_enabled, revision),
        );
    }

    /// Adds a role.
    ///
    /// # Errors
    ///
    /// [`Fault::Damaged`]: its name is invalid.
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

    /// Adds a user with its roles, and with the hash of its password if it has one.
    ///
    /// # Errors
    ///
    /// [`Fault::Damaged`]: the name is invalid.
    pub fn user(
        &mut self,
        name: &str,
        password: Option<Bytes>,
        roles: BTreeSet<String>,
    ) -> Result<(), Fault> {
        let user = User {
            password,
            roles,
            rights: Rights::default(),
            added: 0,
            since: 0,
        };
        self.metadata(USERS, name, auth_record::user_record(&user))
    }

    fn metadata(&mut self, prefix: &[u8], name: &str, record: Bytes) -> Result<(), Fault> {
        if name.is_empty() || name.len() > AUTH_NAME_BYTES_MAX {
            return Err(Fault::Damaged("the name of a user or a role"));
        }
        self.records.insert(
            format::metadata_key(&auth_record::name_under(prefix, name)),
            record,
        );
        Ok(())
    }

    /// Adds an event, number `sub` of its revision. Events come in order. Before the compact
    /// revision there are only the puts of versions that lived at it.
    ///
    /// # Errors
    ///
    /// [`Fault::Damaged`]: it is out of order.
    pub fn event(&mut self, event: Event, sub: u32) -> Result<(), Fault> {
        let revision = event.kv.mod_revision;
        let position = Position { revision, sub };
        if position <= self.last || event.kv.key.is_empty() {
            return Err(Fault::Damaged("an event out of order"));
        }
        self.last = position;
        self.revision = self.revision.max(revision);
        let key = &event.kv.key;
        let before = self.newest.remove(key);
        if let Some(before) = before.filter(|before| before.mod_revision < revision) {
            self.history.add(revision, version_bytes(&before));
            self.records.insert(
                format::history_key(key, revision),
                format::version_record(&before),
            );
        }
        if revision >= self.compact_revision {
            self.records
                .insert(format::log_key(position), format::event_record(&event));
        }
        match event.kind {
            EventKind::Put => _ = self.newest.insert(key.clone(), event.kv),
            EventKind::Delete => {}
        }
        Ok(())
    }

    /// The newest revision so far.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.revision
    }

    /// Number of live keys at that revision.
    #[must_use]
    pub fn keys(&self) -> usize {
        self.newest.len()
    }

    /// Completes the state and returns it in chunks of at most `bytes_max` bytes, with `applied` as
    /// the last entry.
    pub fn chunks(
        self,
        applied: LogId,
        bytes_max: usize,
    ) -> impl Iterator<Item = Result<Bytes, Fault>> + use<> {
        let Self {
            mut records,
            newest,
            leases,
            revision,
            compact_revision,
            history,
            last: _,
        } = self;
        let mut live_bytes = 0;
        for (key, kv) in &newest {
            live_bytes += version_bytes(kv);
            if leases.contains(&kv.lease) {
                records.insert(
                    format::attachment_key(kv.lease, key),
                    format::attachment_record(DataSize::of(kv)),
                );
            }
            records.insert(format::current_key(key), format::version_record(kv));
        }
        records.extend(key_counts::records(newest.values()));
        records.insert(format::HISTORY_BYTES_KEY, history.encode());
        let head = Head {
            cluster_version: ClusterVersion::default(),
            applied: Some(applied),
            revision,
            compact_revision,
            live_bytes,
        };
        for (key, record) in format::marks(&head) {
            records.insert(key, record.unwrap_or_default());
        }
        Chunks {
            records: records.into_iter(),
            encoder: Encoder::default(),
            bytes_max,
            is_ended: false,
        }
    }
}

struct Chunks {
    records: std::collections::btree_map::IntoIter<Bytes, Bytes>,
    encoder: Encoder,
    bytes_max: usize,
    is_ended: bool,
}

impl Chunks {
    fn fill(&mut self) -> Result<(), Fault> {
        while !self.is_ended && !self.encoder.fills(self.bytes_max) {
            match self.records.next() {
                Some((key, record)) => self.encoder.push(&key, &record)?,
                None => {
                    self.encoder.end();
                    self.is_ended = true;
                }
            }
        }
        Ok(())
    }
}

impl Iterator for Chunks {
    type Item = Result<Bytes, Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Err(fault) = self.fill() {
            (self.encoder, self.is_ended) = (Encoder::default(), true);
            return Some(Err(fault));
        }
        self.encoder.cut(self.bytes_max).map(Ok)
    }
}
