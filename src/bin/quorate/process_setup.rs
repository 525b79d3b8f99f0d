//! Settings of the whole process, made at its start: permissions of new files, and the limit of
//! open files.

use std::path::PathBuf;

use rustix::fs::Mode;
use rustix::process::{Resource, getrlimit, setrlimit, umask};

/// Sets the umask, so that only the owner can read new files. They contain data, hashes of
/// passwords, and keys. Returns the previous umask.
pub(crate) fn keep_files_private() -> Mode {
    umask(Mode::RWXG | Mode::RWXO)
}

/// Restores the previous umask.
pub(crate) fn share_files(usual: Mode) {
    umask(usual);
}

/// Raises the limit of open files to the maximum for this process. The usual limit of 1,024 is
/// lower than the number of clients in a small cluster.
pub(crate) fn raise_open_files() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum
        && let Err(error) = setrlimit(
            Resource::Nofile,
            rustix::process::Rlimit {
                current: limit.maximum,
                ..limit
            },
        )
    {
        tracing::warn!(%error, ?limit, "cannot raise the limit of open files, which limits the number of clients");
    }
}

/// The path of the running program, which stays valid after an update has replaced its file.
/// `None`: the system has no such path.
pub(crate) fn own_program() -> Option<PathBuf> {
    Some(PathBuf::from("/proc/self/exe")).filter(|path| path.exists())
}
