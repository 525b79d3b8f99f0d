//! Restores a backup offline for disaster recovery, creating the data directory for a member of a
//! new cluster.
//!
//! Each initial member is restored from the same backup and with the same member list, but under
//! its own name. It's then started with the same flags.
//!
//! We build the data in a staging directory and only move it into place at the end, so an
//! interrupted restore never leaves behind a directory that a member would start from.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Seek};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use consensus::{Bootstrap, LogLocation, MemberInfo, Owner, Restoration, RestorePlan};
use model::{ClusterId, LogId, MemberId, Revision};
use state::{
    FjallLocation, Format8Check, Format8Conversion, RevisionBump, SnapshotCheck, SnapshotSummary,
    StoreLocation,
};
use thiserror::Error;

use crate::backup::backup_file::{BackupError, BackupOrigin, CHECKSUM_BYTES, Decoder};
use crate::config::InitialCluster;
use crate::ids::{cluster_id, hash, member_id};
use crate::lifecycle::bootstrap::{check_list, sorted};
use crate::lifecycle::data_dir::{DataDir, LOG, STAGING, STATE};
use crate::lifecycle::failure::BootstrapError;
use crate::lifecycle::log_dir;

/// Increase this whenever a restore turns the same backup into a different state.
const RESTORE_RULES: u64 = 2;

/// The settings for restoring one member of a new cluster.
#[derive(Clone, Debug)]
pub struct RestoreConfig {
    /// The data directory to create, which must be missing or empty.
    pub data_dir: PathBuf,
    /// The directory for the log, if it's outside the data directory. This must also be missing or
    /// empty.
    pub wal_dir: Option<PathBuf>,
    /// The name of the restored member.
    pub name: String,
    /// The restored member's peer URLs.
    pub peer_urls: Vec<String>,
    /// The initial members of the new cluster, including this one.
    pub initial_cluster: InitialCluster,
    /// How far to advance the revision. Clients may have seen revisions that are newer than the
    /// backup, and we mustn't reuse those for different changes. If this is `None`, the new cluster
    /// picks a bump based on the clock.
    pub bump: Option<RevisionBump>,
}

impl RestoreConfig {
    /// Validates the settings before any slow work begins.
    ///
    /// # Errors
    ///
    /// Fails if the member list is invalid, or if a directory isn't empty or is in use by another
    /// restore. The settings need to be fixed.
    pub fn check(&self) -> Result<(), RestoreError> {
        let staging = DataDir(&self.data_dir).staging();
        if staging.exists() {
            lock(&staging).map_err(|source| RestoreError::DataDir {
                path: staging,
                source,
            })?;
        }
        check(self).map(drop)
    }
}

/// An error restoring or inspecting a backup. The failed operation doesn't leave any files behind.
#[derive(Debug, Error)]
pub enum RestoreError {
    /// The backup file is invalid, or couldn't be read or written.
    #[error("snapshot {path}: {source}", path = path.display())]
    Backup {
        /// The path to the backup file.
        path: PathBuf,
        /// What went wrong with the file.
        source: BackupError,
    },
    /// The destination directory isn't empty.
    #[error(
        "cannot restore into {path} because it is not empty; stop the member and move the \
         directory aside, or use a different --data-dir or --wal-dir",
        path = .0.display()
    )]
    Exists(PathBuf),
    /// We need to make a temporary copy of a stopped member's store, but the directory for that
    /// copy already exists.
    #[error(
        "cannot create a temporary copy of the store because {path} already exists; choose a \
         different snapshot name, or delete that directory if it was left by an interrupted save",
        path = .0.display()
    )]
    ScratchExists(PathBuf),
    /// The data directory couldn't be used.
    #[error("data directory {path}: {source}", path = path.display())]
    DataDir {
        /// The path to the directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The etcd snapshot can't be imported.
    #[error("snapshot {path}: {reason}", path = path.display())]
    Etcd {
        /// The path to the etcd snapshot.
        path: PathBuf,
        /// Why the snapshot can't be imported.
        reason: String,
    },
    /// A stopped member has a corrupt file that holds some of its live keys.
    #[error(
        "cannot save the live keys because {} is corrupt or missing; use another member or \
         restore a backup",
        .0.display()
    )]
    Unsalvageable(PathBuf),
    /// A stopped member's log is unreadable, and its store is still empty. The string says what's
    /// wrong with the log.
    #[error(
        "{0}, and this member never flushed its store, so there is nothing to save; use another \
         member or restore a backup"
    )]
    NeverFlushed(String),
    /// The requested bump would make the revision too large.
    #[error(
        "--bump-revision is too large: the resulting revision must be below {}, or clients may \
         round fencing tokens",
        Revision::JUMP_LIMIT
    )]
    BumpTooLarge,
    /// The new cluster's member list is inconsistent.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// The log or the state couldn't be written.
    #[error(transparent)]
    Consensus(#[from] consensus::Error),
}

