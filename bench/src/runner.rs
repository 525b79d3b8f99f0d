//! Runs all chosen scenarios, with several rounds of each, and one trial for each server in a
//! round.
//!
//! The servers alternate within a scenario, so that changes on the machine during a run affect all
//! of them. Each round begins with another server. Each trial has a new process with an empty data
//! directory. Only neighbouring scenarios that write nothing share one.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;

use crate::machine::Machine;
use crate::progress::Progress;
use crate::report;
use crate::results::{Results, Settings};
use crate::sample::{Failure, Outcome, Sample};
use crate::scenarios::{Plan, Scenario};
use crate::scripts;
use crate::servers::{Programs, Server, ServerKind};

/// Maximum duration of a trial. A slow server needs most of it to load a million keys.
const ITERATION_TIMEOUT: Duration = Duration::from_secs(900);

/// The scenarios and servers of a run.
pub(crate) struct Run {
    /// The scenarios, in order.
    pub(crate) scenarios: Vec<Scenario>,
    /// The servers, in the order of the first round.
    pub(crate) servers: Vec<ServerKind>,
    /// Amount of load.
    pub(crate) plan: Plan,
    /// The same amounts as numbers for the report.
    pub(crate) settings: Settings,
    /// Paths of the servers' programs.
    pub(crate) programs: Programs,
    /// Whether the run also compares with Curator, and draws the charts.
    pub(crate) is_whole_report: bool,
}

impl Run {
    /// Runs all scenarios. Writes `results.json` and `REPORT.md` into `out` after each scenario, so
    /// that a cancelled run leaves its results up to then.
    ///
    /// # Errors
    /// The results cannot be written, or the disk cannot be measured. Failures of servers are
    /// results, not errors.
    pub(crate) async fn execute(&self, out: &Path) -> anyhow::Result<()> {
        std::fs::create_dir_all(out).with_context(|| format!("--out {}", out.display()))?;
        let mut versions = BTreeMap::new();
        for server in &self.servers {
            versions.insert(server.to_string(), self.programs.version(*server).await);
        }
        let machine = Machine::measure(&self.programs.data_root)?;
        let mut results = Results {
            machine,
            settings: self.settings.clone(),
            versions,
            scenarios: vec![],
        };
        let progress = Progress::new(self.iterations());
        let groups = self
            .scenarios
            .chunk_by(|one, next| one.only_reads() && next.only_reads());
        for group in groups {
            let mut servers = self.servers.clone();
            servers.retain(|server| group.iter().any(|scenario| scenario.suits(*server)));
            for round in 0..self.settings.rounds {
                for kind in servers.iter().cycle().skip(round).take(servers.len()) {
                    self.run_group(group, *kind, round, &mut results, &progress)
                        .await;
                }
            }
            self.write(&results, out)?;
        }
        progress.finish();
        if self.is_whole_report {
            scripts::compare_with_curator(&self.programs, &mut results);
            self.write(&results, out)?;
            scripts::draw_charts(out)?;
        }
        Ok(())
    }

    fn write(&self, results: &Results, out: &Path) -> anyhow::Result<()> {
        results.write(&out.join("results.json"))?;
        let report = report::render(results, self.is_whole_report);
        Ok(std::fs::write(out.join("REPORT.md"), report)?)
    }

    fn iterations(&self) -> usize {
        self.scenarios
            .iter()
            .map(|scenario| self.servers_of(*scenario).len() * self.settings.rounds)
            .sum()
    }

    fn servers_of(&self, scenario: Scenario) -> Vec<ServerKind> {
        self.servers
            .iter()
            .copied()
            .filter(|server| scenario.suits(*server))
            .collect()
    }

    /// Runs one trial of each scenario of a group, on one server.
    async fn run_group(
        &self,
        group: &[Scenario],
        kind: ServerKind,
        round: usize,
        results: &mut Results,
        progress: &Progress,
    ) {
        let mut shared = None;
        for scenario in group.iter().filter(|scenario| scenario.suits(kind)) {
            let step = format!("{scenario}, {kind}, round {}", round + 1);
            progress.begin(&step);
            let trial = Box::pin(self.trial(*scenario, kind, &mut shared));
            let outcome = match tokio::time::timeout(ITERATION_TIMEOUT, trial).await {
                Ok(sample) => Outcome::from(sample),
                Err(_) => Outcome::Failed(format!("not done after {ITERATION_TIMEOUT:?}")),
            };
            progress.end(&step, &outcome);
            if matches!(outcome, Outcome::Failed(_)) {
                // The server may be broken, so the next scenario starts another one.
                discard(shared.take()).await;
            }
            results.add(
                &scenario.to_string(),
                scenario.about(),
                &kind.to_string(),
                outcome,
            );
        }
        discard(shared).await;
    }

    async fn trial(
        &self,
        scenario: Scenario,
        kind: ServerKind,
        shared: &mut Option<Server>,
    ) -> Result<Sample, Failure> {
        if let Some(server) = shared {
            return scenario.run(server, &self.plan).await;
        }
        let server = shared.insert(Server::start(kind, &self.programs).await?);
        scenario.prepare(server, &self.plan).await?;
        scenario.run(server, &self.plan).await
    }
}

/// Waits for the end of a server's processes, so that they do not disturb the next trial.
async fn discard(server: Option<Server>) {
    if let Some(mut server) = server {
        // After an error, the drop kills the other processes.
        let _ = server.kill().await;
    }
}
