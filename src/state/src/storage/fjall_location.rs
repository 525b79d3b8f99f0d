//! Implements an on-disk location. Each store is kept in a numbered directory, and a small pointer
//! file holds the number of the current store.
//!
//! ```text
//! current       the current store's number in decimal, followed by a line feed
//! lock          locked by the process that's using this location
//! 1, 2, ...     the stores, which are never renumbered because an open store looks for its files
//!               in its original directory
//! ```
//!
//! The `current` file alone determines which store is current. We build and sync a new store under
//! a new number, and then replace `current` by writing a new file, syncing it, renaming it, and
//! syncing the directory. After any crash, `current` therefore points to one of the two complete
//! stores. The location itself is likewise created under a temporary name and then renamed.
//!
//! A store contains a file named `incomplete` until it's published, so even a corrupt `current`
//! can't select a partial state.
//!
//! To let in-flight reads finish, an old store's directory is only deleted when the last handle or
//! view is dropped. The deletion runs on whichever thread drops it. After a crash, old and
//! incomplete stores are deleted the next time the location is opened.
//!
//! A store that fails leaves a file named `failed` in its directory, so that we know to check the
//! store for corruption the next time it's opened.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::Fault;
use crate::storage::fjall::FjallStorage;
use crate::storage::location::{StagedStore, StoreLocation};
use crate::storage::{Edit, Storage, fjall_files};

const POINTER: &str = "current";
const LOCK: &str = "lock";
const FAILED: &str = "failed";
const INCOMPLETE: &str = "incomplete";

const FIRST: u64 = 1;

/// A store's directory, shared by everything that uses the store.
pub(crate) struct Directory {
    path: PathBuf,
    is_kept: AtomicBool,
    has_failed: AtomicBool,
    /// The lock on the whole location.
    _lock: Option<Arc<File>>,
}

