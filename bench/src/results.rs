//! Results of a run, in the structure of `results.json`, and the medians and ratios that the report
//! needs.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde::{Serialize, Serializer};

use crate::machine::Machine;
use crate::sample::{Metric, Outcome, Sample};
use crate::servers::ServerKind;

/// Results of a run.
#[derive(Debug, Serialize)]
pub(crate) struct Results {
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
#[derive(Clone, Debug, Serialize)]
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
    /// Seed of all random data.
    pub(crate) seed: u64,
}

/// Results of a scenario.
#[derive(Debug, Serialize)]
pub(crate) struct ScenarioResults {
    /// Name of the scenario.
    pub(crate) name: String,
    /// Description of the scenario.
    pub(crate) about: &'static str,
    /// Results by server.
    pub(crate) servers: Vec<ServerResults>,
}

/// Results of one server in one scenario.
#[derive(Debug, Serialize)]
pub(crate) struct ServerResults {
    /// The server.
    #[serde(serialize_with = "as_name")]
    pub(crate) server: ServerKind,
    /// Outcome of each trial.
    pub(crate) rounds: Vec<Outcome>,
}

fn as_name<S: Serializer>(kind: &ServerKind, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(kind)
}

impl ServerResults {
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

impl ScenarioResults {
    /// Returns the median of one figure of one server.
    pub(crate) fn figure(&self, server: ServerKind, metric: Metric) -> Option<f64> {
        let results = self
            .servers
            .iter()
            .find(|results| results.server == server)?;
        results.median()?.figures.get(&metric).copied()
    }

    /// Divides a figure of one server by the same figure of another server.
    pub(crate) fn ratio(&self, server: ServerKind, to: ServerKind, metric: Metric) -> Option<f64> {
        let reference = self
            .figure(to, metric)
            .filter(|reference| *reference > 0.0)?;
        Some(self.figure(server, metric)? / reference)
    }
}

impl Results {
    /// Returns the results of the scenario `name`.
    pub(crate) fn scenario(&self, name: &str) -> Option<&ScenarioResults> {
        self.scenarios.iter().find(|scenario| scenario.name == name)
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
}
