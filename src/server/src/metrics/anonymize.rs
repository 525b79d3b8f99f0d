//! Removes namespace names from a rendered metrics page.
//!
//! Every named namespace is folded into `_other`, so totals and alerts still work.

use std::collections::HashMap;
use std::fmt::Write;

use super::namespace_labels::OTHER;

/// The start of the `namespace` label.
const LABEL: &str = "namespace=\"";

/// The one metric whose namespaces are combined by taking the maximum rather than the sum.
const LONGEST_HOLD: &str = "quorate_lock_contended_hold_seconds";

/// Returns `page` with the series of all namespaces merged. Each merged series takes the place of
/// its first source, which keeps the lines of a histogram together.
pub(super) fn without_namespaces(page: &str) -> String {
    let mut lines: Vec<(String, Option<f64>)> = Vec::new();
    let mut positions = HashMap::new();
    for line in page.lines() {
        let Some((series, value)) = renamed(line) else {
            lines.push((line.to_owned(), None));
            continue;
        };
        let position = *positions.entry(series.clone()).or_insert_with(|| {
            lines.push((series, None));
            lines.len() - 1
        });
        let total = lines[position].1.get_or_insert(0.0);
        *total = if line.starts_with(LONGEST_HOLD) {
            total.max(value)
        } else {
            *total + value
        };
    }
    let mut merged = String::with_capacity(page.len());
    for (text, value) in lines {
        match value {
            Some(value) => writeln!(merged, "{text} {value}"),
            None => writeln!(merged, "{text}"),
        }
        .expect("writing to a string can't fail");
    }
    merged
}

/// Splits a sample that has a namespace into its renamed series and its value.
fn renamed(line: &str) -> Option<(String, f64)> {
    let (metric, rest) = line.split_once(LABEL)?;
    let (_, rest) = rest.split_once('"').filter(|(name, _)| !name.is_empty())?;
    let (labels, value) = rest.rsplit_once(' ')?;
    let series = format!("{metric}{LABEL}{OTHER}\"{labels}");
    Some((series, value.parse().unwrap_or(f64::NAN)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_are_merged_across_namespaces() {
        let page = r#"# TYPE a histogram
a_sum{namespace="pay",route="/x"} 0.5
a_bucket{le="1.0",namespace="pay",route="/x"} 1
a_sum{namespace="",route="/x"} 7
a_sum{namespace="_other",route="/x"} 0.25
a_bucket{le="1.0",namespace="shop",route="/x"} 2
a_sum{namespace="shop",route="/y"} 1
quorate_lock_contended_hold_seconds{namespace="pay"} 9
quorate_lock_contended_hold_seconds{namespace="shop"} 4
# EOF
"#;
        let expected = r#"# TYPE a histogram
a_sum{namespace="_other",route="/x"} 0.75
a_bucket{le="1.0",namespace="_other",route="/x"} 3
a_sum{namespace="",route="/x"} 7
a_sum{namespace="_other",route="/y"} 1
quorate_lock_contended_hold_seconds{namespace="_other"} 9
# EOF
"#;
        assert_eq!(without_namespaces(page), expected);
    }
}
