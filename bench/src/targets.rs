//! Targets for Quorate's figures, and the check whether a run has reached them.

use crate::results::Results;
use crate::sample::Metric;
use crate::servers::ServerKind;

/// Target for one figure of Quorate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target {
    /// Name of the scenario.
    pub(crate) scenario: &'static str,
    /// The figure.
    pub(crate) metric: Metric,
    /// The reference.
    pub(crate) against: Reference,
    /// The bound for the figure, or for its ratio to the reference.
    pub(crate) bound: Bound,
}

/// Reference for a figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reference {
    /// The same figure of etcd, in the same run.
    Etcd,
    /// The same figure of the baseline (group fsync, one worker), in the same run.
    Baseline,
    /// None: the bound applies to the figure itself.
    Itself,
}

/// Bound of a figure or a ratio. The bound itself is allowed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Bound {
    /// Minimum.
    AtLeast(f64),
    /// Maximum.
    AtMost(f64),
}

/// Result for a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The target was reached.
    Reached,
    /// The target was missed.
    Missed,
    /// A figure is missing.
    NotMeasured,
}

const fn target(
    scenario: &'static str,
    metric: Metric,
    against: Reference,
    bound: Bound,
) -> Target {
    Target {
        scenario,
        metric,
        against,
        bound,
    }
}

/// Returns the targets for a run with this number of members.
pub(crate) fn of(members: usize) -> &'static [Target] {
    if members == 1 { &ALONE } else { &CLUSTER }
}

/// Targets of a cluster, compared to an etcd cluster of the same size.
const CLUSTER: [Target; 13] = {
    use Bound::{AtLeast, AtMost};
    use Metric::{Errors, P50, P99, Rss, ServerCpu, Throughput, WriteGap};
    use Reference::{Etcd, Itself};
    [
        target("put-64", Rss, Etcd, AtMost(1.0)),
        target("put-256", Rss, Etcd, AtMost(1.0)),
        target("get-64", Rss, Etcd, AtMost(1.0)),
        target("get-256", Rss, Etcd, AtMost(1.0)),
        target("put-256", Throughput, Etcd, AtLeast(2.0)),
        target("put-256", ServerCpu, Etcd, AtMost(0.5)),
        target("get-64", Throughput, Etcd, AtLeast(4.0)),
        target("leader-killed", P50, Itself, AtMost(600_000.0)),
        target("leader-killed", P99, Itself, AtMost(1_000_000.0)),
        target("leader-killed-lock", P99, Itself, AtMost(1_500_000.0)),
        target("leader-stopped", P99, Itself, AtMost(150_000.0)),
        target("leader-stopped", Errors, Itself, AtMost(0.0)),
        target("member-joins", WriteGap, Itself, AtMost(100_000.0)),
    ]
};

