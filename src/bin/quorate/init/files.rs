//! Writes files and directories atomically and durably. Errors include the affected path.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result};
use tempfile::NamedTempFile;

const DIR_MODE: u32 = 0o700;
const PUBLIC_MODE: u32 = 0o644;
const SECRET_MODE: u32 = 0o600;

/// Pairs of file names and contents.
type Files<'a, Content> = &'a [(&'a str, Content)];

pub(super) fn read(path: &Path) -> Result<String> {
    text::read(path).with_context(|| format!("failed to read {}", path.display()))
}

/// Reads a file that has to be copied byte for byte.
pub(super) fn read_bytes(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("failed to read {}", path.display()))
}

/// Creates a directory together with all of its files. Fails if `path` already contains files.
pub(super) fn create_dir_with_files(
    path: &Path,
    public: Files<'_, String>,
    secret: Files<'_, impl AsRef<[u8]>>,
) -> Result<()> {
    let create = || {
        let parent = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
        fs::create_dir_all(parent)?;
        let mut staged = tempfile::Builder::new()
            .permissions(Permissions::from_mode(DIR_MODE))
            .tempdir_in(parent)?;
        for (name, content) in public {
            write(staged.path(), name, content, PUBLIC_MODE)?;
        }
        for (name, content) in secret {
            write(staged.path(), name, content, SECRET_MODE)?;
        }
        fs::rename(staged.path(), path)?;
        staged.disable_cleanup(true);
        File::open(parent)?.sync_all()
    };
    create().with_context(|| format!("failed to create {}", path.display()))
}

/// Creates or replaces a file that isn't secret.
pub(super) fn replace(dir: &Path, name: &str, content: &str) -> Result<()> {
    write(dir, name, content, PUBLIC_MODE)
        .with_context(|| format!("failed to write {}", dir.join(name).display()))
}

/// Writes a file that only its owner can read.
pub(super) fn write_secret(dir: &Path, name: &str, content: &str) -> Result<()> {
    write(dir, name, content, SECRET_MODE)
        .with_context(|| format!("failed to write {}", dir.join(name).display()))
}

fn write(dir: &Path, name: &str, content: impl AsRef<[u8]>, mode: u32) -> io::Result<()> {
    let mut staged = NamedTempFile::new_in(dir)?;
    staged.write_all(content.as_ref())?;
    staged
        .as_file()
        .set_permissions(Permissions::from_mode(mode))?;
    staged.as_file().sync_all()?;
    staged.persist(dir.join(name))?;
    File::open(dir)?.sync_all()
}
