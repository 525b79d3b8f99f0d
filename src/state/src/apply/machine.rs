//! Implements the deterministic state machine, which is a pure function of its state and the next
//! log entry.
//!
//! The machine owns the write side of the state, including revisions, leases, queues, and
//! memtables. It doesn't use a clock, randomness, or threads, and relies on its owner to run the
//! jobs that it hands out. The same entries always produce the same responses and the same hash, no
//! matter when flushes happen.
//!
//! Entries are applied in groups, and each group becomes visible to readers atomically once it's
//! done. The commands themselves are executed in `commands.rs`.
//!
//! The owner is responsible for bounding memory use. After each group, it must start a flush if one
//! is due. If [`Machine::is_full`] returns `true` during a flush, the owner must wait for that
//! flush before applying more entries.

use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;
use model::{
    AppliedBatch, AuthChange, Change, ClaimChange, ClusterVersion, GrantCache, LeaseChange, LogId,
};

use crate::apply::long_work::LongWork;
use crate::apply::outcome::{Applied, Entry, Outcome, Payload, Reply};
use crate::apply::wait_queues::WaitQueues;
use crate::compaction::CleanupJob;
use crate::flush::FlushJob;
use crate::format::Head;
use crate::layers::{Layers, ReadView, Shared, Tables};
use crate::memtable::FlushMetadata;
use crate::metadata::alarm::Alarms;
use crate::metadata::auth::Auth;
use crate::metadata::{MetadataTable, superseded};
use crate::meter::Meter;
use crate::read::count;
use crate::snapshot::export::Export;
use crate::snapshot::import::Imported;
use crate::snapshot::resident::Resident;
use crate::storage::Storage;
use crate::storage::location::StoreLocation;
use crate::{Fault, Options, Reader};

/// The state machine that applies committed log entries.
pub struct Machine {
    pub(super) shared: Arc<Shared>,
    /// The state that readers see.
    published: Arc<ArcSwap<Shared>>,
    pub(super) head: Head,
    membership: Bytes,
    pub(super) wait_queues: WaitQueues,
    pub(super) metadata: MetadataTable,
    /// The alarms, decoded from the metadata.
    pub(super) alarms: Alarms,
    pub(super) auth: Arc<Auth>,
    pub(super) grants: GrantCache,
    pub(super) long_work: LongWork,
}

/// The changes made by the group of entries that's being applied.
pub(super) struct Group {
    pub(super) view: ReadView,
    /// When the current command was proposed, in Unix milliseconds.
    pub(super) now_ms: u64,
    /// The work done by the current command.
    pub(super) meter: Meter,
    /// The size of the current command's log entry.
    pub(super) entry_bytes: usize,
    pub(super) changes: Vec<Change>,
    pub(super) claims: Vec<ClaimChange>,
    pub(super) leases: Vec<LeaseChange>,
    pub(super) auth: Vec<AuthChange>,
}

impl Machine {
    /// Opens the current state at `location`, or starts with an empty state if there is none.
    ///
    /// The time this takes depends on the number of leases rather than the number of keys. Once the
    /// machine is open, apply the entries that follow [`Machine::applied`].
    ///
    /// # Errors
    ///
    /// Returns [`Fault::ForeignData`] if the data isn't Quorate's,
    /// [`Fault::UnsupportedClusterVersion`] if this build doesn't support its cluster version,
    /// [`Fault::Corrupt`] or [`Fault::CorruptFile`] if it's corrupt, and [`Fault::Storage`] if the
    /// storage fails.
    pub fn open(location: Arc<dyn StoreLocation>, options: Options) -> Result<Self, Fault> {
        let storage = location.open()?;
        let resident = Resident::open(&*storage).or_else(|fault| {
            // Prefer the error from the store's own check, because it names the corrupt file and
            // `fault` may not.
            storage.examine()?;
            Err(fault)
        })?;
        Self::from_parts(storage, resident, options)
    }

