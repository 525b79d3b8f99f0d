//! Remembers the owners and modes that an operator has set in an output directory.
//!
//! Each release is written to a new directory, so we have to apply them again every time. Copying
//! them from the previous files wouldn't be enough: a default has to change when its key becomes
//! secret, and a choice has to outlive a release that deletes the key. We therefore record what we
//! gave each path, and treat any later difference as the operator's choice.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use rustix::process::{getegid, geteuid};
use serde::{Deserialize, Serialize};

pub(super) const SECRET_MODE: u32 = 0o600;
pub(super) const FILE_MODE: u32 = 0o644;
const DIRECTORY_MODE: u32 = 0o755;

/// What we know about each path in a release. A directory's path ends in a slash, and the release's
/// own directory is `/`.
#[derive(Default, Deserialize, Serialize)]
pub(super) struct Ownership(BTreeMap<String, Record>);

#[derive(Default, Deserialize, Serialize)]
struct Record {
    /// What the path had when we wrote it, or `None` if it isn't part of this release.
    given: Option<Access>,
    is_secret: bool,
    chosen: Choice,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
struct Access {
    uid: u32,
    gid: u32,
    mode: u32,
}

/// What the operator has set for a path. Anything else keeps its default.
#[derive(Clone, Copy, Default, PartialEq, Deserialize, Serialize)]
pub(super) struct Choice {
    uid: Option<u32>,
    gid: Option<u32>,
    mode: Option<u32>,
    /// Whether the file already held a secret when the operator chose `mode`.
    is_mode_for_secret: bool,
}

impl Ownership {
    /// Describes a release directory that has no record, by assuming that it got the usual
    /// defaults.
    pub(super) fn assumed(release: &Path) -> io::Result<Self> {
        let mut ownership = Self::default();
        let mut paths = vec!["/".to_owned()];
        while let Some(path) = paths.pop() {
            let mut mode = FILE_MODE;
            if path.ends_with('/') {
                mode = DIRECTORY_MODE;
                let parent = path.trim_start_matches('/');
                for entry in fs::read_dir(release.join(parent))? {
                    let entry = entry?;
                    let slash = if entry.file_type()?.is_dir() { "/" } else { "" };
                    paths.push(format!("{parent}{}{slash}", entry.file_name().display()));
                }
            }
            let (uid, gid) = (geteuid().as_raw(), getegid().as_raw());
            ownership.0.entry(path).or_default().given = Some(Access { uid, gid, mode });
        }
        Ok(ownership)
    }

    /// Picks up any changes made to the files in `release`, and returns the choices that the next
    /// release starts from.
    pub(super) fn into_choices(mut self, release: &Path) -> io::Result<Self> {
        for (path, record) in &mut self.0 {
            let Some(given) = record.given.take() else {
                continue;
            };
            let metadata = match release.join(path.trim_matches('/')).symlink_metadata() {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                metadata => metadata?,
            };
            if !metadata.is_symlink() && metadata.is_dir() == path.ends_with('/') {
                record.note_changes(given, Access::of(&metadata));
            }
        }
        self.0
            .retain(|_, record| record.chosen != Choice::default());
        Ok(self)
    }

    /// Returns what to apply to `path`. A mode that was chosen for an ordinary value doesn't open a
    /// secret to all users.
    pub(super) fn choice(&self, path: &str, is_secret: bool) -> Choice {
        let record = self.0.get(path);
        let mut choice = record.map(|record| record.chosen).unwrap_or_default();
        if is_secret && !choice.is_mode_for_secret {
            choice.mode = choice.mode.map(|mode| mode & !0o007);
        }
        choice
    }

    /// Records the owner and mode that `file` has now.
    pub(super) fn record(&mut self, path: &str, is_secret: bool, file: &File) -> io::Result<()> {
        let record = self.0.entry(path.to_owned()).or_default();
        record.given = Some(Access::of(&file.metadata()?));
        record.is_secret = is_secret;
        Ok(())
    }
}

impl Record {
    fn note_changes(&mut self, given: Access, found: Access) {
        if found.uid != given.uid {
            self.chosen.uid = Some(found.uid);
        }
        if found.gid != given.gid {
            self.chosen.gid = Some(found.gid);
        }
        if found.mode != given.mode {
            self.chosen.mode = Some(found.mode);
            self.chosen.is_mode_for_secret = self.is_secret;
        }
    }
}

impl Access {
    fn of(metadata: &Metadata) -> Self {
        // Like the kernel, we drop a file's setuid and setgid bits when its content changes.
        let bits = if metadata.is_dir() { 0o7777 } else { 0o777 };
        Self {
            uid: metadata.uid(),
            gid: metadata.gid(),
            mode: metadata.mode() & bits,
        }
    }
}

impl Choice {
    pub(super) const fn has_mode(self) -> bool {
        self.mode.is_some()
    }

    /// Returns the part of a directory's choice that we can apply before writing its files.
    pub(super) fn while_writing(self) -> Self {
        Self {
            uid: None,
            mode: self.mode.map(|mode| mode | 0o700),
            ..self
        }
    }

    pub(super) fn apply(self, file: &File) -> io::Result<()> {
        if self.uid.is_some() || self.gid.is_some() {
            fchown(file, self.uid, self.gid).map_err(|error| {
                io::Error::other(format!(
                    "failed to preserve the owner and group ({error}); run \"config follow\" as a \
                     user who can set them, or change them back"
                ))
            })?;
        }
        self.mode.map_or(Ok(()), |mode| {
            file.set_permissions(Permissions::from_mode(mode))
        })
    }
}
