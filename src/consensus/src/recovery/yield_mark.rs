//! The empty file `yielded-ID`, which keeps a member from serving after its cluster has lost against
//! a rival. Without it, the loser would serve again whenever the winner is unreachable.
//!
//! Its name has the member's id, so it does not apply to later data in the same directory.

use std::path::PathBuf;

use crate::log::small_file;
use crate::{Error, LogLocation, Owner};

/// The name of the file that marks a member as yielded, without the member's id.
pub const YIELD_MARK_PREFIX: &str = "yielded-";

/// The location of the mark.
#[derive(Clone, Debug)]
pub(crate) struct YieldMark {
    log: LogLocation,
    path: PathBuf,
}

impl YieldMark {
    pub(crate) fn new(log: &LogLocation, owner: Owner) -> Self {
        let name = format!("{YIELD_MARK_PREFIX}{:x}", owner.member.get());
        Self {
            log: log.clone(),
            path: log.dir.with_file_name(name),
        }
    }

    /// Whether the file exists. Blocks on the disk.
    pub(super) fn is_set(&self) -> Result<bool, Error> {
        Ok(small_file::read(&*self.log.fs, &self.path)?.is_some())
    }

    /// Creates the file, durably.
    pub(super) async fn set(&self) -> Result<(), Error> {
        let Self { log, path } = self.clone();
        let write = move || small_file::write(&*log.fs, &path, &[]);
        self.log.execution.blocking(write).await?
    }
}
