//! Defines Quorate's performance targets and checks whether a run met them.

use crate::results::Results;
use crate::sample::Metric;
use crate::scenarios::large_store::{LARGER_VALUES, SUSTAINED, WORST_PERIOD};

/// The cluster size that the targets assume.
pub(crate) const MEMBERS: usize = 3;

const ETCD: Reference = Reference::Server("etcd");

/// The targets for the short scenarios.
pub(crate) const SHORT: &[Target] = &[
    Target {
        name: "Put p50 at the leader, one client, relative to etcd",
        scenarios: &["put-1-leader"],
        metric: Metric::P50,
        against: ETCD,
        bound: Bound::AtMost(0.6),
    },
    Target {
        name: "Put p50 at a follower, one client, relative to etcd",
        scenarios: &["put-1-follower"],
        metric: Metric::P50,
        against: ETCD,
        bound: Bound::AtMost(0.6),
    },
    Target {
        name: "Linearizable get p50, one client, relative to etcd",
        scenarios: &["get-1-leader", "get-1-follower"],
        metric: Metric::P50,
        against: ETCD,
        bound: Bound::AtMost(0.5),
    },
    Target {
        name: "Put throughput, 64 clients, relative to etcd",
        scenarios: &["put-64"],
        metric: Metric::Throughput,
        against: ETCD,
        bound: Bound::AtLeast(3.0),
    },
    Target {
        name: "Linearizable get throughput, 64 clients, relative to etcd",
        scenarios: &["get-64"],
        metric: Metric::Throughput,
        against: ETCD,
        bound: Bound::AtLeast(4.5),
    },
    Target {
        name: "REST lock throughput, 64 clients, relative to etcd",
        scenarios: &["own-lock"],
        metric: Metric::Throughput,
        against: ETCD,
        bound: Bound::AtLeast(3.0),
    },
    Target {
        name: "CPU per lock cycle without a session, relative to one in an open session",
        scenarios: &["plain-lock"],
        metric: Metric::ServerCpu,
        against: Reference::Scenario("own-lock"),
        bound: Bound::AtMost(1.25),
    },
    Target {
        name: "CPU per repeated claim, relative to a keepalive",
        scenarios: &["plain-renewal"],
        metric: Metric::ServerCpu,
        against: Reference::Scenario("rest-keepalive"),
        bound: Bound::AtMost(2.0),
    },
    Target {
        name: "Contended lock throughput with a new lease per cycle, relative to etcd",
        scenarios: &["hot-lock-new-lease"],
        metric: Metric::Throughput,
        against: ETCD,
        bound: Bound::AtLeast(5.0),
    },
    Target {
        name: "Server CPU per put, 64 clients, relative to etcd",
        scenarios: &["put-64"],
        metric: Metric::ServerCpu,
        against: ETCD,
        bound: Bound::AtMost(0.28),
    },
    Target {
        name: "RSS under put, get, and lock workloads, relative to etcd",
        scenarios: &[
            "put-1-leader",
            "put-1-follower",
            "get-1-leader",
            "get-1-follower",
            "put-64",
            "get-64",
            "own-lock",
            "hot-lock-new-lease",
        ],
        metric: Metric::Rss,
        against: ETCD,
        bound: Bound::AtMost(1.25),
    },
    Target {
        name: "Heap during puts, 64 clients, relative to etcd",
        scenarios: &["put-64"],
        metric: Metric::Heap,
        against: ETCD,
        bound: Bound::AtMost(1.0),
    },
    Target {
        name: "Failover time when the leader is killed, relative to when it freezes",
        scenarios: &["leader-killed"],
        metric: Metric::P50,
        against: Reference::Scenario("leader-frozen"),
        bound: Bound::AtMost(0.2),
    },
    Target {
        name: "Failed puts at surviving members per leader kill",
        scenarios: &["failed-puts-killed"],
        metric: Metric::FailedPuts,
        against: Reference::Itself,
        bound: Bound::AtMost(0.0),
    },
    Target {
        name: "Failed puts at surviving members per leader freeze",
        scenarios: &["failed-puts-frozen"],
        metric: Metric::FailedPuts,
        against: Reference::Itself,
        bound: Bound::AtMost(0.0),
    },
    Target {
        name: "Throughput retained with rate limiting and audit logging enabled (%)",
        scenarios: &["limits-put", "limits-lock"],
        metric: Metric::Kept,
        against: Reference::Itself,
        bound: Bound::AtLeast(95.0),
    },
    Target {
        name: "Deviation from the rate limit when a tenant sends ten times too much (%)",
        scenarios: &["limits-flood"],
        metric: Metric::RateError,
        against: Reference::Itself,
        bound: Bound::AtMost(10.0),
    },
    Target {
        name: "CPU per rollout report with 10,000 clients, relative to 100",
        scenarios: &["config-reports-10000"],
        metric: Metric::ServerCpu,
        against: Reference::Scenario("config-reports-100"),
        bound: Bound::AtMost(1.5),
    },
    Target {
        name: "CPU per flag evaluation with 2,000 items, relative to 10",
        scenarios: &["flag-2000"],
        metric: Metric::ServerCpu,
        against: Reference::Scenario("flag-10"),
        bound: Bound::AtMost(1.2),
    },
    Target {
        name: "CPU per get over REST, relative to gRPC",
        scenarios: &["get-rest-64"],
        metric: Metric::ServerCpu,
        against: Reference::Scenario("get-grpc-64"),
        bound: Bound::AtMost(1.2),
    },
    Target {
        name: "Memory per config subscriber with its own connection (bytes)",
        scenarios: &["config-fan-out"],
        metric: Metric::BytesEach,
        against: Reference::Itself,
        bound: Bound::AtMost(20_000.0),
    },
    Target {
        name: "Subscribers that receive every release from two read replicas",
        scenarios: &["config-fleet"],
        metric: Metric::Followers,
        against: Reference::Itself,
        bound: Bound::AtLeast(100_000.0),
    },
    Target {
        name: "Leader CPU per release with 100,000 subscribers, relative to none",
        scenarios: &["config-fleet"],
        metric: Metric::LeaderCpuOfNoFollowers,
        against: Reference::Itself,
        bound: Bound::AtMost(2.0),
    },
    Target {
        name: "Java SDK lock throughput, one thread, relative to Curator",
        scenarios: &["java-lock-1"],
        metric: Metric::Throughput,
        against: Reference::Server("zookeeper"),
        bound: Bound::Above(1.0),
    },
    Target {
        name: "Java SDK lock throughput, 16 threads, relative to Curator",
        scenarios: &["java-lock-16"],
        metric: Metric::Throughput,
        against: Reference::Server("zookeeper"),
        bound: Bound::Above(1.0),
    },
];