/// A summary of a verified backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupStatus {
    /// Where and when the backup was taken.
    pub origin: BackupOrigin,
    /// The last 32 bytes of the file, which are the SHA-256 hash of everything before them.
    pub checksum: [u8; CHECKSUM_BYTES],
    /// The last log entry that the backup reflects.
    pub last: LogId,
    /// A summary of the state in the backup.
    pub state: SnapshotSummary,
    /// The size of the file, in bytes.
    pub bytes: u64,
    conversion: Option<Format8Conversion>,
}

impl BackupStatus {
    /// Returns the checksum as a hexadecimal string.
    #[must_use]
    pub fn hash(&self) -> String {
        self.checksum.map(|byte| format!("{byte:02x}")).concat()
    }

    /// Returns a sentence for each thing in the backup that this version treats differently from
    /// the one that wrote it. Show these to the operator.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        self.conversion
            .as_ref()
            .map_or(&[], Format8Conversion::warnings)
    }

    /// Rereads the verified backup, and returns its pieces in the current format. Stop at the first
    /// error.
    pub(crate) fn pieces(
        &self,
        mut input: impl Read + Seek,
    ) -> Result<impl Iterator<Item = Result<Bytes, BackupError>>, BackupError> {
        input.rewind()?;
        let (mut backup, _) = Decoder::open(input)?;
        let mut converter = self.conversion.as_ref().map(Format8Conversion::converter);
        let mut next = move || {
            while let Some(piece) = backup.piece()? {
                let Some(converter) = &mut converter else {
                    return Ok(Some(piece));
                };
                if let Some(converted) = converter.convert(&piece)? {
                    return Ok(Some(converted));
                }
            }
            Ok(None)
        };
        Ok(std::iter::from_fn(move || next().transpose()))
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Source {
    /// A hash of the source file.
    pub(crate) digest: u64,
    pub(crate) cluster: ClusterId,
    pub(crate) last: LogId,
    pub(crate) revision: Revision,
}

/// Reads and verifies an entire backup, and returns a summary of it.
///
/// # Errors
///
/// Fails if the backup is unreadable or corrupt, in which case you'll need to use a different one.
pub fn verify(input: impl Read) -> Result<BackupStatus, BackupError> {
    let (mut backup, origin) = Decoder::open(input)?;
    let (state, conversion) = if backup.is_format_8() {
        let mut check = Format8Check::default();
        while let Some(piece) = backup.piece()? {
            check.read(&piece)?;
        }
        let (state, conversion) = check.finish()?;
        (state, Some(conversion))
    } else {
        let mut check = SnapshotCheck::default();
        while let Some(piece) = backup.piece()? {
            check.read(&piece)?;
        }
        (check.finish()?, None)
    };
    let (checksum, bytes) = backup.finish()?;
    let last = state
        .applied
        .ok_or(BackupError::Corrupt("no applied log entries"))?;
    Ok(BackupStatus {
        origin,
        checksum,
        last,
        state,
        bytes,
        conversion,
    })
}

pub(crate) fn inspect(file: &Path) -> Result<BackupStatus, RestoreError> {
    let input = File::open(file).map_err(BackupError::Io);
    input
        .and_then(verify)
        .map_err(|source| RestoreError::Backup {
            path: file.to_owned(),
            source,
        })
}

/// Returns the nearest existing directory at or above `path`.
///
/// We put large temporary files there, because the system's temporary directory may be backed by
/// memory.
#[must_use]
pub fn scratch_dir(path: &Path) -> &Path {
    path.ancestors()
        .find(|dir| dir.is_dir())
        .unwrap_or(Path::new("."))
}

/// Verifies a backup and then creates a data directory from it.
///
/// `name` identifies the backup in error messages. This function performs blocking I/O.
///
/// # Errors
///
/// Fails if the backup is unusable, the member list is invalid, or the directory isn't empty or
/// can't be written. Nothing is left behind, so you can fix the problem and try again.
pub fn restore(
    name: &str,
    mut input: impl Read + Seek,
    config: &RestoreConfig,
) -> Result<BackupStatus, RestoreError> {
    let bootstrap = check(config)?;
    let unreadable = |source| RestoreError::Backup {
        path: name.into(),
        source,
    };
    // We read the backup twice. The first pass verifies the backup before we write anything. It
    // also gives us the checksum and the last entry, which we need to derive the new IDs.
    let status = verify(&mut input).map_err(unreadable)?;
    let source = Source {
        digest: hash(status.checksum),
        cluster: status.origin.cluster,
        last: status.last,
        revision: status.state.revision,
    };
    let staged = stage(config, bootstrap, source, |restoration| {
        for piece in status.pieces(input).map_err(unreadable)? {
            restoration.write(piece.map_err(unreadable)?)?;
        }
        Ok(())
    })?;
    staged.commit()?;
    Ok(status)
}

/// Checks that the directories aren't in use, and returns the restored member's identity.
pub(crate) fn check(config: &RestoreConfig) -> Result<Bootstrap, RestoreError> {
    for path in [Some(&config.data_dir), config.wal_dir.as_ref()]
        .into_iter()
        .flatten()
    {
        let failed = |source| RestoreError::DataDir {
            path: path.clone(),
            source,
        };
        let is_unused = |names: Vec<OsString>| names.iter().all(disk::is_incidental);
        if path.exists() && (!path.is_dir() || !entries(path).map(is_unused).map_err(failed)?) {
            return Err(RestoreError::Exists(path.clone()));
        }
    }
    Ok(derive(config)?)
}

/// Derives an ID for each member, and one for the member list as a whole.
///
/// Members are restored separately, possibly on different machines, so all IDs have to be derived
/// from the member list.
fn derive(config: &RestoreConfig) -> Result<Bootstrap, BootstrapError> {
    let RestoreConfig {
        name,
        peer_urls,
        initial_cluster: InitialCluster { members, token, .. },
        ..
    } = config;
    if !check_list(name, peer_urls, &config.initial_cluster)? {
        return Err(BootstrapError::NotListed(name.clone()));
    }
    let info = |name: &String, urls: &[String]| MemberInfo {
        name: name.clone(),
        peer_urls: sorted(urls),
        ..MemberInfo::default()
    };
    let members: BTreeMap<_, _> = members
        .iter()
        .map(|(name, urls)| (member_id(urls, token), info(name, urls)))
        .collect();
    let ids: Vec<_> = members.keys().copied().collect();
    Ok(Bootstrap {
        identity: Owner {
            cluster: cluster_id(&ids),
            member: member_id(peer_urls, token),
        },
        members,
    })
}

/// A data directory that still has a temporary name. Dropping this deletes the directory.
#[derive(Debug)]
pub(crate) struct Staged {
    pub(crate) path: PathBuf,
    config: RestoreConfig,
    _lock: File,
}

impl Staged {
    pub(crate) fn commit(self) -> Result<(), RestoreError> {
        // Check again, because restoring is slow and someone may have started a member there in the
        // meantime.
        check(&self.config)?;
        let wal_dir = self.config.wal_dir.as_deref();
        let link = |wal_dir| log_dir::link_dir(&self.path.join(LOG), wal_dir, log_dir::CURRENT);
        let linked = wal_dir.map(link).transpose();
        let committed = linked.and_then(|_| put(&self.path, &self.config.data_dir));
        committed.map_err(|source| {
            // Ignore any cleanup error, since the original failure is more informative.
            let _ = wal_dir.map(|wal_dir| fs::remove_dir_all(wal_dir.join(log_dir::CURRENT)));
            RestoreError::DataDir {
                path: self.config.data_dir.clone(),
                source,
            }
        })
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        // If this fails, the next attempt will delete the directory.
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// Creates a data directory under a temporary name, calling `write` to fill in its state.
pub(crate) fn stage(
    config: &RestoreConfig,
    bootstrap: Bootstrap,
    source: Source,
    write: impl FnOnce(&mut Restoration) -> Result<(), RestoreError>,
) -> Result<Staged, RestoreError> {
    let path = DataDir(&config.data_dir).staging();
    let failed = |source| RestoreError::DataDir {
        path: path.clone(),
        source,
    };
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&path)
        .map_err(failed)?;
    let lock = lock(&path).map_err(failed)?;
    clear(&path).map_err(failed)?;
    let staged = Staged {
        path,
        config: config.clone(),
        _lock: lock,
    };
    make_at(&staged.path, config, bootstrap, source, write)?;
    Ok(staged)
}

/// Locks the staging directory, so that another restore doesn't think it was left behind by an
/// interrupted attempt.
fn lock(staging: &Path) -> io::Result<File> {
    let dir = File::open(staging)?;
    dir.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => io::Error::other("in use by another restore or migration"),
        TryLockError::Error(error) => error,
    })?;
    Ok(dir)
}

