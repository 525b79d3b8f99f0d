//! Holds a run's results in the format of `results.json`, and computes the medians and ratios for
//! the report.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde::Serialize;

use crate::machine::Machine;
use crate::sample::{Metric, Outcome, Sample};
use crate::scenarios::large_store;

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Results {
    /// The name of the Quorate build, such as `release`.
    pub(crate) build: String,
    /// The workspace's commit when the run started.
    pub(crate) commit: String,
    pub(crate) machine: Machine,
    pub(crate) settings: Settings,
    /// Each server's version, keyed by server name.
    pub(crate) versions: BTreeMap<String, String>,
    pub(crate) scenarios: Vec<ScenarioResults>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Settings {
    /// The cluster size for both etcd and Quorate.
    pub(crate) members: usize,
    /// The number of trials that each server gets in each scenario.
    pub(crate) rounds: usize,
    /// The length of the measured window.
    pub(crate) duration_s: f64,
    pub(crate) warm_up_s: f64,
    /// The maximum number of HTTP/2 connections in a scenario.
    pub(crate) connections: usize,
    /// The number of keys in every scenario except the bulk one.
    pub(crate) keys: usize,
    pub(crate) bulk_keys: usize,
    /// The number of config subscribers.
    pub(crate) followers: usize,
    /// The rate of the open loops, in operations per second.
    pub(crate) rate: u32,
    /// The number of keys for the request shapes.
    pub(crate) shape_keys: usize,
    pub(crate) large_store: large_store::Size,
    pub(crate) seed: u64,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct ScenarioResults {
    pub(crate) name: String,
    pub(crate) about: &'static str,
    pub(crate) servers: Vec<ServerResults>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct ServerResults {
    pub(crate) server: String,
    /// The outcome of each trial.
    pub(crate) rounds: Vec<Outcome>,
}

impl ServerResults {
    /// Returns the value of `metric` in each round, or `None` for a round that didn't measure it.
    pub(crate) fn values(&self, metric: Metric) -> impl Iterator<Item = Option<f64>> {
        self.rounds.iter().map(move |outcome| match outcome {
            Outcome::Measured(sample) => sample.figures.get(&metric).copied(),
            Outcome::NotOffered(_) | Outcome::Failed(_) => None,
        })
    }

    /// Returns the median of the rounds that were measured, or `None` if there weren't any.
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

    /// Returns the median of `metric` across rounds.
    pub(crate) fn figure(&self, scenario: &str, server: &str, metric: Metric) -> Option<f64> {
        let server = self.server(scenario, server)?;
        server.median()?.figures.get(&metric).copied()
    }

    /// Returns Quorate's median divided by that of the server named `other`.
    pub(crate) fn ratio(&self, scenario: &str, other: &str, metric: Metric) -> Option<f64> {
        let ratio =
            self.figure(scenario, "quorate", metric)? / self.figure(scenario, other, metric)?;
        ratio.is_finite().then_some(ratio)
    }

    /// Returns the ratio of Quorate to `other` for each round in which both servers have a value
    /// for `metric`.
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

    /// Writes the results to `path` as JSON.
    ///
    /// # Errors
    ///
    /// Fails if the file can't be written.
    pub(crate) fn write(&self, path: &Path) -> anyhow::Result<()> {
        let mut text = serde_json::to_string_pretty(self)?;
        text.push('\n');
        Ok(fs::write(path, text)?)
    }

    pub(crate) fn server(&self, scenario: &str, server: &str) -> Option<&ServerResults> {
        let scenario = self.scenarios.iter().find(|own| own.name == scenario)?;
        scenario.servers.iter().find(|own| own.server == server)
    }
}
