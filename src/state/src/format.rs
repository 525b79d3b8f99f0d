//! Defines the on-disk format.
//!
//! The records are spread across three partitions, and their keys and values are laid out as
//! follows:
//!
//! ```text
//! key                     value                       description
//! 00                      "quorate" format:u8 (= 7)   always present
//! 01                      head                        always present
//! 02                      membership (opaque)         present once a membership has been set
//! 03                      span*                       the history's size (see history_bytes.rs)
//! 10 lease:u64            lease                       a lease
//! 11 lease:u64 key        kib:v, or empty             attaches the key to the lease
//! 12 name                 value (opaque)              a metadata entry
//! 13 name                 account                     a namespace with a quota
//!                                                     (see quota_accounts.rs)
//! 14 start                keys:u64 kib:u64            a block of keys that begins at `start`
//!                                                     (see key_counts.rs)
//! 20 key                  version                     the newest version of a live key
//! 21                                                  reserved (see storage/large_values.rs)
//! --------------------------------------- second partition ---------------------------------------
//! 28                      cursor                      present once anything has been cleaned up
//! 30 escaped(key) 00 00   version                     a superseded version that was current during
//!    successor:u64                                    revisions [mod_revision, successor)
//! --------------------------------------- third partition ----------------------------------------
//! 40 revision:u64 sub:u32 event                       one of the revision's events
//!
//! head      = cluster_version:u32 applied:u8 (0 or 1) term:u64 index:u64 revision:u64
//!             compact_revision:u64 live_bytes:u64
//! span      = revision:u64 bytes:u64 versions:u64
//! cursor    = floor:u64 revision:u64 sub:u32
//! lease     = ttl:i64 remaining:i64 chosen length:v key length:v charged length:v namespace owner
//!   chosen    = 01 if a client chose the lease's ID, otherwise 00
//!   key       = the key whose deletion revokes the lease, or empty if there isn't one
//!   charged   = the client whose limit the lease counts against, or empty if that's the owner
//!   namespace = the prefix of the lease's namespace, or empty if it may span namespaces
//!   owner     = a user name, or 00 followed by an access token's subject, in UTF-8; empty if the
//!               lease was granted without an owner
//! version   = mod_revision:v (mod_revision - create_revision):v version:v lease:v value
//! event     = 00 key                                  a delete
//!           | 01 key_length:v key version             a put
//! kib       = the size of key plus value in KiB, rounded down; record 11 omits it if it's zero
//! escaped   = the key with each 00 replaced by 00 ff, so that 00 00 marks its end and the sort
//!             order is preserved
//! v         = the number as a u64, encoded with LEB128; all other integers are big-endian
//! ```
//!
//! A user key is at most [`model::KEY_BYTES_MAX`] bytes after escaping, which keeps the stored keys
//! within the storage engine's limit.
//!
//! # Interrupted flushes
//!
//! Every flush writes the head, and the head's partition is always written last. That partition
//! therefore reflects exactly the entries up to the head's applied entry. The other partitions
//! don't keep compacted data, and if a flush was interrupted, they may be one flush ahead. Being
//! ahead is harmless, for three reasons:
//!
//! - Events after the head's revision are ignored.
//! - If a version was superseded after the head's revision, it's either still the newest version in
//!   the first partition, or too new for any read to see.
//! - Replaying the entries after the head writes identical records.
//!
//! A new store writes its magic record and head before anything else, so they're present even if
//! the first flush is interrupted.
//!
//! # Compatibility
//!
//! The first record holds the format number, and the head starts with the cluster version. We don't
//! read anything else unless this build supports both. Every released format must stay readable, so
//! never change a layout above. Add a new one that's gated on the cluster version, and keep the
//! format number.

use std::ops::Bound;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use model::{
    ClusterVersion, Event, EventKind, KeyRange, KeyValue, LeaseId, LogId, LogIndex, Revision, Term,
};

use crate::storage::Edit;
use crate::{DataSize, Fault};

