//! Controls the permissions of the files that this process creates.

use rustix::fs::Mode;
use rustix::process::umask;

/// Sets the umask so that new files are only accessible to their owner, and returns the previous
/// umask. The files contain data, password hashes, and keys.
pub(crate) fn keep_files_private() -> Mode {
    umask(Mode::RWXG | Mode::RWXO)
}

/// Restores the previous umask.
pub(crate) fn share_files(usual: Mode) {
    umask(usual);
}
