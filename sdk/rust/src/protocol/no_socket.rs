//! Takes the place of `socket.rs` outside Linux, where the client ignores its session directory.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

pub(super) enum Socket {}

impl Socket {
    pub(super) fn listen(_dir: &Path, _id: &str, _scope: &str) -> io::Result<Self> {
        Err(ErrorKind::Unsupported.into())
    }

    pub(super) fn remove(self) {
        match self {}
    }
}

pub(super) fn find_dead(_dir: &Path, _scope: &str) -> io::Result<Vec<(String, PathBuf)>> {
    Err(ErrorKind::Unsupported.into())
}
