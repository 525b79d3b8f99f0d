//! Splits a snapshot's bytes into frames: a head, data frames with a running checksum, and a tail
//! with the total size.

use std::io;
use std::num::NonZeroU64;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use proto::quoratepb::snapshot_chunk::Part;
use proto::quoratepb::{SnapshotChunk, SnapshotData, SnapshotHead, SnapshotTail};

use crate::Requests;
use crate::rate_limiter::RateLimiter;

/// The maximum number of data bytes per frame, which balances the reader's buffer size against the
/// cost of each frame.
pub const CHUNK_BYTES_MAX: usize = 256 * 1024;

/// Turns a snapshot into a stream of frames, limited to `bytes_per_second` if that's set.
///
/// `pieces` yields the state's bytes in pieces of any size. If it yields an error, the frames end
/// there without a tail, so the receiver keeps its old state. The source of `pieces` must report
/// that error itself.
pub fn snapshot_frames(
    head: SnapshotHead,
    pieces: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    bytes_per_second: Option<NonZeroU64>,
) -> Requests<SnapshotChunk> {
    let writer = Writer {
        pieces: pieces.boxed(),
        rest: Bytes::new(),
        checksum: Checksum::default(),
        limiter: bytes_per_second.map(RateLimiter::new),
    };
    let body = stream::unfold(Some(writer), |writer| async move { writer?.next().await });
    stream::once(async move { chunk(Part::Head(head)) })
        .chain(body)
        .boxed()
}

/// A running checksum and count of all bytes so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checksum {
    pub(crate) crc32c: u32,
    pub(crate) total_bytes: u64,
}

impl Checksum {
    pub(crate) fn add(&mut self, data: &[u8]) {
        self.crc32c = crc32c::crc32c_append(self.crc32c, data);
        self.total_bytes += data.len() as u64;
    }
}

struct Writer {
    pieces: stream::BoxStream<'static, io::Result<Bytes>>,
    /// The part of the latest piece that hasn't been sent yet.
    rest: Bytes,
    checksum: Checksum,
    limiter: Option<RateLimiter>,
}

impl Writer {
    /// Returns the next frame, along with the writer for any remaining frames.
    async fn next(mut self) -> Option<(SnapshotChunk, Option<Self>)> {
        while self.rest.is_empty() {
            match self.pieces.next().await {
                Some(piece) => self.rest = piece.ok()?,
                None => {
                    return Some((
                        chunk(Part::Tail(SnapshotTail {
                            total_bytes: self.checksum.total_bytes,
                        })),
                        None,
                    ));
                }
            }
        }
        let data = self.rest.split_to(self.rest.len().min(CHUNK_BYTES_MAX));
        if let Some(limiter) = &mut self.limiter {
            limiter.pass(data.len()).await;
        }
        self.checksum.add(&data);
        Some((
            chunk(Part::Data(SnapshotData {
                data,
                crc32c: self.checksum.crc32c,
            })),
            Some(self),
        ))
    }
}

fn chunk(part: Part) -> SnapshotChunk {
    SnapshotChunk { part: Some(part) }
}
