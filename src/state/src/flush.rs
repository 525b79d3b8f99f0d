//! Flushes: a frozen memtable is written to the store in one ingestion, with newest versions,
//! superseded ones, events, leases, metadata, quotas, key counts and the head.
//!
//! Events carry the versions that they superseded, so a flush reads nothing. Data that a compaction
//! has dropped before the memtable was frozen is not written at all: a key that is rewritten
//! constantly costs one record and, at most, its readable history.

use std::sync::Arc;

use bytes::Bytes;
use model::{LogId, Revision};

use crate::Fault;
use crate::format::{self, Position};
use crate::garbage::{Garbage, weight_left_by};
use crate::layers::{Layers, Shared};
use crate::memtable::{EventRef, FlushMetadata, Memtable, VersionKey};
use crate::storage::Edit;

/// Maximum number of times that a flush writes a value: as the newest of its key, as history, and
/// with its event.
const COPIES: u64 = 3;

/// Maximum size of a record in bytes, without key and value.
const RECORD_BYTES: usize = 64;

/// Maximum size of all else that a flush or a cleanup writes.
pub(crate) const SPARE_BYTES: u64 = 16 << 20;

/// A flush, to be run on a blocking thread. A dropped one is not lost, because the machine hands it
/// out again.
pub struct FlushJob {
    shared: Arc<Shared>,
    memtable: Arc<Memtable>,
}

impl FlushJob {
    pub(crate) const fn new(shared: Arc<Shared>, memtable: Arc<Memtable>) -> Self {
        Self { shared, memtable }
    }

    /// Whether the disk has free space for it. Without free space it may fail; it can wait as long
    /// as the log has free space.
    #[must_use]
    pub fn has_capacity(&self) -> bool {
        let has_capacity = |bytes| self.shared.storage.has_capacity(bytes + SPARE_BYTES);
        has_capacity(COPIES * self.memtable.bytes() as u64) || has_capacity(self.size_bound())
    }

    /// Maximum size of its records in bytes. Deletes write a third of a put's bytes, and one
    /// command may delete any number of keys.
    fn size_bound(&self) -> u64 {
        let metadata = self.memtable.metadata();
        let length = |record: &Option<Bytes>| record.as_ref().map_or(0, Bytes::len);
        let beside = metadata
            .beside_keys()
            .map(|(key, record)| key.len() + length(record));
        let events = self
            .memtable
            .changes(Revision::ZERO)
            .flat_map(|(_, events)| events.iter());
        // The newest version, the event, and the previous version, which becomes history.
        let versions = events.map(|event| {
            let previous = event
                .previous
                .as_ref()
                .map_or(0, |previous| previous.value.len());
            3 * (event.kv.key.len() + RECORD_BYTES) + 2 * event.kv.value.len() + previous
        });
        beside.chain(versions).map(|bytes| bytes as u64).sum()
    }

    /// Writes, syncs, and frees the memory. Waits for a running cleanup. Returns the last entry
    /// whose effects are durable, so that the log up to it can be purged.
    ///
    /// # Errors
    ///
    /// [`Fault`]: the write may or may not have happened. End the process and start from the store.
    pub fn run(self) -> Result<Option<LogId>, Fault> {
        let writing = self.shared.cursor.lock();
        let metadata = self.memtable.metadata();
        let is_unfinished = {
            let layers = self.shared.layers.load();
            layers
                .frozen
                .as_ref()
                .is_some_and(|frozen| Arc::ptr_eq(frozen, &self.memtable))
        };
        if is_unfinished {
            // Raise the ceiling before the ingestion, so that a reader which sees the new records
            // also knows that it may need the history (`layers.rs`).
            self.shared.raise_ceiling(metadata.head.revision);
            let versions = self.memtable.sorted_versions(metadata.head.revision);
            #[cfg(not(feature = "seeded-bugs"))]
            let mut group = records(&self.memtable, &versions, metadata);
            #[cfg(feature = "seeded-bugs")]
            let mut group = records(&self.memtable, &versions, metadata).filter(|(key, _)| {
                *key != format::HEAD_KEY || !model::seeded_bug("applied index outside the group")
            });
            self.shared.storage.ingest(&mut group)?;
            self.shared.flush_limits.sample_space(&*self.shared.storage);
            let garbage = Garbage::new(
                by_key(&versions).filter_map(garbage),
                self.shared.options.garbage_sample_weight,
            );
            self.shared.garbage.write().add(garbage);
            // The layers cannot change meanwhile: the machine freezes no second memtable before
            // this one is flushed.
            let active = Arc::clone(&self.shared.layers.load().active);
            assert_eq!(
                active.base(),
                metadata.head.revision,
                "the memtable begins where the store ends"
            );
            self.shared.layers.store(Arc::new(Layers {
                active,
                frozen: None,
            }));
        }
        drop(writing);
        Ok(metadata.head.applied)
    }
}