const TAG_LEASE: u8 = 0x10;
const TAG_ATTACHMENT: u8 = 0x11;
const TAG_METADATA: u8 = 0x12;
const TAG_QUOTA_ACCOUNT: u8 = 0x13;
const TAG_KEY_COUNT: u8 = 0x14;
const TAG_CURRENT: u8 = 0x20;
const TAG_HISTORY: u8 = 0x30;
const TAG_LOG: u8 = 0x40;

/// The partition that holds the newest versions.
pub(crate) const LIVE_PARTITION: usize = 0;
/// The partition that holds superseded versions.
pub(crate) const HISTORY_PARTITION: usize = 1;
/// The partition that holds events.
pub(crate) const LOG_PARTITION: usize = 2;

/// The key of the record that identifies a Quorate store.
pub(crate) const MAGIC_KEY: Bytes = Bytes::from_static(&[0x00]);
/// The value of the magic record. Its last byte is the format number.
pub(crate) const MAGIC: Bytes = Bytes::from_static(b"quorate\x07");
pub(crate) const HEAD_KEY: Bytes = Bytes::from_static(&[0x01]);
pub(crate) const MEMBERSHIP_KEY: Bytes = Bytes::from_static(&[0x02]);
pub(crate) const HISTORY_BYTES_KEY: Bytes = Bytes::from_static(&[0x03]);
pub(crate) const CURSOR_KEY: Bytes = Bytes::from_static(&[0x28]);

const ESCAPED_END: [u8; 2] = [0, 0];

/// The key range of the records that are always kept in memory. The cursor is also kept in memory,
/// but it's outside this range.
pub(crate) const RESIDENT: (Bound<&[u8]>, Bound<&[u8]>) =
    (Bound::Unbounded, Bound::Excluded(&[TAG_CURRENT]));

/// The machine's own state, stored as a single record that every flush rewrites.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) cluster_version: ClusterVersion,
    pub(crate) applied: Option<LogId>,
    pub(crate) revision: Revision,
    pub(crate) compact_revision: Revision,
    /// The total size of all live keys and values.
    pub(crate) live_bytes: u64,
}

/// Records how far cleanup has progressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cursor {
    /// The first event that hasn't been processed yet.
    pub(crate) next: Position,
    /// The compact revision as of the last cleanup. History below it may be gone.
    ///
    /// The head dates from the last flush, so its compact revision may be lower than this until the
    /// log has been replayed.
    pub(crate) floor: Revision,
}

/// A position in the event log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub(crate) revision: Revision,
    pub(crate) sub: u32,
}

/// Returns the records that every store contains.
pub(crate) fn marks(head: &Head) -> [Edit; 2] {
    [(MAGIC_KEY, Some(MAGIC)), (HEAD_KEY, Some(head.encode()))]
}

/// Validates the record stored at [`MAGIC_KEY`].
pub(crate) fn check_magic(record: &[u8]) -> Result<(), Fault> {
    match (record.split_last(), MAGIC.split_last()) {
        (found, known) if found == known => Ok(()),
        (Some((&found, name)), Some((&known, own))) if name == own => {
            Err(Fault::UnknownFormat { found, known })
        }
        _ => Err(Fault::ForeignData),
    }
}

/// Returns whether a stored key belongs to the newest version of a live key.
pub(crate) fn is_current(key: &[u8]) -> bool {
    key.first() == Some(&TAG_CURRENT)
}

/// Returns whether a stored key belongs to a superseded version.
pub(crate) fn is_history(key: &[u8]) -> bool {
    key.first() == Some(&TAG_HISTORY)
}