fn make_at(
    staging: &Path,
    config: &RestoreConfig,
    bootstrap: Bootstrap,
    source: Source,
    write: impl FnOnce(&mut Restoration) -> Result<(), RestoreError>,
) -> Result<(), RestoreError> {
    let location = FjallLocation::at(staging.join(STATE)).map_err(consensus::Error::State)?;
    let location: Arc<dyn StoreLocation> = Arc::new(location);
    let Bootstrap { identity, members } = bootstrap;
    // The IDs are derived from the member list, so an earlier restore with the same list would have
    // produced the same IDs, and the backup may contain alarms that refer to them. Mixing in the
    // backup's digest gives us fresh IDs, so those alarms won't apply to the new members.
    let renamed = |id: MemberId| MemberId::new(id.get() ^ source.digest);
    let members = members
        .into_iter()
        .map(|(id, info)| (renamed(id), info))
        .collect();
    let bumped = |RevisionBump(by)| {
        source
            .revision
            .get()
            .checked_add_unsigned(by)
            .filter(|sum| by == 0 || *sum < Revision::JUMP_LIMIT.get())
            .ok_or(RestoreError::BumpTooLarge)
    };
    let revision = config.bump.map(bumped).transpose()?;
    // The cluster ID covers everything that the initial state depends on. Members that were
    // restored from different backups, with different flags, or by releases that restore differently
    // get different IDs, so they won't form a cluster together.
    let inputs = [
        RESTORE_RULES.to_be_bytes(),
        identity.cluster.get().to_be_bytes(),
        source.digest.to_be_bytes(),
        revision.unwrap_or(-1).to_be_bytes(),
    ];
    let plan = RestorePlan {
        id: ClusterId::new(hash(inputs.concat()).max(1)),
        member: renamed(identity.member),
        source: source.cluster,
        last: source.last,
        revision: revision.map(Revision::new),
    };
    let mut restoration = Restoration::new(plan, &members, &location)?;
    write(&mut restoration)?;
    Ok(restoration.finish(&LogLocation::on_disk(staging.join(LOG)))?)
}

