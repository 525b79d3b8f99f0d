//! Defines the on-disk format of the write-ahead log. All integers are little-endian.
//!
//! # Segments
//!
//! The log is stored in segments, which are preallocated files of a fixed size. A segment's name
//! has the form `%016x-%016x.wal`. The two numbers are its sequence number and the index of the
//! next entry at the time the segment was created. Each segment starts with a 40-byte header:
//!
//! | Bytes | Content |
//! |---|---|
//! | 0..8 | The magic number, `QUORWAL\n` |
//! | 8..12 | The format version, which is 8 |
//! | 12..16 | The CRC-32C of the header, excluding this field |
//! | 16..24 | The sequence number, which matches the file name |
//! | 24..32 | The first index, which matches the file name |
//! | 32..40 | The file size in bytes, a multiple of 512 (a crash can't shrink the file) |
//!
//! Every released format must stay readable, so never change this layout or an existing payload.
//! A new kind of payload is gated on the cluster version, and doesn't need a new format version.
//!
//! # Frames
//!
//! The header is followed by frames, which are aligned to 8 bytes and hold one record each:
//!
//! | Bytes | Content |
//! |---|---|
//! | 0..4 | The length of the body, from 1 byte to 64 MiB |
//! | 4 | The record type |
//! | 5 | Zero |
//! | 6..8 | The guard |
//! | 8..12 | The checksum |
//! | 12..16 | The chain |
//! | 16..20 | The `durable` offset |
//! | 20.. | The body, followed by padding |
//!
//! Each frame is padded to a multiple of 8 with 1 to 8 bytes of `0xA5`, so a complete frame never
//! ends in a zero. If bytes 0..8 are all zero, they mark the end of the records, and the rest of
//! the segment is zero too.
//!
//! Recovery (see `tail`) relies on four of these fields:
//!
//! - The guard is the low 16 bits of the CRC-32C of bytes 0..6. It covers only the frame's head
//!   (bytes 0..8), which never straddles a sector boundary and is therefore written atomically.
//! - The checksum is the CRC-32C of the segment's sequence number (8 bytes), the frame's offset in
//!   the segment (8 bytes), bytes 0..8, bytes 16..20, and the body. It doesn't depend on earlier
//!   records, so we can still recognize valid records after a gap. Because the checksum includes
//!   the position, a copy of a frame fails validation if it's embedded in a payload or sits at the
//!   wrong offset.
//! - The chain is the CRC-32C of the checksum, seeded with the previous record's chain. It carries
//!   over from one segment to the next and links the records into a single history.
//! - `durable` is an offset in the segment. Everything below it was already on disk before the
//!   frame was written. This field tells us whether a gap could have been caused by an interrupted
//!   write.
//!
//! # Records
//!
//! | Type | Record | Body (sizes in bytes) |
//! |---|---|---|
//! | 1 | Metadata | The owner's opaque bytes |
//! | 2 | Entry | Term (8), index (8), payload |
//! | 3 | State | Term (8), flags (1), voted for (8), commit term (8), commit index (8) |
//! | 4 | CRC | The chain so far (4) |
//! | 5 | Snapshot | Term (8), index (8), the owner's opaque bytes |
//! | 6 | Purge | Term (8) and index (8) of the last entry removed |
//!
//! The flags in a state record are 1 if the member has voted, 2 if the vote is committed, and 4 if
//! the commit is known.
//!
//! Every segment starts with its *opening records*: the CRC, the metadata, the latest snapshot and
//! latest purge (if any), and the state. This means that we can always read the remaining segments
//! without the deleted ones. The opening records are synced before the segment is renamed to its
//! final name.

use crate::record::{LogId, State};

/// A byte offset within a segment. Segments are always smaller than 4 GiB.
pub(crate) type Offset = u32;