    /// Durably replaces the local state with another member's, and opens it. Use this when the
    /// local state can't be opened or is unusable.
    ///
    /// # Errors
    ///
    /// Returns [`Fault::Superseded`] if a later import has started, in which case nothing has
    /// changed. After any other error the process must exit, and the next start will find either
    /// the old state or the new one.
    pub fn open_imported(imported: Imported, options: Options) -> Result<Self, Fault> {
        let (storage, resident) = imported.publish()?;
        Self::from_parts(storage, resident, options)
    }

    fn from_parts(
        storage: Arc<dyn Storage>,
        resident: Resident,
        options: Options,
    ) -> Result<Self, Fault> {
        let Resident {
            head,
            membership,
            history,
            cursor,
            leases,
            metadata,
            quota_accounts,
            key_counts,
        } = resident;
        let alarms = Alarms::read(&metadata)?;
        let auth = Arc::new(Auth::load(&metadata)?);
        let metadata = MetadataTable::new(metadata);
        let tables = Tables {
            history,
            leases,
            metadata: Arc::clone(metadata.metadata()),
            auth: Arc::clone(&auth),
            quota_accounts,
            key_counts,
        };
        let shared = Arc::new(Shared::new(storage, &head, cursor, tables, options));
        let published = Arc::new(ArcSwap::new(Arc::clone(&shared)));
        let long_work: LongWork = |work| work();
        let wait_queues =
            WaitQueues::new(Arc::clone(&shared.wait_queue_summaries), long_work, options);
        Ok(Self {
            shared,
            published,
            head,
            membership,
            wait_queues,
            metadata,
            alarms,
            auth,
            grants: GrantCache::default(),
            long_work,
        })
    }

    /// Sets the hook for running commands that can take seconds.
    pub fn run_long_work_by(&mut self, long_work: LongWork) {
        (self.long_work, self.wait_queues.long_work) = (long_work, long_work);
    }

    /// Durably replaces the state with another member's, and publishes it to readers.
    ///
    /// Reads that are in flight finish on the old state. Outstanding jobs may still be run, but
    /// have no visible effect. Watchers and subscribers aren't notified of the differences between
    /// the two states, so they must reread their keys.
    ///
    /// # Errors
    ///
    /// Returns [`Fault::OutOfOrder`] if the import is older than the entries already applied, or
    /// [`Fault::Superseded`] if another import started after it. In both cases, nothing has
    /// changed.
    ///
    /// After any other error the process must exit, and the next start will find either the old
    /// state or the new one.
    pub fn install(&mut self, imported: Imported) -> Result<(), Fault> {
        if imported.applied().map(|id| id.index) < self.head.applied.map(|id| id.index) {
            let log_id = imported.applied().unwrap_or_default();
            return Err(Fault::OutOfOrder {
                log_id,
                applied: self.head.applied,
            });
        }
        let (
            storage,
            Resident {
                head,
                membership,
                history,
                cursor,
                leases,
                metadata,
                quota_accounts,
                key_counts,
            },
        ) = imported.publish()?;
        self.alarms = Alarms::read(&metadata)?;
        (self.auth, self.metadata) = (
            Arc::new(Auth::load(&metadata)?),
            MetadataTable::new(metadata),
        );
        let tables = Tables {
            history,
            leases,
            metadata: Arc::clone(self.metadata.metadata()),
            auth: Arc::clone(&self.auth),
            quota_accounts,
            key_counts,
        };
        let options = self.shared.options;
        self.shared = Arc::new(Shared::new(storage, &head, cursor, tables, options));
        (self.head, self.membership) = (head, membership);
        self.wait_queues = WaitQueues::new(
            Arc::clone(&self.shared.wait_queue_summaries),
            self.long_work,
            options,
        );
        self.published.store(Arc::clone(&self.shared));
        Ok(())
    }

    /// Marks every session that has a fencing token as [superseded](Reader::is_superseded). The
    /// marks are stored by the next flush.
    ///
    /// This changes the state outside the log, so it's only for a state that's about to start a new
    /// cluster.
    pub fn supersede_sessions(&mut self) {
        let mut leases = self.shared.leases.write();
        superseded::mark(&mut self.metadata, &mut leases, self.head.revision);
        let metadata = Arc::clone(self.metadata.metadata());
        self.shared.metadata.store(metadata);
    }

