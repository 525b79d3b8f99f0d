//! Renders `REPORT.md`, which shows the targets, the ratios, and the numbers behind them.
//!
//! Every number is the median across rounds, followed by its range. Unsupported and failed
//! scenarios are listed along with the reason.
//!
//! The report starts with the short scenarios, continues with each [`Section`], and ends with the
//! results of `make wan`. These parts can be measured independently, and a run only replaces the
//! ones that it measured.

mod large_store;
mod request_shapes;
mod slow_disk;
mod table;

use std::collections::BTreeSet;
use std::fmt::Write as _;

use self::table::{ABSENT, figure, header, ratio, row};
use crate::log_file::RECORD_BYTES;
use crate::results::Results;
use crate::sample::{Metric, Outcome};
use crate::scenarios::Scenario;
use crate::targets::{self, Target};

/// The scenarios in the recorded report, which are also the ones that run by default.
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
    "plain-lock",
    "plain-renewal",
    "rest-keepalive",
    "hot-lock-new-lease",
    "leader-killed",
    "leader-frozen",
    "failed-puts-killed",
    "failed-puts-frozen",
    "limits-put",
    "limits-lock",
    "limits-flood",
    "flag-10",
    "flag-2000",
    "config-reports-100",
    "config-reports-10000",
    "config-fan-out",
    "config-fleet",
];

/// Everything from this heading on is written by `bench/wan/report.py`.
const WAN_HEADING: &str = "\n## Slow networks, disks, and DNS\n";

const SUMMARY_CHART: Chart = Chart {
    name: "summary",
    title: "Throughput, latency, and failover compared with etcd",
};
const LATENCY_CHART: Chart = Chart {
    name: "latency",
    title: "Latency compared with etcd",
};
const CURATOR_CHART: Chart = Chart {
    name: "curator",
    title: "The Java SDK compared with Curator",
};

/// The columns of the table that covers all scenarios.
const COMMON: [Metric; 8] = [
    Metric::Throughput,
    Metric::P50,
    Metric::P99,
    Metric::ServerCpu,
    Metric::ClientBusy,
    Metric::Rss,
    Metric::Heap,
    Metric::PeakRss,
];

/// What a report covers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// [`SCENARIOS`], the comparison with Curator, and every [`Section`].
    Whole,
    Only(Section),
    /// The scenarios that the user named.
    Chosen,
}

/// A part of the report that can be rerun on its own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Section {
    SlowDisk,
    RequestShapes,
    LargeStore,
}

/// A chart drawn by `bench/charts/draw.py`.
pub(crate) struct Chart {
    /// The file name, without an extension.
    pub(crate) name: &'static str,
    title: &'static str,
}

impl Scope {
    pub(crate) fn charts(self) -> &'static [Chart] {
        match self {
            Self::Whole => &[SUMMARY_CHART, LATENCY_CHART, CURATOR_CHART],
            Self::Only(_) | Self::Chosen => &[],
        }
    }

    pub(crate) fn includes(self, section: Section) -> bool {
        self == Self::Whole || self == Self::Only(section)
    }
}

impl Section {
    /// Every section, in the order they run and appear in the report.
    pub(crate) const ALL: [Self; 3] = [Self::SlowDisk, Self::RequestShapes, Self::LargeStore];

    /// Returns the name used for the section's flag and results file.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::SlowDisk => "slow-disk",
            Self::RequestShapes => "request-shapes",
            Self::LargeStore => "large-store",
        }
    }

    /// Returns the section's title, which is the same in the report and the README.
    fn title(self) -> &'static str {
        match self {
            Self::SlowDisk => "A slow disk with a journal",
            Self::RequestShapes => "Request shapes",
            Self::LargeStore => "A large store",
        }
    }

    fn heading(self) -> String {
        format!("\n## {}\n", self.title())
    }
}

