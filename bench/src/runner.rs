//! Runs all chosen scenarios, with several rounds of each, and one trial for each server in a
//! round.
//!
//! The servers alternate within a scenario, so that changes on the machine during a run affect all
//! of them. Each round begins with another server. Each trial has a new process with an empty data
//! directory. Only neighbouring scenarios that write nothing share one.
//!
//! The large store comes last. It takes minutes, so each server has only one trial of it.
//!
//! Each build of Quorate has its own report. All reports have the same trials of the other servers.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;

use crate::machine::Machine;
use crate::progress::Progress;
use crate::report::{self, Scope};
use crate::results::{Results, Settings};
use crate::sample::{Failure, Outcome, Sample};
use crate::scenarios::{Plan, Scenario, large_store};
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
    /// The builds of Quorate: at least one.
    pub(crate) builds: Vec<Build>,
    /// Extent of the reports.
    pub(crate) scope: Scope,
}

/// A build of Quorate.
pub(crate) struct Build {
    /// Its name, such as `release`. It is unique in a run.
    pub(crate) name: String,
    /// Paths of this build and of the other servers' programs.
    pub(crate) programs: Programs,
    /// Directory for its report.
    pub(crate) out: PathBuf,
}

/// A server that has one trial in each round.
#[derive(Clone, Copy)]
struct Contender<'a> {
    kind: ServerKind,
    build: &'a Build,
}

impl Run {
    /// Runs all that was chosen. Writes the results and the report of each build after each
    /// scenario, so that a cancelled run leaves its results up to then.
    ///
    /// # Errors
    /// The results cannot be written, or the disk cannot be measured. Failures of servers are
    /// results, not errors.
    pub(crate) async fn execute(&self) -> anyhow::Result<()> {
        let machine = Machine::measure(&self.builds[0].programs.data_root)?;
        let commit = scripts::commit()?;
        let mut reports = Vec::new();
        for build in &self.builds {
            let out = &build.out;
            std::fs::create_dir_all(out).with_context(|| format!("--out {}", out.display()))?;
            reports.push(self.empty_results(build, &commit, &machine).await);
        }
        if self.scope != Scope::LargeStore {
            self.run_scenarios(reports.clone()).await?;
        }
        if self.scope != Scope::Chosen {
            self.run_large_store(reports).await?;
        }
        Ok(())
    }

    async fn run_scenarios(&self, mut reports: Vec<Results>) -> anyhow::Result<()> {
        let progress = Progress::new(self.iterations());
        let groups = self
            .scenarios
            .chunk_by(|one, next| one.only_reads() && next.only_reads());
        for group in groups {
            let contenders = self.contenders(|kind| group.iter().any(|one| one.suits(kind)));
            for round in 0..self.settings.rounds {
                for contender in contenders.iter().cycle().skip(round).take(contenders.len()) {
                    self.run_group(group, *contender, round, &mut reports, &progress)
                        .await;
                }
            }
            for (build, results) in self.builds.iter().zip(&reports) {
                self.write(build, results)?;
            }
        }
        progress.finish();
        for (build, results) in self.builds.iter().zip(&mut reports) {
            if self.scope == Scope::Whole {
                scripts::compare_with_curator(&build.programs, results);
                self.write(build, results)?;
            }
            scripts::draw_charts(&build.out, self.scope.charts())?;
        }
        Ok(())
    }