impl Head {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(45);
        out.put_u32(self.cluster_version.get());
        out.put_u8(u8::from(self.applied.is_some()));
        let applied = self.applied.unwrap_or_default();
        out.put_u64(applied.term.get());
        out.put_u64(applied.index.get());
        out.put_i64(self.revision.get());
        out.put_i64(self.compact_revision.get());
        out.put_u64(self.live_bytes);
        out.freeze()
    }

    pub(crate) fn decode(mut record: &[u8]) -> Result<Self, Fault> {
        const CORRUPT: Fault = Fault::Corrupt("head");
        let cluster_version = ClusterVersion::new(record.try_get_u32().map_err(|_| CORRUPT)?);
        cluster_version.check_data()?;
        if record.len() != 41 {
            return Err(CORRUPT);
        }
        let is_some = record.get_u8() == 1;
        let applied = LogId {
            term: Term::new(record.get_u64()),
            index: LogIndex::new(record.get_u64()),
        };
        Ok(Self {
            cluster_version,
            applied: is_some.then_some(applied),
            revision: Revision::new(record.get_i64()),
            compact_revision: Revision::new(record.get_i64()),
            live_bytes: record.get_u64(),
        })
    }
}

impl Cursor {
    pub(crate) fn encode(self) -> Bytes {
        let mut out = BytesMut::with_capacity(20);
        out.put_i64(self.floor.get());
        out.put_i64(self.next.revision.get());
        out.put_u32(self.next.sub);
        out.freeze()
    }

    pub(crate) fn decode(mut record: &[u8]) -> Result<Self, Fault> {
        if record.len() != 20 {
            return Err(Fault::Corrupt("cursor"));
        }
        let floor = Revision::new(record.get_i64());
        Ok(Self {
            next: Position {
                revision: Revision::new(record.get_i64()),
                sub: record.get_u32(),
            },
            floor,
        })
    }
}

pub(crate) fn is_lease(key: &[u8]) -> bool {
    key.first() == Some(&TAG_LEASE)
}

pub(crate) fn is_attachment(key: &[u8]) -> bool {
    key.first() == Some(&TAG_ATTACHMENT)
}

pub(crate) fn lease_key(id: LeaseId) -> Bytes {
    let mut out = BytesMut::with_capacity(9);
    out.put_u8(TAG_LEASE);
    out.put_i64(id.get());
    out.freeze()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaseRecord<'a> {
    pub(crate) ttl: i64,
    pub(crate) remaining: i64,
    /// The key that the lease is bound to, or empty if there isn't one. Deleting this key revokes
    /// the lease.
    pub(crate) key: &'a [u8],
    pub(crate) owner: &'a str,
    /// The client whose limit the lease counts against, or empty if the lease counts against its
    /// owner's limit.
    pub(crate) charged_to: &'a str,
    pub(crate) is_chosen: bool,
    /// The prefix of the lease's namespace, or empty if the lease may span namespaces.
    pub(crate) namespace: &'a [u8],
}

impl LeaseRecord<'_> {
    pub(crate) fn encode(self) -> Bytes {
        let fields = [self.key, self.charged_to.as_bytes(), self.namespace];
        let field_bytes: usize = fields.iter().map(|field| field.len()).sum();
        let mut out = BytesMut::with_capacity(23 + field_bytes + self.owner.len());
        out.put_i64(self.ttl);
        out.put_i64(self.remaining);
        out.put_u8(self.is_chosen.into());
        for field in fields {
            put_varint(&mut out, field.len() as u64);
            out.put_slice(field);
        }
        out.put_slice(self.owner.as_bytes());
        out.freeze()
    }
}

pub(crate) fn decode_lease<'a>(
    key: &[u8],
    record: &'a [u8],
) -> Result<(LeaseId, LeaseRecord<'a>), Fault> {
    const CORRUPT: Fault = Fault::Corrupt("lease");
    let (mut numbers, mut rest) = record
        .split_at_checked(17)
        .filter(|_| key.len() == 9)
        .ok_or(CORRUPT)?;
    let mut field = || {
        let length = usize::try_from(get_varint(&mut rest)?).map_err(|_| CORRUPT)?;
        rest.split_off(..length).ok_or(CORRUPT)
    };
    let text = |field| std::str::from_utf8(field).map_err(|_| CORRUPT);
    let own_key = field()?;
    let charged_to = text(field()?)?;
    let namespace = field()?;
    let ttl = numbers.get_i64();
    let remaining = numbers.get_i64();
    let is_chosen = numbers.get_u8() != 0;
    let record = LeaseRecord {
        ttl,
        remaining,
        key: own_key,
        owner: text(rest)?,
        charged_to,
        is_chosen,
        namespace,
    };
    Ok((LeaseId::new((&key[1..]).get_i64()), record))
}

