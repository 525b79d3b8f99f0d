//! Metrics of the member: its store, leases, watchers and log.

use std::fmt;
use std::time::Duration;

use node::{Handle, Metrics};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use super::encode::{
    counter, counter_sample, family, gauge, gauge_sample, histogram, histogram_sample, labelled,
    read, signed,
};

/// etcd's number for a store without a quota.
const NO_QUOTA: i64 = -1;

/// Metrics of the member.
#[derive(Debug)]
pub(super) struct MemberCollector(pub(super) Handle);

impl Collector for MemberCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let status = self.0.status();
        let member = self.0.header().member_id;
        let counts = self.0.maintenance().table_counts();
        let usage = self.0.maintenance().store_usage();
        let gauges = [
            (
                "etcd_server_has_leader",
                "Whether a leader is known.",
                i64::from(status.leader.is_some()),
            ),
            (
                "etcd_server_is_leader",
                "Whether this member leads.",
                i64::from(status.leader == Some(member)),
            ),
            (
                "etcd_server_is_learner",
                "Whether this member is a learner.",
                i64::from(self.0.cluster().is_learner()),
            ),
            (
                "etcd_server_quota_backend_bytes",
                "Quota of live data in bytes.",
                usage.live_limit.map_or(NO_QUOTA, signed),
            ),
            (
                "quorate_store_history_bytes",
                "Bytes of overwritten and deleted keys and values that are not compacted.",
                signed(usage.history_bytes),
            ),
            (
                "quorate_store_history_limit_bytes",
                "Limit of the history in bytes.",
                usage.history_limit.map_or(NO_QUOTA, signed),
            ),
            (
                "quorate_store_tables",
                "Table files of the store.",
                signed(counts.tables as u64),
            ),
            (
                "quorate_store_runs",
                "Sorted runs of tables in the store.",
                signed(counts.runs as u64),
            ),
            (
                "etcd_mvcc_db_total_size_in_bytes",
                "Size of the store in bytes.",
                signed(status.size),
            ),
            (
                "etcd_mvcc_db_total_size_in_use_in_bytes",
                "Bytes of live keys and values.",
                signed(status.size_in_use),
            ),
            (
                "etcd_debugging_mvcc_keys_total",
                "Number of keys, without deleted ones.",
                self.0.maintenance().key_count(),
            ),
            (
                "etcd_debugging_mvcc_current_revision",
                "Revision of the store.",
                self.0.revision().get(),
            ),
            (
                "etcd_debugging_mvcc_compact_revision",
                "Revision of the last compaction.",
                self.0.compact_revision().get(),
            ),
        ];
        for (name, help, value) in gauges {
            gauge(&mut encoder, name, help, value)?;
        }
        gauge(
            &mut encoder,
            "quorate_clock_offset_seconds",
            "Distance between this member's clock and the median clock of the voters.",
            Duration::from_millis(self.0.cluster().clock_offset_ms().unsigned_abs()).as_secs_f64(),
        )?;
        self.encode_alarms(&mut encoder)?;
        self.encode_recovery(&mut encoder)?;
        encode_backups(&mut encoder, &self.0)?;
        encode_issuers(&mut encoder, &self.0)?;
        self.encode_features(&mut encoder)?;
        encode_counters(&mut encoder, &self.0)?;
        encode_gauges(&mut encoder, &self.0)?;
        encode_certificates(&mut encoder, self.0.metrics())?;
        encode_durations(&mut encoder, self.0.metrics())?;
        let help = "Index of the last committed log entry.";
        counter(
            &mut encoder,
            "etcd_server_proposals_committed",
            help,
            status.committed.get(),
        )?;
        let help = "Index of the last log entry that this member has applied.";
        counter(
            &mut encoder,
            "etcd_server_proposals_applied",
            help,
            status.applied.get(),
        )?;
        let id = format!("{:x}", member.get());
        labelled(
            &mut encoder,
            "etcd_server_id",
            "The member's id.",
            ("server_id", &id),
        )
    }
}

impl MemberCollector {
    /// Encodes the alarms. If they cannot be read the member is about to stop, but the other
    /// metrics are still useful.
    fn encode_alarms(&self, encoder: &mut DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let alarms = self
            .0
            .maintenance()
            .alarms()
            .unwrap_or_default()
            .into_iter();
        let rows = alarms.map(|alarm| {
            let member = format!("{:x}", alarm.member.get());
            (
                [
                    ("server_id", member),
                    ("alarm_type", alarm.kind.to_string()),
                ],
                1,
            )
        });
        family(
            encoder,
            (
                "etcd_debugging_server_alarms",
                "Active alarms.",
                MetricType::Gauge,
            ),
            rows,
            gauge_sample,
        )
    }

