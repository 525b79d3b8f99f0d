//! Detects when the data directory disappears from under a running member.
//!
//! Writing and syncing a deleted file still succeeds, so without this check we'd acknowledge writes
//! that would be missing after a restart.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::lifecycle::data_dir::{LOG, STATE};

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The log and state directories, with the inodes they had at startup.
pub(crate) struct DataDirWatch([(PathBuf, Option<Inode>); 2]);

/// A device ID and an inode number.
type Inode = (u64, u64);

impl DataDirWatch {
    pub(crate) fn open(data_dir: &Path) -> Self {
        Self([LOG, STATE].map(|name| {
            let path = data_dir.join(name);
            let inode = inode(&path).ok();
            (path, inode)
        }))
    }

    /// Watches the directories until the future is dropped. Sending a fault to `report` terminates
    /// the process.
    pub(crate) async fn run(self, report: mpsc::Sender<consensus::Error>) {
        let watch = Arc::new(self);
        loop {
            sleep(CHECK_INTERVAL).await;
            let watch = Arc::clone(&watch);
            if let Ok(Some(path)) = spawn_blocking(move || watch.gone()).await {
                // It's fine if this fails, since a fault that was reported earlier will terminate
                // the process too.
                let _ = report.try_send(consensus::Error::DataGone(path));
            }
        }
    }

    /// Returns one of the directories if it's missing, is empty, or has been replaced. Other
    /// errors, such as too many open files, don't tell us anything.
    fn gone(&self) -> Option<PathBuf> {
        let (path, _) = self.0.iter().find(|(path, known)| match inode(path) {
            Ok(found) => known.is_some_and(|known| known != found) || is_empty(path),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        })?;
        Some(path.clone())
    }
}

fn inode(path: &Path) -> io::Result<Inode> {
    fs::metadata(path).map(|metadata| (metadata.dev(), metadata.ino()))
}

/// Dotfiles don't count, since `rm DIR/*` skips them and NFS turns deleted open files into them.
fn is_empty(path: &Path) -> bool {
    fs::read_dir(path).is_ok_and(|mut entries| {
        entries.all(|entry| entry.is_ok_and(|entry| disk::is_incidental(entry.file_name())))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_detects_missing_empty_or_replaced_directory() {
        let dir = tempfile::tempdir().unwrap();
        let [log, state] = [LOG, STATE].map(|name| dir.path().join(name));
        let fill = |path: &Path| fs::create_dir_all(path.join("content")).unwrap();
        fill(&log);
        fill(&state);
        let watch = DataDirWatch::open(dir.path());
        assert_eq!(watch.gone(), None);
        fs::remove_dir(state.join("content")).unwrap();
        assert_eq!(watch.gone().as_ref(), Some(&state));
        fs::write(state.join(".nfs01"), "").unwrap();
        assert_eq!(watch.gone(), Some(state));
        fs::rename(&log, dir.path().join("moved")).unwrap();
        assert_eq!(watch.gone().as_ref(), Some(&log));
        fill(&log);
        assert_eq!(watch.gone(), Some(log));
    }
}