/// The maximum size of a record's body, in bytes (64 MiB).
pub const MAX_BODY: usize = 64 << 20;
/// The maximum size of an entry's payload, in bytes.
pub const MAX_PAYLOAD: usize = MAX_BODY - ENTRY_HEADER;
/// The only format version that this build can read or write.
pub(crate) const FORMAT: u32 = 8;
pub(crate) const SEGMENT_HEADER: usize = 40;
pub(crate) const FRAME_HEADER: usize = 20;
pub(crate) const ALIGN: usize = 8;

const MAGIC: [u8; 8] = *b"QUORWAL\n";
const PAD: u8 = 0xA5;
const ENTRY_HEADER: usize = 16;
const STATE_BODY: usize = 33;
const HAS_VOTED: u8 = 1;
const VOTE_COMMITTED: u8 = 2;
const HAS_COMMIT: u8 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    pub(crate) sequence: u64,
    pub(crate) first: u64,
    pub(crate) size: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum BadHeader {
    Magic,
    Format(u32),
    Checksum,
}

impl SegmentHeader {
    pub(crate) fn encode(&self) -> [u8; SEGMENT_HEADER] {
        let mut bytes = [0; SEGMENT_HEADER];
        bytes[..8].copy_from_slice(&MAGIC);
        bytes[8..12].copy_from_slice(&FORMAT.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.sequence.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.first.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.size.to_le_bytes());
        let checksum = Self::checksum(&bytes);
        bytes[12..16].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8; SEGMENT_HEADER]) -> Result<Self, BadHeader> {
        if bytes[..8] != MAGIC {
            return Err(BadHeader::Magic);
        }
        // A different format version might store its checksum somewhere else, but we still want the
        // error to report that version. To tell this apart from corruption, we substitute our own
        // version into the header. If the checksum then matches, the version field itself is
        // corrupt. Versions start at 1, so 0 also means corruption.
        let format = u32_at(bytes, 8);
        let mut own = *bytes;
        own[8..12].copy_from_slice(&FORMAT.to_le_bytes());
        match (format == FORMAT, u32_at(bytes, 12) == Self::checksum(&own)) {
            (true, true) => {}
            (false, false) if format != 0 => return Err(BadHeader::Format(format)),
            _ => return Err(BadHeader::Checksum),
        }
        Ok(Self {
            sequence: u64_at(bytes, 16),
            first: u64_at(bytes, 24),
            size: u64_at(bytes, 32),
        })
    }

    fn checksum(bytes: &[u8; SEGMENT_HEADER]) -> u32 {
        crc32c::crc32c_append(crc32c::crc32c(&bytes[..12]), &bytes[16..])
    }
}