impl std::fmt::Debug for FlushJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FlushJob")
            .field("bytes", &self.memtable.bytes())
            .finish_non_exhaustive()
    }
}

/// A version and its event.
type Version = (VersionKey, EventRef);

/// All records of a flush by ascending key, in the order of their tags.
fn records<'a>(
    memtable: &'a Memtable,
    versions: &'a [Version],
    metadata: &'a FlushMetadata,
) -> impl Iterator<Item = Edit> + 'a {
    let compact_revision = metadata.head.compact_revision;
    let membership = Some(&metadata.membership).filter(|membership| !membership.is_empty());
    format::marks(&metadata.head)
        .into_iter()
        .chain(membership.map(|membership| (format::MEMBERSHIP_KEY, Some(membership.clone()))))
        .chain([(format::HISTORY_BYTES_KEY, Some(metadata.history.clone()))])
        .chain(
            metadata
                .beside_keys()
                .map(|(key, record)| (key.clone(), record.clone())),
        )
        .chain(by_key(versions).filter_map(newest))
        .chain(by_key(versions).flat_map(move |versions| superseded(versions, compact_revision)))
        .chain(events(memtable, compact_revision))
}

/// The versions of each key, newest first, by ascending key.
fn by_key(versions: &[Version]) -> impl Iterator<Item = &[Version]> {
    versions.chunk_by(|(a, _), (b, _)| a.key == b.key)
}

/// The newest version of a key, or its deletion. A deletion is omitted if the store never had the
/// key.
fn newest(versions: &[Version]) -> Option<Edit> {
    let (_, newest) = versions.first()?;
    let (_, oldest) = versions.last()?;
    #[cfg(feature = "seeded-bugs")]
    if model::seeded_bug("lost tombstone") && newest.live().is_none() {
        return None;
    }
    match newest.live() {
        Some(kv) => Some((
            format::current_key(&kv.key),
            Some(format::version_record(kv)),
        )),
        None => oldest
            .previous
            .as_ref()
            .map(|_| (format::current_key(&newest.kv.key), None)),
    }
}

/// A key, and the weight that it has lost since the last flush, if it has lost any.
fn garbage(versions: &[Version]) -> Option<(&Bytes, i64)> {
    let (index, newest) = versions.first()?;
    let (_, oldest) = versions.last()?;
    Some((
        &index.key,
        weight_left_by(oldest.previous.as_ref()?, newest.live()),
    ))
    .filter(|(_, weight)| *weight > 0)
}

/// The versions of a key that were superseded after the last compaction, by ascending successor.
fn superseded(versions: &[Version], compact_revision: Revision) -> impl Iterator<Item = Edit> + '_ {
    versions.iter().rev().filter_map(move |(_, event)| {
        let successor = event.kv.mod_revision;
        let previous = event
            .previous
            .as_ref()
            .filter(|_| successor > compact_revision)?;
        Some((
            format::history_key(&event.kv.key, successor),
            Some(format::version_record(previous)),
        ))
    })
}

/// The events that can still be read. A watcher may start at the compact revision itself.
fn events(memtable: &Memtable, compact_revision: Revision) -> impl Iterator<Item = Edit> {
    memtable
        .changes(compact_revision)
        .flat_map(|(revision, events)| {
            (0..).take(events.len()).map(move |sub: u32| {
                let record: Bytes = format::event_record(&events[sub as usize]);
                (format::log_key(Position { revision, sub }), Some(record))
            })
        })
}
