//! Flags of the store's quota, and of the comparison of data between members.

use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use model::go_duration;
use node::{HASH_CHECK_INTERVAL, MaintenanceConfig, QUOTA_BYTES};

use crate::config::go_flags;

/// Flags of the store's quota, and of the comparison of data between members.
#[derive(Clone, Debug, Args)]
pub(super) struct MaintenanceFlags {
    /// Maximum size of live keys and values, such as 8GiB; their old versions may take twice that.
    /// 0: 2GiB, negative: unlimited
    #[arg(
        long,
        env = "ETCD_QUOTA_BACKEND_BYTES",
        value_name = "SIZE",
        value_parser = ctl::byte_size::<i64>,
        allow_negative_numbers = true,
        default_value_t = 0
    )]
    quota_backend_bytes: i64,
    /// Ends the quota's alarm when there is space again
    #[arg(long, env = "QUORATE_QUOTA_AUTO_DISARM", default_value_t = true)]
    quota_auto_disarm: bool,
    /// Time after which the member exits if a write to its disk has not returned. 0: never
    #[arg(long, env = "QUORATE_DISK_STALL_TIMEOUT", default_value = "30s")]
    disk_stall_timeout: String,
    /// Interval at which the leader compares a hash of the keys of all members. A member that
    /// differs from the majority stops. Default: 1h, 0: never
    #[arg(long, env = "QUORATE_HASH_CHECK_INTERVAL")]
    hash_check_interval: Option<String>,
    /// Like --hash-check-interval, but a difference also stops all writes, as in etcd. 0: not set
    #[arg(
        long,
        alias = "experimental-corrupt-check-time",
        env = "ETCD_CORRUPT_CHECK_TIME",
        default_value = "0s"
    )]
    corrupt_check_time: String,
    /// Compares this member's data with that of the others before it serves clients
    #[arg(
        long,
        alias = "experimental-initial-corrupt-check",
        env = "ETCD_INITIAL_CORRUPT_CHECK"
    )]
    initial_corrupt_check: bool,
    /// Sets --corrupt-check-time to 1h, unless that flag gives an interval
    #[arg(
        long,
        alias = "experimental-compact-hash-check-enabled",
        env = "ETCD_COMPACT_HASH_CHECK_ENABLED"
    )]
    compact_hash_check_enabled: bool,
    /// etcd's feature gates as NAME=true,...: InitialCorruptCheck and CompactHashCheck set the
    /// flags of these names, all others have no effect
    #[arg(long, env = "ETCD_FEATURE_GATES", value_delimiter = ',')]
    feature_gates: Vec<String>,
}

impl MaintenanceFlags {
    /// Returns the settings.
    ///
    /// # Errors
    ///
    /// One sentence with the flag and its defect.
    pub(super) fn maintenance(&self) -> Result<MaintenanceConfig> {
        let quota_bytes = match self.quota_backend_bytes {
            0 => Some(QUOTA_BYTES),
            bytes => u64::try_from(bytes).ok(),
        };
        let every = go_duration(&self.corrupt_check_time).context("--corrupt-check-time")?;
        let corrupt_check_interval = if every > Duration::ZERO {
            Some(every)
        } else {
            (self.compact_hash_check_enabled || self.opens("CompactHashCheck")?)
                .then_some(HASH_CHECK_INTERVAL)
        };
        let hash_check_interval = match &self.hash_check_interval {
            Some(text) => go_duration(text).context("--hash-check-interval")?,
            None => HASH_CHECK_INTERVAL,
        };
        Ok(MaintenanceConfig {
            quota_bytes,
            frees_quota_alarm: self.quota_auto_disarm,
            hash_check_interval: Some(hash_check_interval).filter(|interval| !interval.is_zero()),
            corrupt_check_interval,
            checks_at_start: self.initial_corrupt_check || self.opens("InitialCorruptCheck")?,
        })
    }

    /// Returns the time after which a member with a stalled disk exits, if it does.
    ///
    /// # Errors
    ///
    /// One sentence with the flag and its defect.
    pub(super) fn disk_stall_timeout(&self) -> Result<Option<Duration>> {
        let timeout = go_duration(&self.disk_stall_timeout).context("--disk-stall-timeout")?;
        if timeout.is_zero() {
            return Ok(None);
        }
        anyhow::ensure!(
            timeout >= Duration::from_secs(1),
            "--disk-stall-timeout: the minimum is 1s, and 0 means never"
        );
        Ok(Some(timeout))
    }

    /// Whether a feature gate is set to true.
    fn opens(&self, gate: &str) -> Result<bool> {
        let mut is_open = false;
        for setting in self
            .feature_gates
            .iter()
            .filter(|setting| !setting.is_empty())
        {
            let (name, value) = setting.split_once('=').with_context(|| {
                format!("--feature-gates: {setting:?} is not NAME=true or NAME=false")
            })?;
            let value = go_flags::switch(value).parse();
            let value = value.with_context(|| {
                format!("--feature-gates: {setting:?} is neither true nor false")
            })?;
            if name == gate {
                is_open = value;
            }
        }
        Ok(is_open)
    }
}