/// A log record. It borrows its data from the caller when writing, and from the read buffer when
/// reading.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Record<'a> {
    Metadata(&'a [u8]),
    Entry { log_id: LogId, payload: &'a [u8] },
    State(State),
    Crc(u32),
    Snapshot { log_id: LogId, data: &'a [u8] },
    Purge(LogId),
}

impl<'a> Record<'a> {
    /// Returns the size of the body that [`encode`] will produce.
    pub(crate) fn body_len(&self) -> usize {
        match self {
            Record::Metadata(bytes) => bytes.len(),
            Record::Entry { payload, .. } => ENTRY_HEADER + payload.len(),
            Record::State(_) => STATE_BODY,
            Record::Crc(_) => 4,
            Record::Snapshot { data, .. } => ENTRY_HEADER + data.len(),
            Record::Purge(_) => ENTRY_HEADER,
        }
    }

    fn kind(&self) -> u8 {
        match self {
            Record::Metadata(_) => 1,
            Record::Entry { .. } => 2,
            Record::State(_) => 3,
            Record::Crc(_) => 4,
            Record::Snapshot { .. } => 5,
            Record::Purge(_) => 6,
        }
    }

    fn write_body(&self, out: &mut Vec<u8>) {
        match self {
            Record::Metadata(bytes) => out.extend_from_slice(bytes),
            Record::Entry {
                log_id,
                payload: bytes,
            }
            | Record::Snapshot {
                log_id,
                data: bytes,
            } => {
                write_log_id(*log_id, out);
                out.extend_from_slice(bytes);
            }
            Record::State(state) => write_state(state, out),
            Record::Crc(chain) => out.extend_from_slice(&chain.to_le_bytes()),
            Record::Purge(log_id) => write_log_id(*log_id, out),
        }
    }

    /// Decodes a record's body. The caller must have already verified the frame's checksum.
    pub(crate) fn decode(kind: u8, body: &'a [u8]) -> Result<Self, &'static str> {
        match kind {
            1 => Ok(Record::Metadata(body)),
            2 => split_log_id(body).map(|(log_id, payload)| Record::Entry { log_id, payload }),
            3 => read_state(body).map(Record::State),
            4 if body.len() == 4 => Ok(Record::Crc(u32_at(body, 0))),
            5 => split_log_id(body).map(|(log_id, data)| Record::Snapshot { log_id, data }),
            6 if body.len() == ENTRY_HEADER => {
                split_log_id(body).map(|(log_id, _)| Record::Purge(log_id))
            }
            4 | 6 => Err("invalid record length"),
            _ => Err("unknown record type"),
        }
    }
}

/// A frame's position in the log, which is included in its checksum.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FramePosition {
    pub(crate) sequence: u64,
    pub(crate) offset: Offset,
}

/// The parsed head of a frame (its first 8 bytes).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Head {
    /// The head is all zeros, so no frame was written here.
    Zero,
    Invalid,
    /// The head is valid and describes a body of `length` bytes.
    Valid {
        kind: u8,
        length: usize,
    },
}

impl Head {
    /// Parses the head at the start of `bytes`, which must be at least 8 bytes long.
    pub(crate) fn parse(bytes: &[u8]) -> Self {
        let head = &bytes[..ALIGN];
        if u64_at(head, 0) == 0 {
            return Head::Zero;
        }
        let length = u32_at(head, 0) as usize;
        if guard(head) != [head[6], head[7]] || head[5] != 0 || length == 0 || length > MAX_BODY {
            return Head::Invalid;
        }
        Head::Valid {
            kind: head[4],
            length,
        }
    }
}

/// A frame whose checksum has been verified.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Frame<'a> {
    pub(crate) kind: u8,
    pub(crate) checksum: u32,
    pub(crate) chain: u32,
    pub(crate) durable: Offset,
    pub(crate) body: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Validates the frame at the start of `bytes`, given its `position` in the log. Returns `None`
    /// if the frame isn't intact.
    pub(crate) fn parse(bytes: &'a [u8], position: FramePosition) -> Option<Self> {
        if bytes.len() < ALIGN {
            return None;
        }
        let Head::Valid { kind, length } = Head::parse(bytes) else {
            return None;
        };
        let frame = bytes.get(..frame_len(length))?;
        let body_end = FRAME_HEADER + length;
        let checksum = u32_at(frame, 8);
        if frame_checksum(&frame[..body_end], position) != checksum
            || frame[body_end..].iter().any(|&byte| byte != PAD)
        {
            return None;
        }
        let body = &frame[FRAME_HEADER..body_end];
        Some(Self {
            kind,
            checksum,
            chain: u32_at(frame, 12),
            durable: u32_at(frame, 16),
            body,
        })
    }
}

/// Returns the total size of a frame whose body is `length` bytes long.
pub(crate) fn frame_len(length: usize) -> usize {
    (FRAME_HEADER + length + 1).next_multiple_of(ALIGN)
}

