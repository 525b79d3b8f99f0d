//! Import from etcd, without a running member: makes the data directory of a new cluster's member
//! from a snapshot of etcd.
//!
//! Keys keep their revisions and versions, leases their ids and keys, users their passwords and
//! roles. Authentication stays on if it was on. History begins where etcd has compacted it. Alarms
//! are not imported, because they name members that no longer exist. Memory holds the whole
//! snapshot.

use std::fs;
use std::path::Path;

use bolt::{BoltError, EtcdAccess, EtcdAuth, EtcdEvent, EtcdSnapshot};
use bytes::Bytes;
use model::{
    Access, ClusterId, Event, EventKind, KEY_BYTES_MAX, KeyRange, KeyValue, LeaseId, LogId,
    LogIndex, Permission, Revision, Term,
};
use state::{Fault, Rebuild};

use crate::backup::restore::{RestoreConfig, RestoreError, Source, check, make};
use crate::ids::hash;

/// Size of the pieces in which the state goes into the store, in bytes.
const CHUNK_BYTES_MAX: usize = 256 * 1024;

/// Summary of an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EtcdImported {
    /// The newest revision.
    pub revision: Revision,
    /// The oldest revision that can be read; zero if history was never compacted.
    pub compact_revision: Revision,
    /// Keys that live at the newest revision.
    pub keys: usize,
    /// Leases.
    pub leases: usize,
    /// Users.
    pub users: usize,
    /// Roles.
    pub roles: usize,
    /// Whether authentication is on.
    pub is_auth_enabled: bool,
}

/// Creates a data directory from a snapshot of etcd: a file of `etcdctl snapshot save`, or a copy
/// of a member's `db`. Blocks on the disk.
///
/// # Errors
///
/// The snapshot cannot be used ([`RestoreError::Etcd`]), the list of members is invalid, or the
/// directory is not empty or not writable. Nothing is left behind: fix the cause and retry.
pub fn import_etcd(file: &Path, config: &RestoreConfig) -> Result<EtcdImported, RestoreError> {
    let bootstrap = check(config)?;
    let refused = |reason: String| RestoreError::Etcd {
        path: file.to_owned(),
        reason,
    };
    let content = fs::read(file).map_err(|error| refused(format!("it cannot be read: {error}")))?;
    let digest = hash(&content);
    let unusable = |error: BoltError| refused(error.to_string());
    let snapshot = EtcdSnapshot::open(Bytes::from(content)).map_err(unusable)?;
    let auth = snapshot.auth().map_err(unusable)?;
    let (term, index) = snapshot.applied().map_err(unusable)?;
    let last = LogId {
        term: Term::new(term.max(1)),
        index: LogIndex::new(index.max(1)),
    };
    let compact_revision = Revision::new(snapshot.compact_revision().map_err(unusable)?);
    let leases = snapshot.leases().map_err(unusable)?;
    let mut rebuild = Rebuild::new(compact_revision);
    add_auth(&mut rebuild, &auth).map_err(|fault| refused(fault.to_string()))?;
    for lease in &leases {
        rebuild.lease(LeaseId::new(lease.id), lease.ttl, lease.remaining_ttl);
    }
    for event in snapshot.events().map_err(unusable)? {
        let sub = event.sub;
        let event = translate(event).map_err(refused)?;
        rebuild
            .event(event, sub)
            .map_err(|fault| refused(fault.to_string()))?;
    }
    let imported = EtcdImported {
        revision: rebuild.revision(),
        compact_revision,
        keys: rebuild.keys(),
        leases: leases.len(),
        users: auth.users.len(),
        roles: auth.roles.len(),
        is_auth_enabled: auth.is_enabled,
    };
    let source = Source {
        digest,
        // etcd's snapshots do not name their cluster.
        cluster: ClusterId::new(digest),
        last,
        revision: imported.revision,
    };
    make(config, bootstrap, source, |restoration| {
        for piece in rebuild.chunks(last, CHUNK_BYTES_MAX) {
            restoration.write(piece.map_err(consensus::Error::State)?)?;
        }
        Ok(())
    })?;
    Ok(imported)
}

fn add_auth(rebuild: &mut Rebuild, auth: &EtcdAuth) -> Result<(), Fault> {
    // No token survives the import. The lowest revision that a token can name is 1.
    rebuild.auth(auth.is_enabled, auth.revision.max(1));
    for role in &auth.roles {
        let permissions = role.permissions.iter().map(|granted| Permission {
            access: match granted.access {
                EtcdAccess::Read => Access::Read,
                EtcdAccess::Write => Access::Write,
                EtcdAccess::Readwrite => Access::ReadWrite,
            },
            range: KeyRange::from_wire(granted.key.clone(), granted.range_end.clone()),
        });
        rebuild.role(&role.name, permissions)?;
    }
    for user in &auth.users {
        rebuild.user(
            &user.name,
            user.password.clone(),
            user.roles.iter().cloned().collect(),
        )?;
    }
    Ok(())
}

fn translate(event: EtcdEvent) -> Result<Event, String> {
    let EtcdEvent {
        revision,
        sub: _,
        is_delete,
        kv,
    } = event;
    // Length in the store, where a zero byte takes two bytes.
    let length = kv.key.len() + kv.key.iter().filter(|byte| **byte == 0).count();
    if length > KEY_BYTES_MAX {
        return Err(format!(
            "a key of {} bytes: at most {KEY_BYTES_MAX} can be stored (a zero byte counts twice)",
            kv.key.len()
        ));
    }
    let mod_revision = Revision::new(revision);
    if is_delete {
        let kv = KeyValue {
            key: kv.key,
            mod_revision,
            ..KeyValue::default()
        };
        return Ok(Event {
            kind: EventKind::Delete,
            kv,
            previous: None,
        });
    }
    let kv = KeyValue {
        key: kv.key,
        value: kv.value,
        create_revision: Revision::new(kv.create_revision),
        mod_revision,
        version: kv.version,
        lease: LeaseId::new(kv.lease),
    };
    Ok(Event {
        kind: EventKind::Put,
        kv,
        previous: None,
    })
}
