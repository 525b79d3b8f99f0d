//! Disaster recovery, without a running member: makes the data directory of a new cluster's member
//! from a backup.
//!
//! Each first member of that cluster is restored from the same backup, with its own name and the
//! same list of members, and then started with the same flags. The directory is created under
//! another name and renamed at the end, so it is complete or missing.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use consensus::{Bootstrap, LogLocation, MemberInfo, Owner, Restoration, RestorePlan};
use model::{ClusterId, LogId, MemberId, Revision};
use state::{FjallLocation, RevisionBump, SnapshotCheck, SnapshotSummary, StoreLocation};
use thiserror::Error;

use crate::backup::backup_file::{BackupError, BackupOrigin, CHECKSUM_BYTES, Decoder};
use crate::config::InitialCluster;
use crate::ids::{cluster_id, hash, member_id};
use crate::lifecycle::bootstrap::{check_list, sorted};
use crate::lifecycle::data_dir::{LOG, STATE};
use crate::lifecycle::failure::BootstrapError;
use crate::lifecycle::log_dir;

/// Temporary name of a data directory that is not complete yet.
const STAGING: &str = "restoring";

/// Settings of the restored member.
#[derive(Clone, Debug)]
pub struct RestoreConfig {
    /// Its data directory, which must be missing or empty.
    pub data_dir: PathBuf,
    /// Directory of its log, if that is outside of the data directory. It must be missing or empty
    /// too.
    pub wal_dir: Option<PathBuf>,
    /// Name of the member.
    pub name: String,
    /// URLs at which peers reach it.
    pub peer_urls: Vec<String>,
    /// The first members of the new cluster, this one among them.
    pub initial_cluster: InitialCluster,
    /// Increase of the revision, so that revisions that clients saw after the backup do not return
    /// with other changes. Without it, the new cluster chooses one by the clock.
    pub bump: Option<RevisionBump>,
}

