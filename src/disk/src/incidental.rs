//! Recognizes the entries that file systems and tools add to a directory on their own.

use std::ffi::OsStr;

/// Returns whether `name` is a dotfile or `lost+found`, neither of which we ever create.
///
/// NFS leaves `.nfsXXXX` files behind after a crash, macOS adds `.DS_Store`, and `mkfs` creates
/// `lost+found`. These entries aren't our data, but they don't mean that the directory belongs to
/// another program either.
#[must_use]
pub fn is_incidental(name: impl AsRef<OsStr>) -> bool {
    let name = name.as_ref();
    name.as_encoded_bytes().starts_with(b".") || name == "lost+found"
}