/// Makes the creation or renaming of `path` durable.
pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

/// Durably moves the contents of `staging` to the data directory.
fn put(staging: &Path, data_dir: &Path) -> io::Result<()> {
    File::open(staging)?.sync_all()?;
    if !staging.starts_with(data_dir) {
        fs::rename(staging, data_dir)?;
        return sync_parent(data_dir);
    }
    // The data directory already existed and may be a mount point that we can't replace, so we move
    // the entries one at a time. This isn't atomic.
    let mut names = entries(staging)?;
    // Move the `restored` file first and the state last. If we crash in between, the member will
    // see that it has the file but no state, and will refuse to start.
    names.sort_by_key(|name| (name == STATE, name == LOG));
    for name in names {
        fs::rename(staging.join(&name), data_dir.join(&name))?;
        File::open(data_dir)?.sync_all()?;
    }
    fs::remove_dir(staging)?;
    File::open(data_dir)?.sync_all()
}

/// Lists a directory, ignoring any leftovers from an interrupted restore and the entries that a
/// newly formatted file system contains.
fn entries(path: &Path) -> io::Result<Vec<OsString>> {
    let names = fs::read_dir(path)?
        .map(|entry| Ok(entry?.file_name()))
        .collect::<io::Result<Vec<_>>>()?;
    Ok(names
        .into_iter()
        .filter(|name| name != "lost+found" && name != STAGING)
        .collect())
}

/// Empties a directory. Only use this if everything in the directory was written by a restore.
fn clear(path: &Path) -> io::Result<()> {
    for name in entries(path)? {
        let path = path.join(name);
        if path.is_dir() {
            fs::remove_dir_all(path)?
        } else {
            fs::remove_file(path)?
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