    /// Encodes whether the cluster would yield to its former one.
    fn encode_recovery(&self, encoder: &mut DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let recovery = self.0.cluster().recovery().unwrap_or_default();
        gauge(
            encoder,
            "quorate_recovery_unconfirmed",
            "Whether the cluster began with a recovery or restore that is not confirmed.",
            i64::from(recovery.is_some_and(|recovery| recovery.needs_confirmation())),
        )
    }

    /// Encodes those features of etcd that can be switched here.
    fn encode_features(&self, encoder: &mut DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let maintenance = self.0.config().maintenance;
        let features = [
            (
                "CompactHashCheck",
                maintenance.corrupt_check_interval.is_some(),
            ),
            ("InitialCorruptCheck", maintenance.checks_at_start),
        ];
        let rows = features.map(|(name, is_enabled)| {
            (
                [("name", name.to_owned()), ("stage", "ALPHA".to_owned())],
                u64::from(is_enabled),
            )
        });
        family(
            encoder,
            (
                "etcd_server_feature_enabled",
                "Whether a feature is enabled.",
                MetricType::Gauge,
            ),
            rows,
            gauge_sample,
        )
    }
}

fn encode_certificates(
    encoder: &mut DescriptorEncoder<'_>,
    metrics: &Metrics,
) -> Result<(), fmt::Error> {
    let rows = metrics.certificates().into_iter().map(|expiry| {
        // The encoder does not escape label values.
        let file = expiry
            .file
            .to_string_lossy()
            .replace(['"', '\\', '\n'], "_");
        ([("file", file)], expiry.not_after_ms / 1000)
    });
    family(
        encoder,
        (
            "quorate_certificate_expiry_timestamp_seconds",
            "Expiry of a certificate in use, in seconds since 1970.",
            MetricType::Gauge,
        ),
        rows,
        gauge_sample,
    )
}

/// All are zero on a member without a target.
fn encode_backups(encoder: &mut DescriptorEncoder<'_>, handle: &Handle) -> Result<(), fmt::Error> {
    let backups = handle.metrics().backups();
    let gauges = [
        (
            "quorate_backup_failed",
            "Whether the last scheduled backup failed.",
            u64::from(backups.error.is_some()),
        ),
        (
            "quorate_backup_last_success_timestamp_seconds",
            "Time of the newest verified backup in seconds since 1970; 0 if none is known.",
            backups.newest_ms.unwrap_or(0) / 1000,
        ),
        (
            "quorate_backup_interval_seconds",
            "Time between two scheduled backups.",
            backups.interval.as_secs(),
        ),
    ];
    for (name, help, value) in gauges {
        gauge(encoder, name, help, signed(value))?;
    }
    Ok(())
}

/// The series name no issuer, because anyone may read them.
fn encode_issuers(encoder: &mut DescriptorEncoder<'_>, handle: &Handle) -> Result<(), fmt::Error> {
    let issuers = handle.metrics().issuers();
    gauge(
        encoder,
        "quorate_issuers_without_keys",
        "Issuers of access tokens for which this member has no keys.",
        signed(issuers.without_keys.len()),
    )?;
    gauge(
        encoder,
        "quorate_issuers_file_invalid",
        "Whether the file of issuers is invalid, so that an earlier content is in force.",
        i64::from(issuers.is_file_invalid),
    )
}

