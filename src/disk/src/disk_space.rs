//! Free space of a disk, and waiting for it.

use std::io;
use std::path::Path;
use std::thread;

use crate::CHECK_INTERVAL;

/// Space of a disk, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Free space that this process may use.
    pub free: u64,
    /// Size of the disk.
    pub total: u64,
}

/// Returns the space of the disk that contains `path`, or `None` if it is unknown, as on some file
/// systems.
#[must_use]
pub fn space(path: &Path) -> Option<Space> {
    let disk = rustix::fs::statvfs(path).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    Some(Space {
        free: bytes(disk.f_bavail),
        total: bytes(disk.f_blocks),
    })
    .filter(|space| space.total > 0)
}

/// Whether the disk of `path` has this many free bytes. True if that is unknown.
#[must_use]
pub fn has_free_space(path: &Path, bytes: u64) -> bool {
    space(path).is_none_or(|space| space.free >= bytes)
}

/// Blocks until the disk of `path` has this many free bytes.
///
/// # Errors
///
/// [`io::ErrorKind::StorageFull`] if the disk is still too full when `is_over` returns true.
pub fn wait_for_free_space(path: &Path, bytes: u64, is_over: impl Fn() -> bool) -> io::Result<()> {
    while !has_free_space(path, bytes) {
        if is_over() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        thread::sleep(CHECK_INTERVAL);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn the_space_of_a_disk_is_known() {
        let directory = tempfile::tempdir().unwrap();
        let space = space(directory.path()).unwrap();
        assert!(space.free > 0 && space.free <= space.total, "{space:?}");
        assert!(has_free_space(directory.path(), 1) && !has_free_space(directory.path(), u64::MAX));
        assert_eq!(super::space(&directory.path().join("nothing")), None);
    }

    #[test]
    fn waiting_for_space_ends_when_it_is_over() {
        let directory = tempfile::tempdir().unwrap();
        wait_for_free_space(directory.path(), 1, || true).unwrap();
        let checks = Cell::new(0);
        let is_over = || {
            checks.set(checks.get() + 1);
            checks.get() == 2
        };
        let error = wait_for_free_space(directory.path(), u64::MAX, is_over).unwrap_err();
        assert_eq!(
            (error.kind(), checks.get()),
            (io::ErrorKind::StorageFull, 2)
        );
    }
}
