//! Runs the selected scenarios for several rounds each, with one trial per server in every round.
//!
//! The servers take turns within a scenario so that any drift in the machine's performance affects
//! them all, and each round starts with a different server. Every trial gets a fresh process and an
//! empty data directory, except that consecutive read-only scenarios share the same process and
//! directory. The request shapes and the large store run last, and since they take minutes, each
//! server only gets one trial.
//!
//! Each Quorate build gets its own report, but the other servers' trials are shared between all of
//! the reports.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;

use crate::machine::Machine;
use crate::progress::Progress;
use crate::report::{self, Scope, Section};
use crate::results::{Results, Settings};
use crate::sample::{Failure, Outcome, Sample};
use crate::scenarios::{Plan, Scenario, large_store, request_shapes};
use crate::scripts;
use crate::servers::{Programs, Server, ServerKind, Storage};

/// The time limit for one trial. A slow server needs most of this time to load a million keys.
const ITERATION_TIMEOUT: Duration = Duration::from_secs(900);

pub(crate) struct Run {
    /// The scenarios, in the order they run.
    pub(crate) scenarios: Vec<Scenario>,
    /// The servers, in the order they run in the first round.
    pub(crate) servers: Vec<ServerKind>,
    pub(crate) plan: Plan,
    /// The same values as in `plan`, but as plain numbers for the report.
    pub(crate) settings: Settings,
    /// The Quorate builds to measure. There's always at least one.
    pub(crate) builds: Vec<Build>,
    pub(crate) scope: Scope,
}

pub(crate) struct Build {
    /// A name that's unique within the run, such as `release`.
    pub(crate) name: String,
    /// The paths to this build and to the other servers' binaries.
    pub(crate) programs: Programs,
    /// The directory for the report.
    pub(crate) out: PathBuf,
}

/// A server that gets one trial per round.
#[derive(Clone, Copy)]
struct Contender<'a> {
    kind: ServerKind,
    build: &'a Build,
}

