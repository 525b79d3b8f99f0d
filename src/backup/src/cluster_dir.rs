//! Manages one cluster's backups, which are kept in a directory or prefix named `cluster-ID` within
//! a target.
//!
//! ```text
//! quorate-SEQUENCE-TIME-RANDOM.snapshot         a backup
//! quorate-SEQUENCE-TIME-RANDOM.snapshot.json    its manifest, written last and deleted first
//! ```
//!
//! A backup only counts if it has a manifest, so a crash never leaves a partial backup that looks
//! valid. A crash may leave a temporary file behind. The next attempt reuses the same sequence
//! number, though, so the file is eventually deleted along with that attempt's backup.
//!
//! We never delete a complete file that has no manifest, since an operator may have copied it from
//! another target.
//!
//! A manifest that's corrupt or unreadable only affects its own backup, which we neither list nor
//! delete. Its file name still gives its sequence number, so we can tell when it's the newest.

use std::fmt;
use std::mem::replace;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use model::{ClusterId, Revision};
use node::{BackupStatus, rfc3339};

use crate::manifest::hexadecimal;
use crate::{Location, Manifest, Parts, local_dir};

const DIR_PREFIX: &str = "cluster-";
const PREFIX: &str = "quorate-";
const BACKUP_SUFFIX: &str = ".snapshot";
const MANIFEST_SUFFIX: &str = ".json";

/// A file larger than this isn't a manifest.
const MANIFEST_BYTES_MAX: usize = 64 * 1024;

/// How long we assume that a backup without a manifest is still being saved, in milliseconds.
const SAVING_MS_MAX: u64 = 15 * 60 * 1000;

/// Why a listing leaves out a backup or a cluster's directory. The text names the file.
#[derive(Debug)]
pub enum Skipped {
    /// The manifest is corrupt, or its backup is missing.
    Invalid(String),
    /// The disk or server failed or denied access, so the backups may well be intact.
    Unreadable(String),
}

impl fmt::Display for Skipped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Invalid(reason) | Self::Unreadable(reason)) = self;
        f.write_str(reason)
    }
}

/// Whether a backup has writes that its cluster has lost.
pub(crate) enum Loss {
    None,
    /// The evidence depends on the members' clocks, so we keep the backup but raise no alarm.
    Likely,
    Certain,
}

/// A point-in-time listing of a cluster's directory.
#[derive(Debug)]
pub(crate) struct ClusterDir {
    pub(crate) location: Location,
    /// The names of all the files and subdirectories.
    names: Vec<String>,
    backups: Vec<Manifest>,
    /// The manifests that aren't in `backups`, by name.
    skipped: Vec<(String, Skipped)>,
}

impl ClusterDir {
    pub(crate) async fn of(target: &Location, cluster: ClusterId) -> Result<Self> {
        Self::read(target.join(&format!("{DIR_PREFIX}{}", hexadecimal(cluster)))).await
    }

    /// Lists the directory and reads its manifests. A missing directory is treated as empty.
    pub(crate) async fn read(location: Location) -> Result<Self> {
        let mut names = location.list().await?;
        names.sort();
        let (mut backups, mut skipped) = (Vec::new(), Vec::new());
        for (name, backup) in manifests(&names) {
            let file = location.join(name);
            match read_manifest(&file, backup).await {
                Ok(None) => {}
                Ok(Some(manifest)) if names.binary_search(&manifest.file).is_ok() => {
                    backups.push(manifest);
                }
                Ok(Some(_)) => {
                    let reason = format!("manifest {file} exists, but its backup is missing");
                    skipped.push((name.to_owned(), Skipped::Invalid(reason)));
                }
                Err(reason) => skipped.push((name.to_owned(), reason)),
            }
        }
        backups.sort_by_key(|backup| (backup.sequence, backup.revision));
        Ok(Self {
            location,
            names,
            backups,
            skipped,
        })
    }

