//! Manages the directory where a service's processes keep a socket for each of their sessions.

use std::collections::HashSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf, absolute};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::socket::{Refusing, Socket, find_refusing};
use crate::error::{Error, Result};

/// A socket's address has room for 107 bytes, and that has to include the file name.
const PATH_BYTES_MAX: usize = 70;
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

pub(super) struct SessionDir {
    path: PathBuf,
    boot_id: String,
    gives_proof: AtomicBool,
    /// Has a single permit, so that the client runs one scan at a time.
    pub(super) scanning: Semaphore,
    /// The sockets that this client can't or mustn't clean up.
    ignored: Mutex<HashSet<PathBuf>>,
}

impl SessionDir {
    /// Returns `None` if `path` is empty, or if the host can't prove that a process has died.
    pub(super) fn new(path: &Path) -> Result<Option<Self>> {
        Self::on_host(path, Path::new(BOOT_ID))
    }

    fn on_host(path: &Path, boot_id_file: &Path) -> Result<Option<Self>> {
        if path.as_os_str().is_empty() {
            return Ok(None);
        }
        // BSD kernels also refuse connections when a live process's backlog is full.
        if !cfg!(target_os = "linux") {
            tracing::warn!("ignoring the session directory {path:?}, which only works on Linux");
            return Ok(None);
        }
        let path = absolute(path).map_err(|error| unusable(path, &error))?;
        if path.as_os_str().len() > PATH_BYTES_MAX {
            return Err(Error::Invalid(format!(
                "the session directory {path:?} is longer than {PATH_BYTES_MAX} bytes; set \
                 `session_dir` or QUORATE_SESSION_DIR to a shorter path"
            )));
        }
        let boot_id = fs::read_to_string(boot_id_file)
            .inspect_err(|error| warn_ignored(&path, &format!("{boot_id_file:?}: {error}")));
        Ok(boot_id.ok().map(|boot_id| Self {
            path,
            boot_id: boot_id.trim_end().to_owned(),
            gives_proof: AtomicBool::new(true),
            scanning: Semaphore::new(1),
            ignored: Mutex::default(),
        }))
    }

    /// Returns `false` once we know that a live socket looks dead here.
    pub(super) fn gives_proof(&self) -> bool {
        self.gives_proof.load(Ordering::Relaxed)
    }

    pub(super) fn listen(&self, id: &str, scope: &str) -> Result<Option<Socket>> {
        match Socket::listen(&self.path, id, &self.boot_id, scope) {
            Ok(socket) => Ok(Some(socket)),
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                self.gives_proof.store(false, Ordering::Relaxed);
                warn_ignored(&self.path, &error.to_string());
                Ok(None)
            }
            Err(error) => Err(unusable(&self.path, &error)),
        }
    }

    /// Returns the sockets that may belong to dead processes, apart from the ignored ones.
    pub(super) async fn find_refusing(&self) -> io::Result<Vec<Refusing>> {
        let path = self.path.clone();
        let mut refusing = spawn_blocking(move || find_refusing(&path)).await??;
        let ignored = self.ignored.lock();
        refusing.retain(|socket| !ignored.contains(&socket.path));
        Ok(refusing)
    }

    /// Returns the socket of each dead process's session that we should try to delete.
    pub(super) async fn find_dead(&self, scope: &str) -> io::Result<Vec<Refusing>> {
        let mut dead = self.find_refusing().await?;
        dead.extract_if(.., |socket| !socket.is_dead(&self.boot_id, scope))
            .for_each(|foreign| self.ignore(foreign));
        Ok(dead)
    }

    pub(super) fn ignore(&self, socket: Refusing) {
        self.ignored.lock().insert(socket.path);
    }
}

fn warn_ignored(path: &Path, reason: &str) {
    tracing::warn!(
        "ignoring the session directory {path:?}, so a crashed process's locks will last for \
         their TTL: {reason}"
    );
}

fn unusable(path: &Path, error: &io::Error) -> Error {
    Error::Invalid(format!(
        "failed to use the session directory {path:?}: {error}"
    ))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn host_without_a_boot_id_falls_back_to_the_ttl() {
        let dir = Path::new("/tmp/sessions");
        assert!(SessionDir::new(dir).unwrap().is_some());
        let hidden = SessionDir::on_host(dir, Path::new("/proc/missing"));
        assert!(hidden.unwrap().is_none());
    }
}