impl Directory {
    pub(crate) fn new(path: PathBuf, is_kept: bool, lock: Option<Arc<File>>) -> Arc<Self> {
        Arc::new(Self {
            path,
            is_kept: AtomicBool::new(is_kept),
            has_failed: AtomicBool::default(),
            _lock: lock,
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Marks the store as failed, both for this process and for the next one.
    pub(crate) fn failed(
        &self,
        error: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Fault {
        if !self.has_failed.swap(true, Ordering::AcqRel) {
            // We can ignore an error here, since the next process will run into the corruption when
            // it reads the data.
            let _ = File::create(self.path.join(FAILED));
        }
        Fault::storage(error)
    }

    /// Returns `true` if the store has failed since it was opened.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Acquire)
    }

    /// Runs `examine`, but only if the store has failed in this process or an earlier one. If the
    /// store turns out to be intact, the marker left by an earlier process is removed.
    pub(crate) fn examine(&self, examine: impl FnOnce() -> Result<(), Fault>) -> Result<(), Fault> {
        if self.has_failed() {
            return examine();
        }
        let mark = self.path.join(FAILED);
        if !mark.exists() {
            return Ok(());
        }
        examine().inspect_err(|_| self.has_failed.store(true, Ordering::Release))?;
        fs::remove_file(mark).map_err(Fault::storage)
    }

    fn keep(&self, is_kept: bool) {
        self.is_kept.store(is_kept, Ordering::Release);
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if !*self.is_kept.get_mut() {
            // If this fails, the directory will be deleted the next time the location is opened.
            let _ = remove(&self.path);
        }
    }
}

/// A directory of stores, which only one process can use at a time.
pub struct FjallLocation {
    inner: Arc<Inner>,
}

struct Inner {
    root: PathBuf,
    lock: Arc<File>,
    numbers: Mutex<Numbers>,
}

#[derive(Default)]
struct Numbers {
    /// The highest store number in use.
    last: u64,
    /// The only store that may be published.
    staged: Option<u64>,
    /// The directories that may still be in use.
    used: BTreeMap<u64, Weak<Directory>>,
}

impl Numbers {
    fn is_used(&self, number: u64) -> bool {
        self.used
            .get(&number)
            .is_some_and(|used| used.strong_count() > 0)
    }

    fn record(&mut self, number: u64, directory: &Arc<Directory>) {
        self.used.retain(|_, used| used.strong_count() > 0);
        self.used.insert(number, Arc::downgrade(directory));
    }
}

impl Inner {
    fn directory(&self, number: u64, is_kept: bool) -> Arc<Directory> {
        Directory::new(
            numbered(&self.root, number),
            is_kept,
            Some(Arc::clone(&self.lock)),
        )
    }

    /// Deletes every store that's neither current nor in use.
    fn clear(&self, numbers: &Numbers, current: u64) -> io::Result<()> {
        for file in fs::read_dir(&self.root)? {
            let file = file?;
            if number_of(&file.file_name())
                .is_some_and(|number| number != current && !numbers.is_used(number))
            {
                remove(&file.path())?;
            }
        }
        Ok(())
    }
}

impl FjallLocation {
    /// Opens the location at `path`, creating it and any missing parent directories if necessary.
    ///
    /// If `path` exists, it must be either a location or a directory with nothing but dotfiles,
    /// which are moved to `PATH.stray`.
    ///
    /// # Errors
    ///
    /// Returns [`Fault::Locked`] if another process has the location open,
    /// [`Fault::ForeignDirectory`] if the directory contains other files, or [`Fault::Storage`] if
    /// it isn't writable.
    pub fn at(path: impl AsRef<Path>) -> Result<Self, Fault> {
        let root = path.as_ref().to_owned();
        let has_stores = root.join(LOCK).is_file() && highest(&root).is_ok_and(|last| last > 0);
        if !root.join(POINTER).is_file() && !has_stores {
            create(&root)?;
        }
        let lock = Arc::new(lock(&root)?);
        Ok(Self {
            inner: Arc::new(Inner {
                root,
                lock,
                numbers: Mutex::default(),
            }),
        })
    }

    /// Reads and verifies every file in the current store, which must be closed.
    ///
    /// # Errors
    ///
    /// Returns [`Fault::CorruptFile`] if a file is corrupt, in which case you can try
    /// [`Self::salvage`]. Returns [`Fault::Storage`] if a file can't be opened.
    pub fn verify(&self) -> Result<(), Fault> {
        let root = &self.inner.root;
        fjall_files::verify(&numbered(root, read_pointer(root)?))
    }

    /// Copies the store to a new location at `path`, leaving out its events and old versions. The
    /// store must be closed.
    ///
    /// The copy can apply log entries, but before it serves reads, it needs a
    /// [`RevisionBump`](crate::RevisionBump) to mark its history as compacted.
    ///
    /// # Errors
    ///
    /// Returns [`Fault::CorruptFile`] if the live keys are corrupt too, in which case you'll have
    /// to restore from a backup. Any other error means that the copy couldn't be written.
    pub fn salvage(&self, path: &Path) -> Result<Self, Fault> {
        let root = &self.inner.root;
        let last = highest(root).map_err(Fault::storage)?;
        let number = read_pointer(root).or_else(|fault| {
            let newest = (FIRST..=last).rfind(|number| is_complete(root, *number));
            newest.ok_or(fault)
        })?;
        let copy = Self::at(path)?;
        fjall_files::copy_live_partition(&numbered(root, number), &numbered(path, FIRST))?;
        Ok(copy)
    }
}

impl StoreLocation for FjallLocation {
    fn open(&self) -> Result<Arc<dyn Storage>, Fault> {
        let mut numbers = self.inner.numbers.lock();
        let current = read_pointer(&self.inner.root)?;
        let directory = self.inner.directory(current, true);
        // Skip this if the store is still open. Its files may be changing, and fjall will refuse to
        // open it again anyway.
        if !numbers.is_used(current) {
            fjall_files::prepare(directory.path())?;
        }
        let storage = FjallStorage::open(Arc::clone(&directory)).or_else(|fault| {
            if matches!(fault, Fault::Storage(_)) {
                // fjall's error doesn't name the file, so verify the store to find out which file
                // is at fault.
                fjall_files::verify(directory.path())?;
            }
            Err(fault)
        })?;
        numbers.record(current, &directory);
        self.inner
            .clear(&numbers, current)
            .map_err(Fault::storage)?;
        (numbers.last, numbers.staged) = (numbers.last.max(current), None);
        Ok(Arc::new(storage))
    }

    fn stage(&self) -> Result<Box<dyn StagedStore>, Fault> {
        let mut numbers = self.inner.numbers.lock();
        let number = numbers
            .last
            .max(highest(&self.inner.root).map_err(Fault::storage)?)
            + 1;
        // Clear out what interrupted attempts have left behind, since the new store needs the
        // space.
        if let Ok(current) = read_pointer(&self.inner.root) {
            self.inner
                .clear(&numbers, current)
                .map_err(Fault::storage)?;
        }
        (numbers.last, numbers.staged) = (number, Some(number));
        let directory = self.inner.directory(number, false);
        let storage = Arc::new(FjallStorage::create(Arc::clone(&directory))?);
        File::create(directory.path().join(INCOMPLETE)).map_err(Fault::storage)?;
        numbers.record(number, &directory);
        Ok(Box::new(FjallStagedStore {
            location: Arc::clone(&self.inner),
            number,
            storage,
            directory,
        }))
    }
}

impl std::fmt::Debug for FjallLocation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FjallLocation")
            .field("root", &self.inner.root)
            .finish_non_exhaustive()
    }
}

struct FjallStagedStore {
    location: Arc<Inner>,
    number: u64,
    storage: Arc<FjallStorage>,
    directory: Arc<Directory>,
}

impl StagedStore for FjallStagedStore {
    fn ingest(&mut self, group: &mut dyn Iterator<Item = Edit>) -> Result<(), Fault> {
        self.storage.ingest(group)
    }

