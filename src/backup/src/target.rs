//! A folder or prefix with backups.
//!
//! ```text
//! quorate-SEQUENCE-TIME-RANDOM.snapshot         a backup
//! quorate-SEQUENCE-TIME-RANDOM.snapshot.json    its manifest, written last and deleted first
//! ```
//!
//! Only a backup with a manifest counts. The attempt after a crash has the same sequence number, so
//! the temporary file of the crash is deleted with that backup. A complete file without a manifest
//! always stays: it may be an operator's copy from another target.

use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, TryStreamExt, stream};

use crate::lineage::Lineage;
use crate::{Location, Manifest, Parts, folder};

const PREFIX: &str = "quorate-";
const BACKUP_SUFFIX: &str = ".snapshot";
const MANIFEST_SUFFIX: &str = ".json";

/// Size in bytes above which a file is no manifest.
const MANIFEST_BYTES_MAX: usize = 64 * 1024;

/// The content of a target at one moment.
#[derive(Debug)]
pub struct Target {
    location: Location,
    /// Names of all files.
    names: Vec<String>,
    backups: Vec<Manifest>,
}

impl Target {
    /// Reads the manifests. A missing folder counts as empty.
    ///
    /// # Errors
    ///
    /// The disk or the server fails or refuses. A retry is safe.
    pub async fn read(location: &Location) -> Result<Self> {
        let mut target = Self {
            location: location.clone(),
            names: location.list().await?,
            backups: Vec::new(),
        };
        target.names.sort();
        for name in &target.names {
            if name.starts_with(PREFIX) && target.has_manifest(name) {
                let manifest = read_manifest(&location.join(&manifest_name(name)), name).await?;
                target.backups.extend(manifest);
            }
        }
        target
            .backups
            .sort_by_key(|backup| (backup.sequence, backup.revision));
        Ok(target)
    }

    /// The verified backups, from old to new.
    #[must_use]
    pub fn backups(&self) -> &[Manifest] {
        &self.backups
    }

    /// The backup that a restore takes.
    ///
    /// # Errors
    ///
    /// There is none, or the newest one is broken. Only an operator may choose an older one.
    pub fn newest(&self) -> Result<&Manifest> {
        let newest = self.backups.last();
        let next = prefix_of(newest.map_or(0, |newest| newest.sequence.saturating_add(1)));
        let is_newer = |name: &&String| {
            **name > next && name.strip_suffix(MANIFEST_SUFFIX).is_some_and(is_backup)
        };
        if let Some(broken) = self.names.iter().rfind(is_newer) {
            bail!(
                "the newest manifest {} is damaged, or its backup is missing: name a file from \
                 `quorate snapshot list`",
                self.location.join(broken)
            );
        }
        newest.with_context(|| format!("there is no verified backup at {}", self.location))
    }

    /// Reads the manifest beside the backup at a path or URL. Returns `None` if it has none.
    ///
    /// # Errors
    ///
    /// The manifest is damaged or unreadable. A copy of the backup in another folder needs none.
    pub async fn manifest_beside(backup: &str) -> Result<Option<Manifest>> {
        let name = backup.rsplit_once('/').map_or(backup, |(_, name)| name);
        let file = Location::parse(&manifest_name(backup))?;
        if !is_backup(name) || !file.exists().await? {
            return Ok(None);
        }
        let manifest = read_manifest(&file, name).await?;
        ensure!(
            manifest.is_some(),
            "the manifest {file} is damaged: to use the backup anyway, copy it to another folder"
        );
        Ok(manifest)
    }

    /// The location of a backup's file.
    #[must_use]
    pub fn file_of(&self, backup: &Manifest) -> Location {
        self.location.join(&backup.file)
    }

