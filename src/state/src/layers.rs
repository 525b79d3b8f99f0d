//! State shared by readers and the single writer: a few atomics, and the layers of memtables over
//! the store.
//!
//! # Why a reader needs no lock
//!
//! A reader takes, in this order, (1) the published revision W, (2) the layers, (3) a view of the
//! store, (4) the compact revision C and the store's ceiling, and then reads at some revision R
//! with C <= R <= W, ignoring every version newer than R.
//!
//! - *Nothing up to W is missing.* The writer publishes W after adding all versions up to it.
//!   Versions leave a memtable only through an ingestion that is complete before layers without
//!   that memtable are published. So layers loaded after W, with a view opened after those layers,
//!   hold every version up to W: in the active memtable, the frozen one, or the store. Layers
//!   loaded before W could lack a memtable that was added since; a view opened before the layers
//!   could lack a flush that the layers rely on.
//! - *Surplus versions are harmless.* The view may hold a flush that the layers still list as
//!   frozen, or even a later one. Then a version is found twice, and the upper layer's is taken; or
//!   the newest version in the store is newer than R, and the one that lived at R is in the store's
//!   history, because every ingestion that supersedes a version up to the *ceiling* moves it there,
//!   unless its successor is at or below the compact revision of that moment.
//! - *No version that lives at R was dropped.* An ingestion drops only versions that no read at or
//!   above the compact revision C' published before it began can see. C is loaded after the view is
//!   opened, so C >= C', and R >= C.
//! - *The ceiling* is raised to the last revision of a flush before its ingestion begins. If R is
//!   at or above the ceiling loaded after the view was opened, then the store's newest versions are
//!   all at or below R and its history need not be read.
//!
//! If W < C, because a compaction was published in between, the reader starts again; the next W is
//! not below that C, since the writer publishes W first.
//!
//! All of this is one [`Shared`] over one store. An install replaces it. Readers and jobs keep the
//! one with which they began. The new W is not below the old one, because more entries are applied.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU32, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use bytes::Bytes;
use model::{ClusterVersion, KeyRange, KeyValue, LogId, Rejection, Revision};
use parking_lot::{Mutex, RwLock};

use crate::apply::wait_queue_summaries::WaitQueueSummaries;
use crate::flush_limits::FlushLimits;
use crate::format::{Cursor, HISTORY_PARTITION, Head, LIVE_PARTITION, LOG_PARTITION};
use crate::garbage::Garbage;
use crate::history_bytes::HistoryBytes;
use crate::memtable::{EventRef, Memtable};
use crate::metadata::Metadata;
use crate::metadata::auth::Auth;
use crate::metadata::lease::LeaseTable;
use crate::metadata::quota_accounts::QuotaAccounts;
use crate::read::key_counts::KeyCounts;
use crate::storage::{Storage, View};
use crate::{Fault, Options, stored};

/// The memtables, newest first.
#[derive(Debug)]
pub(crate) struct Layers {
    pub(crate) active: Arc<Memtable>,
    /// Memtable that is being flushed or waits for its flush.
    pub(crate) frozen: Option<Arc<Memtable>>,
}

impl Layers {
    /// The memtables from the newest to the oldest.
    pub(crate) fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        [Some(&self.active), self.frozen.as_ref()]
            .into_iter()
            .flatten()
    }

    pub(crate) fn find(&self, key: &Bytes, at: Revision) -> Option<EventRef> {
        self.memtables().find_map(|memtable| memtable.find(key, at))
    }

    /// The last revision that is completely in the store.
    pub(crate) fn base(&self) -> Revision {
        self.frozen.as_ref().unwrap_or(&self.active).base()
    }
}