    /// Returns the cluster subdirectories, which exist if this directory is a target.
    pub(crate) fn children(&self) -> Vec<Location> {
        let is_cluster_dir = |name: &&String| name.starts_with(DIR_PREFIX);
        let names = self.names.iter().filter(is_cluster_dir);
        names.map(|name| self.location.join(name)).collect()
    }

    /// Returns the verified backups, oldest first.
    pub(crate) fn backups(&self) -> &[Manifest] {
        &self.backups
    }

    pub(crate) fn skipped(&self) -> impl Iterator<Item = &Skipped> {
        self.skipped.iter().map(|(_, reason)| reason)
    }

    /// Returns the sequence number and name of the newest manifest, even if it's unusable.
    pub(crate) fn last_manifest(&self) -> Option<(u64, &str)> {
        let numbered = |(name, _)| Some((sequence_of(name)?, name));
        manifests(&self.names).filter_map(numbered).max()
    }

    /// Returns the newest backup file if it comes after the last manifest.
    pub(crate) fn last_without_manifest(&self) -> Option<&str> {
        let backups = self.names.iter().filter(|name| is_backup(name));
        let numbered = backups.filter_map(|name| Some((sequence_of(name)?, name.as_str())));
        let (sequence, name) = numbered.max()?;
        let is_later = self.last_manifest().is_none_or(|(last, _)| last < sequence);
        is_later.then_some(name)
    }

    /// Returns the time of the first backup ever made in this directory, in Unix milliseconds.
    pub(crate) fn first_time_ms(&self) -> Option<u64> {
        // A backup that was made while the earlier manifests were unreadable doesn't have the time.
        let carried = self.backups.iter().find_map(|backup| backup.first_time_ms);
        carried.or(self.backups.first().map(|oldest| oldest.time_ms))
    }

    /// Returns the newest backup, or an error if its manifest is unusable. Only an operator may
    /// choose to fall back to an older one.
    pub(crate) fn newest(&self) -> Result<Option<&Manifest>> {
        let newest = self.backups.last();
        match self.last_manifest() {
            Some((last, name)) if newest.is_none_or(|newest| newest.sequence < last) => {
                match self.skipped.iter().find(|(skipped, _)| skipped == name) {
                    Some((_, reason)) => bail!("the latest backup is unusable: {reason}"),
                    None => bail!("the latest manifest ({}) is gone", self.location.join(name)),
                }
            }
            _ => Ok(newest),
        }
    }

    /// Returns the backup that a restore should use.
    pub(crate) fn restorable(&self) -> Result<Option<&Manifest>> {
        let newest = self.newest()?;
        if let Some(name) = self.last_without_manifest() {
            // A drill mustn't fail just because the cluster is in the middle of a backup.
            let recent = time_in_name(now_ms().saturating_sub(SAVING_MS_MAX));
            let is_recent = name.split('-').nth(2) >= Some(&recent);
            ensure!(
                is_recent && newest.is_some(),
                "the latest backup has no manifest, but you can pass its file: {}",
                self.location.join(name)
            );
        }
        let Some(newest) = newest else {
            return Ok(None);
        };
        if let Some(earlier) = self.ahead_of(&newest.cluster, newest.revision) {
            bail!(
                "the latest backup is at revision {}, but the earlier backup {} is at revision \
                 {}, so the cluster lost data in between",
                newest.revision,
                self.file_of(earlier),
                earlier.revision
            );
        }
        if let Some(earlier) = self.with_lost_writes(&newest.cluster)
            && !newest.has_lost_writes
        {
            bail!(
                "the cluster lost data after the backup {}, so the latest backup lacks some of \
                 that one's writes; pass the file of whichever backup you want",
                self.file_of(earlier)
            );
        }
        Ok(Some(newest))
    }

