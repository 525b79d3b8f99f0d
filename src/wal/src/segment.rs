//! Names, creates, and opens segments, and validates the other files in the log directory.
//!
//! To create a segment, we write its opening records to `next.tmp`, sync the file, rename it, and
//! then sync the rename. So if a segment has its final name but lacks a valid header or opening
//! records, it must be corrupt.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{Error, IoContext};
use crate::format::{BadHeader, FORMAT, Offset, SEGMENT_HEADER, SegmentHeader};
use crate::fs::{Access, File, Fs, read_exact, write_whole};

/// The file that we lock to guard the directory.
pub(crate) const LOCK_FILE: &str = "lock";
/// The segment that's being created. It's safe to discard after a crash.
pub(crate) const TEMPORARY_FILE: &str = "next.tmp";

const SUFFIX: &str = ".wal";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentName {
    /// The segment's number. Segments are numbered consecutively, without gaps.
    pub(crate) sequence: u64,
    /// The index of the next entry at the time the segment was created.
    pub(crate) first: u64,
}

impl SegmentName {
    fn parse(name: &str) -> Option<Self> {
        let (sequence, first) = name.strip_suffix(SUFFIX)?.split_once('-')?;
        Some(Self {
            sequence: parse_hex(sequence)?,
            first: parse_hex(first)?,
        })
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:016x}{SUFFIX}", self.sequence, self.first)
    }
}

fn parse_hex(digits: &str) -> Option<u64> {
    let is_ours = digits.len() == 16
        && digits
            .bytes()
            .all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    is_ours
        .then(|| u64::from_str_radix(digits, 16).ok())
        .flatten()
}

/// Lists the segments in `dir`, oldest first, treating a missing directory as empty. Fails if
/// there's a gap in the sequence or if the directory contains a file that doesn't belong to the
/// log, other than a dotfile or `lost+found`.
pub(crate) fn list(fs: &dyn Fs, dir: &Path) -> Result<Vec<SegmentName>, Error> {
    let names = match fs.list(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        listed => listed.context("list", dir)?,
    };
    let mut segments = Vec::new();
    for name in names
        .iter()
        .filter(|name| ![LOCK_FILE, TEMPORARY_FILE].contains(&name.as_str()))
        .filter(|name| !disk::is_incidental(name))
    {
        segments.push(SegmentName::parse(name).ok_or_else(|| Error::Foreign {
            file: dir.join(name),
        })?);
    }
    segments.sort_unstable();
    for pair in segments.windows(2) {
        if pair[0].sequence.checked_add(1) != Some(pair[1].sequence) {
            let what = format!("missing or duplicate segment after {}", pair[0]);
            return Err(Error::Corrupt {
                file: dir.join(pair[1].to_string()),
                offset: 0,
                what,
            });
        }
    }
    Ok(segments)
}

#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) name: SegmentName,
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn File>,
    /// The file size in bytes.
    pub(crate) size: Offset,
}

impl Segment {
    /// Creates a segment of `size` bytes and writes `opening` (which includes the header) at the
    /// start. The segment is durable by the time this returns.
    pub(crate) fn create(
        fs: &dyn Fs,
        dir: &Path,
        name: SegmentName,
        size: Offset,
        opening: &[u8],
    ) -> Result<Self, Error> {
        let temporary = dir.join(TEMPORARY_FILE);
        let file = fs.create(&temporary).context("create", &temporary)?;
        file.preallocate(size.into())
            .context("preallocate", &temporary)?;
        write_whole(&*file, 0, opening).context("write", &temporary)?;
        file.fdatasync().context("fdatasync", &temporary)?;
        let path = dir.join(name.to_string());
        fs.rename(&temporary, &path).context("rename", &temporary)?;
        fs.fsync_dir(dir).context("fsync", dir)?;
        Ok(Self {
            name,
            path,
            file,
            size,
        })
    }

    /// Opens a segment and validates its header.
    pub(crate) fn open(
        fs: &dyn Fs,
        dir: &Path,
        name: SegmentName,
        access: Access,
    ) -> Result<Self, Error> {
        let path = dir.join(name.to_string());
        let file = fs.open(&path, access).context("open", &path)?;
        let length = file.size().context("stat", &path)?;
        let corrupt = |offset, what: String| Error::Corrupt {
            file: path.clone(),
            offset,
            what,
        };
        if length < SEGMENT_HEADER as u64 {
            return Err(corrupt(length, "segment header is truncated".to_owned()));
        }
        let mut bytes = [0; SEGMENT_HEADER];
        read_exact(&*file, 0, &mut bytes).context("read", &path)?;
        let header = SegmentHeader::decode(&bytes).map_err(|bad| match bad {
            BadHeader::Magic => corrupt(0, "invalid magic number in the segment header".to_owned()),
            BadHeader::Format(found) => Error::UnknownFormat {
                file: path.clone(),
                found,
                known: FORMAT,
            },
            BadHeader::Checksum => corrupt(0, "header checksum mismatch".to_owned()),
        })?;
        if (header.sequence, header.first) != (name.sequence, name.first) {
            return Err(corrupt(
                16,
                "segment header does not match the file name".to_owned(),
            ));
        }
        if header.size != length {
            let what = format!(
                "file is {length} bytes but should be {}; it was truncated or extended",
                header.size
            );
            return Err(corrupt(length.min(header.size), what));
        }
        let size = Offset::try_from(length)
            .map_err(|_| corrupt(32, "file exceeds the maximum segment size".to_owned()))?;
        Ok(Self {
            name,
            path,
            file,
            size,
        })
    }

    pub(crate) fn corrupt(&self, offset: Offset, what: impl Into<String>) -> Error {
        Error::Corrupt {
            file: self.path.clone(),
            offset: offset.into(),
            what: what.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_names_round_trip_and_parse_strictly() {
        let name = SegmentName {
            sequence: 0x2a,
            first: u64::MAX,
        };
        assert_eq!(name.to_string(), "000000000000002a-ffffffffffffffff.wal");
        assert_eq!(SegmentName::parse(&name.to_string()), Some(name));
        for foreign in [
            "",
            "a.wal",
            "000000000000002a-fffffffffffffff.wal",
            "000000000000002A-ffffffffffffffff.wal",
            "+00000000000002a-0000000000000000.wal",
        ] {
            assert_eq!(SegmentName::parse(foreign), None, "{foreign}");
        }
    }
}
