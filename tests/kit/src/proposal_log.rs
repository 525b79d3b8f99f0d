//! Reads and writes the logs in `tests/cluster-versions/`.
//!
//! Each log contains the proposals that one release made for every REST operation. Tests replay
//! these logs, and fuzz tests use them as seeds. The files are binary, with the following layout:
//!
//! ```text
//! file  = checksum:u32 entry*    integers are big-endian
//! entry = length:u32 proposal    the proposal is empty if the entry has no command
//! ```

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut, Bytes};

/// The proposals that one release made.
#[derive(Debug)]
pub struct ProposalLog {
    /// The checksum of the state after the last proposal.
    pub checksum: u32,
    /// The encoded proposals, in order.
    pub proposals: Vec<Bytes>,
}

impl ProposalLog {
    /// Returns the directory that contains the logs.
    pub fn dir() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../cluster-versions")
    }

    /// Returns the path of the log for this build's minor release.
    pub fn of_this_release() -> PathBuf {
        Self::dir().join(concat!(
            env!("CARGO_PKG_VERSION_MAJOR"),
            ".",
            env!("CARGO_PKG_VERSION_MINOR"),
            ".log"
        ))
    }

    /// Returns the paths of all the logs, in sorted order.
    pub fn paths() -> Vec<PathBuf> {
        let entries = fs::read_dir(Self::dir()).expect("a folder");
        let mut paths: Vec<_> = entries
            .map(|entry| entry.expect("an entry").path())
            .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
            .collect();
        paths.sort();
        paths
    }

    /// Reads the log at `path`.
    pub fn read(path: &Path) -> Self {
        let mut file = Bytes::from(fs::read(path).expect("a readable file"));
        let checksum = file.get_u32();
        let mut proposals = Vec::new();
        while file.has_remaining() {
            let length = file.get_u32() as usize;
            proposals.push(file.split_to(length));
        }
        Self {
            checksum,
            proposals,
        }
    }

    /// Writes the log to `path`, which must not exist yet.
    pub fn write(&self, path: &Path) {
        let mut file = Vec::new();
        file.put_u32(self.checksum);
        for proposal in &self.proposals {
            file.put_u32(u32::try_from(proposal.len()).expect("a short proposal"));
            file.put_slice(proposal);
        }
        fs::File::create_new(path)
            .and_then(|mut new| new.write_all(&file))
            .unwrap_or_else(|error| panic!("can't create {}: {error}", path.display()));
    }
}