    /// Returns a one-line summary that helps an operator identify the cluster.
    pub(crate) fn summary(&self) -> String {
        let Some((oldest, newest)) = self.backups.first().zip(self.backups.last()) else {
            return format!("{}: no valid backups", self.location);
        };
        format!(
            "{}: {} to {} (revision: {}, keys: {})",
            self.location,
            rfc3339(oldest.time_ms),
            rfc3339(newest.time_ms),
            newest.revision,
            newest.keys
        )
    }

    pub(crate) fn file_of(&self, backup: &Manifest) -> Location {
        self.location.join(&backup.file)
    }

    /// Returns an error if the cluster's `revision` is behind one of its backups.
    ///
    /// A cluster can lose its data but keep its ID. If that happens, it mustn't rotate out the
    /// backups that still hold the data.
    pub(crate) fn check_revision(&self, cluster: ClusterId, revision: Revision) -> Result<()> {
        if let Some(backup) = self.ahead_of(&hexadecimal(cluster), revision.get()) {
            bail!(
                "backup {} is at revision {}, but this cluster is only at revision {revision}; \
                 restore that backup or move its directory elsewhere",
                self.file_of(backup),
                backup.revision
            );
        }
        Ok(())
    }

    /// Returns the backup that's furthest ahead of `revision`. It isn't always the newest, because
    /// backups continue while its manifest is unreadable.
    fn ahead_of(&self, cluster: &str, revision: i64) -> Option<&Manifest> {
        let own = self.backups.iter().filter(|one| one.cluster == cluster);
        let candidates = own.chain(self.backups.last());
        let highest = candidates.max_by_key(|backup| backup.revision)?;
        (highest.revision > revision).then_some(highest)
    }

    /// Returns the newest of the cluster's backups that are known to have writes that it lost.
    pub(crate) fn with_lost_writes(&self, cluster: &str) -> Option<&Manifest> {
        let is_match = |backup: &&Manifest| backup.has_lost_writes && backup.cluster == cluster;
        self.backups.iter().rfind(is_match)
    }

    /// Records which backups have lost writes, and exempts them from retention by making them manual.
    /// This only fails if retention could still delete one of them.
    pub(crate) async fn mark_losses(&mut self, judge: impl Fn(&Manifest) -> Loss) -> Result<()> {
        for backup in &mut self.backups {
            match judge(backup) {
                Loss::Certain if !backup.has_lost_writes => backup.has_lost_writes = true,
                Loss::Likely if backup.scheduled => {}
                Loss::Certain | Loss::Likely | Loss::None => continue,
            }
            let was_scheduled = replace(&mut backup.scheduled, false);
            let file = self.location.join(&backup.file);
            let marked = write_manifest(&self.location, backup).await;
            match marked.with_context(|| {
                format!("backup {file} has writes that this cluster lost, but can't be marked")
            }) {
                Ok(()) => tracing::error!(
                    %file,
                    "this backup has writes that the cluster has lost, so it will never be pruned; \
                     restore it if you need them"
                ),
                Err(error) if was_scheduled => return Err(error),
                Err(error) => tracing::warn!("{error:#}"),
            }
        }
        Ok(())
    }

    /// Writes a backup, reads it back to verify it, and then writes its manifest. If this fails,
    /// earlier backups are left untouched.
    pub(crate) async fn add(&mut self, parts: Parts<'_>) -> Result<Manifest> {
        let manifest = self.write(parts, false).await?;
        self.publish(&manifest).await?;
        Ok(manifest)
    }

