//! Control of fjall's merges, so that they do not disturb other users of the disk: tables are
//! synced while they are written (`write_back`), and the space of merged tables is freed gradually.
//!
//! fjall deletes merged tables while it holds a lock that flushes and new views need. Deleting a
//! table of 64 MiB can take as long as a hundred syncs (see the crate `disk`), and there are up to
//! a dozen. So handles keep the old tables alive until the merge is over, and another thread
//! deletes them. The store drops these handles when it closes. Otherwise a handle could delete a
//! file while the store is opened again, or the file of a new table with the same number.
//!
//! A merge that fills the disk would make the store fail, and no merge is urgent. So merges wait
//! while free space is low, and leave it to the log and to flushes.
//!
//! fjall waits for its merges when a store is closed, which can take half a minute. So a merge in
//! progress is aborted then, like by a crash; the next opening deletes its output. Only an error
//! aborts a merge, and fjall would log it as a crash, so the merge's thread stops logging.
//!
//! The hook for all this is fjall's compaction filter, which is called for each record of a merge.
//! The filter keeps every record.

use std::fs::File;
use std::io;
use std::panic::RefUnwindSafe;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use fjall::Keyspace;
use fjall::compaction::filter::{
    CompactionFilter, CompactionFilterResult, Context, Factory, ItemAccessor, Verdict,
};
use parking_lot::Mutex;
use tracing::{Dispatch, dispatcher};

use crate::storage::fjall_internals::deleted_tables;
use crate::storage::write_back::WriteBack;

/// Free space in bytes that merges leave on the disk.
pub(crate) const MERGE_CAPACITY_BYTES: u64 = 64 << 20;

/// Number of bytes that a merge writes between two checks of the free space.
const CAPACITY_STEP_BYTES: usize = 4 << 20;

/// The merges of one keyspace.
#[derive(Default)]
pub(crate) struct TableCompactions {
    /// Whether a caller waits for a merge, which is then not delayed.
    is_awaited: Arc<AtomicBool>,
    is_over: Arc<AtomicBool>,
    /// The keyspace refers to this value in turn, so `end` has to break the cycle.
    open: Arc<Mutex<Option<OpenKeyspace>>>,
}

/// A keyspace while it is open.
struct OpenKeyspace {
    keyspace: Keyspace,
    /// The handles of tables that recent merges have read.
    held: Vec<Weak<HeldTables>>,
}

/// The result of [`deleted_tables`], until the merge is over or the store is closed.
type HeldTables = Mutex<Option<Box<dyn FnMut() -> Vec<File> + Send>>>;

impl TableCompactions {
    /// Must be called when the keyspace is open.
    pub(crate) fn begin(&self, keyspace: &Keyspace) {
        *self.open.lock() = Some(OpenKeyspace {
            keyspace: keyspace.clone(),
            held: Vec::new(),
        });
    }

    /// Runs a merge for which there is free space, and for which the caller waits.
    pub(crate) fn run<T>(&self, compact: impl FnOnce() -> T) -> T {
        self.is_awaited.store(true, Ordering::Release);
        let merged = compact();
        self.is_awaited.store(false, Ordering::Release);
        merged
    }

    /// Whether a caller waits for a merge. Dropping tables would have to wait too.
    pub(crate) fn are_awaited(&self) -> bool {
        self.is_awaited.load(Ordering::Acquire)
    }

    /// Must be called before the keyspace is closed.
    pub(crate) fn end(&self) {
        self.is_over.store(true, Ordering::Release);
        let Some(open) = self.open.lock().take() else {
            return;
        };
        for held in open.held.iter().filter_map(Weak::upgrade) {
            let deleted = held.lock().take().map(|mut deleted| deleted());
            deleted.into_iter().flatten().for_each(disk::file);
        }
    }

    fn compaction(&self) -> TableCompaction {
        let open = Arc::clone(&self.open);
        let is_awaited = Arc::clone(&self.is_awaited);
        TableCompaction {
            open,
            is_awaited,
            is_over: Arc::clone(&self.is_over),
            begun: None,
        }
    }
}