/// Takes the name, description, and result of one step in a long trial.
type Record<'a> = &'a mut dyn FnMut(&str, &'static str, Result<Sample, Failure>);

impl Run {
    /// Runs the benchmark.
    ///
    /// Each build's results and report are written after every scenario, so a canceled run keeps
    /// what it has measured so far.
    ///
    /// # Errors
    ///
    /// Fails if we can't write the results or measure the disk. A server failure is recorded as a
    /// result rather than returned as an error.
    pub(crate) async fn execute(&self) -> anyhow::Result<()> {
        let machine = Machine::measure(&self.builds[0].programs.data_root)?;
        let commit = scripts::commit()?;
        let mut reports = Vec::new();
        for build in &self.builds {
            let out = &build.out;
            std::fs::create_dir_all(out).with_context(|| format!("--out {}", out.display()))?;
            reports.push(self.empty_results(build, &commit, &machine).await);
        }
        if !matches!(self.scope, Scope::Only(_)) {
            self.run_short_scenarios(reports.clone()).await?;
        }
        for section in Section::ALL {
            if self.scope.includes(section) {
                self.run_section(section, reports.clone()).await?;
            }
        }
        Ok(())
    }

    async fn run_short_scenarios(&self, mut reports: Vec<Results>) -> anyhow::Result<()> {
        let write = |build: &Build, results: &Results| {
            results.write(&build.out.join("results.json"))?;
            build.update_report(|text| report::with_scenarios(text, results, self.scope))
        };
        self.run_rounds(&self.scenarios, &mut reports, write)
            .await?;
        for (build, results) in self.builds.iter().zip(&mut reports) {
            if self.scope == Scope::Whole {
                scripts::compare_with_curator(&build.programs, results);
                write(build, results)?;
            }
            scripts::draw_charts(&build.out, self.scope.charts())?;
        }
        Ok(())
    }

    async fn run_section(&self, section: Section, mut reports: Vec<Results>) -> anyhow::Result<()> {
        let write = |build: &Build, results: &Results| {
            results.write(&build.out.join(format!("{}-results.json", section.name())))?;
            build.update_report(|text| report::with_section(text, section, results))
        };
        match section {
            Section::SlowDisk => {
                let mut scenarios = Scenario::ALL.to_vec();
                scenarios.retain(|scenario| scenario.storage() == Storage::SlowDisks);
                self.run_rounds(&scenarios, &mut reports, write).await
            }
            Section::RequestShapes => {
                let (keys, rounds) = (self.settings.shape_keys, self.settings.rounds);
                let timeout = ITERATION_TIMEOUT * u32::try_from(rounds)?;
                let trial = async |Contender { kind, build }: Contender<'_>, record: Record<'_>| {
                    let programs = &build.programs;
                    let run = request_shapes::run(kind, programs, &self.plan, keys, rounds, record);
                    within(timeout, Box::pin(run)).await
                };
                let steps = request_shapes::steps(rounds);
                self.run_long_trials(section, steps, trial, &mut reports, write)
                    .await
            }
            Section::LargeStore => {
                let size = self.settings.large_store;
                let length = Duration::from_secs(size.period_s) * size.periods.into();
                let trial = async |Contender { kind, build }: Contender<'_>, record: Record<'_>| {
                    let run = large_store::run(kind, &build.programs, &self.plan, size, record);
                    within(ITERATION_TIMEOUT + length, Box::pin(run)).await
                };
                self.run_long_trials(section, size.stages(), trial, &mut reports, write)
                    .await
            }
        }
    }

    /// Runs every round of `scenarios`, calling `write` for each build after each scenario.
    async fn run_rounds(
        &self,
        scenarios: &[Scenario],
        reports: &mut [Results],
        write: impl Fn(&Build, &Results) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let progress = Progress::new(self.iterations(scenarios));
        let groups = scenarios.chunk_by(|one, next| one.only_reads() && next.only_reads());
        for group in groups {
            let contenders = self.contenders(|kind| group.iter().any(|one| one.suits(kind)));
            for round in 0..group[0].rounds(self.settings.rounds) {
                for contender in contenders.iter().cycle().skip(round).take(contenders.len()) {
                    self.run_group(group, *contender, round, reports, &progress)
                        .await;
                }
            }
            for (build, results) in self.builds.iter().zip(&*reports) {
                write(build, results)?;
            }
        }
        progress.finish();
        Ok(())
    }

    /// Runs `trial` once per server, calling `write` for each build after each trial. A trial
    /// records `steps` results.
    async fn run_long_trials(
        &self,
        section: Section,
        steps: usize,
        trial: impl AsyncFn(Contender<'_>, Record<'_>) -> Result<(), Failure>,
        reports: &mut [Results],
        write: impl Fn(&Build, &Results) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let contenders = self.contenders(ServerKind::has_members);
        let progress = Progress::new(contenders.len() * steps);
        for contender in contenders {
            let kind = contender.kind;
            let step = format!("{}, {}", section.name(), contender.name());
            progress.begin(&step);
            let mut record = |stage: &str, about: &'static str, result: Result<Sample, Failure>| {
                let outcome = Outcome::from(result);
                progress.end(&format!("{step}, {stage}"), &outcome);
                for results in reports.iter_mut().filter(|own| contender.belongs_in(own)) {
                    results.add(stage, about, &kind.to_string(), outcome.clone());
                }
            };
            if let Err(failure) = trial(contender, &mut record).await {
                record("trial", "The whole trial", Err(failure));
            }
            for (build, results) in self.builds.iter().zip(&*reports) {
                write(build, results)?;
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

    fn iterations(&self, scenarios: &[Scenario]) -> usize {
        scenarios
            .iter()
            .map(|scenario| {
                self.contenders(|kind| scenario.suits(kind)).len()
                    * scenario.rounds(self.settings.rounds)
            })
            .sum()
    }

    /// Returns the servers for which `suits` returns true. Quorate appears once per build, and
    /// every other server appears once.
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

    /// Runs one trial of each scenario in `group` against a single server.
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
                // The server may be broken, so have the next scenario start a fresh one.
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
        let server = shared.insert(Server::start(kind, &build.programs, scenario.storage()).await?);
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

async fn within<T>(
    timeout: Duration,
    trial: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::time::timeout(timeout, trial)
        .await
        .unwrap_or_else(|_| Err(Failure::broken(format!("timed out after {timeout:?}"))))
}
