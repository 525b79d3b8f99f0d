//! Defines the outcome of a trial, which is either a set of named metrics or the reason there
//! aren't any.
//!
//! This module also lists the metrics and their units, defines the crate's error type, and computes
//! medians across rounds. It's normal for a server not to support a scenario: the report says so,
//! and the run continues.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

/// A quantity that a trial can measure. `results.json` uses the variant's name in snake case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Metric {
    /// Operations per second. For watches this counts delivered events, and for the hot lock it
    /// counts handoffs.
    Throughput,
    /// The median latency, in microseconds.
    P50,
    /// The 99th percentile latency, in microseconds.
    P99,
    /// The server's user and system CPU time per operation, in microseconds.
    ServerCpu,
    /// How long one request or series of requests takes, in microseconds.
    Elapsed,
    /// The CPU time used by the member that serves those requests, in microseconds.
    MemberCpu,
    /// The load generator's CPU usage, as a percentage of its single core. A value near 100 means
    /// that the bottleneck is the generator rather than the server.
    ClientBusy,
    /// The server's RSS at the end of the load, in KiB.
    Rss,
    /// The anonymous part of the RSS, in KiB. This excludes the binary and other mapped files.
    Heap,
    /// The highest RSS since the server started, in KiB.
    PeakRss,
    /// The number of bytes that each member writes to disk per put.
    Written,
    /// The disk usage per member, in KiB.
    Disk,
    /// The number of write requests that the members' disks completed per WAL sync.
    WritesPerSync,
    /// The median time to overwrite and sync one block on an idle emulated disk, in microseconds.
    IdleSync,
    /// The number of operations that were rejected or failed during the load.
    Errors,
    /// The mean number of puts that fail at the surviving members per leader outage. The goal is
    /// zero, so don't use this in a ratio.
    FailedPuts,
    /// The median time for a contender to wait for, hold, and release the hot lock, in
    /// microseconds.
    CycleP50,
    /// How much the RSS grows per watcher, waiter, or session, in bytes.
    BytesEach,
    /// The time it takes to load the bulk keys, in seconds.
    LoadTime,
    /// The time from starting the process after a `kill -9` until a linearizable get returns, in
    /// seconds.
    RestartAfterKill,
    /// The time from starting the process after a graceful stop until a linearizable get returns,
    /// in seconds.
    RestartAfterStop,
    /// The time from SIGTERM until the process exits, in seconds.
    StopTime,
    /// The RSS at the time the server answers its first get after a `kill -9`, in KiB.
    RestartedRss,
    /// The longest period without an acknowledged write, in microseconds.
    WriteGap,
    /// The time from starting a new member until it has caught up, in seconds.
    JoinTime,
    /// The throughput with the scenario's extra load or feature, as a percentage of the same
    /// trial's throughput without it.
    Kept,
    /// The difference between the rate of admitted writes and the rate limit, as a percentage of
    /// the limit.
    RateError,
    /// The p99 latency divided by the p99 latency without the scenario's extra work.
    P99OfUsual,
    /// A member's peak memory during a backup, minus the memory of an empty, idle member, in KiB.
    BackupMemory,
    /// A member's peak memory during an export, minus the memory of an empty, idle member, in KiB.
    ExportMemory,
    /// A member's peak memory during an import, minus the memory of an empty, idle member, in KiB.
    ImportMemory,
    /// How long a migration blocks writes to etcd, in seconds.
    MigrationPause,
    /// A regular user's throughput divided by root's in the same trial.
    ThroughputOfRoot,
    /// The CPU time per operation as a regular user, divided by the CPU time without
    /// authentication.
    CpuOfNoAuth,
    /// The number of config subscribers that received every release.
    Followers,
    /// The leader's CPU time per release, divided by its CPU time per release with no subscribers.
    LeaderCpuOfNoFollowers,
}

