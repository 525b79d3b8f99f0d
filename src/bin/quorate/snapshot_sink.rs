//! Writes the output of `snapshot save` to a file or an object, or adds it to a target's backups.

use std::path::Path;

use anyhow::{Result, ensure};
use backup::{Location, Target};
use ctl::SnapshotToSave;

/// Downloads and stores a snapshot, and returns the location of the new file.
pub(crate) async fn store(snapshot: SnapshotToSave<'_>) -> Result<String> {
    let SnapshotToSave {
        path,
        overwrite,
        download,
    } = snapshot;
    let location = Location::parse(path)?;
    if path.ends_with('/') || location.path().is_some_and(Path::is_dir) {
        return Ok(Target::add(&location, download.await?).await?.to_string());
    }
    // An object with the same name as a target would hide that target's backups from a restore.
    ensure!(
        location.path().is_some()
            || !Target::read(&location)
                .await
                .is_ok_and(|target| !target.is_empty()),
        "{location} already contains backups; add a trailing / to the URL to save another one \
         there"
    );
    ensure!(
        overwrite || !location.exists().await?,
        "{location} already exists; use --overwrite to replace it"
    );
    location.write(download.await?).await?;
    Ok(location.to_string())
}