    fn publish(self: Box<Self>) -> Result<Arc<dyn Storage>, Fault> {
        let Inner { root, numbers, .. } = &*self.location;
        let mut numbers = numbers.lock();
        if numbers.staged != Some(self.number) {
            return Err(Fault::Superseded);
        }
        // If the pointer is unreadable, the old store will be deleted the next time the location is
        // opened.
        let before = read_pointer(root).ok();
        fs::remove_file(self.directory.path().join(INCOMPLETE))
            .and_then(|()| sync_tree(self.directory.path()))
            .and_then(|()| sync(root))
            .map_err(Fault::storage)?;
        // From here on, this store may become current even if a later step fails.
        self.directory.keep(true);
        write_pointer(root, self.number).map_err(Fault::storage)?;
        numbers.staged = None;
        let Some(before) = before else {
            return Ok(self.storage);
        };
        match numbers.used.get(&before).and_then(Weak::upgrade) {
            Some(used) => used.keep(false),
            // If this fails, the old store will be deleted the next time the location is opened.
            None => drop(remove(&numbered(root, before))),
        }
        Ok(self.storage)
    }
}

/// Creates a location under a temporary name and then renames it, so that an interruption never
/// leaves behind a partial directory that looks complete.
fn create(root: &Path) -> Result<(), Fault> {
    let foreign = |found| Fault::ForeignDirectory {
        path: root.to_owned(),
        found,
    };
    let mut strays = Vec::new();
    if root.exists() {
        for entry in fs::read_dir(root).map_err(Fault::storage)? {
            strays.push(entry.map_err(Fault::storage)?.file_name());
        }
    }
    if !strays.iter().all(disk::is_incidental) {
        return Err(foreign("the directory contains other files"));
    }
    let staging = root.with_added_extension("new");
    if staging.exists() {
        fs::remove_dir_all(&staging).map_err(Fault::storage)?;
    }
    fs::create_dir_all(&staging).map_err(Fault::storage)?;
    drop(FjallStorage::create(Directory::new(
        numbered(&staging, FIRST),
        true,
        None,
    ))?);
    let moved = write_pointer(&staging, FIRST)
        .and_then(|()| sync_tree(&staging))
        .and_then(|()| {
            // A rename can only replace an empty directory.
            let aside = root.with_added_extension("stray");
            for name in &strays {
                fs::create_dir_all(&aside)?;
                fs::rename(root.join(name), aside.join(name))?;
            }
            fs::rename(&staging, root)?;
            root.parent()
                .filter(|parent| !parent.as_os_str().is_empty())
                .map_or(Ok(()), sync)
        });
    moved.map_err(Fault::storage)
}

fn lock(root: &Path) -> Result<File, Fault> {
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(root.join(LOCK))
        .map_err(Fault::storage)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(Fault::Locked(root.to_owned())),
        Err(TryLockError::Error(error)) => Err(Fault::storage(error)),
    }
}

fn numbered(root: &Path, number: u64) -> PathBuf {
    root.join(number.to_string())
}

fn number_of(name: &OsStr) -> Option<u64> {
    name.to_str()?.parse().ok()
}

fn read_pointer(root: &Path) -> Result<u64, Fault> {
    let path = root.join(POINTER);
    let content = fjall_files::read(&path, io::read_to_string)?;
    let number = content
        .strip_suffix('\n')
        .and_then(|digits| digits.parse().ok());
    number
        .filter(|number| is_complete(root, *number))
        .ok_or(Fault::CorruptFile(path))
}

fn is_complete(root: &Path, number: u64) -> bool {
    let store = numbered(root, number);
    store.is_dir() && !store.join(INCOMPLETE).exists()
}

fn write_pointer(root: &Path, number: u64) -> io::Result<()> {
    let staging = root.join(POINTER).with_added_extension("new");
    let mut file = File::create(&staging)?;
    file.write_all(format!("{number}\n").as_bytes())?;
    file.sync_all()?;
    fs::rename(&staging, root.join(POINTER))?;
    sync(root)
}

/// Returns the highest number of any store directory.
fn highest(root: &Path) -> io::Result<u64> {
    let mut highest = 0;
    for file in fs::read_dir(root)? {
        highest = highest.max(number_of(&file?.file_name()).unwrap_or(0));
    }
    Ok(highest)
}

/// Removes a directory if it exists.
fn remove(path: &Path) -> io::Result<()> {
    match disk::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Syncs a directory and everything in it.
///
/// It's fine if files disappear in the meantime. The store merges tables in the background, and it
/// syncs its own writes.
fn sync_tree(path: &Path) -> io::Result<()> {
    for file in fs::read_dir(path)? {
        let file = file?;
        if file.file_type()?.is_dir() {
            sync_tree(&file.path())?;
        } else {
            match sync(&file.path()) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
    }
    sync(path)
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
