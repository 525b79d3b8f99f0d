//! Runs the repository's scripts that identify the commit, provide etcd, benchmark Curator, and
//! draw the charts.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::Context as _;

use crate::report::Chart;
use crate::results::Results;
use crate::sample::{Metric, Outcome, Sample};
use crate::servers::Programs;

/// The description of the scenarios that `bench/sdk/curator.sh` runs.
const JAVA_LOCKS: &str = "Java threads acquire and release locks through a follower";

/// Each round's lock cycles per second, keyed by scenario and then by server.
type Rates = BTreeMap<String, BTreeMap<String, Vec<f64>>>;

pub(crate) fn in_workspace(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name(path)
}

/// Returns the current commit, with a note if the working tree has uncommitted changes.
pub(crate) fn commit() -> anyhow::Result<String> {
    let line = output(&mut Command::new(in_workspace("bench/commit.sh")))?;
    Ok(line.trim_end().to_owned())
}

/// Returns the path to the latest etcd release, building it first if necessary.
pub(crate) fn newest_etcd() -> anyhow::Result<PathBuf> {
    let path = output(Command::new(in_workspace("scripts/etcd.sh")).arg("newest"))
        .context("failed to build etcd; use --etcd to specify an existing binary")?;
    Ok(path.trim_end().into())
}

/// Compares the Java SDK with Curator, and adds the measurements or the failure to `results`.
pub(crate) fn compare_with_curator(programs: &Programs, results: &mut Results) {
    let mut command = Command::new(in_workspace("bench/sdk/curator.sh"));
    command
        .arg(&programs.quorate)
        .arg(format!("--rounds={}", results.settings.rounds))
        .arg(format!("--seconds={}", results.settings.duration_s))
        .arg("--data-root")
        .arg(&programs.data_root);
    match output(&mut command).and_then(|text| Ok(serde_json::from_str(&text)?)) {
        Ok(rates) => add_rates(rates, results),
        Err(error) => {
            let outcome = Outcome::Failed(error.to_string());
            results.add("java-lock", JAVA_LOCKS, "quorate", outcome);
        }
    }
}

/// Draws the charts in the `out` directory from the `results.json` there.
pub(crate) fn draw_charts(out: &Path, charts: &[Chart]) -> anyhow::Result<()> {
    let script = in_workspace("bench/charts/draw.sh");
    for chart in charts {
        output(Command::new(&script).arg(out).arg(chart.name))?;
    }
    Ok(())
}

fn add_rates(rates: Rates, results: &mut Results) {
    for (scenario, servers) in rates {
        for (server, rounds) in servers {
            for rate in rounds {
                let mut sample = Sample::default();
                sample.set(Metric::Throughput, rate);
                results.add(&scenario, JAVA_LOCKS, &server, Outcome::Measured(sample));
            }
        }
    }
}

fn output(command: &mut Command) -> anyhow::Result<String> {
    let script = command.get_program().display().to_string();
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .context(script.clone())?;
    anyhow::ensure!(output.status.success(), "{script}: {}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}