/// Appends `record` to `out` as a frame and returns the updated chain. The caller must have checked
/// the body's size against [`MAX_BODY`].
pub(crate) fn encode(
    record: &Record<'_>,
    position: FramePosition,
    durable: Offset,
    chain: u32,
    out: &mut Vec<u8>,
) -> u32 {
    let start = out.len();
    let length = record.body_len();
    out.extend_from_slice(
        &u32::try_from(length)
            .expect("bounded by MAX_BODY")
            .to_le_bytes(),
    );
    out.extend_from_slice(&[record.kind(), 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    out.extend_from_slice(&durable.to_le_bytes());
    record.write_body(out);
    let frame = &mut out[start..];
    let guard = guard(frame);
    frame[6..8].copy_from_slice(&guard);
    let checksum = frame_checksum(frame, position);
    let chain = next_chain(chain, checksum);
    frame[8..12].copy_from_slice(&checksum.to_le_bytes());
    frame[12..16].copy_from_slice(&chain.to_le_bytes());
    out.resize(start + frame_len(length), PAD);
    chain
}

pub(crate) fn next_chain(chain: u32, checksum: u32) -> u32 {
    crc32c::crc32c_append(chain, &checksum.to_le_bytes())
}

/// Computes the checksum of `frame`, which must not include the padding.
fn frame_checksum(frame: &[u8], position: FramePosition) -> u32 {
    let mut prefix = [0; 24];
    prefix[..8].copy_from_slice(&position.sequence.to_le_bytes());
    prefix[8..16].copy_from_slice(&u64::from(position.offset).to_le_bytes());
    prefix[16..].copy_from_slice(&frame[..ALIGN]);
    crc32c::crc32c_append(crc32c::crc32c(&prefix), &frame[16..])
}

fn guard(head: &[u8]) -> [u8; 2] {
    let [low, high, ..] = crc32c::crc32c(&head[..6]).to_le_bytes();
    [low, high]
}

fn write_log_id(log_id: LogId, out: &mut Vec<u8>) {
    out.extend_from_slice(&log_id.term.to_le_bytes());
    out.extend_from_slice(&log_id.index.to_le_bytes());
}

fn split_log_id(body: &[u8]) -> Result<(LogId, &[u8]), &'static str> {
    if body.len() < ENTRY_HEADER {
        return Err("invalid record length");
    }
    Ok((
        LogId {
            term: u64_at(body, 0),
            index: u64_at(body, 8),
        },
        &body[ENTRY_HEADER..],
    ))
}

fn write_state(state: &State, out: &mut Vec<u8>) {
    let commit = state.commit.unwrap_or(LogId { term: 0, index: 0 });
    let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
    let flags = flag(state.voted_for.is_some(), HAS_VOTED)
        | flag(state.is_vote_committed, VOTE_COMMITTED)
        | flag(state.commit.is_some(), HAS_COMMIT);
    out.extend_from_slice(&state.term.to_le_bytes());
    out.push(flags);
    out.extend_from_slice(&state.voted_for.unwrap_or(0).to_le_bytes());
    write_log_id(commit, out);
}

fn read_state(body: &[u8]) -> Result<State, &'static str> {
    if body.len() != STATE_BODY {
        return Err("invalid record length");
    }
    let flags = body[8];
    if flags & !(HAS_VOTED | VOTE_COMMITTED | HAS_COMMIT) != 0 {
        return Err("unknown flags in state record");
    }
    Ok(State {
        term: u64_at(body, 0),
        voted_for: (flags & HAS_VOTED != 0).then(|| u64_at(body, 9)),
        is_vote_committed: flags & VOTE_COMMITTED != 0,
        commit: (flags & HAS_COMMIT != 0).then(|| LogId {
            term: u64_at(body, 17),
            index: u64_at(body, 25),
        }),
    })
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("a range of four bytes"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(
        bytes[at..at + 8]
            .try_into()
            .expect("a range of eight bytes"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const POSITION: FramePosition = FramePosition {
        sequence: 3,
        offset: 640,
    };

    #[test]
    fn format_number_matches_release_0_1() {
        let header = SegmentHeader {
            sequence: 0,
            first: 0,
            size: 512,
        };
        assert_eq!(header.encode()[..12], *b"QUORWAL\n\x08\0\0\0");
    }

    fn samples() -> Vec<Record<'static>> {
        let log_id = LogId {
            term: 7,
            index: u64::MAX,
        };
        let voted = State {
            term: 9,
            voted_for: Some(0),
            is_vote_committed: true,
            commit: Some(log_id),
        };
        vec![
            Record::Metadata(b"member"),
            Record::Entry {
                log_id,
                payload: b"",
            },
            Record::Entry {
                log_id,
                payload: &[0; 700],
            },
            Record::State(State::default()),
            Record::State(voted),
            Record::Crc(0xdead_beef),
            Record::Snapshot {
                log_id,
                data: b"members",
            },
            Record::Purge(log_id),
        ]
    }

    #[test]
    fn records_round_trip_through_frames() {
        for record in samples() {
            let mut bytes = Vec::new();
            let chain = encode(&record, POSITION, 600, 42, &mut bytes);
            assert_eq!(bytes.len(), frame_len(record.body_len()), "{record:?}");
            let frame = Frame::parse(&bytes, POSITION).expect("whole");
            assert_eq!((frame.durable, frame.chain), (600, chain));
            assert_eq!(chain, next_chain(42, frame.checksum));
            assert_eq!(Record::decode(frame.kind, frame.body), Ok(record));
        }
    }

    #[test]
    fn frame_parse_detects_every_bit_flip() {
        for record in samples() {
            let mut bytes = Vec::new();
            encode(&record, POSITION, 600, 42, &mut bytes);
            for bit in 0..bytes.len() * 8 {
                bytes[bit / 8] ^= 1 << (bit % 8);
                let seen = match Frame::parse(&bytes, POSITION) {
                    None => true,
                    Some(frame) => frame.chain != next_chain(42, frame.checksum),
                };
                assert!(seen, "bit {bit} of {record:?}");
                let is_head = bit < 64;
                assert!(
                    !is_head || Head::parse(&bytes) == Head::Invalid,
                    "the guard missed bit {bit} of {record:?}"
                );
                bytes[bit / 8] ^= 1 << (bit % 8);
            }
        }
    }

    #[test]
    fn frame_parses_only_at_original_position() {
        let mut bytes = Vec::new();
        encode(&Record::Metadata(b"m"), POSITION, 0, 0, &mut bytes);
        assert!(
            Frame::parse(
                &bytes,
                FramePosition {
                    sequence: 4,
                    ..POSITION
                }
            )
            .is_none()
        );
        assert!(
            Frame::parse(
                &bytes,
                FramePosition {
                    offset: 648,
                    ..POSITION
                }
            )
            .is_none()
        );
        assert!(Frame::parse(&bytes[..bytes.len() - 1], POSITION).is_none());
    }

    #[test]
    fn decode_rejects_malformed_record_bodies() {
        assert!(Record::decode(2, &[0; 15]).is_err());
        assert!(Record::decode(3, &[0; 32]).is_err());
        assert!(Record::decode(3, &[0xff; STATE_BODY]).is_err());
        assert!(Record::decode(4, &[0; 5]).is_err());
        assert!(Record::decode(6, &[0; 17]).is_err());
        assert!(Record::decode(7, &[0; 16]).is_err());
    }

    #[test]
    fn segment_header_round_trips_and_detects_bit_flips() {
        let header = SegmentHeader {
            sequence: 1,
            first: 2,
            size: 4096,
        };
        let mut bytes = header.encode();
        assert_eq!(SegmentHeader::decode(&bytes), Ok(header));
        for bit in 0..bytes.len() * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            let expected = match bit / 8 {
                0..8 => BadHeader::Magic,
                _ => BadHeader::Checksum,
            };
            assert_eq!(SegmentHeader::decode(&bytes), Err(expected), "bit {bit}");
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }
}