/// Error of a restore or an inspection. No files are left behind.
#[derive(Debug, Error)]
pub enum RestoreError {
    /// The backup cannot be used.
    #[error("snapshot {path}: {source}", path = path.display())]
    Backup {
        /// Its path.
        path: PathBuf,
        /// The cause.
        source: BackupError,
    },
    /// The data directory exists and is not empty.
    #[error("{path} exists and is not empty: a restore makes a new directory", path = .0.display())]
    Exists(PathBuf),
    /// The data directory cannot be created.
    #[error("data directory {path}: {source}", path = path.display())]
    DataDir {
        /// Its path.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A snapshot of etcd cannot be used.
    #[error("snapshot {path}: {reason}", path = path.display())]
    Etcd {
        /// Its path.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The increase of the revision is too large.
    #[error("--bump-revision leads to a revision beyond all that there are")]
    BumpTooLarge,
    /// The members of the new cluster contradict each other.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// Log or state cannot be written.
    #[error(transparent)]
    Consensus(#[from] consensus::Error),
}

/// Summary of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupStatus {
    /// Its cluster and time.
    pub origin: BackupOrigin,
    /// SHA-256 of all but itself: the last 32 bytes of the file.
    pub checksum: [u8; CHECKSUM_BYTES],
    /// The last log entry whose effects are in it.
    pub last: LogId,
    /// The newest revision.
    pub revision: Revision,
    /// The oldest revision that can be read; zero if history was never compacted.
    pub compact_revision: Revision,
    /// Keys that live at the newest revision.
    pub keys: u64,
    /// Size of the file.
    pub bytes: u64,
}

/// The data from which a member is restored.
#[derive(Clone, Copy)]
pub(crate) struct Source {
    /// Hash of the file.
    pub(crate) digest: u64,
    pub(crate) cluster: ClusterId,
    pub(crate) last: LogId,
    pub(crate) revision: Revision,
}

/// Reads a backup to its end and checks it. Returns its summary.
///
/// # Errors
///
/// [`RestoreError::Backup`]: the file is unreadable or damaged. Check the path, or use another
/// backup.
pub fn inspect(file: &Path) -> Result<BackupStatus, RestoreError> {
    summarize(file).map_err(|source| RestoreError::Backup {
        path: file.to_owned(),
        source,
    })
}

fn summarize(file: &Path) -> Result<BackupStatus, BackupError> {
    let (mut backup, origin) = Decoder::open(BufReader::new(File::open(file)?))?;
    let mut summarize = SnapshotCheck::default();
    while let Some(piece) = backup.piece()? {
        summarize.read(&piece)?;
    }
    let SnapshotSummary {
        applied,
        revision,
        compact_revision,
        keys,
    } = summarize.finish()?;
    let (checksum, bytes) = backup.finish()?;
    let last = applied.ok_or(BackupError::Damaged(
        "nothing was ever applied to its state",
    ))?;
    Ok(BackupStatus {
        origin,
        checksum,
        last,
        revision,
        compact_revision,
        keys,
        bytes,
    })
}

/// Checks a backup, then creates a data directory from it. Blocks on the disk.
///
/// # Errors
///
/// The backup cannot be used, the list of members is invalid, or the directory is not empty or not
/// writable. Nothing is left behind: fix the cause and retry.
pub fn restore(file: &Path, config: &RestoreConfig) -> Result<BackupStatus, RestoreError> {
    let bootstrap = check(config)?;
    let status = inspect(file)?;
    let unreadable = |source| RestoreError::Backup {
        path: file.to_owned(),
        source,
    };
    let source = Source {
        digest: hash(status.checksum),
        cluster: status.origin.cluster,
        last: status.last,
        revision: status.revision,
    };
    make(config, bootstrap, source, |restoration| {
        let input = File::open(file).map_err(|error| unreadable(error.into()))?;
        let (mut backup, _) = Decoder::open(BufReader::new(input)).map_err(unreadable)?;
        while let Some(piece) = backup.piece().map_err(unreadable)? {
            restoration.write(piece)?;
        }
        Ok(())
    })?;
    Ok(status)
}

/// Returns the identity of the restored member. Refuses a directory that is in use.
pub(crate) fn check(config: &RestoreConfig) -> Result<Bootstrap, RestoreError> {
    for path in [Some(&config.data_dir), config.wal_dir.as_ref()]
        .into_iter()
        .flatten()
    {
        let failed = |source| RestoreError::DataDir {
            path: path.clone(),
            source,
        };
        if path.exists() && (!path.is_dir() || !entries(path).map_err(failed)?.is_empty()) {
            return Err(RestoreError::Exists(path.clone()));
        }
    }
    Ok(derive(config)?)
}

/// Derives the ids of the members, and one of their list. Each member is restored separately, maybe
/// on another machine, so all ids follow from the list of members.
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

/// Creates the data directory of a member. `write` writes its state.
pub(crate) fn make(
    config: &RestoreConfig,
    bootstrap: Bootstrap,
    source: Source,
    write: impl FnOnce(&mut Restoration) -> Result<(), RestoreError>,
) -> Result<(), RestoreError> {
    let data_dir = &config.data_dir;
    let failed = |source| RestoreError::DataDir {
        path: data_dir.clone(),
        source,
    };
    // An existing directory may be a mounted volume, which can be neither replaced nor filled by
    // renaming from outside.
    let staging = if data_dir.exists() {
        data_dir.join(STAGING)
    } else {
        data_dir.with_added_extension(STAGING)
    };
    remove(&staging).map_err(failed)?;
    let made = make_at(&staging, config, bootstrap, source, write)
        .and_then(|()| put(&staging, data_dir).map_err(failed));
    if made.is_err() {
        // The first failure explains more than one of the clean-up.
        let _ = remove(&staging);
        let _ = config.wal_dir.as_deref().map(clear);
    }
    made
}

fn make_at(
    staging: &Path,
    config: &RestoreConfig,
    bootstrap: Bootstrap,
    source: Source,
    write: impl FnOnce(&mut Restoration) -> Result<(), RestoreError>,
) -> Result<(), RestoreError> {
    let failed = |source| RestoreError::DataDir {
        path: staging.to_owned(),
        source,
    };
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(staging)
        .map_err(failed)?;
    if let Some(wal_dir) = &config.wal_dir {
        log_dir::link_dir(&staging.join(LOG), wal_dir, log_dir::CURRENT).map_err(failed)?;
    }
    let location = FjallLocation::at(staging.join(STATE)).map_err(consensus::Error::State)?;
    let location: Arc<dyn StoreLocation> = Arc::new(location);
    let Bootstrap { identity, members } = bootstrap;
    // The backup's alarms name members, perhaps those of an earlier restore with the same list.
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
            .ok_or(RestoreError::BumpTooLarge)
    };
    let revision = config.bump.map(bumped).transpose()?;
    // The id covers all that the first state depends on.
    let inputs = [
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

/// Moves the content of `staging` to the data directory, durably.
fn put(staging: &Path, data_dir: &Path) -> io::Result<()> {
    File::open(staging)?.sync_all()?;
    if !staging.starts_with(data_dir) {
        fs::rename(staging, data_dir)?;
        let parent = data_dir
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty());
        return File::open(parent.unwrap_or(Path::new(".")))?.sync_all();
    }
    let mut names = entries(staging)?;
    // The mark of the restore goes first and the state last, so a member refuses a part of them.
    names.sort_by_key(|name| (name == STATE, name == LOG));
    for name in names {
        fs::rename(staging.join(&name), data_dir.join(&name))?;
        File::open(data_dir)?.sync_all()?;
    }
    fs::remove_dir(staging)?;
    File::open(data_dir)?.sync_all()
}

/// Returns the names of the entries in a directory, except those of an empty file system and of an
/// interrupted restore.
fn entries(path: &Path) -> io::Result<Vec<OsString>> {
    let names = fs::read_dir(path)?
        .map(|entry| Ok(entry?.file_name()))
        .collect::<io::Result<Vec<_>>>()?;
    Ok(names
        .into_iter()
        .filter(|name| name != "lost+found" && name != STAGING)
        .collect())
}

fn remove(staging: &Path) -> io::Result<()> {
    match fs::remove_dir_all(staging) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Deletes the content of a directory that was empty before the restore.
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
