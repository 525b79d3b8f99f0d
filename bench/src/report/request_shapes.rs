//! Renders the report's section on request shapes.

use super::table::{ABSENT, figure, header, ratio, row};
use crate::results::Results;
use crate::sample::Metric;

pub(super) fn introduction(results: &Results) -> String {
    let settings = &results.settings;
    format!(
        "One client sends these requests to the leader, one at a time. Each {}-member cluster \
         holds {} keys with random 4 KiB values, and half of them have been overwritten since the \
         old revision. The table shows the median of {} rounds with the range in parentheses, \
         except for the last four requests, which run once. Lower is better, and a time ratio is \
         in bold if Quorate was slower than etcd.\n",
        settings.members, settings.shape_keys, settings.rounds,
    )
}

pub(super) fn measurements(results: &Results) -> String {
    let mut table = header(&[
        "shape",
        "request",
        "Quorate (ms)",
        "etcd (ms)",
        "time ratio",
        "Quorate CPU (ms)",
        "etcd CPU (ms)",
    ]);
    for shape in &results.scenarios {
        let name = &shape.name;
        let pair = |metric| {
            ["quorate", "etcd"].map(|server| match results.server(name, server) {
                Some(server) => figure(server, metric),
                None => ABSENT.to_owned(),
            })
        };
        let mut time_ratio = ratio(results, name, "etcd", Metric::Elapsed);
        if results.ratio(name, "etcd", Metric::Elapsed) > Some(1.0) {
            time_ratio = format!("**{time_ratio}**");
        }
        let mut cells = vec![name.clone(), shape.about.to_owned()];
        cells.extend(pair(Metric::Elapsed));
        cells.push(time_ratio);
        cells.extend(pair(Metric::MemberCpu));
        table += &row(&cells);
    }
    table
}
