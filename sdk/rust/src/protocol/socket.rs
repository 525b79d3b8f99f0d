//! Listens on the Unix socket that shows a session's process is alive, and finds the sockets whose
//! processes have died.
//!
//! A socket is named `ID.TAG`, in a format that all the SDKs share. The tag ties it to one boot of
//! one host, to the file itself, and to a cluster and namespace, because a socket from anywhere
//! else refuses connections even if its process is alive.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, Metadata};
use std::io::{self, ErrorKind};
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

/// The number of hexadecimal digits in a tag.
const TAG_LENGTH: usize = 16;

/// A session's listening socket.
///
/// Dropping this value leaves the socket open until the process exits. A runtime that shuts down
/// drops the session's task, but a holder's threads may still be working.
pub(super) struct Socket {
    path: PathBuf,
    listener: ManuallyDrop<OwnedFd>,
}

/// A socket that refuses connections.
pub(super) struct Refusing {
    pub(super) id: String,
    pub(super) path: PathBuf,
    file: Metadata,
}

impl Socket {
    /// Fails with [`ErrorKind::Unsupported`] if a live socket in `dir` would look dead.
    pub(super) fn listen(dir: &Path, id: &str, boot_id: &str, scope: &str) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        // A socket refuses connections until it's listening, so it starts out without a valid tag.
        let draft = dir.join(format!("{id}.new"));
        let listener = new_socket()?;
        bind(&listener, &SocketAddrUnix::new(&draft)?)?;
        let path = listen(&listener, 0)
            .map_err(io::Error::from)
            .and_then(|()| publish(&draft, boot_id, scope))
            .inspect_err(|_| drop(fs::remove_file(&draft)))?;
        let listener = ManuallyDrop::new(listener);
        Ok(Self { path, listener })
    }

    pub(super) fn remove(self) {
        // If this fails, a later scan will find that the session is gone and try again.
        let _ = fs::remove_file(&self.path);
        drop(ManuallyDrop::into_inner(self.listener));
    }
}

impl Refusing {
    /// Returns whether the refusal proves that the session's process has died.
    pub(super) fn is_dead(&self, boot_id: &str, scope: &str) -> bool {
        self.path.extension() == Some(tag(boot_id, &self.file, scope).as_ref())
    }
}

fn publish(draft: &Path, boot_id: &str, scope: &str) -> io::Result<PathBuf> {
    if probe(draft) == Err(Errno::CONNREFUSED) {
        let reason = "its file system refuses connections to a live socket";
        return Err(io::Error::new(ErrorKind::Unsupported, reason));
    }
    let path = draft.with_extension(tag(boot_id, &fs::symlink_metadata(draft)?, scope));
    fs::rename(draft, &path)?;
    Ok(path)
}

/// Returns this user's session sockets in `dir` that refuse connections.
pub(super) fn find_refusing(dir: &Path) -> io::Result<Vec<Refusing>> {
    let user = geteuid().as_raw();
    let is_hex = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_hexdigit());
    let if_refusing = |path: PathBuf| {
        let (id, tag) = path.file_name().and_then(OsStr::to_str)?.split_once('.')?;
        let file = fs::symlink_metadata(&path).ok()?;
        let is_refusing = is_hex(id)
            && is_hex(tag)
            && tag.len() == TAG_LENGTH
            && file.file_type().is_socket()
            && file.uid() == user
            // A live process never accepts, so it gives `EAGAIN` once its backlog is full.
            && probe(&path) == Err(Errno::CONNREFUSED);
        let id = id.to_owned();
        is_refusing.then_some(Refusing { id, path, file })
    };
    let paths = fs::read_dir(dir)?.flatten().map(|entry| entry.path());
    Ok(paths.filter_map(if_refusing).collect())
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
    hash[..TAG_LENGTH / 2]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dead_ids(dir: &Path, scope: &str) -> Vec<String> {
        let refusing = find_refusing(dir).unwrap().into_iter();
        let dead = refusing.filter(|socket| socket.is_dead("boot", scope));
        dead.map(|socket| socket.id).collect()
    }

    #[test]
    fn only_closed_socket_in_same_scope_is_dead() {
        let dir = tempfile::tempdir().unwrap();
        let alive = Socket::listen(dir.path(), "a", "boot", "scope").unwrap();
        let killed = Socket::listen(dir.path(), "b", "boot", "scope").unwrap();
        drop(ManuallyDrop::into_inner(killed.listener));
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
        let path = Socket::listen(dir.path(), "a", "", "").unwrap().path;
        assert_eq!(probe(&path), Err(Errno::AGAIN));
    }

    #[test]
    fn live_socket_that_refuses_connections_is_never_published() {
        let dir = tempfile::tempdir().unwrap();
        let draft = dir.path().join("a.new");
        let unreachable = new_socket().unwrap();
        bind(&unreachable, &SocketAddrUnix::new(&draft).unwrap()).unwrap();
        let error = publish(&draft, "boot", "scope").unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unsupported);
        assert!(find_refusing(dir.path()).unwrap().is_empty());
    }
}
