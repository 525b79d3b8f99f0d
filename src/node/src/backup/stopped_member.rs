//! Recovery of a stopped member: a backup of everything in its data directory, and the request to
//! begin a new cluster alone at its next start.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use consensus::{LogLocation, OpenedLog, RecoveredState};
use state::{Fault, FjallLocation};

use crate::backup::backup_file::{BackupOrigin, Encoder, pieces};
use crate::backup::restore::{BackupStatus, RestoreError, inspect};
use crate::ids::wall_clock_ms;
use crate::lifecycle::data_dir::{DataDir, LOG, STATE};

/// Saves the whole content of a stopped member's data directory, including entries that may not be
/// committed. If there are no current data, it saves those that were set aside. Blocks on the disk.
///
/// If a file of the store is damaged, the backup has no history. That file is returned too.
///
/// # Errors
///
/// The data directory cannot be read, or the backup cannot be written. `file` is then missing or
/// unchanged: fix the cause and retry.
pub fn save_stopped(
    data_dir: &Path,
    file: &Path,
) -> Result<(BackupStatus, Option<PathBuf>), RestoreError> {
    let mut found = None;
    for folder in DataDir(data_dir).generations() {
        if folder.join(LOG).exists() {
            let log = LogLocation::on_disk(folder.join(LOG)).open()?;
            found = found.or((!log.is_blank()).then_some((folder, log)));
        }
    }
    let (folder, log) = found.ok_or_else(|| no_log(data_dir))?;
    let unwritable = |source: std::io::Error| RestoreError::Backup {
        path: file.to_owned(),
        source: source.into(),
    };
    let copy = file.with_added_extension("state");
    let part = file.with_added_extension("part");
    let recovered = recover(&log, &folder.join(STATE), &copy).map_err(|error| match error {
        consensus::Error::State(Fault::DamagedFile(path)) => RestoreError::Unsalvageable(path),
        other => other.into(),
    });
    let saved = recovered.and_then(|(salvaged, damaged)| {
        let mut output = File::create(&part).map_err(unwritable)?;
        let mut pieces = pieces(salvaged.export()?);
        let mut encoder =
            Encoder::new(BackupOrigin::new(salvaged.owner().cluster, wall_clock_ms()));
        let mut piece = None::<Bytes>;
        while !encoder.is_done() {
            output
                .write_all(&encoder.part(piece.as_deref()))
                .map_err(unwritable)?;
            let read = pieces.next().transpose();
            piece = read.map_err(|fault| RestoreError::Backup {
                path: file.to_owned(),
                source: fault.into(),
            })?;
        }
        output
            .sync_all()
            .and_then(|()| fs::rename(&part, file))
            .map_err(unwritable)?;
        Ok(damaged)
    });
    // A copy that cannot be deleted does not affect the backup.
    let _ = disk::remove_dir_all(&copy);
    if saved.is_err() {
        let _ = fs::remove_file(&part);
    }
    saved.and_then(|damaged| Ok((inspect(file)?, damaged)))
}

fn no_log(data_dir: &Path) -> RestoreError {
    let reason = format!(
        "there is no member's log in it: {LOG}/ is missing or empty. Check the path. If the log is \
         lost, use another member or restore a backup"
    );
    RestoreError::DataDir {
        path: data_dir.to_owned(),
        source: std::io::Error::new(std::io::ErrorKind::NotFound, reason),
    }
}

/// Copies a state into the folder `scratch`, and applies the log. Also returns the damaged file
/// because of which the copy has no history.
fn recover(
    log: &OpenedLog,
    state: &Path,
    scratch: &Path,
) -> Result<(RecoveredState, Option<PathBuf>), consensus::Error> {
    let original = FjallLocation::at(state)?;
    let copy = Arc::new(FjallLocation::at(scratch)?);
    match original.verify() {
        Ok(()) => Ok((RecoveredState::new(log, Arc::new(original), copy)?, None)),
        Err(Fault::DamagedFile(path)) => {
            let live = original.salvage(&scratch.join("live"))?;
            let recovered = RecoveredState::new(log, Arc::new(live), copy)?;
            Ok((recovered.without_history()?, Some(path)))
        }
        Err(fault) => Err(fault.into()),
    }
}

/// Deletes the data that a member has set aside. The member must have caught up without them.
pub fn forget_former_data(data_dir: &Path) {
    if let Err(error) = DataDir(data_dir).forget() {
        tracing::warn!(%error, "data that were set aside cannot be deleted");
    }
}

/// Requests that a member, running or not, continues alone at its next start
/// (`--force-new-cluster`, once).
///
/// # Errors
///
/// [`RestoreError::DataDir`]: the directory has no member's log, or is not writable. Check its path
/// and permissions.
pub fn request_recovery(data_dir: &Path) -> Result<(), RestoreError> {
    let failed = |source| RestoreError::DataDir {
        path: data_dir.to_owned(),
        source,
    };
    if !data_dir.join(LOG).exists() {
        return Err(no_log(data_dir));
    }
    DataDir(data_dir).request_recovery().map_err(failed)
}