/// Returns `report` with the part about the short scenarios replaced.
pub(crate) fn with_scenarios(report: &str, results: &Results, scope: Scope) -> String {
    render(results, scope) + &report[start_of(report, &Section::ALL)..]
}

/// Returns `report` with `section` replaced, or inserted if it was missing.
pub(crate) fn with_section(report: &str, section: Section, results: &Results) -> String {
    let text = render_section(section, results);
    let index = section as usize;
    let before = &report[..start_of(report, &Section::ALL[index..])];
    let after = &report[start_of(report, &Section::ALL[index + 1..])..];
    [before, &text, after].concat()
}

/// Returns the offset of the first of `sections` that's in the report. If none is, returns the
/// offset of the `make wan` results or the end of the report.
fn start_of(report: &str, sections: &[Section]) -> usize {
    sections
        .iter()
        .find_map(|section| report.find(&section.heading()))
        .or_else(|| report.find(WAN_HEADING))
        .unwrap_or(report.len())
}

/// Renders a section. It names its own build and machine, since it may come from a separate run.
fn render_section(section: Section, results: &Results) -> String {
    let (introduction, targets, measurements) = match section {
        Section::SlowDisk => (
            slow_disk::introduction(results),
            targets::SLOW_DISK,
            slow_disk::measurements(results),
        ),
        Section::RequestShapes => (
            request_shapes::introduction(results),
            targets::REQUEST_SHAPES,
            request_shapes::measurements(results),
        ),
        Section::LargeStore => (
            large_store::introduction(results),
            targets::LARGE_STORE,
            large_store::measurements(results),
        ),
    };
    let origin = format!(
        "We measured Quorate's `{}` build at commit {}. To rerun only this section, use \
         `make bench ARGS=--{}`. The [README](README.md#{}) describes the methodology.\n",
        results.build,
        results.commit,
        section.name(),
        section.title().to_lowercase().replace(' ', "-"),
    );
    let mut parts = vec![
        section.heading(),
        introduction,
        origin,
        machine(results) + &versions(results),
        table_of_targets(results, targets),
        measurements,
    ];
    let gaps = gaps(results);
    if !gaps.is_empty() {
        parts.push(format!("Some trials failed or were skipped:\n\n{gaps}"));
    }
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}

fn render(results: &Results, scope: Scope) -> String {
    let mut text = introduction(results, scope);
    let sections = [
        ("Targets", targets(results)),
        ("Failed and skipped trials", gaps(results)),
        ("Quorate relative to etcd", ratios(results)),
        ("Failed puts during failover", failed_puts(results)),
        ("Measurements", figures(results)),
        ("Scenarios", scenarios(results)),
        (
            "Machine and settings",
            machine(results) + &settings(results) + &versions(results),
        ),
    ];
    for (heading, body) in sections.iter().filter(|(_, body)| !body.is_empty()) {
        // Here and below, we ignore the result because writing to a `String` can't fail.
        let _ = write!(text, "\n## {heading}\n\n{body}");
    }
    text
}

fn introduction(results: &Results, scope: Scope) -> String {
    let settings = &results.settings;
    let mut text = format!(
        "# Quorate compared with etcd\n\n\
         Each system runs as a {}-member cluster with TLS for clients and mutual TLS between \
         peers, and clients log in as a regular user. The members and the load generator all \
         share {} cores and one disk, which is formatted as {}. We measured Quorate's `{}` build \
         at commit {}.\n\n\
         Each result is the median of {} rounds of {} s, with the range in parentheses. See \
         [Scenarios](#scenarios) for the workloads and the [README](README.md) for the \
         methodology. This file is generated by `make bench`. The sections after \
         [Machine and settings](#machine-and-settings) can be rerun separately, so each one lists \
         its own build and targets.\n",
        settings.members,
        results.machine.cores,
        results.machine.file_system,
        results.build,
        results.commit,
        settings.rounds,
        settings.duration_s,
    );
    for Chart { name, title } in scope.charts() {
        let _ = writeln!(text, "\n![{title}](charts/{name}.svg)");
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
        Metric::Heap,
    ];
    let heading = header(&[
        "scenario",
        "throughput",
        "p50",
        "p99",
        "server CPU per op",
        "RSS",
        "heap",
        "throughput relative to the baseline",
    ]);
    let mut table = String::new();
    for scenario in &results.scenarios {
        let name = &scenario.name;
        let ratios = columns.map(|metric| ratio(results, name, "etcd", metric));
        if ratios.iter().all(|cell| cell == ABSENT) {
            continue;
        }
        let mut cells = vec![name.clone()];
        cells.extend(ratios);
        cells.push(ratio(results, name, "baseline", Metric::Throughput));
        table += &row(&cells);
    }
    if table.is_empty() {
        return table;
    }
    format!(
        "Higher is better for throughput, and lower is better for everything else.\n\n\
         {heading}{table}"
    )
}

