//! Appends records by staging them in a buffer, writing the buffer in a single call, and then
//! syncing.
//!
//! The appender keeps track of the offsets and the CRC chain. Each frame's `durable` field records
//! how much of the segment had been synced before that frame was written. The buffer is reused, so
//! staging only allocates when a group is the largest so far.
//!
//! Segments are reserved with `fallocate`, so the first write to each block also changes the file's
//! metadata. On ext4 and XFS, the next `fdatasync` then has to commit the journal, which takes
//! about two more device writes. We avoid that for most syncs by writing zeros ahead of the
//! records. Those bytes already read as zero, so recovery sees no difference.

use std::sync::Arc;
use std::time::Instant;

use crate::error::{Error, IoContext};
use crate::format::{FramePosition, MAX_BODY, Offset, Record, encode, frame_len};
use crate::fs::write_whole;
use crate::index::FrameSpan;
use crate::observer::Observer;
use crate::segment::Segment;

/// The maximum buffer capacity to keep between groups, in bytes. If a group needs more than this,
/// the excess is freed afterward.
const BUFFER_KEPT: usize = 4 << 20;

/// We write zeros up to the next multiple of this many bytes.
const ZEROS_ALIGN: Offset = 256 << 10;

/// Groups of at least this many bytes get no zeros. Under that kind of load, writing everything
/// twice would cost more than the journal does.
const LARGE_GROUP: usize = 64 << 10;

/// Appends records to one segment at a time.
#[derive(Debug)]
pub(crate) struct Appender {
    segment: Arc<Segment>,
    chain: u32,
    buffer: Vec<u8>,
    /// The end of the records that have been written to the file.
    written: Offset,
    /// The end of the records that have been synced.
    durable: Offset,
    /// The end of the zeros that we last wrote ahead of the records.
    zeroed: Offset,
    observer: Arc<dyn Observer>,
}

impl Appender {
    /// Creates an appender that resumes `segment` at `end`. The records before `end` must be
    /// durable, and `chain` must be their final chain value.
    pub(crate) fn new(
        segment: Arc<Segment>,
        end: Offset,
        chain: u32,
        observer: Arc<dyn Observer>,
    ) -> Self {
        Self {
            segment,
            chain,
            buffer: Vec::new(),
            written: end,
            durable: end,
            zeroed: end,
            observer,
        }
    }

    /// Switches to a new segment. All earlier records must already be synced.
    pub(crate) fn move_to(&mut self, segment: Arc<Segment>, end: Offset, chain: u32) {
        assert!(
            self.is_durable(),
            "a segment is synced before the next one is begun"
        );
        self.segment = segment;
        self.chain = chain;
        self.written = end;
        self.durable = end;
        self.zeroed = end;
    }

    pub(crate) fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    pub(crate) fn chain(&self) -> u32 {
        self.chain
    }

    /// Returns `true` if every record is durable, meaning that none are still waiting to be written
    /// or synced.
    pub(crate) fn is_durable(&self) -> bool {
        self.buffer.is_empty() && self.durable == self.written
    }

    pub(crate) fn has_capacity_for(&self, record: &Record<'_>) -> bool {
        frame_len(record.body_len()) <= (self.segment.size - self.end()) as usize
    }

    /// Adds a record to the buffer. The record must fit in the segment.
    pub(crate) fn stage(&mut self, record: &Record<'_>) -> FrameSpan {
        let offset = self.end();
        let position = FramePosition {
            sequence: self.segment.name.sequence,
            offset,
        };
        self.chain = encode(record, position, self.durable, self.chain, &mut self.buffer);
        debug_assert!(
            self.end() <= self.segment.size,
            "a frame ends at {}, beyond its segment of {} bytes",
            self.end(),
            self.segment.size
        );
        FrameSpan {
            offset,
            length: self.end() - offset,
        }
    }

    pub(crate) fn write(&mut self) -> Result<(), Error> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let begun = Instant::now();
        let (end, record_bytes) = (self.end(), self.buffer.len());
        if end > self.zeroed && record_bytes < LARGE_GROUP {
            let aligned = end.checked_next_multiple_of(ZEROS_ALIGN).unwrap_or(end);
            self.zeroed = aligned.min(self.segment.size);
            self.buffer.resize((self.zeroed - self.written) as usize, 0);
        }
        write_whole(&*self.segment.file, self.written.into(), &self.buffer)
            .context("write", &self.segment.path)?;
        self.observer.written(record_bytes, begun.elapsed());
        self.written = end;
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_KEPT);
        Ok(())
    }

    pub(crate) fn sync(&mut self) -> Result<(), Error> {
        if self.durable == self.written {
            return Ok(());
        }
        let begun = Instant::now();
        self.segment
            .file
            .fdatasync()
            .context("fdatasync", &self.segment.path)?;
        self.observer.synced(begun.elapsed());
        self.durable = self.written;
        Ok(())
    }

    fn end(&self) -> Offset {
        self.written
            + Offset::try_from(self.buffer.len()).expect("the buffer fits into the segment")
    }
}

/// Rejects a record that's too large to fit in any segment.
pub(crate) fn check_size(record: &Record<'_>) -> Result<(), Error> {
    let bytes = record.body_len();
    if bytes > MAX_BODY {
        Err(Error::TooLarge {
            bytes,
            limit: MAX_BODY,
        })
    } else {
        Ok(())
    }
}