pub(crate) const SLOW_DISK: &[Target] = &[
    Target {
        name: "Device writes per WAL sync under load",
        scenarios: &["slow-disk-put"],
        metric: Metric::WritesPerSync,
        against: Reference::Itself,
        bound: Bound::AtMost(1.2),
    },
    Target {
        name: "REST lock throughput, 16 clients, relative to etcd",
        scenarios: &["slow-disk-lock"],
        metric: Metric::Throughput,
        against: ETCD,
        bound: Bound::AtLeast(2.5),
    },
];

pub(crate) const REQUEST_SHAPES: &[Target] = &[
    Target {
        name: "Time to list all pages at an old revision, relative to etcd",
        scenarios: &["pages-old"],
        metric: Metric::Elapsed,
        against: ETCD,
        bound: Bound::AtMost(1.0),
    },
    Target {
        name: "CPU for ascending pages of 500 keys, relative to unordered pages",
        scenarios: &["pages-ascending"],
        metric: Metric::MemberCpu,
        against: Reference::Scenario("pages"),
        bound: Bound::AtMost(1.2),
    },
    Target {
        name: "CPU for ascending pages of 10 keys, relative to unordered pages",
        scenarios: &["small-pages-ascending"],
        metric: Metric::MemberCpu,
        against: Reference::Scenario("small-pages"),
        bound: Bound::AtMost(1.2),
    },
];

