//! A member's metrics, which are never used to make decisions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use consensus::LogObserver;
use model::{AppliedBatch, Durations, EventKind, LeaseChange};
use parking_lot::Mutex;
use recipes::config::RolloutState;
use tls::Expiry;

use crate::ids::wall_clock_ms;
use crate::traffic::Traffic;

/// The metrics that a member's tasks share. Only this crate updates them.
///
/// Each value is exact, but reading several doesn't give you an atomic snapshot. Duration buckets
/// match etcd's wherever it has them.
#[derive(Debug)]
pub struct Metrics {
    /// The number of leader changes this member has seen.
    pub leader_changes: AtomicU64,
    /// When this member last became the leader, in Unix milliseconds.
    pub(crate) leads_since_ms: AtomicU64,
    /// Client requests over time.
    pub(crate) traffic: Arc<Traffic>,
    /// The number of proposals in flight.
    pub proposals_pending: AtomicU64,
    /// The number of proposals that got no response from the state machine.
    pub proposals_failed: AtomicU64,
    /// The number of writes that were proposed again with a larger budget.
    pub write_retries: AtomicU64,
    /// The number of keys written.
    pub puts: AtomicU64,
    /// The number of keys deleted.
    pub deletes: AtomicU64,
    /// The number of leases granted.
    pub leases_granted: AtomicU64,
    /// The number of leases that were removed for any reason.
    pub leases_revoked: AtomicU64,
    /// The number of leases that expired while this member was the leader.
    pub leases_expired: AtomicU64,
    /// The number of bytes written to the log.
    pub log_bytes: AtomicU64,
    /// How long writes to the log took.
    pub log_writes: Durations<14>,
    /// How long syncing the log took.
    pub log_syncs: Durations<14>,
    /// The number of transactions, including read-only ones.
    pub txns: AtomicU64,
    /// The number of range requests.
    pub ranges: AtomicU64,
    /// The total size of the keys and values written, in bytes.
    pub put_bytes: AtomicU64,
    /// The number of lease keepalives granted while this member was the leader.
    pub leases_renewed: AtomicU64,
    /// The number of linearizable reads that a quorum didn't confirm, not counting timeouts.
    pub read_indexes_failed: AtomicU64,
    /// The number of linearizable reads that timed out before a quorum confirmed them.
    pub read_indexes_slow: AtomicU64,
    /// How long successful range reads took, not counting the wait for a quorum to confirm them.
    pub ranges_read: Durations<20>,
    /// How long failed range reads took.
    pub ranges_rejected: Durations<20>,
    /// The number of defragmentations currently running.
    pub defragmentations_in_progress: AtomicU64,
    /// How long defragmentations took.
    pub defragmentations: Durations<13>,
    /// How long it took to checksum the keys at a revision.
    pub hashes: Durations<15>,
    /// How long it took to checksum the entire state.
    pub whole_hashes: Durations<15>,
    /// The compact revision from the last batch. This is negative until the first batch arrives.
    compact_revision: AtomicI64,
    /// When the last compaction was applied, in Unix milliseconds, or zero if there hasn't been one
    /// since startup.
    pub compacted_at_ms: AtomicU64,
    /// How many times a rollout in the cluster has reached each state, in the order of
    /// [`RolloutState::ALL`].
    pub rollouts: [AtomicU64; RolloutState::ALL.len()],
    /// The TTLs of the leases granted.
    pub lease_ttls: Durations<24>,
    pub(crate) backups: Mutex<BackupHealth>,
    pub(crate) certificates: Mutex<Vec<Expiry>>,
    pub(crate) has_unusable_tls_files: AtomicBool,
    pub(crate) has_unreadable_secrets: AtomicBool,
    pub(crate) issuers: Mutex<IssuerHealth>,
}

/// The status of scheduled backups. The default value describes a member without a backup target.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupHealth {
    /// The time between backups.
    pub interval: Duration,
    /// The time of the cluster's newest backup in the target, in Unix milliseconds.
    pub newest_ms: Option<u64>,
    /// Why the last attempt failed, if it did.
    pub error: Option<String>,
    /// If this cluster started out empty, the directory in the backup target that an earlier
    /// cluster left behind.
    pub unrestored: Option<String>,
    /// A backup that has writes that this cluster has lost.
    pub with_lost_writes: Option<String>,
}