/// A panic leaves the keyspace either present or absent.
impl RefUnwindSafe for TableCompactions {}

impl Factory for TableCompactions {
    fn name(&self) -> &'static str {
        "merges"
    }

    /// fjall calls this under locks of the keyspace, so the keyspace is read only when the first
    /// record comes.
    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(self.compaction())
    }
}

/// One merge.
struct TableCompaction {
    open: Arc<Mutex<Option<OpenKeyspace>>>,
    is_awaited: Arc<AtomicBool>,
    is_over: Arc<AtomicBool>,
    /// Set by the first record.
    begun: Option<Begun>,
}

struct Begun {
    write_back: WriteBack,
    path: PathBuf,
    /// Number of bytes that may be written before the next check of the free space.
    granted: usize,
}

impl OpenKeyspace {
    fn begin_merge(&mut self) -> Begun {
        let held: Arc<HeldTables> =
            Arc::new(Mutex::new(Some(Box::new(deleted_tables(&self.keyspace)))));
        self.held.retain(|held| held.strong_count() > 0);
        self.held.push(Arc::downgrade(&held));
        let mut count = 0;
        disk::found_by(move || {
            let mut held = held.lock();
            let Some(merged) = held.as_mut() else {
                return Some(Vec::new());
            };
            let files = merged();
            // Tables are marked one by one. The marking is complete when their number no longer
            // changes.
            let is_over = !files.is_empty() && files.len() == count;
            count = files.len();
            held.take_if(|_| is_over).map(|_| files)
        });
        Begun {
            write_back: WriteBack::new(&self.keyspace),
            path: self.keyspace.path().to_owned(),
            granted: 0,
        }
    }
}

impl TableCompaction {
    /// Records that this many bytes will be written, and waits until there is free space for them.
    fn write(&mut self, bytes: usize) -> io::Result<()> {
        if self.is_over.load(Ordering::Acquire) {
            return Err(break_off());
        }
        let Some(begun) = &mut self.begun else {
            return Ok(());
        };
        begun.write_back.wrote(bytes)?;
        if let Some(granted) = begun.granted.checked_sub(bytes) {
            begun.granted = granted;
            return Ok(());
        }
        begun.granted = CAPACITY_STEP_BYTES;
        if self.is_awaited.load(Ordering::Acquire) {
            return Ok(());
        }
        let is_over = || self.is_over.load(Ordering::Acquire);
        disk::wait_for_free_space(&begun.path, MERGE_CAPACITY_BYTES + bytes as u64, is_over)
            .map_err(|_| break_off())
    }
}

/// The error that aborts a merge whose store is closed. The thread stops logging: it belongs to
/// fjall and ends with the merge, because a merge on any other thread keeps the store open.
fn break_off() -> io::Error {
    std::mem::forget(dispatcher::set_default(&Dispatch::none()));
    io::Error::new(io::ErrorKind::Interrupted, "the store is closed")
}

impl CompactionFilter for TableCompaction {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> CompactionFilterResult {
        if self.begun.is_none() {
            self.begun = self.open.lock().as_mut().map(OpenKeyspace::begin_merge);
        }
        self.write(item.key().len() + item.value()?.len())?;
        Ok(Verdict::Keep)
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::Registry;

    use super::*;

    #[test]
    fn a_merge_ends_with_its_store_and_logs_nothing_about_it() {
        let compactions = TableCompactions::default();
        let mut compaction = compactions.compaction();
        let has_log = || dispatcher::get_default(|current| current.is::<Registry>());
        tracing::subscriber::with_default(tracing_subscriber::registry(), || {
            compaction.write(1).unwrap();
            assert!(has_log());
            compactions.end();
            assert_eq!(
                compaction.write(1).unwrap_err().kind(),
                io::ErrorKind::Interrupted
            );
            assert!(!has_log());
        });
    }
}