pub(crate) fn attachment_key(id: LeaseId, key: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(9 + key.len());
    out.put_u8(TAG_ATTACHMENT);
    out.put_i64(id.get());
    out.put_slice(key);
    out.freeze()
}

/// Encodes an attachment record, which holds the size of the attached key and its value.
pub(crate) fn attachment_record(size: DataSize) -> Bytes {
    let mut out = BytesMut::new();
    if size.kib > 0 {
        put_varint(&mut out, size.kib.cast_unsigned());
    }
    out.freeze()
}

/// Returns the lease, a fresh copy of the attached key, and the combined size of that key and its
/// value.
pub(crate) fn decode_attachment(
    key: &[u8],
    mut record: &[u8],
) -> Result<(LeaseId, Bytes, DataSize), Fault> {
    let (head, key) = key
        .split_at_checked(9)
        .ok_or(Fault::Corrupt("attachment"))?;
    let kib = if record.is_empty() {
        0
    } else {
        get_varint(&mut record)?.cast_signed()
    };
    Ok((
        LeaseId::new((&head[1..]).get_i64()),
        Bytes::copy_from_slice(key),
        DataSize { keys: 1, kib },
    ))
}

pub(crate) fn is_metadata(key: &[u8]) -> bool {
    key.first() == Some(&TAG_METADATA)
}

pub(crate) fn metadata_key(name: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(1 + name.len());
    out.put_u8(TAG_METADATA);
    out.put_slice(name);
    out.freeze()
}

/// Returns a fresh copy of the metadata entry's name.
pub(crate) fn decode_metadata_key(key: &[u8]) -> Result<Bytes, Fault> {
    key.get(1..)
        .map(Bytes::copy_from_slice)
        .ok_or(Fault::Corrupt("metadata record"))
}

pub(crate) fn is_quota_account(key: &[u8]) -> bool {
    key.first() == Some(&TAG_QUOTA_ACCOUNT)
}

pub(crate) fn quota_account_key(name: &[u8]) -> Bytes {
    [&[TAG_QUOTA_ACCOUNT], name].concat().into()
}

/// Returns a fresh copy of the namespace's name.
pub(crate) fn decode_quota_account_key(key: &[u8]) -> Result<Bytes, Fault> {
    key.get(1..)
        .map(Bytes::copy_from_slice)
        .ok_or(Fault::Corrupt("quota account"))
}

pub(crate) fn is_key_count(key: &[u8]) -> bool {
    key.first() == Some(&TAG_KEY_COUNT)
}

pub(crate) fn key_count_key(start: &[u8]) -> Bytes {
    [&[TAG_KEY_COUNT], start].concat().into()
}

/// Returns a fresh copy of the block's first key.
pub(crate) fn decode_key_count_key(key: &[u8]) -> Result<Bytes, Fault> {
    key.get(1..)
        .map(Bytes::copy_from_slice)
        .ok_or(Fault::Corrupt("key count"))
}

pub(crate) fn current_key(key: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(1 + key.len());
    out.put_u8(TAG_CURRENT);
    out.put_slice(key);
    out.freeze()
}

/// Extracts the user key from `stored`, which must be the stored key for a newest version.
pub(crate) fn key_of_current(mut stored: Bytes) -> Bytes {
    stored.advance(1);
    stored
}

/// Returns the bounds on stored keys that cover the newest versions of the keys in `range`.
pub(crate) fn current_bounds(range: &KeyRange) -> (Bytes, Bound<Bytes>) {
    let end = match range {
        KeyRange::Single(key) => Bound::Included(current_key(key)),
        KeyRange::From(_) => Bound::Excluded(Bytes::from_static(&[TAG_CURRENT + 1])),
        KeyRange::Span { end, .. } => Bound::Excluded(current_key(end)),
    };
    (current_key(range.start()), end)
}

