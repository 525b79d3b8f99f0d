//! Gives CLI commands a view of a backup directory or prefix.
//!
//! A target has one [`ClusterDir`] for each cluster ID, so no cluster can delete or block another's
//! backups. A restore, a recovery, and a drill each start a cluster with a new ID. Only the
//! operator knows which of those clusters has the right data, so we never choose among them.

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use model::ClusterId;
use node::BackupOrigin;

use crate::cluster_dir::ClusterDir;
use crate::{Location, Manifest, Parts, Skipped};

/// A point-in-time listing of the backups in a target.
#[derive(Debug)]
pub struct Target {
    location: Location,
    /// The directories that contain a backup, ordered by the time of their newest backup.
    dirs: Vec<ClusterDir>,
    /// The cluster directories that we failed to list.
    unlisted: Vec<Skipped>,
}

impl Target {
    /// Lists the backups at `location`, which may be a target or a single cluster's directory. A
    /// missing location is treated as empty.
    ///
    /// # Errors
    ///
    /// Returns an error if `location` itself can't be listed. It's safe to retry. Failures further
    /// down are reported by [`Self::skipped`].
    pub async fn read(location: &Location) -> Result<Self> {
        let top = ClusterDir::read(location.clone()).await?;
        let (mut dirs, mut unlisted) = (Vec::new(), Vec::new());
        for child in top.children() {
            match ClusterDir::read(child).await {
                Ok(dir) => dirs.push(dir),
                Err(error) => unlisted.push(Skipped::Unreadable(format!("{error:#}"))),
            }
        }
        // A backup file that was copied into a target isn't a cluster of its own.
        if dirs.is_empty() || top.last_manifest().is_some() {
            dirs.push(top);
        }
        // Keep a directory whose manifests are all unusable or missing. Otherwise, another cluster's
        // directory might be the only one left, and a restore would silently use its data.
        dirs.retain(|dir| dir.last_manifest().is_some() || dir.last_without_manifest().is_some());
        dirs.sort_by_key(|dir| dir.backups().last().map(|newest| newest.time_ms));
        Ok(Self {
            location: location.clone(),
            dirs,
            unlisted,
        })
    }

    /// Returns whether there's no sign of any backup, not even an unusable one.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.dirs.is_empty() && self.unlisted.is_empty()
    }

    /// Returns what [`Self::backups`] leaves out.
    pub fn skipped(&self) -> impl Iterator<Item = &Skipped> {
        let manifests = self.dirs.iter().flat_map(ClusterDir::skipped);
        self.unlisted.iter().chain(manifests)
    }

    pub(crate) fn unlisted(&self) -> &[Skipped] {
        &self.unlisted
    }

    /// Returns the verified backups and their files, grouped by cluster with the oldest first.
    pub fn backups(&self) -> impl Iterator<Item = (Location, &Manifest)> {
        self.dirs.iter().flat_map(|dir| {
            let backups = dir.backups().iter();
            backups.map(|backup| (dir.file_of(backup), backup))
        })
    }

    /// Returns the backup that a restore should use, along with its file.
    ///
    /// # Errors
    ///
    /// Returns an error if there are no backups, if the newest is broken, or if several clusters
    /// have backups here. The message tells the operator what to pass instead.
    pub fn newest(&self) -> Result<(Location, &Manifest)> {
        let missing = || format!("no verified backups found in {}", self.location);
        match (&self.dirs[..], &self.unlisted[..]) {
            ([], []) => bail!(missing()),
            ([], [reason]) => bail!("{reason}"),
            ([dir], []) => {
                let newest = dir.restorable().or_else(|error| {
                    bail!(
                        "{error}; to use an earlier backup, choose a specific file from \
                         `quorate snapshot list`"
                    )
                })?;
                let newest = newest.with_context(missing)?;
                Ok((dir.file_of(newest), newest))
            }
            (dirs, unlisted) => {
                let choices = dirs.iter().map(ClusterDir::summary);
                let unlisted = unlisted.iter().map(Skipped::to_string);
                let choices: Vec<_> = choices.chain(unlisted).collect();
                bail!(
                    "{} contains backups from {} clusters; specify one of these directories, or \
                     a file from `quorate snapshot list`:\n  {}",
                    self.location,
                    choices.len(),
                    choices.join("\n  ")
                )
            }
        }
    }

    /// Returns the directory of the cluster that preceded `cluster`. We look for clusters that had
    /// data and whose backups stopped before the first backup of `cluster`, and pick the most
    /// recent one.
    ///
    /// That rules out a drill or a neighbor that's still running, since either would have later
    /// backups.
    pub(crate) fn predecessor(&self, cluster: ClusterId, own: &ClusterDir) -> Option<&Location> {
        let begun_ms = own.first_time_ms().unwrap_or(u64::MAX);
        let precedes = |newest: &Manifest| {
            !newest.is_of(cluster) && newest.revision > 1 && newest.time_ms < begun_ms
        };
        let mut dirs = self.dirs.iter();
        let dir = dirs.rfind(|dir| dir.backups().last().is_some_and(precedes))?;
        Some(&dir.location)
    }

    /// Adds a manual backup to its cluster's directory, and returns the new file.
    ///
    /// # Errors
    ///
    /// Returns an error if the backup is invalid, can't be stored, or has a lower revision than
    /// another backup in the directory. Earlier backups are left untouched, and it's safe to retry.
    pub async fn add(location: &Location, mut parts: Parts<'_>) -> Result<Location> {
        let top = ClusterDir::read(location.clone()).await?;
        ensure!(
            top.last_manifest().is_none(),
            "{location} is a single cluster's backup directory; specify its parent instead"
        );
        let first = parts.try_next().await?.unwrap_or_default();
        let origin = BackupOrigin::read(&first).context("failed to read the snapshot header")?;
        let mut dir = ClusterDir::of(location, origin.cluster).await?;
        let parts = stream::iter([Ok(first)]).chain(parts).boxed();
        let backup = dir.add(parts).await?;
        Ok(dir.file_of(&backup))
    }
}
