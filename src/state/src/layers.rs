//! Holds the state that readers share with the single writer: a few atomics, and the memtables
//! layered over the store.
//!
//! # Why reads are lock-free
//!
//! A reader loads the following, in this order:
//!
//! 1. The published revision, W.
//! 2. The layers.
//! 3. A view of the store.
//! 4. The compact revision, C, and the store's ceiling.
//!
//! It then reads at a revision R, where `C <= R <= W`, and ignores any versions newer than R. This
//! is correct for four reasons.
//!
//! **Everything up to W is present.** The writer publishes W only after adding all the versions up
//! to W. Versions leave a memtable only through an ingestion, which finishes before we remove that
//! memtable from the published layers. Since the layers are loaded after W and the view is opened
//! after the layers, every version up to W is in the active memtable, the frozen memtable, or the
//! store. If we loaded the layers before W, we could miss a newer memtable. If we opened the view
//! before loading the layers, we could miss a flush that the layers rely on.
//!
//! **Extra versions are harmless.** The view may contain a flush that the layers still list as
//! frozen, or an even later one. The reader may then find a version twice, in which case the upper
//! layer wins. Or the store's newest version may be newer than R, in which case the version that
//! was live at R is in the store's history. That's because every ingestion up to the ceiling moves
//! the versions it supersedes to the history. An ingestion only leaves a version out if its
//! successor is at or below the compact revision as of that ingestion.
//!
//! **Nothing that was live at R has been dropped.** An ingestion only drops versions that are
//! invisible to reads at or above C', the compact revision that was published before the ingestion
//! began. C is loaded after the view is opened, so `C >= C'`, and we already know that `R >= C`.
//!
//! **The ceiling tells us when we can skip the history.** The ceiling is raised to a flush's last
//! revision before its ingestion starts. If R is at or above the ceiling that was loaded after
//! opening the view, none of the store's newest versions are newer than R, so there's no need to
//! read the history.
//!
//! If a compaction is published between the loads, the reader may find that `W < C`, in which case
//! it starts over. The next W it loads will be at least as high as that C, because the writer
//! publishes W first.
//!
//! Each store has its own [`Shared`], and all of this applies within one of them. Installing a
//! snapshot swaps in a new one, but readers and jobs keep the one that they started with. The new W
//! is at least the old W, since more entries have been applied.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU32, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use bytes::Bytes;
use model::{ClusterVersion, KeyRange, KeyValue, LogId, Rejection, Revision};
use parking_lot::{Mutex, RwLock};

use crate::apply::wait_queue_summaries::WaitQueueSummaries;
use crate::flush_limits::FlushLimits;
use crate::format::{self, Cursor, HISTORY_PARTITION, Head, LIVE_PARTITION, LOG_PARTITION};
use crate::garbage::Garbage;
use crate::history_bytes::HistoryBytes;
use crate::memtable::{EventRef, Memtable};
use crate::metadata::Metadata;
use crate::metadata::auth::Auth;
use crate::metadata::lease::LeaseTable;
use crate::metadata::quota_accounts::QuotaAccounts;
use crate::read::key_counts::KeyCounts;
use crate::read::page_cache::PageCache;
use crate::storage::{Storage, View};
use crate::{Fault, Options, stored};

#[derive(Debug)]
pub(crate) struct Layers {
    pub(crate) active: Arc<Memtable>,
    /// The memtable that's being flushed or is waiting to be flushed.
    pub(crate) frozen: Option<Arc<Memtable>>,
}

impl Layers {
    /// Returns the memtables, newest first.
    pub(crate) fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        [Some(&self.active), self.frozen.as_ref()]
            .into_iter()
            .flatten()
    }

    pub(crate) fn find(&self, key: &[u8], at: Revision) -> Option<EventRef> {
        self.memtables().find_map(|memtable| memtable.find(key, at))
    }

    /// Returns the last revision that's entirely in the store.
    pub(crate) fn base(&self) -> Revision {
        self.frozen.as_ref().unwrap_or(&self.active).base()
    }
}