/// Shows the counts side by side rather than as a ratio, since either of them can be zero.
fn failed_puts(results: &Results) -> String {
    let mut rows = String::new();
    for scenario in Scenario::ALL.iter().filter(|one| one.counts_failed_puts()) {
        let name = scenario.to_string();
        let cells = ["quorate", "etcd"].map(|server| match results.server(&name, server) {
            None => ABSENT.to_owned(),
            Some(server)
                if server
                    .rounds
                    .iter()
                    .any(|one| matches!(one, Outcome::Failed(_))) =>
            {
                "**broken**".to_owned()
            }
            Some(server) => figure(server, Metric::FailedPuts),
        });
        if cells.iter().any(|cell| cell != ABSENT) {
            rows += &row(&[&name, &cells[0], &cells[1]]);
        }
    }
    if rows.is_empty() {
        return rows;
    }
    format!(
        "This table shows how many puts failed at the surviving members each time the leader went \
         down, averaged over one trial per system. See [Scenarios](#scenarios) for the totals and \
         errors.\n\n\
         {}{rows}",
        header(&["Scenario", "Quorate", "etcd"]),
    )
}

fn targets(results: &Results) -> String {
    let table = table_of_targets(results, targets::SHORT);
    if table.is_empty() {
        return table;
    }
    table + "\nWhen a target covers several scenarios, the table shows the worst result.\n"
}

fn table_of_targets(results: &Results, all: &[Target]) -> String {
    if results.settings.members != targets::MEMBERS {
        return String::new();
    }
    let mut table = header(&["metric", "target", "measured", "result", "scenario"]);
    for target in all {
        let bound = target.show_bound();
        let Some((value, scenario)) = target.measured(results) else {
            table += &row(&[target.name, &bound, ABSENT, "not measured", ABSENT]);
            continue;
        };
        let verdict = if target.bound.admits(value) {
            "met"
        } else {
            "**missed**"
        };
        table += &row(&[target.name, &bound, &target.show(value), verdict, scenario]);
    }
    table
}

fn figures(results: &Results) -> String {
    let mut heading = vec!["scenario", "server"];
    heading.extend(COMMON.map(Metric::heading));
    let mut table = header(&heading);
    for scenario in &results.scenarios {
        for server in &scenario.servers {
            let figures = COMMON.map(|metric| figure(server, metric));
            if figures.iter().all(|cell| cell == ABSENT) {
                continue;
            }
            let mut cells = vec![scenario.name.clone(), server.server.clone()];
            cells.extend(figures);
            table += &row(&cells);
        }
    }
    format!(
        "Writing and syncing {RECORD_BYTES} bytes takes {} ms on this disk (p99: {} ms), which is \
         the lower bound for a put. The baseline is a single process that syncs puts but doesn't \
         store or replicate them.\n\n{table}",
        Metric::P50.show(results.machine.fsync_p50_us),
        Metric::P99.show(results.machine.fsync_p99_us),
    )
}

