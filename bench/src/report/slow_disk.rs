//! Renders the report's section on the emulated disk.

use super::table::{ABSENT, figure, header, ratio, row};
use crate::results::Results;
use crate::sample::Metric;
use crate::slow_disk::WRITE_LATENCY;

const COLUMNS: [Metric; 5] = [
    Metric::Throughput,
    Metric::P50,
    Metric::P99,
    Metric::WritesPerSync,
    Metric::IdleSync,
];

pub(super) fn introduction(results: &Results) -> String {
    let settings = &results.settings;
    format!(
        "Each member of a {}-member cluster gets its own emulated disk, formatted as ext4 with a \
         journal, where every write takes at least {} ms. In `slow-disk-lock`, 16 clients each \
         acquire and release their own lock, using REST for Quorate and v3lock for etcd. In \
         `slow-disk-put`, 16 clients put 2 KiB values. Each result is the median of {} rounds of \
         {} s, with the range in parentheses. The last column is the latency that we measured on \
         the idle disks before each trial.\n",
        settings.members,
        WRITE_LATENCY.as_millis(),
        settings.rounds,
        settings.duration_s,
    )
}

/// Returns the table, or an empty string if every trial was skipped.
pub(super) fn measurements(results: &Results) -> String {
    let mut rows = String::new();
    for scenario in &results.scenarios {
        let mut add = |label: &str, values: &[String]| {
            if values.iter().any(|cell| cell != ABSENT) {
                rows += &row(&[&[scenario.name.clone(), label.to_owned()], values].concat());
            }
        };
        for server in &scenario.servers {
            add(
                &server.server,
                &COLUMNS.map(|metric| figure(server, metric)),
            );
        }
        let ratios = COLUMNS.map(|metric| ratio(results, &scenario.name, "etcd", metric));
        add("ratio", &ratios);
    }
    if rows.is_empty() {
        return rows;
    }
    let mut headings = vec!["scenario", "server"];
    headings.extend(COLUMNS.map(Metric::heading));
    header(&headings) + &rows
}
