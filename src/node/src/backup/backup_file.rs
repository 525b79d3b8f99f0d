//! Encodes and decodes the backup file format, which `Maintenance.Snapshot` streams and
//! `quorate snapshot` reads.
//!
//! A file is laid out as follows:
//!
//! ```text
//! file     = magic:8 (= "quorsnap") format:u32 (= 11) origin frame* end padding checksum:32
//! origin   = cluster:u64 time_ms:u64 version:32    the binary's version, padded with spaces
//! frame    = length:u32 (not 0) block              an LZ4 block that holds one piece
//! piece    = up to 262144 bytes of the state, in the format that members send to each other
//! end      = 0:u32
//! padding  = enough zeros to make the checksum start at a multiple of 512 bytes, which is how
//!            clients detect that there is a checksum
//! checksum = SHA-256 of all the preceding bytes
//!
//! Integers are big-endian.
//! ```
//!
//! The pieces, which come from `state`, carry their own checksums, and the last piece is marked as
//! such.
//!
//! Every released format must stay readable, so never change this layout. New kinds of records are
//! gated on the cluster version, and don't need a new format number. We also read format 8, which
//! only differs in its records (see [`state::Format8Check`]). No other format before 11 was
//! released.

use std::io::{self, Read};

use bytes::{BufMut, Bytes, BytesMut};
use lz4_flex::block;
use model::ClusterId;
use sha2::{Digest, Sha256};
use state::{Export, Fault};
use thiserror::Error;

const MAGIC: &[u8; 8] = b"quorsnap";
const FORMAT: u32 = 11;
const FORMAT_8: u32 = 8;

/// The maximum size of a piece, in bytes. It's small enough for any gRPC client's message limit,
/// but large enough to keep the number of pieces low.
const CHUNK_BYTES_MAX: usize = 256 * 1024;

/// The maximum size of a compressed piece, in bytes.
const FRAME_BYTES_MAX: usize = block::get_maximum_output_size(CHUNK_BYTES_MAX);

/// Everything before the checksum is padded to a multiple of this many bytes.
///
/// etcd clients only accept a snapshot whose size modulo 512 is 32. See `hasChecksum` in
/// <https://github.com/etcd-io/etcd/blob/main/client/v3/snapshot/v3_snapshot.go>.
const BLOCK_BYTES: u64 = 512;

const VERSION_BYTES: usize = 32;

pub(crate) const CHECKSUM_BYTES: usize = 32;

/// An error reading or writing a backup file.
#[derive(Debug, Error)]
pub enum BackupError {
    /// An I/O operation failed.
    #[error("I/O error: {0}")]
    Io(#[from] io::Error),
    /// The file isn't a Quorate backup.
    #[error("not a Quorate snapshot; for an etcd snapshot, use `quorate import etcd-snapshot`")]
    Foreign,
    /// The file was written by a later version of Quorate.
    #[error(
        "unsupported snapshot format {found} (this version reads formats {FORMAT_8} and \
         {FORMAT}); use the newer version of Quorate that created it"
    )]
    NewerFormat {
        /// The format number in the file.
        found: u32,
    },
    /// The file was written by an unreleased build, in a format that we can't read.
    #[error(
        "unsupported snapshot format {found} (this version reads formats {FORMAT_8} and \
         {FORMAT}), which was never released; convert it with `quorate export etcd-snapshot` \
         using the build that created it, and then run `quorate import etcd-snapshot`. That \
         loses service tokens, quotas, and lease owners"
    )]
    UnreleasedFormat {
        /// The format number in the file.
        found: u32,
    },
    /// The file is truncated.
    #[error("file is truncated")]
    Cut,
    /// The file has been modified or is corrupt.
    #[error("file is corrupt: {0}")]
    Corrupt(&'static str),
    /// The file's content can't be restored.
    #[error(transparent)]
    Content(#[from] Fault),
}

/// Where and when a backup was taken.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupOrigin {
    /// The cluster that the backup was taken from.
    pub cluster: ClusterId,
    /// When the backup started, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The version of the binary that created the backup, such as `0.1.0`.
    pub version: String,
}

impl BackupOrigin {
    pub(crate) fn new(cluster: ClusterId, time_ms: u64) -> Self {
        Self {
            cluster,
            time_ms,
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }

    /// Parses the origin from the first part of a backup.
    ///
    /// # Errors
    ///
    /// Fails if `first_part` isn't the start of a backup that this version can read.
    pub fn read(first_part: &[u8]) -> Result<Self, BackupError> {
        Decoder::open(first_part).map(|(_, origin)| origin)
    }
}

/// Formats a time as an RFC 3339 timestamp in UTC, with whole seconds.
#[must_use]
pub fn rfc3339(time_ms: u64) -> String {
    let time = jiff::Timestamp::from_second((time_ms / 1000).cast_signed());
    time.unwrap_or(jiff::Timestamp::MAX).to_string()
}

/// An iterator over the pieces of the state, which stops after the first error.
pub(crate) type Pieces = Box<dyn Iterator<Item = Result<Bytes, Fault>> + Send>;

/// Splits `export` into pieces for an [`Encoder`].
pub(crate) fn pieces(export: Export) -> Pieces {
    Box::new(export.chunks(CHUNK_BYTES_MAX))
}

#[derive(Default)]
pub(crate) struct Encoder {
    origin: BackupOrigin,
    stage: Stage,
    hash: Sha256,
    written: u64,
}

#[derive(Default)]
enum Stage {
    #[default]
    Start,
    Pieces,
    Checksum,
    Done,
}

impl Encoder {
    pub(crate) fn new(origin: BackupOrigin) -> Self {
        Self {
            origin,
            ..Self::default()
        }
    }

