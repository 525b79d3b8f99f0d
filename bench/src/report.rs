//! The text of `REPORT.md`: the targets, the ratios, and the figures behind them.
//!
//! All figures are medians over the rounds. Scenarios that a server does not offer, or that failed,
//! are listed with the reason.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use crate::log_file::RECORD_BYTES;
use crate::results::Results;
use crate::sample::{Metric, Outcome};
use crate::targets;

/// The scenarios of the recorded report, which run by default.
pub(crate) const SCENARIOS: &[&str] = &[
    "put-1-leader",
    "put-1-follower",
    "put-64",
    "put-rate",
    "get-64",
    "get-1-leader",
    "get-1-follower",
    "get-grpc-64",
    "get-rest-64",
    "own-lock",
    "hot-lock-new-lease",
    "leader-killed",
    "leader-frozen",
    "flag-10",
    "flag-2000",
    "config-fan-out",
    "config-fleet",
];

/// The files that `bench/charts/draw.py` writes.
const CHARTS: &str = "\
![Throughput, latency and failover beside etcd](charts/summary.svg)

![Latency beside etcd](charts/latency.svg)

![The Java SDK beside Curator](charts/curator.svg)
";

/// Text for a figure that was not measured.
const ABSENT: &str = "–";
/// Columns of the table with the figures of all scenarios.
const COMMON: [Metric; 7] = [
    Metric::Throughput,
    Metric::P50,
    Metric::P99,
    Metric::ServerCpu,
    Metric::ClientBusy,
    Metric::Rss,
    Metric::PeakRss,
];

/// Formats the report.
pub(crate) fn render(results: &Results, has_charts: bool) -> String {
    let mut text = format!(
        "# Quorate beside etcd\n\nClusters of {}, with TLS for clients, mTLS for peers, and a user \
         who is not root. All members and the load generator share {} cores and one disk.\n\
         `make bench` writes this file, and [README.md](README.md) has the method.\n",
        results.settings.members, results.machine.cores,
    );
    if has_charts {
        text = text + "\n" + CHARTS;
    }
    let sections = [
        ("Targets", targets(results)),
        ("Failures", gaps(results)),
        ("Ratios: Quorate ÷ etcd", ratios(results)),
        ("Figures", figures(results)),
        ("Scenarios", scenarios(results)),
        ("Machine and settings", machine(results)),
    ];
    for (heading, body) in sections.iter().filter(|(_, body)| !body.is_empty()) {
        // Writing to a String cannot fail, here and below.
        let _ = write!(text, "\n## {heading}\n\n{body}");
    }
    text
}

fn ratios(results: &Results) -> String {
    let columns = [
        Metric::Throughput,
        Metric::P50,
        Metric::P99,
        Metric::ServerCpu,
        Metric::Rss,
    ];
    let mut table = row(&[
        "",
        "throughput",
        "p50",
        "p99",
        "server CPU per op",
        "RSS",
        "throughput ÷ baseline",
    ]);
    table += &rule(7);
    for scenario in &results.scenarios {
        let name = &scenario.name;
        let ratios = columns.map(|metric| results.ratio(name, "etcd", metric));
        if ratios.iter().all(Option::is_none) {
            continue;
        }
        let mut cells = vec![name.clone()];
        cells.extend(ratios.map(times));
        cells.push(times(results.ratio(name, "baseline", Metric::Throughput)));
        table += &row(&cells);
    }
    table
}

fn targets(results: &Results) -> String {
    if results.settings.members != targets::MEMBERS {
        return String::new();
    }
    let mut table = row(&["figure", "target", "measured", "verdict", "scenario"]) + &rule(5);
    for target in targets::ALL {
        let bound = target.bound.to_string();
        let Some((value, scenario)) = target.measured(results) else {
            table += &row(&[target.name, &bound, ABSENT, "not measured", ABSENT]);
            continue;
        };
        let verdict = if target.bound.admits(value) {
            "reached"
        } else {
            "**missed**"
        };
        table += &row(&[target.name, &bound, &target.show(value), verdict, scenario]);
    }
    table + "\nA target for several scenarios shows the worst one.\n"
}

fn figures(results: &Results) -> String {
    let mut heading = vec!["scenario", "server"];
    heading.extend(COMMON.map(Metric::heading));
    let mut table = row(&heading) + &rule(heading.len());
    for scenario in &results.scenarios {
        for server in &scenario.servers {
            let Some(sample) = server.median() else {
                continue;
            };
            let mut cells = vec![scenario.name.clone(), server.server.clone()];
            cells.extend(COMMON.map(|metric| shown(metric, sample.figures.get(&metric).copied())));
            table += &row(&cells);
        }
    }
    format!(
        "One write of {RECORD_BYTES} B with its sync takes {} ms (p99: {} ms). No put can be \
         faster. The baseline is one process that stores nothing.\n\n{table}",
        Metric::P50.show(results.machine.fsync_p50_us),
        Metric::P99.show(results.machine.fsync_p99_us),
    )
}

