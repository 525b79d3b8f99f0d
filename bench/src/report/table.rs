//! Formats the rows and cells of the report's Markdown tables.

use std::fmt::Write as _;

use crate::results::{Results, ServerResults};
use crate::sample::{Metric, median};

/// The placeholder for a value that wasn't measured.
pub(super) const ABSENT: &str = "–";

pub(super) fn row<S: AsRef<str>>(cells: &[S]) -> String {
    let mut line = String::from("|");
    for cell in cells {
        let _ = write!(line, " {} |", cell.as_ref());
    }
    line + "\n"
}

/// Formats a table's header row and the rule below it, capitalizing the headings.
pub(super) fn header(headings: &[&str]) -> String {
    const ALWAYS_LOWERCASE: [&str; 3] = ["etcd", "p50", "p99"];
    let capitalize = |heading: &&str| {
        if ALWAYS_LOWERCASE
            .iter()
            .any(|word| heading.starts_with(word))
        {
            return (*heading).to_owned();
        }
        heading[..1].to_uppercase() + &heading[1..]
    };
    let cells: Vec<String> = headings.iter().map(capitalize).collect();
    format!("{}|{}\n", row(&cells), "---|".repeat(cells.len()))
}

pub(super) fn ratio(results: &Results, scenario: &str, other: &str, metric: Metric) -> String {
    let value = results.ratio(scenario, other, metric);
    let rounds = results.round_ratios(scenario, other, metric);
    with_range(value, rounds, |ratio| format!("{ratio:.2}"))
}

pub(super) fn figure(server: &ServerResults, metric: Metric) -> String {
    let rounds: Vec<f64> = server.values(metric).flatten().collect();
    with_range(median(rounds.clone()), rounds, |value| metric.show(value))
}

/// Formats `value`, followed by its range if there was more than one round.
fn with_range(value: Option<f64>, mut rounds: Vec<f64>, show: impl Fn(f64) -> String) -> String {
    let Some(value) = value else {
        return ABSENT.to_owned();
    };
    rounds.sort_by(f64::total_cmp);
    match rounds[..] {
        [lowest, .., highest] => format!("{} ({}–{})", show(value), show(lowest), show(highest)),
        _ => show(value),
    }
}
