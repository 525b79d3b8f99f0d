//! Results of a run, in the structure of `results.json`, and the medians and ratios that the report
//! needs.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde::Serialize;

use crate::machine::Machine;
use crate::sample::{Metric, Outcome, Sample};
use crate::scenarios::large_store;

/// Results of a run.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Results {
    /// Name of the build of Quorate, such as `release`.
    pub(crate) build: String,
    /// The commit of the workspace when the run began.
    pub(crate) commit: String,
    /// The machine of the run.
    pub(crate) machine: Machine,
    /// The settings of the run.
    pub(crate) settings: Settings,
    /// Versions of the servers, by their names.
    pub(crate) versions: BTreeMap<String, String>,
    /// Results by scenario.
    pub(crate) scenarios: Vec<ScenarioResults>,
}

/// Settings of a run, as numbers.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Settings {
    /// Members of etcd and of Quorate.
    pub(crate) members: usize,
    /// Trials of each server in each scenario.
    pub(crate) rounds: usize,
    /// Duration of the measured window, in seconds.
    pub(crate) duration_s: f64,
    /// Time before the measured window, in seconds.
    pub(crate) warm_up_s: f64,
    /// Maximum number of HTTP/2 connections in a scenario.
    pub(crate) connections: usize,
    /// Number of keys in all scenarios except the bulk one.
    pub(crate) keys: usize,
    /// Number of keys in the bulk scenario.
    pub(crate) bulk_keys: usize,
    /// Number of clients that follow a configuration.
    pub(crate) followers: usize,
    /// Operations a second in an open loop.
    pub(crate) rate: u32,
    /// Size and duration of the trial with a large store.
    pub(crate) large_store: large_store::Size,
    /// Seed of all random data.
    pub(crate) seed: u64,
}

/// Results of a scenario.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ScenarioResults {
    /// Name of the scenario.
    pub(crate) name: String,
    /// Description of the scenario.
    pub(crate) about: &'static str,
    /// Results by server.
    pub(crate) servers: Vec<ServerResults>,
}

/// Results of one server in one scenario.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ServerResults {
    /// Name of the server.
    pub(crate) server: String,
    /// Outcome of each trial.
    pub(crate) rounds: Vec<Outcome>,
}

impl ServerResults {
    /// Returns one figure of each round. It is none for a round that has not measured it.
    pub(crate) fn values(&self, metric: Metric) -> impl Iterator<Item = Option<f64>> {
        self.rounds.iter().map(move |outcome| match outcome {
            Outcome::Measured(sample) => sample.figures.get(&metric).copied(),
            Outcome::NotOffered(_) | Outcome::Failed(_) => None,
        })
    }

    /// Returns the medians over the measured rounds. None if no round was measured.
    pub(crate) fn median(&self) -> Option<Sample> {
        let samples: Vec<&Sample> = self
            .rounds
            .iter()
            .filter_map(|outcome| match outcome {
                Outcome::Measured(sample) => Some(sample),
                Outcome::NotOffered(_) | Outcome::Failed(_) => None,
            })
            .collect();
        if samples.is_empty() {
            None
        } else {
            Some(Sample::median_of(&samples))
        }
    }
}

impl Results {
    /// Adds the outcome of a trial.
    pub(crate) fn add(
        &mut self,
        scenario: &str,
        about: &'static str,
        server: &str,
        outcome: Outcome,
    ) {
        let known = self.scenarios.iter().position(|own| own.name == scenario);
        let index = known.unwrap_or_else(|| {
            self.scenarios.push(ScenarioResults {
                name: scenario.to_owned(),
                about,
                servers: Vec::new(),
            });
            self.scenarios.len() - 1
        });
        let servers = &mut self.scenarios[index].servers;
        match servers.iter_mut().find(|own| own.server == server) {
            Some(known) => known.rounds.push(outcome),
            None => servers.push(ServerResults {
                server: server.to_owned(),
                rounds: vec![outcome],
            }),
        }
    }

    /// Returns the median of one figure of one server.
    pub(crate) fn figure(&self, scenario: &str, server: &str, metric: Metric) -> Option<f64> {
        let server = self.server(scenario, server)?;
        server.median()?.figures.get(&metric).copied()
    }

    /// Divides a figure of Quorate by the same figure of another server.
    pub(crate) fn ratio(&self, scenario: &str, other: &str, metric: Metric) -> Option<f64> {
        let ratio =
            self.figure(scenario, "quorate", metric)? / self.figure(scenario, other, metric)?;
        ratio.is_finite().then_some(ratio)
    }

    /// Returns the same ratio for each round in which both servers have the figure.
    pub(crate) fn round_ratios(&self, scenario: &str, other: &str, metric: Metric) -> Vec<f64> {
        let values = |server| {
            self.server(scenario, server)
                .into_iter()
                .flat_map(|server| server.values(metric))
        };
        values("quorate")
            .zip(values(other))
            .filter_map(|(own, other)| Some(own? / other?))
            .collect()
    }

    /// Writes the results as JSON.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(crate) fn write(&self, path: &Path) -> anyhow::Result<()> {
        let mut text = serde_json::to_string_pretty(self)?;
        text.push('\n');
        Ok(fs::write(path, text)?)
    }

    fn server(&self, scenario: &str, server: &str) -> Option<&ServerResults> {
        let scenario = self.scenarios.iter().find(|own| own.name == scenario)?;
        scenario.servers.iter().find(|own| own.server == server)
    }
}