/// State shared by the machine, its readers and its jobs.
pub(crate) struct Shared {
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) options: Options,
    pub(crate) flush_limits: FlushLimits,
    pub(crate) layers: ArcSwap<Layers>,
    cluster_version: AtomicU32,
    revision: AtomicI64,
    compact_revision: AtomicI64,
    ceiling: AtomicI64,
    live_bytes: AtomicU64,
    pub(crate) history: Mutex<HistoryBytes>,
    /// The total of `history` as of the visible group, readable without the lock.
    history_bytes: AtomicU64,
    applied: RwLock<Option<LogId>>,
    pub(crate) leases: RwLock<LeaseTable>,
    /// Metadata as of the visible group of entries, or the next one.
    pub(crate) metadata: ArcSwap<Metadata>,
    /// Users and roles, decoded from the metadata.
    pub(crate) auth: ArcSwap<Auth>,
    pub(crate) quota_accounts: RwLock<QuotaAccounts>,
    pub(crate) key_counts: RwLock<KeyCounts>,
    pub(crate) garbage: RwLock<Garbage>,
    pub(crate) wait_queue_summaries: Arc<WaitQueueSummaries>,
    /// Progress of the cleanup. Jobs hold the lock while they write to the store, so flushes and
    /// cleanups never overlap.
    pub(crate) cursor: Mutex<Cursor>,
    /// The cursor's revision, readable without the lock.
    cleaned: AtomicI64,
    /// Number of superseded versions that cleanups have removed.
    reclaimed: AtomicU64,
    /// History below this revision was missing when the store was opened. Readers see no lower
    /// compact revision, although the machine's own may be lower until the log has been replayed.
    floor: Revision,
}

/// The tables that a machine has loaded from its store, and shares with its readers.
pub(crate) struct Tables {
    pub(crate) history: HistoryBytes,
    pub(crate) leases: LeaseTable,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) auth: Arc<Auth>,
    pub(crate) quota_accounts: QuotaAccounts,
    pub(crate) key_counts: KeyCounts,
}

impl Shared {
    pub(crate) fn new(
        storage: Arc<dyn Storage>,
        head: &Head,
        cursor: Cursor,
        tables: Tables,
        options: Options,
    ) -> Self {
        let Tables {
            history,
            leases,
            metadata,
            auth,
            quota_accounts,
            key_counts,
        } = tables;
        // The cleanup removes only data that were flushed before, so the head's own revision is
        // always readable, and the floor need not be above it.
        let floor = cursor.floor.min(head.revision);
        let layers = Layers {
            active: Arc::new(Memtable::new(head.revision, options.run_events_min)),
            frozen: None,
        };
        let garbage = Garbage::anywhere(i64::try_from(storage.tombstones()).unwrap_or_default());
        Self {
            flush_limits: FlushLimits::new(&options, &*storage),
            storage,
            options,
            layers: ArcSwap::from_pointee(layers),
            cluster_version: AtomicU32::new(head.cluster_version.get()),
            revision: AtomicI64::new(head.revision.get()),
            compact_revision: AtomicI64::new(head.compact_revision.max(floor).get()),
            ceiling: AtomicI64::new(head.revision.get()),
            live_bytes: AtomicU64::new(head.live_bytes),
            history_bytes: AtomicU64::new(history.get()),
            history: Mutex::new(history),
            applied: RwLock::new(head.applied),
            leases: RwLock::new(leases),
            metadata: ArcSwap::new(metadata),
            auth: ArcSwap::new(auth),
            quota_accounts: RwLock::new(quota_accounts),
            key_counts: RwLock::new(key_counts.at(head.revision, &options)),
            garbage: RwLock::new(garbage),
            wait_queue_summaries: Arc::default(),
            cursor: Mutex::new(cursor),
            cleaned: AtomicI64::new(cursor.next.revision.get()),
            reclaimed: AtomicU64::default(),
            floor,
        }
    }

    pub(crate) fn cluster_version(&self) -> ClusterVersion {
        ClusterVersion::new(self.cluster_version.load(Ordering::Relaxed))
    }

    pub(crate) fn revision(&self) -> Revision {
        Revision::new(self.revision.load(Ordering::Acquire))
    }