/// Targets of a single member.
const ALONE: [Target; 39] = {
    use Bound::{AtLeast, AtMost};
    use Metric::{
        BytesEach, CpuOfNoAuth, Kept, P50, P99, RestartAfterKill, RestartAfterStop, Rss, ServerCpu,
        Throughput, ThroughputOfRoot,
    };
    use Reference::{Baseline, Etcd, Itself};
    [
        target("idle", Rss, Itself, AtMost(40.0 * 1_024.0)),
        target("put-64", Rss, Etcd, AtMost(1.0)),
        target("put-256", Rss, Etcd, AtMost(1.0)),
        target("get-64", Rss, Etcd, AtMost(1.0)),
        target("get-256", Rss, Etcd, AtMost(1.0)),
        target("put-64", Throughput, Etcd, AtLeast(1.5)),
        target("put-256", Throughput, Etcd, AtLeast(1.5)),
        target("put-64", ServerCpu, Etcd, AtMost(0.7)),
        target("put-256", ServerCpu, Etcd, AtMost(0.7)),
        target("put-64", Throughput, Baseline, AtLeast(0.75)),
        target("put-256", Throughput, Baseline, AtLeast(0.75)),
        target("get-64", Throughput, Etcd, AtLeast(4.0)),
        target("get-64", ServerCpu, Etcd, AtMost(0.25)),
        target("get-serializable-64", Throughput, Etcd, AtLeast(4.0)),
        target("get-serializable-64", ServerCpu, Etcd, AtMost(0.25)),
        target("range-100", Throughput, Etcd, AtLeast(3.0)),
        target("hot-lock", Throughput, Etcd, AtLeast(10.0)),
        target("hot-lock", P50, Itself, AtMost(3_000.0)),
        target("watch-fan-out", Throughput, Etcd, AtLeast(2.0)),
        target("watchers-10k", BytesEach, Itself, AtMost(1_536.0)),
        target("auth", Kept, Itself, AtLeast(95.0)),
        target("backup-1m", Metric::P99OfUsual, Itself, AtMost(2.0)),
        target("backup-1m", Metric::BackupMemory, Itself, AtMost(250_000.0)),
        target("backup-1m", Metric::ExportMemory, Itself, AtMost(250_000.0)),
        target("backup-1m", Metric::ImportMemory, Itself, AtMost(250_000.0)),
        target("user-ignore-value", ThroughputOfRoot, Itself, AtLeast(0.8)),
        target("user-deletes", ThroughputOfRoot, Itself, AtLeast(0.8)),
        target("user-post", ThroughputOfRoot, Itself, AtLeast(0.8)),
        target("user-get", CpuOfNoAuth, Itself, AtMost(1.25)),
        target("user-watch", CpuOfNoAuth, Itself, AtMost(1.25)),
        target("user-lock-get", CpuOfNoAuth, Itself, AtMost(1.25)),
        target("overload", Kept, Itself, AtLeast(80.0)),
        target("waiters-100k", BytesEach, Itself, AtMost(2_048.0)),
        target("sessions-50k", BytesEach, Itself, AtMost(10_240.0)),
        target("config-fan-out", P99, Itself, AtMost(500_000.0)),
        target("keys-1m", Rss, Etcd, AtMost(0.25)),
        target("keys-1m", RestartAfterKill, Itself, AtMost(1.0)),
        target("keys-1m", RestartAfterStop, Itself, AtMost(1.0)),
        target("holder-killed", P50, Itself, AtMost(20_000.0)),
    ]
};

impl Bound {
    fn admits(self, value: f64) -> bool {
        match self {
            Self::AtLeast(bound) => value >= bound,
            Self::AtMost(bound) => value <= bound,
        }
    }
}

impl Target {
    /// Returns the measured ratio or figure. None if it was not measured.
    pub(crate) fn measured(&self, results: &Results) -> Option<f64> {
        let scenario = results.scenario(self.scenario)?;
        match self.against {
            Reference::Etcd => scenario.ratio(ServerKind::Quorate, ServerKind::Etcd, self.metric),
            Reference::Baseline => {
                scenario.ratio(ServerKind::Quorate, ServerKind::BASELINE, self.metric)
            }
            Reference::Itself => scenario.figure(ServerKind::Quorate, self.metric),
        }
    }

    /// Compares the measured value to the bound.
    pub(crate) fn verdict(&self, results: &Results) -> Verdict {
        match self.measured(results) {
            None => Verdict::NotMeasured,
            Some(value) if self.bound.admits(value) => Verdict::Reached,
            Some(_) => Verdict::Missed,
        }
    }

    /// Formats `value` in the unit of this target.
    pub(crate) fn show(&self, value: f64) -> String {
        match self.against {
            Reference::Etcd => format!("{value:.2} × etcd"),
            Reference::Baseline => format!("{value:.2} × baseline"),
            Reference::Itself => self.metric.show(value),
        }
    }

    /// Formats the bound.
    pub(crate) fn show_bound(&self) -> String {
        match self.bound {
            Bound::AtLeast(bound) => format!("≥ {}", self.show(bound)),
            Bound::AtMost(bound) => format!("≤ {}", self.show(bound)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenarios::Scenario;

    #[test]
    fn every_target_names_a_scenario() {
        for target in ALONE.iter().chain(&CLUSTER) {
            assert!(
                Scenario::ALL
                    .iter()
                    .any(|scenario| scenario.to_string() == target.scenario),
                "{} is no scenario",
                target.scenario
            );
        }
    }

    #[test]
    fn a_bound_admits_itself() {
        assert!(Bound::AtLeast(1.5).admits(1.5) && !Bound::AtLeast(1.5).admits(1.4));
        assert!(Bound::AtMost(0.7).admits(0.7) && !Bound::AtMost(0.7).admits(0.8));
    }
}