/// Lists each scenario with its notes and the metrics that are specific to it.
fn scenarios(results: &Results) -> String {
    let mut list = String::new();
    for scenario in &results.scenarios {
        let _ = writeln!(list, "- `{}`: {}", scenario.name, scenario.about);
        for server in &scenario.servers {
            let sample = server.median().unwrap_or_default();
            let details: Vec<String> = sample
                .figures
                .into_keys()
                .filter(|metric| !COMMON.contains(metric) && *metric != Metric::Errors)
                .map(|metric| format!("{}: {}", metric.heading(), figure(server, metric)))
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
            // List each reason once, even if it came up in several rounds.
            let reasons: BTreeSet<String> = server.rounds.iter().filter_map(reason).collect();
            for reason in reasons {
                let _ = writeln!(list, "- {}, {}: {reason}", scenario.name, server.server);
            }
        }
    }
    list
}

/// Describes what went wrong in a trial, if anything. We report this separately because the median
/// would hide a single round's errors.
fn reason(outcome: &Outcome) -> Option<String> {
    match outcome {
        Outcome::Measured(sample) => {
            let errors = *sample.figures.get(&Metric::Errors)?;
            let first = sample.first_error.as_deref().unwrap_or("no response");
            (errors > 0.0)
                .then(|| format!("{errors} operations failed in one round, starting with: {first}"))
        }
        Outcome::NotOffered(reason) => Some(format!("skipped: {reason}")),
        Outcome::Failed(reason) => Some(format!("failed: {reason}")),
    }
}

fn machine(results: &Results) -> String {
    let machine = &results.machine;
    format!(
        "- {} cores, {}, {} MiB of memory, Linux {}\n\
         - Host file system: {}\n\
         - Load average before the run: {:.2}\n",
        machine.cores,
        machine.processor,
        machine.memory_mib,
        machine.kernel,
        machine.file_system,
        machine.load_average,
    )
}

fn settings(results: &Results) -> String {
    let settings = &results.settings;
    format!(
        "- {} rounds of {} s, each after {} s of warm-up, with {} keys, {} shared connections, \
         and seed {}\n",
        settings.rounds,
        settings.duration_s,
        settings.warm_up_s,
        settings.keys,
        settings.connections,
        settings.seed,
    )
}