    /// Runs one trial of the large store for each server, and writes the results after each.
    async fn run_large_store(&self, mut reports: Vec<Results>) -> anyhow::Result<()> {
        let size = self.settings.large_store;
        let timeout = ITERATION_TIMEOUT + Duration::from_secs(size.period_s) * size.periods.into();
        let contenders = self.contenders(ServerKind::has_members);
        let progress = Progress::new(contenders.len() * size.stages());
        for contender in contenders {
            let Contender { kind, build } = contender;
            let step = format!("large store, {}", contender.name());
            progress.begin(&step);
            let mut record = |stage: &str, about: &'static str, result: Result<Sample, Failure>| {
                let outcome = Outcome::from(result);
                progress.end(&format!("{step}, {stage}"), &outcome);
                for results in reports.iter_mut().filter(|own| contender.belongs_in(own)) {
                    results.add(stage, about, &kind.to_string(), outcome.clone());
                }
            };
            let trial = large_store::run(kind, &build.programs, &self.plan, size, &mut record);
            if let Err(failure) = within(timeout, Box::pin(trial)).await {
                record("trial", "the trial as a whole", Err(failure));
            }
            for (build, results) in self.builds.iter().zip(&reports) {
                results.write(&build.out.join("large-store-results.json"))?;
                build.update_report(|text| report::with_large_store(text, results))?;
            }
        }
        progress.finish();
        Ok(())
    }

    async fn empty_results(&self, build: &Build, commit: &str, machine: &Machine) -> Results {
        let mut versions = BTreeMap::new();
        for server in &self.servers {
            versions.insert(server.to_string(), build.programs.version(*server).await);
        }
        Results {
            build: build.name.clone(),
            commit: commit.to_owned(),
            machine: machine.clone(),
            settings: self.settings.clone(),
            versions,
            scenarios: vec![],
        }
    }

    fn write(&self, build: &Build, results: &Results) -> anyhow::Result<()> {
        results.write(&build.out.join("results.json"))?;
        build.update_report(|text| report::with_scenarios(text, results, self.scope))
    }

    fn iterations(&self) -> usize {
        self.scenarios
            .iter()
            .map(|scenario| {
                self.contenders(|kind| scenario.suits(kind)).len() * self.settings.rounds
            })
            .sum()
    }

    /// Returns the suitable servers: Quorate once for each build, and the others once.
    fn contenders(&self, suits: impl Fn(ServerKind) -> bool) -> Vec<Contender<'_>> {
        let mut contenders = Vec::new();
        for &kind in &self.servers {
            let builds = if kind == ServerKind::Quorate {
                &self.builds[..]
            } else {
                &self.builds[..1]
            };
            if suits(kind) {
                contenders.extend(builds.iter().map(|build| Contender { kind, build }));
            }
        }
        contenders
    }

    /// Runs one trial of each scenario of a group, on one server.
    async fn run_group(
        &self,
        group: &[Scenario],
        contender: Contender<'_>,
        round: usize,
        reports: &mut [Results],
        progress: &Progress,
    ) {
        let kind = contender.kind;
        let mut shared = None;
        for scenario in group.iter().filter(|scenario| scenario.suits(kind)) {
            let step = format!("{scenario}, {}, round {}", contender.name(), round + 1);
            progress.begin(&step);
            let trial = Box::pin(self.trial(*scenario, contender, &mut shared));
            let outcome = Outcome::from(within(ITERATION_TIMEOUT, trial).await);
            progress.end(&step, &outcome);
            if matches!(outcome, Outcome::Failed(_)) {
                // The server may be broken, so the next scenario starts another one.
                shared = None;
            }
            for results in reports.iter_mut().filter(|own| contender.belongs_in(own)) {
                results.add(
                    &scenario.to_string(),
                    scenario.about(),
                    &kind.to_string(),
                    outcome.clone(),
                );
            }
        }
    }

    async fn trial(
        &self,
        scenario: Scenario,
        Contender { kind, build }: Contender<'_>,
        shared: &mut Option<Server>,
    ) -> Result<Sample, Failure> {
        if let Some(server) = shared {
            return scenario.run(server, &self.plan).await;
        }
        let server = shared.insert(Server::start(kind, &build.programs).await?);
        scenario.prepare(server, &self.plan).await?;
        scenario.run(server, &self.plan).await
    }
}

impl Build {
    fn update_report(&self, update: impl FnOnce(&str) -> String) -> anyhow::Result<()> {
        let path = self.out.join("REPORT.md");
        let previous = std::fs::read_to_string(&path).unwrap_or_default();
        Ok(std::fs::write(path, update(&previous))?)
    }
}

impl Contender<'_> {
    fn name(self) -> String {
        if self.kind == ServerKind::Quorate {
            format!("{} ({})", self.kind, self.build.name)
        } else {
            self.kind.to_string()
        }
    }

    fn belongs_in(self, results: &Results) -> bool {
        self.kind != ServerKind::Quorate || self.build.name == results.build
    }
}

/// Runs a trial, and fails it after `timeout`.
async fn within<T>(
    timeout: Duration,
    trial: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::time::timeout(timeout, trial)
        .await
        .unwrap_or_else(|_| Err(Failure::broken(format!("not done after {timeout:?}"))))
}