    /// Writes a backup and verifies it. It doesn't count until it's [published](Self::publish).
    pub(crate) async fn write(
        &mut self,
        mut parts: Parts<'_>,
        is_scheduled: bool,
    ) -> Result<Manifest> {
        if let Some(path) = self.location.path() {
            let created = local_dir::create(path).await;
            created.with_context(|| format!("failed to create {}", self.location))?;
            let path = path.to_owned();
            parts = parts
                .map(move |part| local_dir::check_space(&path).and(part))
                .boxed();
        }
        let last = self.last_manifest().map_or(0, |(sequence, _)| sequence);
        let sequence = last.saturating_add(1);
        let name = format!(
            "{}{}-{:08x}{BACKUP_SUFFIX}",
            prefix_of(sequence),
            time_in_name(now_ms()),
            rand::random::<u32>()
        );
        let file = self.location.join(&name);
        let status = self.write_verified(&file, parts).await;
        if status.is_err() {
            // Ignore any cleanup error, since the original error is more informative.
            let _ = file.delete().await;
        }
        Ok(Manifest {
            first_time_ms: self.first_time_ms(),
            ..Manifest::new(name, sequence, is_scheduled, &status?)
        })
    }

    async fn write_verified(&mut self, file: &Location, parts: Parts<'_>) -> Result<BackupStatus> {
        file.write(parts).await?;
        let status = file.verify().await?;
        let (cluster, state) = (status.origin.cluster, &status.state);
        self.check_revision(cluster, state.revision)?;
        let judge = |earlier: &Manifest| {
            if earlier.is_of(cluster) && state.gaps.contains(Revision::new(earlier.revision)) {
                Loss::Certain
            } else {
                Loss::None
            }
        };
        // The new backup is good either way, and the scheduler checks again before it prunes.
        if let Err(error) = self.mark_losses(judge).await {
            tracing::warn!("{error:#}");
        }
        Ok(status)
    }

    /// Writes a backup's manifest. Even if this fails, the manifest may exist or appear later, so the
    /// backup has to stay.
    pub(crate) async fn publish(&self, manifest: &Manifest) -> Result<()> {
        let written = write_manifest(&self.location, manifest).await;
        written.with_context(|| {
            format!(
                "saved and verified {}, but without a manifest it won't be listed or pruned",
                self.file_of(manifest)
            )
        })
    }

    /// Deletes a backup, along with any temporary files left by the attempts that preceded it.
    pub(crate) async fn delete(&self, backup: &Manifest) -> Result<()> {
        self.location
            .join(&manifest_name(&backup.file))
            .delete()
            .await?;
        self.file_of(backup).delete().await?;
        let prefix = prefix_of(backup.sequence);
        for name in &self.names {
            if name.starts_with(&prefix) && name.ends_with(local_dir::TEMPORARY_SUFFIX) {
                self.location.join(name).delete().await?;
            }
        }
        Ok(())
    }
}

/// Reads the manifest stored next to `backup`, which may be a path or a URL. Returns `None` if
/// there's no manifest.
///
/// # Errors
///
/// Returns an error if the manifest is corrupt or can't be read. To work around that, copy the
/// backup to another directory, where it doesn't need a manifest.
pub async fn manifest_beside(backup: &str) -> Result<Option<Manifest>> {
    let name = backup.rsplit_once('/').map_or(backup, |(_, name)| name);
    let file = Location::parse(&manifest_name(backup))?;
    if !is_backup(name) {
        return Ok(None);
    }
    read_manifest(&file, name)
        .await
        .or_else(|reason| bail!("{reason}; to use the backup anyway, copy it to another directory"))
}

async fn write_manifest(dir: &Location, manifest: &Manifest) -> Result<()> {
    let content = serde_json::to_vec_pretty(manifest)?;
    let file = dir.join(&manifest_name(&manifest.file));
    file.write(stream::iter([Ok(content.into())]).boxed()).await
}

/// Reads a manifest. Returns `None` if it doesn't exist, as when a member has just pruned it.
async fn read_manifest(file: &Location, backup: &str) -> Result<Option<Manifest>, Skipped> {
    let content = match read_start(file).await {
        Ok(content) => content,
        Err(_) if matches!(file.exists().await, Ok(false)) => return Ok(None),
        Err(error) => return Err(Skipped::Unreadable(format!("{error:#}"))),
    };
    match serde_json::from_slice::<Manifest>(&content) {
        Ok(manifest)
            if manifest.file == backup && sequence_of(backup) == Some(manifest.sequence) =>
        {
            Ok(Some(manifest))
        }
        _ => Err(Skipped::Invalid(format!("manifest {file} is corrupt"))),
    }
}