/// The state shared by the machine, its readers, and its jobs.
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
    /// A lock-free copy of the total in `history`, as of the latest visible group of entries.
    history_bytes: AtomicU64,
    applied: RwLock<Option<LogId>>,
    pub(crate) leases: RwLock<LeaseTable>,
    /// The metadata as of the latest visible group of entries, or possibly the group after it.
    pub(crate) metadata: ArcSwap<Metadata>,
    /// The users and roles decoded from the metadata.
    pub(crate) auth: ArcSwap<Auth>,
    pub(crate) quota_accounts: RwLock<QuotaAccounts>,
    pub(crate) key_counts: RwLock<KeyCounts>,
    pub(crate) page_cache: PageCache,
    /// The number of keys and events that lookups, scans, and counts have visited.
    pub(crate) keys_read: AtomicU64,
    pub(crate) garbage: RwLock<Garbage>,
    pub(crate) wait_queue_summaries: Arc<WaitQueueSummaries>,
    /// How far cleanup has progressed. Jobs hold this lock while they write to the store, which
    /// makes flushes and cleanups mutually exclusive.
    pub(crate) cursor: Mutex<Cursor>,
    /// A lock-free copy of the cursor's revision.
    cleaned: AtomicI64,
    /// The number of superseded versions that cleanups have removed.
    reclaimed: AtomicU64,
    /// The history below this revision was already gone when the store was opened. Readers never
    /// see a lower compact revision, although the machine's own compact revision may be lower until
    /// the log has been replayed.
    floor: Revision,
}

/// The tables that the machine loads from the store and shares with readers.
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
        // Cleanup only removes data that has already been flushed, so the head's revision is always
        // readable and the floor doesn't need to be any higher.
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
            page_cache: PageCache::new(options.page_cache_bytes_max),
            keys_read: AtomicU64::default(),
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

    /// Returns the total size of the superseded keys and values that haven't been compacted yet.
    pub(crate) fn history_bytes(&self) -> u64 {
        self.history_bytes.load(Ordering::Relaxed)
    }

    /// Returns the approximate weight of the [garbage](crate::garbage) in `range`, including range
    /// deletes that are still in the memtables.
    pub(crate) fn garbage_within(&self, range: &KeyRange) -> i64 {
        let in_memory: i64 = self
            .layers
            .load()
            .memtables()
            .map(|memtable| memtable.garbage_within(range))
            .sum();
        in_memory + self.garbage.read().within(range)
    }

    /// Runs a merge that removes the garbage left by all earlier flushes.
    ///
    /// We clear that garbage from the tally even if the disk is too full to merge. Otherwise,
    /// deletes that could free up space would be stuck waiting for the merge.
    pub(crate) fn merge(
        &self,
        merge: impl FnOnce(&dyn Storage) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let removed = self.garbage.read().clone();
        let merged = merge(&*self.storage);
        self.garbage.write().subtract(&removed);
        merged
    }

    /// Reclaims the disk space used by deleted keys and cleaned-up history. If there isn't enough
    /// space to merge one partition, the others are still processed.
    pub(crate) fn reclaim_space(&self) -> Result<(), Fault> {
        // Cleaned-up events are dropped a whole table at a time, so this partition never needs to
        // be rewritten.
        let events = self.storage.shrink(LOG_PARTITION, u64::MAX);
        let history = self.storage.shrink(HISTORY_PARTITION, self.history_bytes());
        let removed = self.garbage.read().clone();
        if self.storage.shrink(LIVE_PARTITION, self.live_bytes())? {
            self.garbage.write().subtract(&removed);
        }
        events.and(history).map(drop)
    }

    /// Makes a group of entries visible to readers. The revision must be published before the
    /// compact revision (see the module docs).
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

    /// Returns the newest revision that the store may contain.
    pub(crate) fn ceiling(&self) -> Revision {
        Revision::new(self.ceiling.load(Ordering::Acquire))
    }

    /// Tells readers that the store will soon contain revisions up to `revision`.
    pub(crate) fn raise_ceiling(&self, revision: Revision) {
        assert!(
            revision >= self.ceiling(),
            "flushes reach the store in order"
        );
        self.ceiling.store(revision.get(), Ordering::Release);
    }

    /// Returns the last revision of the most recently completed flush.
    pub(crate) fn flushed(&self) -> Revision {
        self.layers.load().base()
    }

    /// Records that cleanup has reached `cursor` after removing `removed` more versions.
    pub(crate) fn record_cleaned(&self, cursor: Cursor, removed: usize) {
        self.reclaimed.fetch_add(removed as u64, Ordering::Relaxed);
        self.cleaned
            .store(cursor.next.revision.get(), Ordering::Release);
    }

    /// Returns how many superseded versions cleanups have removed since the store was opened.
    pub(crate) fn reclaimed(&self) -> u64 {
        self.reclaimed.load(Ordering::Relaxed)
    }

    /// Returns how far cleanup may go for `compact_revision`. Cleanup has to stop at the last
    /// flushed revision, because a restart still needs that revision's events.
    pub(crate) fn cleanup_end(&self, compact_revision: Revision) -> Revision {
        compact_revision.min(self.flushed())
    }

    /// Returns whether the store still contains compacted data.
    pub(crate) fn is_cleanup_due(&self) -> bool {
        self.cleaned.load(Ordering::Acquire) < self.cleanup_end(self.compact_revision()).get()
    }

    /// Returns the revision up to which compacted data has been physically removed. The events of
    /// that revision itself are an exception.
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

