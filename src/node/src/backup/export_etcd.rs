//! Converts a backup into an etcd snapshot, offline.
//!
//! The conversion preserves revisions, history, leases, users, and roles. Events are sorted on
//! disk.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::Path;

use bolt::{
    EtcdAccess, EtcdAuth, EtcdKeyValue, EtcdLease, EtcdPermission, EtcdRole, EtcdUser, EtcdWriter,
};
use model::{Access, EventKind, KeyValue, Permission, Revision};
use state::{Auth, EventDump, Fault};
use thiserror::Error;

use crate::backup::backup_file::BackupError;
use crate::backup::restore::{BackupStatus, verify};

/// An error exporting a backup to etcd. Discard the output after any of these errors.
#[derive(Debug, Error)]
pub enum ExportError {
    /// The backup is unreadable or invalid.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The events couldn't be sorted.
    #[error(transparent)]
    Sort(#[from] Fault),
    /// The etcd snapshot couldn't be written.
    #[error(transparent)]
    Output(#[from] io::Error),
}

/// Verifies a backup and then writes it to `output` as an etcd snapshot.
///
/// `output` must be empty, and the disk that holds the `scratch` directory needs as much space as
/// the output does. This function performs blocking I/O.
///
/// # Errors
///
/// Fails if the backup is corrupt, or if the disk fails or is full. Fix the problem and try again.
pub fn export_etcd(
    mut input: impl Read + Seek,
    output: &File,
    scratch: &Path,
) -> Result<BackupStatus, ExportError> {
    let status = verify(&mut input)?;
    let state = &status.state;
    let mut dump = EventDump::new(state.compact_revision, scratch)?;
    for piece in status.pieces(input)? {
        dump.read(&piece?)?;
    }
    let mut writer = EtcdWriter::new(output)?;
    let mut last_change = Revision::FIRST;
    for event in dump.finish()? {
        let event = event?;
        last_change = event.kv.mod_revision;
        writer.event(etcd_key_value(event.kv), event.kind == EventKind::Delete)?;
    }
    let leases = state
        .leases
        .iter()
        .map(|&(id, ttl)| EtcdLease { id: id.get(), ttl });
    // etcd resumes from the revision of its last change or compaction. If the revision was bumped
    // after the last change, recording a compaction is the only way to keep fencing tokens from
    // going backward.
    let compacted = if last_change < state.revision {
        state.revision
    } else {
        state.compact_revision
    };
    writer.finish(compacted.get(), leases, etcd_auth(&state.auth))?;
    output.sync_all()?;
    Ok(status)
}

pub(crate) fn etcd_key_value(kv: KeyValue) -> EtcdKeyValue {
    EtcdKeyValue {
        key: kv.key,
        value: kv.value,
        create_revision: kv.create_revision.get(),
        mod_revision: kv.mod_revision.get(),
        version: kv.version,
        lease: kv.lease.get(),
    }
}

fn etcd_auth(auth: &Auth) -> EtcdAuth {
    let user = |name: &str| {
        auth.user(name).map(|user| EtcdUser {
            name: name.to_owned(),
            password: user.password().cloned(),
            roles: user.roles().map(str::to_owned).collect(),
        })
    };
    let role = |name: &str| {
        auth.role(name).map(|role| EtcdRole {
            name: name.to_owned(),
            permissions: role.permissions().map(etcd_permission).collect(),
        })
    };
    EtcdAuth {
        is_enabled: auth.is_enabled(),
        revision: auth.revision(),
        users: auth.users().filter_map(user).collect(),
        roles: auth.roles().filter_map(role).collect(),
    }
}

fn etcd_permission(Permission { access, range }: Permission) -> EtcdPermission {
    EtcdPermission {
        access: match access {
            Access::Read => EtcdAccess::Read,
            Access::Write => EtcdAccess::Write,
            Access::ReadWrite => EtcdAccess::Readwrite,
        },
        key: range.start().clone(),
        range_end: range.range_end(),
    }
}
