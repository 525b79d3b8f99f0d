//! Manages the directory where a service's processes keep a socket for each of their sessions.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf, absolute};

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::socket::{Socket, find_dead};
use crate::error::{Error, Result};

/// A socket's address has room for 107 bytes, and that has to include the file name.
const PATH_BYTES_MAX: usize = 70;

pub(super) struct SessionDir {
    path: PathBuf,
    /// Has a single permit, so that the client runs one scan at a time.
    pub(super) scanning: Semaphore,
    /// The dead processes' sessions that this client isn't allowed to delete.
    pub(super) denied: Mutex<HashSet<String>>,
}

impl SessionDir {
    /// Returns `None` if `path` is empty or the platform isn't supported.
    pub(super) fn new(path: &Path) -> Result<Option<Self>> {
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
        Ok(Some(Self {
            path,
            scanning: Semaphore::new(1),
            denied: Mutex::default(),
        }))
    }

    pub(super) fn listen(&self, id: &str, scope: &str) -> Result<Socket> {
        Socket::listen(&self.path, id, scope).map_err(|error| unusable(&self.path, &error))
    }

    /// Returns the ID and socket path of each dead process's session that we should try to delete.
    pub(super) async fn find_dead(&self, scope: &str) -> io::Result<Vec<(String, PathBuf)>> {
        let (path, scope) = (self.path.clone(), scope.to_owned());
        let mut dead = spawn_blocking(move || find_dead(&path, &scope)).await??;
        let denied = self.denied.lock();
        dead.retain(|(id, _)| !denied.contains(id));
        Ok(dead)
    }
}

fn unusable(path: &Path, error: &io::Error) -> Error {
    Error::Invalid(format!(
        "failed to use the session directory {path:?}: {error}"
    ))
}