    /// Exports the state as of the last completed flush, for sending to another member. See
    /// [`Export`].
    ///
    /// # Errors
    ///
    /// Fails if the store is unreadable or corrupt, in which case the process must exit.
    pub fn export(&self) -> Result<Export, Fault> {
        Export::new(&*self.shared.storage)
    }

    /// Returns a reader for the machine's published state.
    #[must_use]
    pub fn reader(&self) -> Reader {
        Reader::new(Arc::clone(&self.published))
    }

    /// Lets tests change the metadata without a command.
    #[cfg(test)]
    pub(crate) fn metadata_mut(&mut self) -> &mut MetadataTable {
        &mut self.metadata
    }

    /// Returns the state that a reader would see right now.
    #[cfg(test)]
    pub(crate) fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.shared)
    }

    /// Returns the last applied entry and the most recently applied membership. The membership is
    /// empty if none has been applied.
    #[must_use]
    pub fn applied(&self) -> (Option<LogId>, Bytes) {
        (self.head.applied, self.membership.clone())
    }

    /// Returns the cluster version as of the last applied entry.
    #[must_use]
    pub const fn cluster_version(&self) -> ClusterVersion {
        self.head.cluster_version
    }

    /// Applies a group of entries and makes them visible to readers atomically.
    ///
    /// The entries must be contiguous and directly follow the last applied entry. The log starts at
    /// index 0. Each group has a fixed cost, so pass in all the entries that are ready.
    ///
    /// Even a small entry can delete a lot of data, which stays in memory until it's flushed. The
    /// group is therefore cut short as soon as an entry brings its total work up to
    /// [`Options::group_work_max`]. When that happens, flush as you would after any group, and then
    /// continue with [`Applied::remaining`].
    ///
    /// # Errors
    ///
    /// Returns a [`Fault`] if the group was only partly applied, which leaves the machine unusable.
    /// An empty group fails with [`Fault::OutOfOrder`] if no entry has been applied yet.
    pub fn apply(&mut self, entries: Vec<Entry>) -> Result<Applied, Fault> {
        // The compact revision that readers see may be ahead of the log (see `Shared::floor`), and
        // it varies between members. Commands have to be deterministic, so they use the machine's
        // own compact revision.
        let mut view = ReadView::at(&self.shared, self.head.revision);
        view.compact_revision = self.head.compact_revision;
        let changes = Vec::with_capacity(entries.len());
        let mut group = Group {
            view,
            now_ms: 0,
            meter: Meter::unlimited(),
            entry_bytes: 0,
            changes,
            claims: Vec::new(),
            leases: Vec::new(),
            auth: Vec::new(),
        };
        let mut replies = Vec::with_capacity(entries.len());
        let mut entries = entries.into_iter();
        let mut work_left = self.shared.options.group_work_max;
        for Entry { log_id, payload } in entries.by_ref() {
            self.check_order(log_id)?;
            let result = match payload {
                Payload::Blank => Ok(Outcome::Nothing),
                Payload::Membership(membership) => {
                    self.membership = membership;
                    Ok(Outcome::Nothing)
                }
                Payload::Command(encoded) => {
                    let result = self.execute(&mut group, log_id, encoded)?;
                    work_left = work_left.saturating_sub(group.meter.spent());
                    result
                }
            };
            self.head.applied = Some(log_id);
            replies.push(Reply {
                revision: self.head.revision,
                result,
            });
            if work_left == 0 {
                break;
            }
        }
        assert_eq!(
            (group.view.revision, group.view.compact_revision),
            (self.head.revision, self.head.compact_revision),
            "commands read the state at the head"
        );
        count::split(&self.shared.key_counts, &group.view, &group.changes)?;
        let applied = self.head.applied.ok_or(Fault::OutOfOrder {
            log_id: LogId::default(),
            applied: None,
        })?;
        self.publish();
        Ok(Applied {
            replies,
            batch: AppliedBatch {
                applied,
                revision: self.head.revision,
                compact_revision: self.head.compact_revision,
                changes: group.changes,
                claims: group.claims,
                leases: group.leases,
                auth: group.auth,
            },
            remaining: entries.collect(),
            #[cfg(test)]
            work: group.meter.spent(),
        })
    }

    /// Applies all the entries, running any flushes that come due between groups.
    ///
    /// This blocks on the disk and doesn't report any changes, so only use it on a machine that
    /// isn't serving clients.
    ///
    /// # Errors
    ///
    /// Returns a [`Fault`] if applying or flushing fails, which leaves the machine unusable.
    pub fn replay(&mut self, mut entries: Vec<Entry>) -> Result<(), Fault> {
        while !entries.is_empty() {
            entries = self.apply(entries)?.remaining;
            if let Some(flush) = self.take_flush() {
                flush.run()?;
            }
        }
        Ok(())
    }

    /// Makes the group that was just applied visible to readers.
    fn publish(&self) {
        // Publish the metadata before the revision, so that any reader who sees the group's
        // revision also sees its metadata.
        if !Arc::ptr_eq(&self.shared.metadata.load(), self.metadata.metadata()) {
            self.shared
                .metadata
                .store(Arc::clone(self.metadata.metadata()));
            self.shared.auth.store(Arc::clone(&self.auth));
        }
        self.shared.publish(&self.head);
    }

    /// Checks that `log_id` directly follows the last applied entry. Skipping or repeating an entry
    /// would make this member silently diverge from the others.
    fn check_order(&self, log_id: LogId) -> Result<(), Fault> {
        let follows = match self.head.applied {
            Some(applied) => {
                log_id.index.get() == applied.index.get() + 1 && log_id.term >= applied.term
            }
            None => log_id.index.get() == 0,
        };
        if follows {
            Ok(())
        } else {
            Err(Fault::OutOfOrder {
                log_id,
                applied: self.head.applied,
            })
        }
    }

    /// Returns whether the memtable has reached either of its limits (see `flush_limits.rs`).
    ///
    /// If this returns `true` during a flush, the caller must wait for that flush before applying
    /// more entries.
    #[must_use]
    pub fn is_full(&self) -> bool {
        let layers = self.shared.layers.load();
        let other_bytes =
            self.shared.leases.read().unflushed_bytes() + self.metadata.unflushed_bytes();
        self.shared
            .flush_limits
            .is_full(&layers.active, layers.frozen.as_deref(), other_bytes)
    }

    /// Starts a flush if the memtable is full and no other flush is outstanding.
    pub fn take_flush(&mut self) -> Option<FlushJob> {
        let is_due = self.is_full() && self.shared.layers.load().frozen.is_none();
        is_due.then(|| self.start_flush())
    }

    /// Starts a flush of everything that has been applied, regardless of the memtable's size.
    ///
    /// If an earlier flush hasn't finished, this returns that flush again, even though it covers
    /// fewer entries.
    pub fn start_flush(&mut self) -> FlushJob {
        let layers = self.shared.layers.load_full();
        if let Some(frozen) = &layers.frozen {
            return FlushJob::new(Arc::clone(&self.shared), Arc::clone(frozen));
        }
        let frozen = Arc::clone(&layers.active);
        frozen.freeze(FlushMetadata {
            head: self.head,
            membership: self.membership.clone(),
            history: self.shared.history.lock().encode(),
            leases: self.shared.leases.write().take_unflushed(),
            metadata: self.metadata.take_unflushed(),
            quota_accounts: self.shared.quota_accounts.write().take_unflushed(),
            key_counts: self.shared.key_counts.write().take_unflushed(),
        });
        let active = Arc::new(frozen.successor(self.head.revision));
        self.shared.layers.store(Arc::new(Layers {
            active,
            frozen: Some(Arc::clone(&frozen)),
        }));
        FlushJob::new(Arc::clone(&self.shared), frozen)
    }

    /// Returns a cleanup job if the store still contains compacted data.
    pub fn take_cleanup(&mut self) -> Option<CleanupJob> {
        self.shared
            .is_cleanup_due()
            .then(|| CleanupJob::new(&self.shared))
    }
}

impl std::fmt::Debug for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Machine")
            .field("head", &self.head)
            .finish_non_exhaustive()
    }
}