    /// Writes a backup, reads it back, and then writes its manifest.
    ///
    /// # Errors
    ///
    /// One of these steps fails, or the target belongs to another cluster. The earlier backups are
    /// unchanged, and a retry is safe.
    pub async fn add(&self, mut parts: Parts<'_>, is_scheduled: bool) -> Result<Manifest> {
        if let Some(path) = self.location.path() {
            let created = tokio::fs::create_dir_all(path).await;
            created.with_context(|| format!("cannot create {}", self.location))?;
            let path = path.to_owned();
            parts = parts
                .map(move |part| folder::check_space(&path).and(part))
                .boxed();
        }
        let newest = self.backups.last().map_or(0, |newest| newest.sequence);
        let sequence = newest.saturating_add(1);
        let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() * 1000;
        let name = format!(
            "{}{}-{:08x}{BACKUP_SUFFIX}",
            prefix_of(sequence),
            node::rfc3339(now_ms).replace(['-', ':'], ""),
            rand::random::<u32>()
        );
        let file = self.location.join(&name);
        file.write(parts).await?;
        let published = self.publish(name, sequence, is_scheduled).await;
        if published.is_err() {
            // The first error explains more than one of this cleanup.
            let _ = file.delete().await;
        }
        published
    }

    async fn publish(&self, name: String, sequence: u64, is_scheduled: bool) -> Result<Manifest> {
        let status = self.location.join(&name).verify().await?;
        let manifest = Manifest::new(name, sequence, is_scheduled, &status);
        let lineage = Lineage {
            cluster: status.origin.cluster,
            revision: status.state.revision,
            successions: status.state.successions,
        };
        lineage.check(&self.backups)?;
        let content = serde_json::to_vec_pretty(&manifest)?;
        let file = self.location.join(&manifest_name(&manifest.file));
        file.write(stream::iter([Ok(content.into())]).boxed())
            .await?;
        Ok(manifest)
    }

    /// Deletes a backup, and the temporary files of the attempts before it.
    pub(crate) async fn delete(&self, backup: &Manifest) -> Result<()> {
        self.location
            .join(&manifest_name(&backup.file))
            .delete()
            .await?;
        self.file_of(backup).delete().await?;
        let prefix = prefix_of(backup.sequence);
        for name in &self.names {
            if name.starts_with(&prefix) && name.ends_with(folder::TEMPORARY_SUFFIX) {
                self.location.join(name).delete().await?;
            }
        }
        Ok(())
    }

    fn has_manifest(&self, name: &str) -> bool {
        self.names.binary_search(&manifest_name(name)).is_ok()
    }
}

/// Returns `None` if the manifest is damaged, or a member has just deleted it.
async fn read_manifest(file: &Location, backup: &str) -> Result<Option<Manifest>> {
    let content = match read_start(file).await {
        Err(_) if !file.exists().await? => return Ok(None),
        content => content?,
    };
    let manifest = serde_json::from_slice::<Manifest>(&content).ok();
    Ok(manifest.filter(|manifest| {
        manifest.file == backup && backup.starts_with(&prefix_of(manifest.sequence))
    }))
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

fn is_backup(name: &str) -> bool {
    name.starts_with(PREFIX) && name.ends_with(BACKUP_SUFFIX)
}

fn prefix_of(sequence: u64) -> String {
    format!("{PREFIX}{sequence:08}-")
}

fn manifest_name(backup: &str) -> String {
    format!("{backup}{MANIFEST_SUFFIX}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location_of(folder: &tempfile::TempDir) -> Location {
        Location::parse(folder.path().to_str().unwrap()).unwrap()
    }

    #[tokio::test]
    async fn a_broken_or_invalid_backup_leaves_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let location = location_of(&folder);
        let target = Target::read(&location).await.unwrap();
        let broken = Err(anyhow::anyhow!("the stream broke"));
        for (end, reason) in [
            (broken, "the stream broke"),
            (Ok("snap".into()), "it is cut off"),
        ] {
            let parts = stream::iter([Ok("quor".into()), end]).boxed();
            let error = target.add(parts, true).await.unwrap_err();
            assert!(format!("{error:#}").ends_with(reason), "{error:#}");
            assert!(location.list().await.unwrap().is_empty());
        }
    }

    #[tokio::test]
    async fn a_deletion_takes_the_temporary_files_of_crashes_and_nothing_else() {
        let folder = tempfile::tempdir().unwrap();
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
            std::fs::write(
                folder.path().join(file),
                serde_json::to_vec(&backup).unwrap(),
            )
            .unwrap();
        }
        let target = Target::read(&location_of(&folder)).await.unwrap();
        assert_eq!(target.backups(), std::slice::from_ref(&backup));
        target.delete(&backup).await.unwrap();
        assert_eq!(Target::read(&target.location).await.unwrap().names, kept);
    }
}