fn versions(results: &Results) -> String {
    let mut list = String::new();
    for (server, version) in &results.versions {
        let _ = writeln!(list, "- {server}: {version}");
    }
    list
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample::Sample;

    /// Renders a report for a single metric. Each trial is a scenario, a server, and a value.
    fn report(metric: Metric, trials: &[(&str, &str, f64)]) -> String {
        let mut results = Results::default();
        results.settings.members = targets::MEMBERS;
        for (scenario, server, value) in trials {
            let mut sample = Sample::default();
            sample.set(metric, *value);
            results.add(scenario, "", server, Outcome::Measured(sample));
        }
        render(&results, Scope::Chosen)
    }

    #[track_caller]
    fn assert_has(text: &str, part: &str) {
        assert_eq!(text.matches(part).count(), 1, "{text}");
    }

    #[test]
    fn targets_are_checked_against_ratio_of_medians() {
        let trials = [
            ("put-64", "etcd", 10.0),
            ("put-64", "etcd", 12.0),
            ("put-64", "etcd", 2.0),
            ("put-64", "quorate", 29.0),
        ];
        let text = report(Metric::Throughput, &trials);
        assert_has(&text, "| put-64 | 2.90 | – |");
        assert_has(&text, "| ≥ 3.00 | 2.90 | **missed** |");
        assert_has(&text, "| ≥ 4.50 | – | not measured |");
    }

    #[test]
    fn ratio_range_compares_trials_from_same_round() {
        let trials = [
            ("put-64", "etcd", 10.0),
            ("put-64", "quorate", 40.0),
            ("put-64", "etcd", 20.0),
            ("put-64", "quorate", 30.0),
            ("put-64", "etcd", 5.0),
            ("put-64", "quorate", 10.0),
        ];
        let text = report(Metric::Throughput, &trials);
        assert_has(&text, "| put-64 | etcd | 10 (5–20) |");
        assert_has(&text, "| put-64 | 3.00 (1.50–4.00) |");
    }

    #[test]
    fn target_can_compare_two_scenarios() {
        let trials = [
            ("leader-killed", "quorate", 50.0),
            ("leader-frozen", "quorate", 500.0),
        ];
        assert_has(&report(Metric::P50, &trials), "| ≤ 0.20 | 0.10 | met |");
    }

    #[test]
    fn target_needs_all_its_scenarios_measured_and_reports_the_worst_one() {
        let trials = [
            ("get-1-leader", "etcd", 10.0),
            ("get-1-leader", "quorate", 4.0),
            ("get-1-follower", "etcd", 10.0),
            ("get-1-follower", "quorate", 6.0),
        ];
        assert_has(
            &report(Metric::P50, &trials),
            "| ≤ 0.50 | 0.60 | **missed** | get-1-follower |",
        );
        assert_has(
            &report(Metric::P50, &trials[..3]),
            "| ≤ 0.50 | – | not measured |",
        );
    }

    #[test]
    fn failed_puts_are_shown_as_counts_even_when_zero() {
        let trials = [
            ("failed-puts-killed", "etcd", 0.0),
            ("failed-puts-killed", "quorate", 0.0),
            ("failed-puts-frozen", "etcd", 16.0),
            ("failed-puts-frozen", "quorate", 0.1),
        ];
        let text = report(Metric::FailedPuts, &trials);
        assert_has(&text, "| failed-puts-killed | 0.00 | 0.00 |");
        assert_has(&text, "| failed-puts-frozen | 0.10 | 16.00 |");
        assert_has(&text, "| ≤ 0.00 | 0.00 | met | failed-puts-killed |");
        assert_has(&text, "| ≤ 0.00 | 0.10 | **missed** | failed-puts-frozen |");
        assert!(!text.contains("## Quorate relative to etcd"), "{text}");
    }

    #[test]
    fn lost_put_is_reported_as_broken_rather_than_zero() {
        let mut results = Results::default();
        let outcome = Outcome::Failed("a put is missing".to_owned());
        results.add("failed-puts-killed", "", "quorate", outcome);
        let text = render(&results, Scope::Chosen);
        assert_has(&text, "| failed-puts-killed | **broken** | – |");
        assert_has(&text, "quorate: failed: a put is missing");
    }

    #[test]
    fn run_replaces_only_its_own_report_section() {
        let of_commit = |commit: &str| Results {
            commit: commit.to_owned(),
            ..Results::default()
        };
        let wan = format!("{WAN_HEADING}\nA table.\n");
        let text = with_scenarios(&wan, &of_commit("first"), Scope::Chosen);
        let text = with_section(&text, Section::LargeStore, &of_commit("second"));
        let text = with_section(&text, Section::SlowDisk, &of_commit("third"));
        let text = with_section(&text, Section::SlowDisk, &of_commit("fourth"));
        assert_has(&text, "commit first");
        let text = with_scenarios(&text, &of_commit("fifth"), Scope::Chosen);
        let commits: Vec<_> = text
            .split("at commit ")
            .skip(1)
            .filter_map(|rest| rest.split('.').next())
            .collect();
        assert_eq!(commits, ["fifth", "fourth", "second"]);
        assert!(text.ends_with(&wan), "{text}");
    }

    #[test]
    fn errors_are_reported_once_even_if_most_rounds_have_none() {
        let trials = [0.0, 7.0, 0.0, 7.0, 0.0].map(|errors| ("cas", "quorate", errors));
        assert_has(
            &report(Metric::Errors, &trials),
            "- cas, quorate: 7 operations failed in one round",
        );
    }
}