/// Returns the bounds on stored keys that cover the superseded versions of the keys in `range`.
pub(crate) fn history_bounds(range: &KeyRange) -> (Bytes, Bound<Bytes>) {
    let end = match range {
        KeyRange::Single(key) => Bound::Included(history_key(key, Revision::new(i64::MAX))),
        KeyRange::From(_) => Bound::Excluded(Bytes::from_static(&[TAG_HISTORY + 1])),
        KeyRange::Span { end, .. } => Bound::Excluded(history_prefix(end).freeze()),
    };
    (history_prefix(range.start()).freeze(), end)
}

/// Returns the history tag followed by the escaped key. This sorts before all the superseded
/// versions of `key`, and before those of any later key.
fn history_prefix(key: &[u8]) -> BytesMut {
    let mut out = BytesMut::with_capacity(key.len() + 11);
    out.put_u8(TAG_HISTORY);
    let mut rest = key;
    while let Some(zero) = rest.iter().position(|byte| *byte == 0) {
        out.put_slice(&rest[..=zero]);
        out.put_u8(0xff);
        rest = &rest[zero + 1..];
    }
    out.put_slice(rest);
    out
}

pub(crate) fn history_key(key: &[u8], successor: Revision) -> Bytes {
    let mut out = history_prefix(key);
    out.put_slice(&ESCAPED_END);
    out.put_i64(successor.get());
    out.freeze()
}

/// If `stored` is an event's key, returns the event's revision. If it's a superseded version's key,
/// returns the successor revision. Returns `None` for any other stored key.
pub(crate) fn revision_of(stored: &Bytes) -> Result<Option<Revision>, Fault> {
    match stored.first() {
        Some(&TAG_HISTORY) => HistoryKey::decode(stored).map(|key| Some(key.successor)),
        Some(&TAG_LOG) => decode_log_key(stored).map(|position| Some(position.revision)),
        _ => Ok(None),
    }
}

/// The parsed key of a superseded version.
pub(crate) struct HistoryKey {
    /// The tag, the escaped key, and the terminator. All versions of a key have the same prefix.
    pub(crate) prefix: Bytes,
    /// The revision that superseded this version.
    pub(crate) successor: Revision,
}

impl HistoryKey {
    pub(crate) fn decode(stored: &Bytes) -> Result<Self, Fault> {
        let Some(at) = stored.len().checked_sub(8).filter(|at| *at >= 3) else {
            return Err(Fault::Corrupt("history key"));
        };
        Ok(Self {
            prefix: stored.slice(..at),
            successor: Revision::new((&stored[at..]).get_i64()),
        })
    }

    /// Returns the stored key for the version of this key that was superseded at revision
    /// `successor`.
    pub(crate) fn with_successor(&self, successor: Revision) -> Bytes {
        let mut out = BytesMut::with_capacity(self.prefix.len() + 8);
        out.put_slice(&self.prefix);
        out.put_i64(successor.get());
        out.freeze()
    }

    /// Returns the user key.
    pub(crate) fn key(&self) -> Bytes {
        let escaped = &self.prefix[1..self.prefix.len() - ESCAPED_END.len()];
        if !escaped.contains(&0) {
            return self.prefix.slice(1..self.prefix.len() - ESCAPED_END.len());
        }
        let mut out = BytesMut::with_capacity(escaped.len());
        let mut is_mark = false;
        for byte in escaped {
            if !is_mark {
                out.put_u8(*byte);
            }
            is_mark = !is_mark && *byte == 0;
        }
        out.freeze()
    }
}

/// The first key of the event log.
pub(crate) const LOG_START: &[u8] = &[TAG_LOG];

pub(crate) fn log_key(position: Position) -> Bytes {
    let mut out = BytesMut::with_capacity(13);
    out.put_u8(TAG_LOG);
    out.put_i64(position.revision.get());
    out.put_u32(position.sub);
    out.freeze()
}

pub(crate) fn decode_log_key(stored: &[u8]) -> Result<Position, Fault> {
    if stored.len() != 13 {
        return Err(Fault::Corrupt("event key"));
    }
    let mut position = &stored[1..];
    Ok(Position {
        revision: Revision::new(position.get_i64()),
        sub: position.get_u32(),
    })
}

