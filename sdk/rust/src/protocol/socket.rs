//! Listens on the Unix socket that shows a session's process is alive, and finds the sockets whose
//! processes have died.
//!
//! A socket is named `ID.TAG`, in a format that all the SDKs share. The tag ties it to one boot of
//! one host, to the file itself, and to a cluster and namespace, because a socket from anywhere
//! else refuses connections even if its process is alive.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, Metadata};
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::net::{
    AddressFamily, SocketAddrUnix, SocketFlags, SocketType, bind, connect, listen, socket_with,
};
use rustix::process::geteuid;
use sha2::{Digest, Sha256};

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// A session's listening socket.
///
/// Dropping this value leaves the socket open until the process exits. A runtime that shuts down
/// drops the session's task, but a holder's threads may still be working.
pub(super) struct Socket {
    path: PathBuf,
    listener: ManuallyDrop<OwnedFd>,
}

impl Socket {
    pub(super) fn listen(dir: &Path, id: &str, scope: &str) -> io::Result<Self> {
        let boot_id = boot_id()?;
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        // A socket refuses connections until it's listening, so it starts out without a valid tag.
        let draft = dir.join(format!("{id}.new"));
        let listener = new_socket()?;
        bind(&listener, &SocketAddrUnix::new(&draft)?)?;
        let publish = || -> io::Result<PathBuf> {
            listen(&listener, 0)?;
            let file = fs::symlink_metadata(&draft)?;
            let path = draft.with_extension(tag(&boot_id, &file, scope));
            fs::rename(&draft, &path)?;
            Ok(path)
        };
        let path = publish().inspect_err(|_| drop(fs::remove_file(&draft)))?;
        let listener = ManuallyDrop::new(listener);
        Ok(Self { path, listener })
    }

    pub(super) fn remove(self) {
        // If this fails, a later scan will find that the session is gone and try again.
        let _ = fs::remove_file(&self.path);
        drop(ManuallyDrop::into_inner(self.listener));
    }
}

/// Returns the session ID and path of each socket in `dir` whose process has provably died.
pub(super) fn find_dead(dir: &Path, scope: &str) -> io::Result<Vec<(String, PathBuf)>> {
    let boot_id = boot_id()?;
    let user = geteuid().as_raw();
    let id_if_dead = |path: &Path| {
        let (id, its_tag) = path.file_name().and_then(OsStr::to_str)?.split_once('.')?;
        let file = fs::symlink_metadata(path).ok()?;
        let is_dead = !id.is_empty()
            && id.bytes().all(|byte| byte.is_ascii_hexdigit())
            && file.file_type().is_socket()
            && file.uid() == user
            && its_tag == tag(&boot_id, &file, scope)
            // A live process never accepts, so it gives `EAGAIN` once its backlog is full.
            && probe(path) == Err(Errno::CONNREFUSED);
        is_dead.then(|| id.to_owned())
    };
    let paths = fs::read_dir(dir)?.flatten().map(|entry| entry.path());
    Ok(paths
        .filter_map(|path| Some((id_if_dead(&path)?, path)))
        .collect())
}

fn probe(path: &Path) -> Result<(), Errno> {
    connect(new_socket()?, &SocketAddrUnix::new(path)?)
}

fn new_socket() -> Result<OwnedFd, Errno> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)
}

fn tag(boot_id: &str, file: &Metadata, scope: &str) -> String {
    let hash = Sha256::digest(format!("{boot_id} {} {} {scope}", file.dev(), file.ino()));
    hash[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}

fn boot_id() -> io::Result<String> {
    match fs::read_to_string(BOOT_ID) {
        Ok(text) => Ok(text.trim_end().to_owned()),
        Err(error) => Err(io::Error::other(format!("{BOOT_ID}: {error}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dead_ids(dir: &Path, scope: &str) -> Vec<String> {
        let dead = find_dead(dir, scope).unwrap();
        dead.into_iter().map(|(id, _)| id).collect()
    }

    #[test]
    fn only_closed_socket_in_same_scope_is_dead() {
        let dir = tempfile::tempdir().unwrap();
        let alive = Socket::listen(dir.path(), "a", "scope").unwrap();
        let killed = Socket::listen(dir.path(), "b", "scope").unwrap();
        drop(ManuallyDrop::into_inner(killed.listener));
        // The later scans find the live socket's backlog full.
        for _ in 0..3 {
            assert_eq!(dead_ids(dir.path(), "scope"), ["b"]);
        }
        assert_eq!(probe(&alive.path), Err(Errno::AGAIN));
        assert!(dead_ids(dir.path(), "other").is_empty());
        let path = alive.path.clone();
        alive.remove();
        assert!(!path.exists());
    }

    #[test]
    fn dropped_socket_keeps_listening() {
        let dir = tempfile::tempdir().unwrap();
        let path = Socket::listen(dir.path(), "a", "").unwrap().path;
        assert_eq!(probe(&path), Ok(()));
    }
}
