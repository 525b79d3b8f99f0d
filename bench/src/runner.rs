//! Runs all chosen scenarios, with several rounds of each, and one trial for each server in a
//! round.
//!
//! The servers alternate within a scenario, so that changes on the machine during a run affect all
//! of them. Each round begins with another server. Each trial has a new process with an empty data
//! directory.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;

use crate::machine::Machine;
use crate::progress::Progress;
use crate::report;
use crate::results::{Results, ScenarioResults, ServerResults, Settings};
use crate::sample::{Failure, Outcome, Sample};
use crate::scenarios::{Plan, Scenario};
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
        for scenario in &self.scenarios {
            results
                .scenarios
                .push(self.scenario(*scenario, &progress).await);
            results.write(&out.join("results.json"))?;
            report::write(&results, &out.join("REPORT.md"))?;
        }
        progress.finish();
        Ok(())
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

    async fn scenario(&self, scenario: Scenario, progress: &Progress) -> ScenarioResults {
        let mut servers: Vec<ServerResults> = self
            .servers_of(scenario)
            .into_iter()
            .map(|server| ServerResults {
                server,
                rounds: vec![],
            })
            .collect();
        for round in 0..self.settings.rounds {
            for iteration in 0..servers.len() {
                let index = (round + iteration) % servers.len();
                let results = &mut servers[index];
                let step = format!("{scenario}, {}, round {}", results.server, round + 1);
                progress.begin(&step);
                let outcome = Outcome::from(self.iteration(scenario, results.server).await);
                progress.end(&step, &outcome);
                results.rounds.push(outcome);
            }
        }
        ScenarioResults {
            name: scenario.to_string(),
            about: scenario.about(),
            servers,
        }
    }

    async fn iteration(&self, scenario: Scenario, kind: ServerKind) -> Result<Sample, Failure> {
        let mut server = Server::start(kind, &self.programs).await?;
        let sample =
            match tokio::time::timeout(ITERATION_TIMEOUT, scenario.run(&mut server, &self.plan))
                .await
            {
                Ok(sample) => sample,
                Err(_) => Err(Failure::broken(format!(
                    "not done after {ITERATION_TIMEOUT:?}"
                ))),
            };
        server.stop().await?;
        sample
    }
}