async fn read_start(file: &Location) -> Result<Vec<u8>> {
    let mut parts = file.read().await?;
    let mut content = Vec::new();
    while content.len() < MANIFEST_BYTES_MAX
        && let Some(part) = parts.try_next().await?
    {
        content.extend_from_slice(&part);
    }
    Ok(content)
}

/// Returns the name of each manifest, along with the name of its backup.
fn manifests(names: &[String]) -> impl Iterator<Item = (&str, &str)> {
    names.iter().filter_map(|name| {
        let backup = name.strip_suffix(MANIFEST_SUFFIX)?;
        is_backup(backup).then_some((name.as_str(), backup))
    })
}

fn is_backup(name: &str) -> bool {
    name.starts_with(PREFIX) && name.ends_with(BACKUP_SUFFIX)
}

/// Returns the current time in Unix milliseconds, rounded down to a second.
fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() * 1000
}

fn time_in_name(time_ms: u64) -> String {
    rfc3339(time_ms).replace(['-', ':'], "")
}

fn prefix_of(sequence: u64) -> String {
    format!("{PREFIX}{sequence:08}-")
}

fn sequence_of(name: &str) -> Option<u64> {
    let (digits, _) = name.strip_prefix(PREFIX)?.split_once('-')?;
    let sequence = digits.parse().ok()?;
    name.starts_with(&prefix_of(sequence)).then_some(sequence)
}

fn manifest_name(backup: &str) -> String {
    format!("{backup}{MANIFEST_SUFFIX}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location_of(dir: &tempfile::TempDir) -> Location {
        Location::parse(dir.path().to_str().unwrap()).unwrap()
    }

    #[tokio::test]
    async fn interrupted_or_invalid_backup_leaves_no_files() {
        let dir = tempfile::tempdir().unwrap();
        let location = location_of(&dir);
        let mut backups = ClusterDir::read(location.clone()).await.unwrap();
        let broken = Err(anyhow::anyhow!("the stream broke"));
        for (end, reason) in [
            (broken, "the stream broke"),
            (Ok("snap".into()), "file is truncated"),
        ] {
            let parts = stream::iter([Ok("quor".into()), end]).boxed();
            let error = backups.add(parts).await.unwrap_err();
            assert!(format!("{error:#}").ends_with(reason), "{error:#}");
            assert!(location.list().await.unwrap().is_empty());
        }
    }

    #[tokio::test]
    async fn delete_cleans_up_only_orphaned_temp_files() {
        let dir = tempfile::tempdir().unwrap();
        let name = |sequence, end| format!("{}20270101T000000Z-0000000{end}", prefix_of(sequence));
        let backup = Manifest {
            file: name(7, "a.snapshot"),
            sequence: 7,
            ..Manifest::default()
        };
        let deleted = ["a.snapshot", "a.snapshot.json", "c.snapshotXyz.part"];
        let kept = [
            "notes.txt".to_owned(),
            name(7, "a-copy.snapshot"),
            name(7, "a.snapshot.gpg"),
            name(7, "b.snapshot"),
            name(7, "d.snapshot"),
            name(7, "d.snapshot.json"),
            name(8, "e.snapshot"),
        ];
        for file in deleted.map(|end| name(7, end)).iter().chain(&kept) {
            std::fs::write(dir.path().join(file), serde_json::to_vec(&backup).unwrap()).unwrap();
        }
        let backups = ClusterDir::read(location_of(&dir)).await.unwrap();
        assert_eq!(backups.backups(), std::slice::from_ref(&backup));
        backups.delete(&backup).await.unwrap();
        assert_eq!(
            ClusterDir::read(backups.location).await.unwrap().names,
            kept
        );
    }
}