/// The status of external token issuers. The default value describes a member that doesn't have
/// any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IssuerHealth {
    /// The issuers for which this member has no keys, and whose tokens it therefore can't verify.
    pub without_keys: Vec<String>,
    /// Whether the issuers file is invalid, in which case its earlier contents are still in effect.
    pub is_file_invalid: bool,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            leader_changes: AtomicU64::default(),
            leads_since_ms: AtomicU64::default(),
            traffic: Arc::default(),
            proposals_pending: AtomicU64::default(),
            proposals_failed: AtomicU64::default(),
            write_retries: AtomicU64::default(),
            puts: AtomicU64::default(),
            deletes: AtomicU64::default(),
            leases_granted: AtomicU64::default(),
            leases_revoked: AtomicU64::default(),
            leases_expired: AtomicU64::default(),
            log_bytes: AtomicU64::default(),
            log_writes: Durations::doubling(Duration::from_millis(1)),
            log_syncs: Durations::doubling(Duration::from_millis(1)),
            txns: AtomicU64::default(),
            ranges: AtomicU64::default(),
            put_bytes: AtomicU64::default(),
            leases_renewed: AtomicU64::default(),
            read_indexes_failed: AtomicU64::default(),
            read_indexes_slow: AtomicU64::default(),
            ranges_read: Durations::doubling(Duration::from_micros(100)),
            ranges_rejected: Durations::doubling(Duration::from_micros(100)),
            defragmentations_in_progress: AtomicU64::default(),
            defragmentations: Durations::doubling(Duration::from_millis(100)),
            hashes: Durations::doubling(Duration::from_millis(10)),
            whole_hashes: Durations::doubling(Duration::from_millis(10)),
            compact_revision: AtomicI64::new(-1),
            compacted_at_ms: AtomicU64::default(),
            rollouts: Default::default(),
            backups: Mutex::default(),
            certificates: Mutex::default(),
            has_unusable_tls_files: AtomicBool::new(false),
            has_unreadable_secrets: AtomicBool::new(false),
            issuers: Mutex::default(),
            lease_ttls: Durations::doubling(Duration::from_secs(1)),
        }
    }
}

impl Metrics {
    /// Returns the status of scheduled backups.
    pub fn backups(&self) -> BackupHealth {
        self.backups.lock().clone()
    }

    /// Returns when the certificates in use expire, with one entry per file.
    pub fn certificates(&self) -> Vec<Expiry> {
        self.certificates.lock().clone()
    }

    /// Returns the status of the external token issuers.
    pub fn issuers(&self) -> IssuerHealth {
        self.issuers.lock().clone()
    }

    /// Counts the changes in an applied batch.
    pub(crate) fn applied(&self, batch: &AppliedBatch) {
        let count = |counter: &AtomicU64, things: usize| {
            counter.fetch_add(things as u64, Ordering::Relaxed)
        };
        let mut puts = 0;
        let mut put_bytes = 0;
        let mut deletes = 0;
        // One delete can have a million events, so we only make a single pass.
        for event in batch.changes.iter().flat_map(|change| change.events.iter()) {
            match event.kind {
                EventKind::Put => {
                    puts += 1;
                    put_bytes += event.kv.key.len() + event.kv.value.len();
                    if let Some(state) = RolloutState::reached_by(event) {
                        count(&self.rollouts[state as usize], 1);
                    }
                }
                EventKind::Delete => deletes += 1,
            }
        }
        count(&self.puts, puts);
        count(&self.put_bytes, put_bytes);
        count(&self.deletes, deletes);
        let compact_revision = batch.compact_revision.get();
        let before = self
            .compact_revision
            .swap(compact_revision, Ordering::Relaxed);
        if (0..compact_revision).contains(&before) {
            self.compacted_at_ms
                .store(wall_clock_ms(), Ordering::Relaxed);
        }
        for change in &batch.leases {
            match change {
                LeaseChange::Granted { ttl, .. } => {
                    self.lease_ttls
                        .observe(Duration::from_secs(ttl.unsigned_abs()));
                    count(&self.leases_granted, 1)
                }
                LeaseChange::Revoked { .. } => count(&self.leases_revoked, 1),
                LeaseChange::TtlChanged { .. } | LeaseChange::Checkpointed { .. } => 0,
            };
        }
    }
}

impl LogObserver for Metrics {
    fn written(&self, bytes: usize, took: Duration) {
        self.log_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.log_writes.observe(took);
    }

    fn synced(&self, took: Duration) {
        self.log_syncs.observe(took);
    }
}