fn encode_counters(encoder: &mut DescriptorEncoder<'_>, handle: &Handle) -> Result<(), fmt::Error> {
    let measured = handle.metrics();
    for (name, help, value) in [
        (
            "etcd_server_leader_changes_seen",
            "Changes of the leader.",
            read(&measured.leader_changes),
        ),
        (
            "etcd_server_proposals_failed",
            "Proposals without a response.",
            read(&measured.proposals_failed),
        ),
        (
            "quorate_write_retries",
            "Writes that were proposed again with a larger work budget.",
            read(&measured.write_retries),
        ),
        (
            "etcd_server_read_indexes_failed",
            "Linearizable reads without a confirmation by the leader.",
            read(&measured.read_indexes_failed),
        ),
        (
            "etcd_server_slow_read_indexes",
            "Linearizable reads that ran out of time.",
            read(&measured.read_indexes_slow),
        ),
        ("etcd_mvcc_put", "Keys written.", read(&measured.puts)),
        ("etcd_mvcc_delete", "Keys deleted.", read(&measured.deletes)),
        ("etcd_mvcc_range", "Ranges read.", read(&measured.ranges)),
        ("etcd_mvcc_txn", "Transactions.", read(&measured.txns)),
        (
            "etcd_debugging_lease_granted",
            "Leases created.",
            read(&measured.leases_granted),
        ),
        (
            "etcd_debugging_lease_revoked",
            "Leases ended.",
            read(&measured.leases_revoked),
        ),
        (
            "etcd_debugging_lease_renewed",
            "Keepalives while this member led.",
            read(&measured.leases_renewed),
        ),
        (
            "etcd_debugging_server_lease_expired",
            "Expired leases.",
            read(&measured.leases_expired),
        ),
        (
            "etcd_debugging_mvcc_events",
            "Events sent to watchers.",
            handle.watch_counters().events.get(),
        ),
        (
            "etcd_debugging_mvcc_db_compaction_keys",
            "Old versions of keys removed.",
            handle.reclaimed_versions(),
        ),
    ] {
        counter(encoder, name, help, value)?;
    }
    let waits = handle.limiters().waits();
    family(
        encoder,
        (
            "quorate_limiter_waits",
            "Jobs that had to wait for the permits of a limiter.",
            MetricType::Counter,
        ),
        waits.map(|(name, waits)| ([("limiter", name)], waits)),
        counter_sample,
    )
}

/// Encodes gauges. Some are counters that etcd names without the suffix that the format requires.
fn encode_gauges(encoder: &mut DescriptorEncoder<'_>, handle: &Handle) -> Result<(), fmt::Error> {
    let measured = handle.metrics();
    for (name, help, value) in [
        (
            "etcd_server_proposals_pending",
            "Pending proposals.",
            read(&measured.proposals_pending),
        ),
        (
            "etcd_disk_wal_write_bytes_total",
            "Bytes written to the log.",
            read(&measured.log_bytes),
        ),
        (
            "etcd_disk_defrag_inflight",
            "Defragmentations in progress.",
            read(&measured.defragmentations_in_progress),
        ),
        (
            "etcd_debugging_mvcc_total_put_size_in_bytes",
            "Bytes of keys and values written.",
            read(&measured.put_bytes),
        ),
        (
            "etcd_debugging_mvcc_watch_stream_total",
            "Watch streams.",
            handle.watch_counters().streams.get(),
        ),
        (
            "etcd_debugging_mvcc_watcher_total",
            "Watchers.",
            handle.watch_counters().watchers.get(),
        ),
        (
            "etcd_debugging_mvcc_slow_watcher_total",
            "Watchers that are behind and read history.",
            handle.watch_counters().behind.get(),
        ),
        (
            "etcd_debugging_mvcc_db_compaction_last",
            "Time of the last compaction in seconds since 1970.",
            read(&measured.compacted_at_ms) / 1000,
        ),
        (
            "etcd_debugging_auth_revision",
            "Revision of users and roles.",
            handle.auth().current().revision(),
        ),
    ] {
        gauge(encoder, name, help, signed(value))?;
    }
    Ok(())
}

fn encode_durations(
    encoder: &mut DescriptorEncoder<'_>,
    measured: &Metrics,
) -> Result<(), fmt::Error> {
    for (name, help, durations) in [
        (
            "etcd_disk_wal_write_duration_seconds",
            "Duration of writes to the log.",
            measured.log_writes.counts(),
        ),
        (
            "etcd_disk_wal_fsync_duration_seconds",
            "Duration of fsyncs of the log.",
            measured.log_syncs.counts(),
        ),
        (
            "etcd_disk_backend_defrag_duration_seconds",
            "Duration of defragmentations.",
            measured.defragmentations.counts(),
        ),
        (
            "etcd_mvcc_hash_duration_seconds",
            "Duration of checksums of the state.",
            measured.whole_hashes.counts(),
        ),
        (
            "etcd_mvcc_hash_rev_duration_seconds",
            "Duration of checksums of the keys.",
            measured.hashes.counts(),
        ),
        (
            "etcd_debugging_lease_ttl_total",
            "TTL of granted leases in seconds.",
            measured.lease_ttls.counts(),
        ),
    ] {
        histogram(encoder, name, help, &durations)?;
    }
    let ranges = [
        ("true", measured.ranges_read.counts()),
        ("false", measured.ranges_refused.counts()),
    ];
    let rows = ranges.map(|(success, durations)| ([("success", success.to_owned())], durations));
    let described = (
        "etcd_server_range_duration_seconds",
        "Duration of range reads.",
        MetricType::Histogram,
    );
    family(encoder, described, rows, |durations, metric| {
        histogram_sample(&durations, metric)
    })
}