pub(crate) const LARGE_STORE: &[Target] = &[
    Target {
        name: "Sustained 4 KiB put throughput, relative to etcd",
        scenarios: &[SUSTAINED],
        metric: Metric::Throughput,
        against: ETCD,
        bound: Bound::AtLeast(1.2),
    },
    Target {
        name: "Sustained 4 KiB put p99, relative to etcd",
        scenarios: &[SUSTAINED],
        metric: Metric::P99,
        against: ETCD,
        bound: Bound::AtMost(1.0),
    },
    Target {
        name: "4 KiB put p99 in the worst minute, relative to etcd's worst minute",
        scenarios: &[WORST_PERIOD],
        metric: Metric::P99,
        against: ETCD,
        bound: Bound::AtMost(1.0),
    },
    Target {
        name: "Bytes written per 4 KiB put, relative to etcd",
        scenarios: &[SUSTAINED],
        metric: Metric::Written,
        against: ETCD,
        bound: Bound::AtMost(3.2),
    },
    Target {
        name: "RSS per member during 4 KiB puts (MiB)",
        scenarios: &[SUSTAINED],
        metric: Metric::Rss,
        against: Reference::Itself,
        bound: Bound::AtMost(250.0 * 1_024.0),
    },
    Target {
        name: "64 KiB put throughput, relative to etcd",
        scenarios: &[LARGER_VALUES],
        metric: Metric::Throughput,
        against: ETCD,
        bound: Bound::AtLeast(1.0),
    },
];

pub(crate) struct Target {
    /// The target's label in the report.
    pub(crate) name: &'static str,
    /// The target must be met in each of these scenarios.
    scenarios: &'static [&'static str],
    metric: Metric,
    against: Reference,
    /// The bound on either the metric itself or its ratio to the reference.
    pub(crate) bound: Bound,
}

/// The value to divide a target's metric by. It comes from the same run as the metric.
enum Reference {
    /// The same metric on another server.
    Server(&'static str),
    /// The same Quorate metric in another scenario.
    Scenario(&'static str),
    /// There's no denominator, so the bound applies to the raw value.
    Itself,
}

#[derive(Clone, Copy)]
pub(crate) enum Bound {
    AtLeast(f64),
    /// An exclusive minimum.
    Above(f64),
    AtMost(f64),
}

impl Target {
    /// Returns the worst value and the scenario it came from, or `None` if any value is missing.
    pub(crate) fn measured(&self, results: &Results) -> Option<(f64, &'static str)> {
        let mut values = Vec::new();
        for scenario in self.scenarios {
            values.push((self.value_in(scenario, results)?, *scenario));
        }
        values.sort_by(|one, other| one.0.total_cmp(&other.0));
        match self.bound {
            Bound::AtLeast(_) | Bound::Above(_) => values.first().copied(),
            Bound::AtMost(_) => values.last().copied(),
        }
    }

    pub(crate) fn show(&self, value: f64) -> String {
        match self.against {
            Reference::Server(_) | Reference::Scenario(_) => format!("{value:.2}"),
            Reference::Itself => self.metric.show(value),
        }
    }

    /// Formats the bound in the same unit as [`Self::show`].
    pub(crate) fn show_bound(&self) -> String {
        match self.bound {
            Bound::AtLeast(bound) => format!("≥ {}", self.show(bound)),
            Bound::Above(bound) => format!("> {}", self.show(bound)),
            Bound::AtMost(bound) => format!("≤ {}", self.show(bound)),
        }
    }

    fn value_in(&self, scenario: &str, results: &Results) -> Option<f64> {
        let own = |scenario: &str| results.figure(scenario, "quorate", self.metric);
        match self.against {
            Reference::Server(other) => results.ratio(scenario, other, self.metric),
            Reference::Scenario(other) => Some(own(scenario)? / own(other)?),
            Reference::Itself => own(scenario),
        }
    }
}

impl Bound {
    pub(crate) fn admits(self, value: f64) -> bool {
        match self {
            Self::AtLeast(bound) => value >= bound,
            Self::Above(bound) => value > bound,
            Self::AtMost(bound) => value <= bound,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::SCENARIOS;

    #[test]
    fn default_run_covers_scenarios_of_every_target() {
        for target in SHORT {
            match target.against {
                // These scenarios are run by a script.
                Reference::Server("zookeeper") => continue,
                Reference::Scenario(other) => assert!(SCENARIOS.contains(&other), "{other}"),
                Reference::Server(_) | Reference::Itself => {}
            }
            for scenario in target.scenarios {
                assert!(SCENARIOS.contains(scenario), "{scenario}");
            }
        }
    }

    #[test]
    fn only_inclusive_bounds_accept_boundary_value() {
        assert!(Bound::AtLeast(1.5).admits(1.5) && !Bound::AtLeast(1.5).admits(1.4));
        assert!(Bound::AtMost(0.7).admits(0.7) && !Bound::AtMost(0.7).admits(0.8));
        assert!(Bound::Above(1.0).admits(1.1) && !Bound::Above(1.0).admits(1.0));
    }
}
