//! Defines the error type used throughout the log.
//!
//! Errors fall into three classes:
//!
//! - The directory can't be used: `Locked`, `NotFound`, `Exists`, `Foreign`, `UnknownFormat`, and
//!   `UnknownRecord`.
//! - The contents are corrupt: `Corrupt`.
//! - The disk or the caller failed later on: all the others.
//!
//! Never retry after an error. Once a write or fsync has failed, there's no telling what's on disk,
//! so the owner must exit the process and let the next recovery find out.

use std::io;
use std::path::{Path, PathBuf};

const UPGRADE_BY_BACKUP: &str = ". A build from before Quorate 0.1 wrote this directory. To \
    upgrade, save a backup with that build (`quorate snapshot save --data-dir DIR FILE`), and \
    then restore it into a new directory with this one (`quorate snapshot restore FILE`)";

/// An error from the write-ahead log.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The log is locked by another process, or by another `Log` in this process.
    #[error("{}: locked by another process", dir.display())]
    Locked {
        /// The log's directory.
        dir: PathBuf,
    },
    /// The directory doesn't contain a log.
    #[error("{}: no write-ahead log found", dir.display())]
    NotFound {
        /// The directory where the log was expected.
        dir: PathBuf,
    },
    /// A log can't be created because the directory already contains one.
    #[error("{}: a write-ahead log already exists", dir.display())]
    Exists {
        /// The directory that contains the existing log.
        dir: PathBuf,
    },
    /// The directory contains a file that isn't part of a log. Either the directory belongs to
    /// other software or the path is wrong.
    #[error("{}: not a write-ahead log file", file.display())]
    Foreign {
        /// The unexpected file.
        file: PathBuf,
    },
    /// A segment is in a format that this build doesn't recognize.
    #[error(
        "{}: unsupported log format {found} (this version reads format {known}){}",
        file.display(),
        if *found == Self::RESTORABLE_FORMAT { UPGRADE_BY_BACKUP } else { "" }
    )]
    UnknownFormat {
        /// The segment file.
        file: PathBuf,
        /// The format number in the segment's header.
        found: u32,
        /// The format that this build reads and writes.
        known: u32,
    },
    /// A record has a valid checksum but an unknown type or layout. That means it was written by a
    /// different build, and isn't a sign of a disk problem.
    #[error("{}: unrecognized record at offset {offset}: {what}", file.display())]
    UnknownRecord {
        /// The segment file that contains the record.
        file: PathBuf,
        /// The record's offset in bytes from the start of the file.
        offset: u64,
        /// The part of the record that wasn't recognized.
        what: &'static str,
    },
    /// The log contains bytes that no interrupted write could have produced.
    ///
    /// Don't use the log. Restore the member from its peers or from a backup instead.
    #[error("{}: corrupt at offset {offset}: {what}", file.display())]
    Corrupt {
        /// The corrupt file.
        file: PathBuf,
        /// The offset of the first bad record, in bytes from the start of the file.
        offset: u64,
        /// A description of the corruption.
        what: String,
    },
    /// A system call failed. The state of the disk is unknown until the log is reopened.
    #[error("{}: {operation} failed: {source}", file.display())]
    Io {
        /// The operation that failed.
        operation: &'static str,
        /// The file or directory that the operation was performed on.
        file: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// Appending the entry would leave a gap or overwrite a purged entry. This is a bug in the
    /// caller.
    #[error("entry {index} is out of sequence; expected an index from {first} to {next}")]
    OutOfOrder {
        /// The index of the rejected entry.
        index: u64,
        /// The lowest index that would be accepted. Appending there replaces the existing entry and
        /// everything after it.
        first: u64,
        /// The highest index that would be accepted. Appending there extends the log.
        next: u64,
    },
    /// A record's body is larger than [`MAX_BODY`](crate::MAX_BODY). The client-facing API must
    /// reject such payloads before they reach the log.
    #[error("record of {bytes} bytes exceeds the {limit}-byte limit")]
    TooLarge {
        /// The size of the record's body.
        bytes: usize,
        /// The maximum size of a record's body, in bytes.
        limit: usize,
    },
    /// The requested entry has been purged or hasn't been written yet.
    #[error("entry {index} is not in the log (first index {first}, next index {next})")]
    Missing {
        /// The index that was requested.
        index: u64,
        /// The first index in the log.
        first: u64,
        /// One past the last index in the log.
        next: u64,
    },
    /// An earlier call failed, so the log rejects all further calls.
    #[error("the log is no longer accepting writes because of an earlier failure")]
    Failed,
    /// The writer thread has exited, either because it was shut down or because a callback
    /// panicked.
    #[error("the log writer has stopped")]
    Stopped,
    /// The output of a dump couldn't be written.
    #[error("failed to write the dump: {0}")]
    Output(#[source] io::Error),
}

impl Error {
    /// The one unreleased log format whose builds save backups that later versions can restore.
    /// [`Self::UnknownFormat`] explains how.
    pub const RESTORABLE_FORMAT: u32 = 5;
}

/// Attaches the operation and the file to an I/O error.
pub(crate) trait IoContext<T> {
    /// Wraps an I/O error in [`Error::Io`].
    fn context(self, operation: &'static str, file: &Path) -> Result<T, Error>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, operation: &'static str, file: &Path) -> Result<T, Error> {
        self.map_err(|source| Error::Io {
            operation,
            file: file.to_path_buf(),
            source,
        })
    }
}
