//! Renders the report's section on the large store.

use super::table::{ABSENT, header, ratio, row};
use crate::results::{Results, ScenarioResults};
use crate::sample::Metric;
use crate::scenarios::large_store::PERIOD;

const FIGURES: [Metric; 7] = [
    Metric::Throughput,
    Metric::P99,
    Metric::Written,
    Metric::Disk,
    Metric::Rss,
    Metric::Heap,
    Metric::PeakRss,
];

pub(super) fn measurements(results: &Results) -> String {
    let (periods, stages): (Vec<_>, Vec<_>) = results
        .scenarios
        .iter()
        .partition(|stage| stage.name.starts_with(PERIOD));
    let tables = [
        ratios(results, &stages),
        "Ratios are Quorate's result divided by etcd's. In the tables below, each cell shows \
         Quorate / etcd, and the disk and memory figures are per member.\n"
            .to_owned(),
        figures(results, &stages),
        figures(results, &periods),
    ];
    tables.join("\n")
}

pub(super) fn introduction(results: &Results) -> String {
    let size = results.settings.large_store;
    format!(
        "Each {}-member cluster holds {} keys with random 4 KiB values, which clients overwrite \
         for {} periods of {} s. The sustained results cover the last {} periods, and each later \
         stage lasts {} s. Quorate runs with its default quota and compaction. etcd runs without a \
         quota, and a client compacts it so that it keeps the same 1–2 GiB of history. Each \
         system gets one trial.\n",
        results.settings.members,
        size.keys,
        size.periods,
        size.period_s,
        size.sustained_periods(),
        size.stage_s,
    )
}

fn ratios(results: &Results, stages: &[&ScenarioResults]) -> String {
    let heading = [
        "stage",
        "workload",
        "throughput ratio",
        "p99 ratio",
        "disk write ratio",
    ];
    let columns = [Metric::Throughput, Metric::P99, Metric::Written];
    let mut table = header(&heading);
    for stage in stages {
        let mut cells = vec![stage.name.clone(), stage.about.to_owned()];
        cells.extend(columns.map(|metric| ratio(results, &stage.name, "etcd", metric)));
        table += &row(&cells);
    }
    table
}

fn figures(results: &Results, stages: &[&ScenarioResults]) -> String {
    let mut heading = vec!["stage"];
    heading.extend(FIGURES.map(Metric::heading));
    heading.push("p99 ratio");
    let mut table = header(&heading);
    for stage in stages {
        let mut cells = vec![stage.name.clone()];
        cells.extend(FIGURES.map(|metric| pair(results, &stage.name, metric)));
        cells.push(ratio(results, &stage.name, "etcd", Metric::P99));
        table += &row(&cells);
    }
    table
}

fn pair(results: &Results, stage: &str, metric: Metric) -> String {
    let show = |server| {
        let value = results.figure(stage, server, metric);
        value.map_or_else(|| ABSENT.to_owned(), |value| metric.show(value))
    };
    format!("{} / {}", show("quorate"), show("etcd"))
}