/// Lists each scenario with its own figures and its notes.
fn scenarios(results: &Results) -> String {
    let mut list = String::new();
    for scenario in &results.scenarios {
        let _ = writeln!(list, "- `{}`: {}", scenario.name, scenario.about);
        for server in &scenario.servers {
            let sample = server.median().unwrap_or_default();
            let details: Vec<String> = sample
                .figures
                .into_iter()
                .filter(|(metric, _)| !COMMON.contains(metric) && *metric != Metric::Errors)
                .map(|(metric, value)| format!("{} = {}", metric.heading(), metric.show(value)))
                .chain(sample.note)
                .collect();
            if !details.is_empty() {
                let _ = writeln!(list, "  - {}: {}", server.server, details.join("; "));
            }
        }
    }
    list
}

fn gaps(results: &Results) -> String {
    let mut list = String::new();
    for scenario in &results.scenarios {
        for server in &scenario.servers {
            // If a reason is the same in several rounds, it is listed once.
            let reasons: BTreeSet<String> = server.rounds.iter().filter_map(reason).collect();
            for reason in reasons {
                let _ = writeln!(list, "- {}, {}: {reason}", scenario.name, server.server);
            }
        }
    }
    list
}

/// Returns what went wrong in a trial. A median would hide the errors of one round.
fn reason(outcome: &Outcome) -> Option<String> {
    match outcome {
        Outcome::Measured(sample) => {
            let errors = *sample.figures.get(&Metric::Errors)?;
            let first = sample.first_error.as_deref().unwrap_or("no response");
            (errors > 0.0).then(|| format!("{errors} operations of a round failed: {first}"))
        }
        Outcome::NotOffered(reason) => Some(format!("not offered: {reason}")),
        Outcome::Failed(reason) => Some(format!("failed: {reason}")),
    }
}

fn machine(results: &Results) -> String {
    let machine = &results.machine;
    let settings = &results.settings;
    let mut list = format!(
        "- {} cores, {}, {} MiB of memory, Linux {}\n\
         - load average before the run: {:.2}\n\
         - {} rounds of {} s after {} s of warm-up; {} keys; {} shared connections; seed {}\n",
        machine.cores,
        machine.processor,
        machine.memory_mib,
        machine.kernel,
        machine.load_average,
        settings.rounds,
        settings.duration_s,
        settings.warm_up_s,
        settings.keys,
        settings.connections,
        settings.seed,
    );
    for (server, version) in &results.versions {
        let _ = writeln!(list, "- {server}: {version}");
    }
    list
}

fn row<S: AsRef<str>>(cells: &[S]) -> String {
    let mut line = String::from("|");
    for cell in cells {
        let _ = write!(line, " {} |", cell.as_ref());
    }
    line + "\n"
}

fn rule(columns: usize) -> String {
    format!("|{}\n", "---|".repeat(columns))
}

fn times(ratio: Option<f64>) -> String {
    ratio.map_or_else(|| ABSENT.to_owned(), |ratio| format!("{ratio:.2}"))
}

fn shown(metric: Metric, value: Option<f64>) -> String {
    value.map_or_else(|| ABSENT.to_owned(), |value| metric.show(value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample::Sample;

    /// Renders trials with one figure each: scenario, server and value.
    fn report(metric: Metric, trials: &[(&str, &str, f64)]) -> String {
        let mut results = Results::default();
        results.settings.members = targets::MEMBERS;
        for (scenario, server, value) in trials {
            let mut sample = Sample::default();
            sample.set(metric, *value);
            results.add(scenario, "", server, Outcome::Measured(sample));
        }
        render(&results, false)
    }

    #[track_caller]
    fn assert_has(text: &str, part: &str) {
        assert_eq!(text.matches(part).count(), 1, "{text}");
    }

    #[test]
    fn ratios_are_ratios_of_medians_and_targets_are_judged_by_them() {
        let trials = [
            ("put-64", "etcd", 10.0),
            ("put-64", "etcd", 12.0),
            ("put-64", "etcd", 2.0),
            ("put-64", "quorate", 29.0),
        ];
        let text = report(Metric::Throughput, &trials);
        assert_has(&text, "| put-64 | 2.90 | – |");
        assert_has(&text, "| ≥ 3 | 2.90 | **missed** |");
        assert_has(&text, "| ≥ 4.5 | – | not measured |");
    }

    #[test]
    fn a_target_can_compare_two_scenarios() {
        let trials = [
            ("leader-killed", "quorate", 50.0),
            ("leader-frozen", "quorate", 500.0),
        ];
        assert_has(&report(Metric::P50, &trials), "| ≤ 0.2 | 0.10 | reached |");
    }

    #[test]
    fn a_target_needs_all_its_scenarios_and_shows_the_worst() {
        let trials = [
            ("get-1-leader", "etcd", 10.0),
            ("get-1-leader", "quorate", 4.0),
            ("get-1-follower", "etcd", 10.0),
            ("get-1-follower", "quorate", 6.0),
        ];
        assert_has(
            &report(Metric::P50, &trials),
            "| ≤ 0.5 | 0.60 | **missed** | get-1-follower |",
        );
        assert_has(
            &report(Metric::P50, &trials[..3]),
            "| ≤ 0.5 | – | not measured |",
        );
    }

    #[test]
    fn errors_in_a_minority_of_rounds_are_listed_once() {
        let trials = [0.0, 7.0, 0.0, 7.0, 0.0].map(|errors| ("cas", "quorate", errors));
        assert_has(
            &report(Metric::Errors, &trials),
            "- cas, quorate: 7 operations of a round failed",
        );
    }
}
