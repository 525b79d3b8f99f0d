//! Syncs tables incrementally as they're written.
//!
//! fjall doesn't sync a table until it's complete, by which time it's tens of megabytes. Every
//! other sync on the disk then has to wait behind it, including syncs of this member's log and
//! syncs by other members that share the disk. To avoid this, ingestions and merges report how many
//! bytes they've written, and we periodically sync the partial table.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use disk::SyncPacer;
use fjall::Keyspace;

use crate::storage::fjall_internals::tables_dir;

/// Tracks the writes to a keyspace's new tables.
pub(crate) struct WriteBack {
    tables: PathBuf,
    pacer: SyncPacer,
}

impl WriteBack {
    pub(crate) fn new(keyspace: &Keyspace) -> Self {
        Self::into(tables_dir(keyspace))
    }

    fn into(tables: PathBuf) -> Self {
        Self {
            tables,
            pacer: SyncPacer::default(),
        }
    }

    /// Records that `bytes` have been written, and syncs once enough have accumulated. This must be
    /// called after each write.
    ///
    /// # Errors
    ///
    /// Fails if the newest table can't be opened or synced. Data may have been lost, so the caller
    /// must fail the write.
    pub(crate) fn wrote(&mut self, bytes: usize) -> io::Result<()> {
        let sync = || match newest(&self.tables)?.map(File::open) {
            Some(Ok(table)) => table.sync_data(),
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => Err(error),
            // The table has been abandoned.
            Some(Err(_)) | None => Ok(()),
        };
        self.pacer.wrote(bytes, sync)
    }
}

/// Returns the most recently written table. The table belongs either to the caller or to a
/// concurrent writer. In the second case, that writer will in turn sync the caller's table.
fn newest(tables: &Path) -> io::Result<Option<PathBuf>> {
    let mut newest = None;
    for table in fs::read_dir(tables)? {
        let table = table?;
        if disk::is_incidental(table.file_name()) {
            continue;
        }
        // If we can't get the modification time, the table has been deleted.
        if let Ok(written) = table.metadata().and_then(|metadata| metadata.modified()) {
            newest = newest.max(Some((written, table.path())));
        }
    }
    Ok(newest.map(|(_, path)| path))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn most_recently_written_table_is_synced() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(newest(directory.path()).unwrap(), None);
        for (table, second) in [("1", 1), ("9", 3), ("10", 2), (".nfs01", 4)] {
            let file = File::create(directory.path().join(table)).unwrap();
            file.set_modified(UNIX_EPOCH + Duration::from_secs(second))
                .unwrap();
        }
        assert_eq!(
            newest(directory.path()).unwrap(),
            Some(directory.path().join("9"))
        );
    }

    /// A missing directory has to be an error, so that we notice if fjall changes where it keeps
    /// its tables.
    #[test]
    fn sync_fails_if_table_directory_is_missing() {
        let directory = tempfile::tempdir().unwrap();
        let mut write_back = WriteBack::into(directory.path().join("nowhere"));
        write_back.wrote(1).unwrap();
        assert_eq!(
            write_back.wrote(4 << 20).unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
    }
}