    pub(crate) fn compact_revision(&self) -> Revision {
        Revision::new(self.compact_revision.load(Ordering::Acquire))
    }

    pub(crate) fn applied(&self) -> Option<LogId> {
        *self.applied.read()
    }

    pub(crate) fn live_bytes(&self) -> u64 {
        self.live_bytes.load(Ordering::Relaxed)
    }

    /// Bytes of superseded keys and values that no compaction has dropped.
    pub(crate) fn history_bytes(&self) -> u64 {
        self.history_bytes.load(Ordering::Relaxed)
    }

    /// Approximate weight of the [garbage](crate::garbage) in a range, with the wide deletes in
    /// memory.
    pub(crate) fn garbage_within(&self, range: &KeyRange) -> i64 {
        let in_memory: i64 = self
            .layers
            .load()
            .memtables()
            .map(|memtable| memtable.garbage_within(range))
            .sum();
        in_memory + self.garbage.read().within(range)
    }

    /// Runs a merge that removes the garbage of all earlier flushes.
    ///
    /// It clears their record even if the disk is too full for the merge. Otherwise the deletes that
    /// could free space would wait for that merge.
    pub(crate) fn merge(
        &self,
        merge: impl FnOnce(&dyn Storage) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let removed = self.garbage.read().clone();
        let merged = merge(&*self.storage);
        self.garbage.write().subtract(&removed);
        merged
    }

    /// Frees the disk space of deleted keys and of cleaned-up history. A partition without space
    /// for its merge does not stop the others.
    pub(crate) fn reclaim_space(&self) -> Result<(), Fault> {
        // Cleaned-up events vanish as whole tables, so their partition never needs a rewrite.
        let events = self.storage.shrink(LOG_PARTITION, u64::MAX);
        let history = self.storage.shrink(HISTORY_PARTITION, self.history_bytes());
        let removed = self.garbage.read().clone();
        if self.storage.shrink(LIVE_PARTITION, self.live_bytes())? {
            self.garbage.write().subtract(&removed);
        }
        events.and(history).map(drop)
    }

    /// Makes a group visible, its revision first: see the header of this file.
    pub(crate) fn publish(&self, head: &Head) {
        assert!(head.revision >= self.revision(), "the revision never falls");
        let compact_revision = head.compact_revision.max(self.floor);
        assert!(
            compact_revision >= self.compact_revision(),
            "compacted history never returns"
        );
        self.cluster_version
            .store(head.cluster_version.get(), Ordering::Relaxed);
        self.live_bytes.store(head.live_bytes, Ordering::Relaxed);
        self.history_bytes
            .store(self.history.lock().get(), Ordering::Relaxed);
        self.revision.store(head.revision.get(), Ordering::Release);
        self.compact_revision
            .store(compact_revision.get(), Ordering::Release);
        *self.applied.write() = head.applied;
    }

    /// The newest revision that the store can hold.
    pub(crate) fn ceiling(&self) -> Revision {
        Revision::new(self.ceiling.load(Ordering::Acquire))
    }

    /// Announces that the store will soon hold revisions up to this one.
    pub(crate) fn raise_ceiling(&self, revision: Revision) {
        assert!(
            revision >= self.ceiling(),
            "flushes reach the store in order"
        );
        self.ceiling.store(revision.get(), Ordering::Release);
    }

    /// Last revision of the newest completed flush.
    pub(crate) fn flushed(&self) -> Revision {
        self.layers.load().base()
    }

    /// Records the progress of the cleanup, and the number of versions that it removed.
    pub(crate) fn record_cleaned(&self, cursor: Cursor, removed: usize) {
        self.reclaimed.fetch_add(removed as u64, Ordering::Relaxed);
        self.cleaned
            .store(cursor.next.revision.get(), Ordering::Release);
    }

    /// Number of superseded versions that cleanups have removed since the store was opened.
    pub(crate) fn reclaimed(&self) -> u64 {
        self.reclaimed.load(Ordering::Relaxed)
    }