impl Metric {
    /// Returns the table heading, which includes the unit that [`Metric::show`] uses.
    pub(crate) fn heading(self) -> &'static str {
        match self {
            Self::Throughput => "ops/s",
            Self::P50 => "p50 (ms)",
            Self::P99 => "p99 (ms)",
            Self::ServerCpu => "server CPU (µs/op)",
            Self::Elapsed => "time (ms)",
            Self::MemberCpu => "member CPU (ms)",
            Self::ClientBusy => "load generator CPU (%)",
            Self::Rss => "RSS (MiB)",
            Self::Heap => "heap (MiB)",
            Self::PeakRss => "peak RSS (MiB)",
            Self::Written => "disk writes (KB/put)",
            Self::Disk => "disk usage (MiB)",
            Self::WritesPerSync => "device writes per WAL sync",
            Self::IdleSync => "idle sync (ms)",
            Self::Errors => "errors",
            Self::FailedPuts => "failed puts per outage",
            Self::CycleP50 => "lock cycle p50 (ms)",
            Self::BytesEach => "memory per client (bytes)",
            Self::LoadTime => "load time (s)",
            Self::RestartAfterKill => "restart time after kill -9 (s)",
            Self::RestartAfterStop => "restart time after SIGTERM (s)",
            Self::StopTime => "shutdown time (s)",
            Self::RestartedRss => "RSS after restart (MiB)",
            Self::WriteGap => "longest gap between writes (ms)",
            Self::JoinTime => "join time (s)",
            Self::Kept => "throughput retained (%)",
            Self::RateError => "deviation from the rate limit (%)",
            Self::P99OfUsual => "p99 relative to normal operation",
            Self::BackupMemory => "backup memory (MiB)",
            Self::ExportMemory => "export memory (MiB)",
            Self::ImportMemory => "import memory (MiB)",
            Self::MigrationPause => "write pause (s)",
            Self::ThroughputOfRoot => "throughput relative to root",
            Self::CpuOfNoAuth => "CPU relative to running without authentication",
            Self::Followers => "subscribers",
            Self::LeaderCpuOfNoFollowers => "leader CPU relative to having no subscribers",
        }
    }

    /// Formats `value` in the unit that the heading names.
    pub(crate) fn show(self, value: f64) -> String {
        match self {
            Self::Throughput
            | Self::ClientBusy
            | Self::Errors
            | Self::BytesEach
            | Self::Followers => {
                format!("{value:.0}")
            }
            Self::ServerCpu | Self::Kept | Self::RateError => format!("{value:.1}"),
            Self::P50 | Self::P99 | Self::CycleP50 | Self::WriteGap | Self::IdleSync => {
                format!("{:.3}", value / 1_000.0)
            }
            Self::Written | Self::Elapsed | Self::MemberCpu => format!("{:.1}", value / 1_000.0),
            Self::Rss
            | Self::Disk
            | Self::Heap
            | Self::PeakRss
            | Self::RestartedRss
            | Self::BackupMemory
            | Self::ExportMemory
            | Self::ImportMemory => format!("{:.0}", value / 1_024.0),
            Self::LoadTime
            | Self::RestartAfterKill
            | Self::RestartAfterStop
            | Self::StopTime
            | Self::JoinTime
            | Self::FailedPuts
            | Self::WritesPerSync
            | Self::P99OfUsual
            | Self::MigrationPause
            | Self::ThroughputOfRoot
            | Self::CpuOfNoAuth
            | Self::LeaderCpuOfNoFollowers => {
                format!("{value:.2}")
            }
        }
    }
}

/// The measurements from one trial, which runs one scenario on one server.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Sample {
    /// The measured values, in the units documented on [`Metric`].
    pub(crate) figures: BTreeMap<Metric, f64>,
    /// Context for comparing the values, such as which API was used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) note: Option<String>,
    /// The reason for the first failed operation. This is `None` in a sample of medians.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) first_error: Option<String>,
}

impl Sample {
    pub(crate) fn set(&mut self, metric: Metric, value: f64) {
        self.figures.insert(metric, value);
    }

