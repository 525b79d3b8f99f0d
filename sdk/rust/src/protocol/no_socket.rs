//! Takes the place of `socket.rs` outside Linux, where the client ignores its session directory.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

pub(super) enum Socket {}

pub(super) struct Refusing {
    pub(super) id: String,
    pub(super) path: PathBuf,
}

impl Socket {
    pub(super) fn listen(_dir: &Path, _id: &str, _boot: &str, _scope: &str) -> io::Result<Self> {
        Err(ErrorKind::Unsupported.into())
    }

    pub(super) fn remove(self) {
        match self {}
    }
}

impl Refusing {
    pub(super) fn is_dead(&self, _boot_id: &str, _scope: &str) -> bool {
        false
    }
}

pub(super) fn find_refusing(_dir: &Path) -> io::Result<Vec<Refusing>> {
    Err(ErrorKind::Unsupported.into())
}