    /// The revision up to which a cleanup for `compact_revision` may proceed: not beyond the last
    /// flush, whose own events a restart still needs.
    pub(crate) fn cleanup_end(&self, compact_revision: Revision) -> Revision {
        compact_revision.min(self.flushed())
    }

    /// Whether the store holds data that a compaction has dropped.
    pub(crate) fn is_cleanup_due(&self) -> bool {
        self.cleaned.load(Ordering::Acquire) < self.cleanup_end(self.compact_revision()).get()
    }

    /// The revision up to which compacted data is gone from the store, except the events of the
    /// last revision.
    pub(crate) fn cleaned_revision(&self) -> Revision {
        let compact_revision = self.compact_revision();
        if !self.is_cleanup_due() && self.layers.load().frozen.is_none() {
            return compact_revision;
        }
        Revision::new(self.cleaned.load(Ordering::Acquire))
            .previous()
            .min(compact_revision)
    }
}

/// A consistent and immutable view for one read. Drop it soon, because it keeps old tables on the
/// disk.
pub(crate) struct ReadView {
    /// The state on which it was opened.
    pub(crate) shared: Arc<Shared>,
    /// The published revision; for the machine, its own.
    pub(crate) revision: Revision,
    pub(crate) compact_revision: Revision,
    pub(crate) layers: Arc<Layers>,
    /// The view of the store.
    pub(crate) store: Arc<dyn View>,
    ceiling: Revision,
}

impl ReadView {
    /// The published state.
    pub(crate) fn open(shared: &Arc<Shared>) -> Self {
        loop {
            let view = Self::at(shared, shared.revision());
            if view.revision >= view.compact_revision {
                return view;
            }
        }
    }

    /// The state at a revision that the caller knows to be complete.
    pub(crate) fn at(shared: &Arc<Shared>, revision: Revision) -> Self {
        // The order of these four loads matters: see the header of this file.
        let layers = shared.layers.load_full();
        let store = shared.storage.view();
        let compact_revision = shared.compact_revision();
        let ceiling = shared.ceiling();
        Self {
            shared: Arc::clone(shared),
            revision,
            compact_revision,
            layers,
            store,
            ceiling,
        }
    }

    /// The revision that a request means, if it is readable.
    pub(crate) fn resolve(&self, requested: Revision) -> Result<Revision, Rejection> {
        if requested <= Revision::ZERO {
            Ok(self.revision)
        } else if requested > self.revision {
            Err(Rejection::FutureRevision)
        } else if requested < self.compact_revision {
            Err(Rejection::Compacted)
        } else {
            Ok(requested)
        }
    }

    /// Whether the store's history may have versions that lived at `at`.
    pub(crate) fn needs_history(&self, at: Revision) -> bool {
        at < self.ceiling
    }

    /// `key` as it was at `at`.
    pub(crate) fn get(&self, key: &Bytes, at: Revision) -> Result<Option<KeyValue>, Fault> {
        if let Some(event) = self.layers.find(key, at) {
            return Ok(event.live().cloned());
        }
        match stored::newest_of(&*self.store, key)? {
            Some(kv) if kv.mod_revision <= at => Ok(Some(kv)),
            Some(_) | None if self.needs_history(at) => {
                stored::superseded_of(&*self.store, key, at)
            }
            Some(_) | None => Ok(None),
        }
    }

    /// The newest version of `key`, in memory that may be kept. Only for the machine, whose
    /// revision is never below the ceiling.
    pub(crate) fn newest_to_keep(&self, key: &Bytes) -> Result<Option<KeyValue>, Fault> {
        if let Some(event) = self.layers.find(key, self.revision) {
            return Ok(event.live().cloned());
        }
        let stored = stored::newest_of(&*self.store, key)?;
        Ok(stored.map(|kv| KeyValue {
            value: Bytes::copy_from_slice(&kv.value),
            ..kv
        }))
    }
}
