//! Maintains an output directory with one file per item.
//!
//! As in a Kubernetes volume, a single rename switches all of the files atomically. The layout
//! looks like this:
//!
//! ```text
//! ..release-XXXXXX/KEY         the files of one release
//! ..release-XXXXXX/..manifest  where those files came from, and their owners and modes
//! ..data                       a symlink to the current ..release-XXXXXX
//! KEY                          a symlink to ..data/KEY, for a key's first path segment only
//! ```
//!
//! We never replace the directory itself, so it can be a mount point. We also never touch any
//! unrelated files in it.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf, absolute};

use serde::{Deserialize, Serialize};

use crate::recipes::config::ownership::{FILE_MODE, Ownership, SECRET_MODE};

const CURRENT: &str = "..data";

/// A temporary link that we rename over [`CURRENT`].
const NEXT: &str = "..next";

const RELEASE_PREFIX: &str = "..release-";

const MANIFEST: &str = "..manifest";

/// An output directory that this process has locked.
pub(crate) struct OutputDir {
    path: PathBuf,
    directory: File,
}

pub(crate) struct ItemFile<'a> {
    pub(crate) key: &'a str,
    pub(crate) bytes: Vec<u8>,
    pub(crate) is_secret: bool,
}

/// Where a release's files came from.
#[derive(Deserialize, Serialize)]
pub(crate) struct Source {
    /// The configuration's name, such as `shop/prod`.
    pub(crate) set: String,
    /// Whether the release has secrets that weren't written.
    pub(crate) lacks_secrets: bool,
}

/// What we need to know about a release after a restart, stored as JSON. Directories written by
/// Quorate 0.1 don't have one.
#[derive(Deserialize, Serialize)]
struct Manifest {
    source: Source,
    paths: Ownership,
}