/// A consistent, immutable view for a single read. Drop it promptly, since it pins old tables on
/// disk.
pub(crate) struct ReadView {
    /// The state on which the view was opened.
    pub(crate) shared: Arc<Shared>,
    /// The published revision, or the machine's own revision if the machine is using the view.
    pub(crate) revision: Revision,
    pub(crate) compact_revision: Revision,
    pub(crate) layers: Arc<Layers>,
    pub(crate) store: Arc<dyn View>,
    ceiling: Revision,
}

impl ReadView {
    /// Opens a view of the published state.
    pub(crate) fn open(shared: &Arc<Shared>) -> Self {
        loop {
            let view = Self::at(shared, shared.revision());
            if view.revision >= view.compact_revision {
                return view;
            }
        }
    }

    /// Opens a view at `revision`. The caller must know that this revision is complete.
    pub(crate) fn at(shared: &Arc<Shared>, revision: Revision) -> Self {
        // The order of these four loads matters. See the module docs.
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

    /// Works out which revision to read at for a request, or returns an error if that revision
    /// isn't readable.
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

    /// Returns whether the store's history might hold versions that were live at `at`.
    pub(crate) fn needs_history(&self, at: Revision) -> bool {
        at < self.ceiling
    }

    pub(crate) fn get(&self, key: &Bytes, at: Revision) -> Result<Option<KeyValue>, Fault> {
        self.shared.keys_read.fetch_add(1, Ordering::Relaxed);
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

    /// Returns a key's newest version. The result doesn't pin the store's buffers, so it's safe to
    /// keep.
    ///
    /// Only the machine may call this, since the machine's revision is never below the ceiling.
    pub(crate) fn newest_to_keep(&self, key: &[u8]) -> Result<Option<KeyValue>, Fault> {
        if let Some(event) = self.layers.find(key, self.revision) {
            return Ok(event.live().cloned());
        }
        let Some(record) = self.store.get(&format::current_key(key))? else {
            return Ok(None);
        };
        format::decode_version(Bytes::copy_from_slice(key), Bytes::copy_from_slice(&record))
            .map(Some)
    }
}
