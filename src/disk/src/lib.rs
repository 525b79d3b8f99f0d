//! Provides disk utilities for checking free space (`disk_space.rs`), tracking a writer's progress
//! (`activity.rs`), abstracting the WAL's file system (`file_system.rs`), pacing the syncs of large
//! files (`sync_pacer.rs`), recognizing stray dotfiles (`incidental.rs`), and deleting large files
//! incrementally.
//!
//! # Incremental deletion
//!
//! When the last handle to an unlinked file is closed, the file's space is freed all at once. If
//! the disk is mounted with `-o discard`, as it is in several cloud providers' images, no sync can
//! complete until the space has been freed. When we deleted four 64 MiB files on such a disk, each
//! deletion delayed a sync by 70–87 ms. Freeing them in 4 MiB steps with pauses in between cut the
//! delay to 4–7 ms.
//!
//! To delete a large file this way, open it before you unlink it and pass the handle to this crate.
//! A single process-wide thread then truncates the file in steps. This is best effort and nothing
//! relies on it, since the file system reclaims whatever is left when the process exits.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

pub use activity::{Activity, Step, Work};
pub use disk_space::{Space, has_free_space, space};
pub use incidental::is_incidental;
pub use sync_pacer::SyncPacer;

mod activity;
mod disk_space;
pub mod file_system;
mod incidental;
mod sync_pacer;

/// The number of bytes to free in each step.
const STEP_BYTES: u64 = 4 << 20;

/// How long to pause between steps to let other I/O through.
const STEP_INTERVAL: Duration = Duration::from_millis(5);

/// How often to check whether a file has been unlinked.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// How long to keep searching for deleted files. This is longer than it takes to merge large
/// tables.
const SEARCH_LIMIT: Duration = Duration::from_secs(600);

/// The maximum number of handles to open per directory. Any further files are freed all at once.
const HANDLES_MAX: usize = 256;

/// A function that we poll to find out which files are being deleted. It returns the files once
/// they're known.
type Search = Box<dyn FnMut() -> Option<Vec<File>> + Send>;

enum Task {
    File(File),
    Search { search: Search, since: Instant },
}

/// Frees a file's space incrementally once its last link has been removed.
///
/// The handle must be writable, and nothing may read the file after it's unlinked.
pub fn truncate_in_background(file: File) {
    leave(Task::File(file));
}

/// Works like `truncate_in_background`, but for files that aren't known yet. Polls `search` until
/// it returns the files, for up to ten minutes.
pub fn find_and_truncate_in_background(search: impl FnMut() -> Option<Vec<File>> + Send + 'static) {
    leave(Task::Search {
        search: Box::new(search),
        since: Instant::now(),
    });
}

/// Removes a directory like [`fs::remove_dir_all`], but frees large files incrementally.
///
/// # Errors
///
/// Fails if the directory doesn't exist or one of its entries can't be deleted. The directory may
/// be left partly deleted, and it's safe to retry.
pub fn remove_dir_all(path: &Path) -> io::Result<()> {
    let mut files = Vec::new();
    // We can ignore errors here, because files that we can't list or open will still be deleted.
    let _ = open_files(path, &mut files);
    let removed = fs::remove_dir_all(path);
    files.into_iter().for_each(truncate_in_background);
    removed
}

fn open_files(path: &Path, files: &mut Vec<File>) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        if kind.is_dir() {
            open_files(&entry.path(), files)?;
        } else if kind.is_file()
            && files.len() < HANDLES_MAX
            && entry.metadata()?.len() > STEP_BYTES
        {
            files.push(File::options().write(true).open(entry.path())?);
        }
    }
    Ok(())
}

fn leave(task: Task) {
    static INBOX: OnceLock<Option<Sender<Task>>> = OnceLock::new();
    let inbox = INBOX.get_or_init(|| {
        let (sender, receiver) = channel();
        let thread = thread::Builder::new()
            .name("reclaim".to_owned())
            .spawn(move || run(&receiver));
        thread.ok().map(|_detached| sender)
    });
    // If the thread failed to spawn, the file is closed here and freed all at once.
    if let Some(inbox) = inbox {
        let _ = inbox.send(task);
    }
}

fn run(inbox: &Receiver<Task>) {
    let mut waiting = Vec::new();
    loop {
        if waiting.is_empty() {
            let Ok(task) = inbox.recv() else { return };
            waiting.push(task);
        } else {
            thread::sleep(CHECK_INTERVAL);
        }
        waiting.extend(inbox.try_iter());
        waiting = waiting.into_iter().flat_map(advance).collect();
    }
}

/// Does as much of `task` as is currently possible and returns the remaining work.
fn advance(task: Task) -> Vec<Task> {
    match task {
        Task::File(file) => match file.metadata() {
            Ok(metadata) if metadata.nlink() > 0 => vec![Task::File(file)],
            Ok(metadata) => {
                shorten(&file, metadata.len());
                Vec::new()
            }
            Err(_) => Vec::new(),
        },
        Task::Search { mut search, since } => match search() {
            Some(files) => files.into_iter().map(Task::File).collect(),
            None if since.elapsed() < SEARCH_LIMIT => vec![Task::Search { search, since }],
            None => Vec::new(),
        },
    }
}

/// Truncates `file` in steps. If a step fails, closing the file will free the rest.
fn shorten(file: &File, mut bytes: u64) {
    while bytes > STEP_BYTES {
        bytes -= STEP_BYTES;
        if file.set_len(bytes).is_err() {
            return;
        }
        thread::sleep(STEP_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Waits for a file to be truncated in the background, watching it through a second handle.
    fn wait_until_short(file: &File) {
        let begun = Instant::now();
        while file.metadata().unwrap().len() > STEP_BYTES {
            assert!(
                begun.elapsed() < Duration::from_secs(60),
                "it keeps its space"
            );
            thread::sleep(STEP_INTERVAL);
        }
    }

    fn create(path: &Path) -> File {
        let file = File::create(path).unwrap();
        file.set_len(3 * STEP_BYTES).unwrap();
        file
    }

    #[test]
    fn file_is_truncated_only_after_deletion() {
        let directory = tempfile::tempdir().unwrap();
        let kept = directory.path().join("kept");
        let gone = directory.path().join("gone");
        let kept_file = create(&kept);
        let gone_file = create(&gone);
        truncate_in_background(kept_file.try_clone().unwrap());
        truncate_in_background(gone_file.try_clone().unwrap());
        fs::remove_file(&gone).unwrap();
        wait_until_short(&gone_file);
        assert_eq!(kept_file.metadata().unwrap().len(), 3 * STEP_BYTES);
        fs::remove_file(&kept).unwrap();
        wait_until_short(&kept_file);
    }

    #[test]
    fn file_search_retries_until_files_are_found() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("late");
        let late = create(&path);
        let mut checks = 0;
        let found = late.try_clone().unwrap();
        find_and_truncate_in_background(move || {
            checks += 1;
            (checks > 2).then(|| vec![found.try_clone().unwrap()])
        });
        fs::remove_file(&path).unwrap();
        wait_until_short(&late);
    }

    #[test]
    fn directory_is_removed_immediately_and_space_reclaimed_later() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("store");
        let inner = directory.path().join("store/tables");
        fs::create_dir_all(&inner).unwrap();
        let table = create(&inner.join("1"));
        fs::write(path.join("small"), "x").unwrap();
        remove_dir_all(&path).unwrap();
        assert!(!path.exists());
        wait_until_short(&table);
        assert_eq!(
            remove_dir_all(&path).unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
    }
}