    /// Computes each metric's median over the samples that have that metric. The note comes from
    /// the first sample.
    pub(crate) fn median_of(samples: &[&Self]) -> Self {
        let mut figures = BTreeMap::new();
        let metrics: BTreeSet<_> = samples
            .iter()
            .flat_map(|sample| sample.figures.keys().copied())
            .collect();
        for metric in metrics {
            let values = samples
                .iter()
                .filter_map(|sample| sample.figures.get(&metric).copied())
                .collect();
            if let Some(median) = median(values) {
                figures.insert(metric, median);
            }
        }
        Self {
            figures,
            note: samples.first().and_then(|sample| sample.note.clone()),
            first_error: None,
        }
    }
}

/// Returns the median, which for an even number of values is the mean of the middle two.
pub(crate) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let upper = *values.get(values.len() / 2)?;
    let lower = *values.get((values.len() - 1) / 2)?;
    Some(f64::midpoint(lower, upper))
}

/// The result of one trial, which runs one scenario on one server.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    Measured(Sample),
    /// The server or the machine lacks a feature that the scenario needs.
    NotOffered(String),
    /// The server didn't start, didn't respond, or returned the wrong response.
    Failed(String),
}

impl From<Result<Sample, Failure>> for Outcome {
    fn from(result: Result<Sample, Failure>) -> Self {
        match result {
            Ok(sample) => Self::Measured(sample),
            Err(Failure::NotOffered(reason)) => Self::NotOffered(reason),
            Err(Failure::Broken(reason)) => Self::Failed(reason),
        }
    }
}

/// The reason a trial has no measurements.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The server or the machine lacks a feature that the scenario needs.
    #[error("skipped: {0}")]
    NotOffered(String),
    /// Any other failure.
    #[error("{0}")]
    Broken(String),
}

impl Failure {
    pub(crate) fn broken(reason: impl Into<String>) -> Self {
        Self::Broken(reason.into())
    }
}

impl From<tonic::Status> for Failure {
    fn from(status: tonic::Status) -> Self {
        let reason = format!("{:?}: {}", status.code(), status.message());
        match status.code() {
            tonic::Code::Unimplemented => Self::NotOffered(reason),
            _ => Self::Broken(reason),
        }
    }
}

impl From<etcd_client::Error> for Failure {
    fn from(error: etcd_client::Error) -> Self {
        Self::Broken(error.to_string())
    }
}

impl From<client::Error> for Failure {
    fn from(error: client::Error) -> Self {
        Self::Broken(error.to_string())
    }
}

impl From<tls::TlsError> for Failure {
    fn from(error: tls::TlsError) -> Self {
        Self::Broken(error.to_string())
    }
}

impl From<hyper::Error> for Failure {
    fn from(error: hyper::Error) -> Self {
        Self::Broken(format!("connection error: {error}"))
    }
}

impl From<h2::Error> for Failure {
    fn from(error: h2::Error) -> Self {
        Self::Broken(format!("connection error: {error}"))
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::Broken(format!("I/O error: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_handles_odd_even_and_empty_input() {
        assert_eq!(median(vec![9.0, 1.0, 5.0]), Some(5.0));
        assert_eq!(median(vec![4.0, 1.0, 2.0, 9.0]), Some(3.0));
        assert_eq!(median(vec![]), None);
    }

    #[test]
    fn sample_median_is_computed_per_metric() {
        let mut fast = Sample::default();
        fast.set(Metric::Throughput, 30.0);
        let mut slow = Sample::default();
        slow.set(Metric::Throughput, 10.0);
        slow.set(Metric::P99, 7.0);
        let median = Sample::median_of(&[&fast, &slow]);
        assert_eq!(median.figures[&Metric::Throughput], 20.0);
        assert_eq!(median.figures[&Metric::P99], 7.0);
        assert_eq!(median.figures.len(), 2);
    }

    #[test]
    fn unimplemented_call_is_not_counted_as_server_failure() {
        assert!(matches!(
            Failure::from(tonic::Status::unimplemented("no")),
            Failure::NotOffered(_)
        ));
        assert!(matches!(
            Failure::from(tonic::Status::unavailable("no")),
            Failure::Broken(_)
        ));
    }
}