impl OutputDir {
    /// Opens the directory, creating it if necessary. Fails if another `config follow` process is
    /// writing to it.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        fs::create_dir_all(path)?;
        let directory = File::open(path)?;
        // We ignore other errors because some network file systems can't lock directories.
        if let Err(fs::TryLockError::WouldBlock) = directory.try_lock() {
            return Err(io::Error::other(
                "another \"config follow\" process is already writing to this directory",
            ));
        }
        Ok(Self {
            path: absolute(path)?,
            directory,
        })
    }

    /// Returns the directory's absolute path.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the directory of the current release, if there is one.
    pub(crate) fn current(&self) -> Option<PathBuf> {
        let name = fs::read_link(self.path.join(CURRENT)).ok()?;
        Some(self.path.join(name)).filter(|release| release.is_dir())
    }

    /// Returns where the current files came from, if that was recorded.
    pub(crate) fn source(&self) -> io::Result<Option<Source>> {
        Ok(self.manifest()?.map(|manifest| manifest.source))
    }

    /// Writes and syncs a release's files, and returns the directory that contains them. The files
    /// aren't visible to readers yet.
    pub(crate) fn stage(&self, source: Source, files: &[ItemFile<'_>]) -> io::Result<PathBuf> {
        let mut dirs = BTreeSet::from([""]);
        for file in files {
            self.check_key(file.key).map_err(at(file.key))?;
            dirs.extend(file.key.match_indices('/').map(|(end, _)| &file.key[..end]));
        }
        let mut paths = self.choices()?;
        let release = tempfile::Builder::new()
            .prefix(RELEASE_PREFIX)
            .tempdir_in(&self.path)?;
        // A directory's mode may be all that protects its files, so we set it before writing them.
        for dir in &dirs {
            let path = release.path().join(dir);
            let choice = paths.choice(&format!("{dir}/"), false).while_writing();
            fs::create_dir_all(&path)
                .and_then(|()| choice.apply(&File::open(&path)?))
                .map_err(at(&format!("{dir}/")))?;
        }
        for file in files {
            file.write(release.path(), &mut paths)
                .map_err(at(file.key))?;
        }
        let mut manifest = File::create_new(release.path().join(MANIFEST))?;
        for dir in dirs.iter().rev() {
            let (name, file) = (format!("{dir}/"), File::open(release.path().join(dir))?);
            paths.choice(&name, false).apply(&file).map_err(at(&name))?;
            paths.record(&name, false, &file)?;
            file.sync_all()?;
        }
        manifest.write_all(&serde_json::to_vec(&Manifest { source, paths })?)?;
        manifest.sync_all()?;
        Ok(release.keep())
    }

    /// Makes a staged release the current one.
    pub(crate) fn activate(&self, release: &Path) -> io::Result<()> {
        // New symlinks dangle until the rename, so their files appear atomically with the other
        // changes.
        for entry in fs::read_dir(release)? {
            let name = entry?.file_name();
            if name != MANIFEST && !self.is_own_link(name.as_ref()) {
                symlink(Path::new(CURRENT).join(&name), self.path.join(&name))?;
            }
        }
        let next = self.path.join(NEXT);
        if next.is_symlink() {
            fs::remove_file(&next)?;
        }
        // Use a relative link, which still works when a container mounts the directory at a
        // different path.
        symlink(release.file_name().unwrap_or_default(), &next)?;
        self.directory.sync_all()?;
        fs::rename(next, self.path.join(CURRENT))?;
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            if self.is_own_link(entry.file_name().as_ref()) && !entry.path().exists() {
                fs::remove_file(entry.path())?;
            }
        }
        self.directory.sync_all()
    }

    /// Removes every release except the current one, including any left behind by a crash.
    pub(crate) fn remove_unused(&self) -> io::Result<()> {
        let current = self.current();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            let is_release = entry
                .file_name()
                .to_string_lossy()
                .starts_with(RELEASE_PREFIX);
            if is_release && Some(entry.path()) != current {
                make_writable(&entry.path());
                fs::remove_dir_all(entry.path())?;
            }
        }
        Ok(())
    }

    fn manifest(&self) -> io::Result<Option<Manifest>> {
        let path = self.path.join(CURRENT).join(MANIFEST);
        let manifest = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => bytes.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        manifest.map_err(at(&path.display().to_string()))
    }

    /// Returns the owners and modes that the operator has set so far.
    fn choices(&self) -> io::Result<Ownership> {
        let Some(current) = self.current() else {
            return Ok(Ownership::default());
        };
        let paths = match self.manifest()? {
            Some(manifest) => manifest.paths,
            None => Ownership::assumed(&current)?,
        };
        paths.into_choices(&current)
    }

    /// Checks that `key` is safe to use as a path in the directory. We can't rely on the server's
    /// validation, because etcd API clients can write arbitrary keys.
    fn check_key(&self, key: &str) -> io::Result<()> {
        if key.starts_with("..") || key.split('/').any(|part| matches!(part, "" | "." | "..")) {
            return Err(io::Error::other(
                "key is not a valid path inside the output directory",
            ));
        }
        let first = Path::new(key.split('/').next().unwrap_or(key));
        if self.path.join(first).symlink_metadata().is_ok() && !self.is_own_link(first) {
            return Err(io::Error::other(
                "an unrelated file with this name already exists in the output directory",
            ));
        }
        Ok(())
    }

    fn is_own_link(&self, name: &Path) -> bool {
        fs::read_link(self.path.join(name))
            .is_ok_and(|target| target == Path::new(CURRENT).join(name))
    }
}

impl ItemFile<'_> {
    fn write(&self, release: &Path, paths: &mut Ownership) -> io::Result<()> {
        let choice = paths.choice(self.key, self.is_secret);
        // Start out private, or someone could open the file before we apply a stricter mode.
        let is_private = self.is_secret || choice.has_mode();
        let mut file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(if is_private { SECRET_MODE } else { FILE_MODE })
            .open(release.join(self.key))?;
        file.write_all(&self.bytes)?;
        choice.apply(&file)?;
        paths.record(self.key, self.is_secret, &file)?;
        file.sync_all()
    }
}

/// Returns a function that adds `path` to an error.
fn at(path: &str) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::other(format!("{path}: {error}"))
}

/// Lets us delete the files in `dir` even if the operator made its directories read-only. We ignore
/// errors because the deletion will report anything that matters.
fn make_writable(dir: &Path) {
    if dir.symlink_metadata().is_ok_and(|found| found.is_dir()) {
        let _ = fs::set_permissions(dir, Permissions::from_mode(0o700));
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            make_writable(&entry.path());
        }
    }
}

#[cfg(test)]
mod tests;