pub(crate) fn version_record(kv: &KeyValue) -> Bytes {
    let mut out = BytesMut::with_capacity(version_bytes_max(kv));
    put_version(&mut out, kv);
    out.freeze()
}

const fn version_bytes_max(kv: &KeyValue) -> usize {
    40 + kv.value.len()
}

fn put_version(out: &mut BytesMut, kv: &KeyValue) {
    let modified = kv.mod_revision.get();
    let created = kv.create_revision.get();
    put_varint(out, modified.cast_unsigned());
    put_varint(out, modified.wrapping_sub(created).cast_unsigned());
    put_varint(out, kv.version.cast_unsigned());
    put_varint(out, kv.lease.get().cast_unsigned());
    out.put_slice(&kv.value);
}

/// Reads a version's mod revision without decoding the rest of the record.
pub(crate) fn mod_revision_of(mut record: &[u8]) -> Result<Revision, Fault> {
    get_varint(&mut record).map(|raw| Revision::new(raw.cast_signed()))
}

/// Decodes a version. Its value shares `record`'s buffer.
pub(crate) fn decode_version(key: Bytes, mut record: Bytes) -> Result<KeyValue, Fault> {
    let rest = &mut &record[..];
    let modified = get_varint(rest)?.cast_signed();
    let created = modified.wrapping_sub(get_varint(rest)?.cast_signed());
    let version = get_varint(rest)?.cast_signed();
    let lease = LeaseId::new(get_varint(rest)?.cast_signed());
    let head = record.len() - rest.len();
    record.advance(head);
    let create_revision = Revision::new(created);
    let mod_revision = Revision::new(modified);
    Ok(KeyValue {
        key,
        value: record,
        create_revision,
        mod_revision,
        version,
        lease,
    })
}

pub(crate) fn event_record(event: &Event) -> Bytes {
    let kv = &event.kv;
    match event.kind {
        EventKind::Delete => {
            let mut out = BytesMut::with_capacity(1 + kv.key.len());
            out.put_u8(0);
            out.put_slice(&kv.key);
            out.freeze()
        }
        EventKind::Put => {
            let mut out = BytesMut::with_capacity(4 + kv.key.len() + version_bytes_max(kv));
            out.put_u8(1);
            put_varint(&mut out, kv.key.len() as u64);
            out.put_slice(&kv.key);
            put_version(&mut out, kv);
            out.freeze()
        }
    }
}

/// Decodes an event that happened at `revision`. The result shares `record`'s buffer.
pub(crate) fn decode_event(revision: Revision, mut record: Bytes) -> Result<Event, Fault> {
    const CORRUPT: Fault = Fault::Corrupt("event");
    match record.try_get_u8().map_err(|_| CORRUPT)? {
        0 => {
            let kv = KeyValue {
                key: record,
                mod_revision: revision,
                ..KeyValue::default()
            };
            Ok(Event {
                kind: EventKind::Delete,
                kv,
                previous: None,
            })
        }
        1 => {
            let rest = &mut &record[..];
            let length = usize::try_from(get_varint(rest)?)
                .ok()
                .filter(|length| *length <= rest.len())
                .ok_or(CORRUPT)?;
            record.advance(record.len() - rest.len());
            let key = record.split_to(length);
            Ok(Event {
                kind: EventKind::Put,
                kv: decode_version(key, record)?,
                previous: None,
            })
        }
        _ => Err(CORRUPT),
    }
}

fn put_varint(out: &mut BytesMut, mut number: u64) {
    while number >= 0x80 {
        out.put_u8((number & 0x7f) as u8 | 0x80);
        number >>= 7;
    }
    out.put_u8((number & 0x7f) as u8);
}

fn get_varint(from: &mut &[u8]) -> Result<u64, Fault> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let Some((byte, rest)) = from.split_first() else {
            break;
        };
        *from = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(number);
        }
    }
    Err(Fault::Corrupt("number"))
}

#[cfg(test)]
mod tests;