    /// Returns the next part of the file.
    ///
    /// Pass `None` on the first call, then one piece per call, and finally `None` on the last two
    /// calls.
    pub(crate) fn part(&mut self, piece: Option<&[u8]>) -> Bytes {
        match (&self.stage, piece) {
            (Stage::Start, _) => {
                self.stage = Stage::Pieces;
                self.start()
            }
            (Stage::Pieces, Some(piece)) => self.frame(piece),
            (Stage::Pieces, None) => {
                self.stage = Stage::Checksum;
                self.end()
            }
            (Stage::Checksum | Stage::Done, _) => {
                self.stage = Stage::Done;
                Bytes::copy_from_slice(&self.hash.finalize_reset())
            }
        }
    }

    pub(crate) const fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done)
    }

    fn put(&mut self, part: BytesMut) -> Bytes {
        self.hash.update(&part);
        self.written += part.len() as u64;
        part.freeze()
    }

    fn start(&mut self) -> Bytes {
        let mut part = BytesMut::new();
        part.put_slice(MAGIC);
        part.put_u32(FORMAT);
        part.put_u64(self.origin.cluster.get());
        part.put_u64(self.origin.time_ms);
        let version = self.origin.version.bytes().chain(std::iter::repeat(b' '));
        part.extend(version.take(VERSION_BYTES));
        self.put(part)
    }

    fn frame(&mut self, piece: &[u8]) -> Bytes {
        let compressed = block::compress(piece);
        let mut part = BytesMut::with_capacity(4 + compressed.len());
        part.put_u32(
            u32::try_from(compressed.len()).expect("a piece is no larger than was asked for"),
        );
        part.put_slice(&compressed);
        self.put(part)
    }

    fn end(&mut self) -> Bytes {
        let mut part = BytesMut::new();
        part.put_u32(0);
        let padding = padding(self.written + part.len() as u64);
        part.put_bytes(0, padding);
        self.put(part)
    }
}

pub(crate) struct Decoder<R> {
    input: R,
    hash: Sha256,
    read: u64,
    is_format_8: bool,
}

impl<R: Read> Decoder<R> {
    /// Reads the header, stopping just before the first piece.
    pub(crate) fn open(input: R) -> Result<(Self, BackupOrigin), BackupError> {
        let mut decoder = Self {
            input,
            hash: Sha256::new(),
            read: 0,
            is_format_8: false,
        };
        let magic = decoder.array::<8>().map_err(|error| match error {
            BackupError::Cut => BackupError::Foreign,
            other => other,
        })?;
        if magic != *MAGIC {
            return Err(BackupError::Foreign);
        }
        match u32::from_be_bytes(decoder.array()?) {
            FORMAT => {}
            FORMAT_8 => decoder.is_format_8 = true,
            found @ ..FORMAT => return Err(BackupError::UnreleasedFormat { found }),
            found => return Err(BackupError::NewerFormat { found }),
        }
        let origin = BackupOrigin {
            cluster: ClusterId::new(u64::from_be_bytes(decoder.array()?)),
            time_ms: u64::from_be_bytes(decoder.array()?),
            version: decoder
                .array::<VERSION_BYTES>()?
                .trim_ascii_end()
                .escape_ascii()
                .to_string(),
        };
        Ok((decoder, origin))
    }

    /// Returns whether the pieces have to be converted before they're used.
    pub(crate) const fn is_format_8(&self) -> bool {
        self.is_format_8
    }

    /// Returns the next piece, or `None` after the last one.
    pub(crate) fn piece(&mut self) -> Result<Option<Bytes>, BackupError> {
        let length = u32::from_be_bytes(self.array()?) as usize;
        if length == 0 {
            return Ok(None);
        }
        if length > FRAME_BYTES_MAX {
            return Err(BackupError::Corrupt("chunk exceeds the maximum size"));
        }
        let mut compressed = vec![0; length];
        self.fill(&mut compressed)?;
        let piece = block::decompress(&compressed, CHUNK_BYTES_MAX);
        Ok(Some(
            piece
                .map_err(|_invalid| BackupError::Corrupt("chunk is not valid LZ4"))?
                .into(),
        ))
    }

    /// Reads and verifies the trailer that follows the last piece, and returns the file's checksum
    /// and length.
    pub(crate) fn finish(mut self) -> Result<([u8; CHECKSUM_BYTES], u64), BackupError> {
        let mut padding = vec![0; padding(self.read)];
        self.fill(&mut padding)?;
        if padding.iter().any(|byte| *byte != 0) {
            return Err(BackupError::Corrupt("nonzero padding"));
        }
        let expected: [u8; CHECKSUM_BYTES] = self.hash.finalize_reset().into();
        let found = self.array::<CHECKSUM_BYTES>()?;
        if found != expected {
            return Err(BackupError::Corrupt("checksum mismatch"));
        }
        match self.input.read(&mut [0])? {
            0 => Ok((found, self.read)),
            _ => Err(BackupError::Corrupt("unexpected data after the checksum")),
        }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], BackupError> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), BackupError> {
        self.input
            .read_exact(bytes)
            .map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof => BackupError::Cut,
                _ => BackupError::Io(error),
            })?;
        self.hash.update(&*bytes);
        self.read += bytes.len() as u64;
        Ok(())
    }
}

/// Returns the number of bytes from `length` to the next block boundary.
fn padding(length: u64) -> usize {
    usize::try_from(length.next_multiple_of(BLOCK_BYTES) - length).expect("less than a block")
}

const _: () = assert!(
    FRAME_BYTES_MAX < u32::MAX as usize,
    "the length of a piece has four bytes"
);
