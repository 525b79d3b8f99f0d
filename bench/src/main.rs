//! Benchmarks etcd, Quorate, and a baseline server, one after another, under the same load on the
//! same machine.
//!
//! This file defines the CLI. The load generator is single-threaded because it shares the machine
//! with the server under test. See `README.md` for an explanation of the scenarios and metrics.

mod baseline_server;
mod certificate;
mod connection;
mod keys;
mod load;
mod log_file;
mod machine;
mod process;
mod progress;
mod redis;
mod report;
mod results;
mod runner;
mod sample;
mod scenarios;
mod scripts;
mod servers;
mod slow_disk;
mod streams;
mod targets;
mod users;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use clap::Parser as _;
use regex::Regex;
use tokio::signal::unix::{SignalKind, signal};

use crate::keys::KeySpace;
use crate::load::Window;
use crate::report::{Scope, Section};
use crate::results::Settings;
use crate::runner::{Build, Run};
use crate::scenarios::{Plan, Scenario, large_store};
use crate::scripts::{in_workspace, newest_etcd};
use crate::servers::{Programs, ServerKind};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The smallest cluster that can tolerate losing a member.
const CLUSTER_MEMBERS: u16 = 3;
/// The number of config subscribers.
const SUBSCRIBERS: usize = 10_000;
const QUICK_SUBSCRIBERS: usize = 1_000;
/// How many times the `failed-puts-…` scenarios take down the leader.
const KILLS: usize = 20;
const FREEZES: usize = 10;

/// Compare etcd, Quorate, and a baseline server under the same load.
#[derive(Debug, clap::Parser)]
#[command(name = "bench", version, args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Task>,
    #[command(flatten)]
    run: RunArguments,
}

#[derive(Debug, clap::Subcommand)]
enum Task {
    /// List the available scenarios.
    List,
    /// Run the baseline server.
    #[command(hide = true)]
    Baseline(baseline_server::Options),
    /// Acquire a lock and hold it until this process is killed.
    #[command(hide = true)]
    Hold(scenarios::HolderArguments),
    /// Mount an emulated disk on a directory until stdin closes.
    #[command(hide = true)]
    EmulateDisk { dir: PathBuf },
}

#[derive(Debug, clap::Args)]
struct RunArguments {
    /// Run the scenarios whose entire name matches this regular expression, such as `put-.*|cas`.
    /// Can be repeated [default: the full report]
    #[arg(long = "scenario", value_name = "REGEX", group = "scope")]
    scenarios: Vec<String>,
    /// Run only the slow-disk scenarios, leaving the rest of the report unchanged. Requires root
    #[arg(long, group = "scope")]
    slow_disk: bool,
    /// Run only the request shapes, leaving the rest of the report unchanged
    #[arg(long, group = "scope")]
    request_shapes: bool,
    /// Run only the large-store test, leaving the rest of the report unchanged
    #[arg(long, group = "scope")]
    large_store: bool,
    /// How long to overwrite keys in the large-store test, in minutes. Sustained performance is
    /// measured over the second half
    // There's an upper bound because a trial's tokens expire after an hour.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=40))]
    minutes: u16,
    /// Servers to benchmark, one after another: etcd, quorate, redis, baseline, baseline-2w,
    /// baseline-null, or baseline-null-2w
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "etcd,quorate,redis,baseline"
    )]
    servers: Vec<String>,
    /// Number of trials per server. The report shows the median and range
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// How long to measure each trial, in seconds, not counting warm-up
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=120))]
    duration: u16,
    /// Operations per second in open-loop scenarios
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: u32,
    /// Number of leader or lock holder failures per trial, except in the failed-puts scenarios
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    outages: u16,
    /// Run a single one-second round with fewer keys. Use this to check that everything works, not
    /// to measure performance
    #[arg(long)]
    quick: bool,
    /// Number of HTTP/2 connections shared by a scenario's clients
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..))]
    connections: u16,
    /// Cluster size for etcd and Quorate. Clients are spread across all members, and the reported
    /// CPU time is the total for the cluster
    #[arg(long, default_value_t = CLUSTER_MEMBERS, value_parser = clap::value_parser!(u16).range(1..=7))]
    members: u16,
    /// Number of keys to use for puts and gets [default: 50,000, or 10,000 with --quick]
    #[arg(long, value_parser = clap::value_parser!(u32).range(200..))]
    keys: Option<u32>,
    /// Number of keys for scenarios that need a large data set [default: 1,000,000, or 100,000 with
    /// --quick]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    bulk_keys: Option<u32>,
    /// Seed for generating keys and values and for making random choices
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Path to the etcd binary [default: the latest release, built by scripts/etcd.sh]
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// Path to the Quorate binary. The build is named after the binary's directory. Repeat this
    /// flag to get a separate report for each build [default: target/dist/quorate in this
    /// workspace]
    #[arg(long)]
    quorate: Vec<PathBuf>,
    /// Stop the servers with SIGTERM instead of killing them, except in the failover scenarios. Use
    /// this with builds that write a profile when they exit
    #[arg(long)]
    graceful_stop: bool,
    /// Directory for server data, which must be on a real disk. Each run deletes the data it wrote
    /// [default: target/bench in this workspace]
    #[arg(long)]
    data_root: Option<PathBuf>,
    /// Where to write the results and REPORT.md. If there are multiple builds, each gets its own
    /// subdirectory [default: bench, or target/bench with --scenario, --quick, or multiple builds]
    #[arg(long)]
    out: Option<PathBuf>,
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    match &arguments.command {
        None => run(&arguments.run),
        Some(Task::Baseline(options)) => baseline_server::run(options),
        Some(Task::Hold(arguments)) => scenarios::hold(arguments),
        Some(Task::EmulateDisk { dir }) => {
            slow_disk::emulate(dir);
            Ok(())
        }
        Some(Task::List) => {
            for scenario in Scenario::ALL {
                println!("{:<20} {}", scenario.to_string(), scenario.about());
            }
            Ok(())
        }
    }
}

fn run(arguments: &RunArguments) -> anyhow::Result<()> {
    process::allow_open_files();
    let run = arguments.to_run()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        // Returning drops the running server, which kills its processes and deletes its data.
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            outcome = run.execute() => outcome,
            _ = tokio::signal::ctrl_c() => anyhow::bail!("interrupted"),
            _ = terminate.recv() => anyhow::bail!("interrupted"),
        }
    })?;
    for build in &run.builds {
        println!("{}", build.out.join("REPORT.md").display());
    }
    Ok(())
}

impl RunArguments {
    fn to_run(&self) -> anyhow::Result<Run> {
        let settings = self.settings();
        let plan = Plan {
            window: Window {
                warm_up: Duration::from_secs_f64(settings.warm_up_s),
                duration: Duration::from_secs_f64(settings.duration_s),
            },
            connections: settings.connections,
            keys: KeySpace::new(settings.keys, settings.seed),
            bulk_keys: settings.bulk_keys,
            subscribers: settings.followers,
            outages: self.outages.into(),
            kills: if self.quick { 1 } else { KILLS },
            freezes: if self.quick { 1 } else { FREEZES },
            rate: settings.rate,
            seed: settings.seed,
        };
        let scope = self.scope();
        let mut scenarios = match scope {
            Scope::Whole => chosen_scenarios(report::SCENARIOS)?,
            Scope::Only(_) => Vec::new(),
            Scope::Chosen => chosen_scenarios(&self.scenarios)?,
        };
        if self.quick && scope == Scope::Whole {
            // Even a single outage can mean waiting out the server's 7 s request timeout.
            scenarios.retain(|scenario| !scenario.counts_failed_puts());
        }
        let is_one_section = matches!(scope, Scope::Only(_));
        if self.members < CLUSTER_MEMBERS && !is_one_section {
            scenarios.retain(|scenario| !scenario.needs_cluster());
            anyhow::ensure!(
                !scenarios.is_empty(),
                "the selected scenarios need --members {CLUSTER_MEMBERS} or more"
            );
        }
        let mut servers = chosen_servers(&self.servers)?;
        if is_one_section {
            servers.retain(|server| server.has_members());
            anyhow::ensure!(
                !servers.is_empty(),
                "--servers must include etcd or quorate"
            );
        } else {
            servers.retain(|server| scenarios.iter().any(|scenario| scenario.suits(*server)));
        }
        let etcd = match self.etcd.clone() {
            None if servers.contains(&ServerKind::Etcd) => Some(newest_etcd()?),
            named => named,
        };
        Ok(Run {
            scenarios,
            servers,
            plan,
            settings,
            builds: self.builds(&etcd.unwrap_or_default())?,
            scope,
        })
    }

    fn scope(&self) -> Scope {
        if self.slow_disk {
            Scope::Only(Section::SlowDisk)
        } else if self.request_shapes {
            Scope::Only(Section::RequestShapes)
        } else if self.large_store {
            Scope::Only(Section::LargeStore)
        } else if self.scenarios.is_empty() {
            Scope::Whole
        } else {
            Scope::Chosen
        }
    }

    fn builds(&self, etcd: &Path) -> anyhow::Result<Vec<Build>> {
        let mut paths = self.quorate.clone();
        if paths.is_empty() {
            paths.push(in_workspace("target/dist/quorate"));
        }
        let data_root = self
            .data_root
            .clone()
            .unwrap_or_else(|| in_workspace("target/bench"));
        let mut builds: Vec<Build> = Vec::new();
        for quorate in paths {
            let name = build_name(&quorate);
            anyhow::ensure!(
                builds.iter().all(|build| build.name != name),
                "two builds are both named {name}; put them in directories with different names"
            );
            builds.push(Build {
                out: self.out_of(&name),
                name,
                programs: Programs {
                    etcd: etcd.to_owned(),
                    quorate,
                    data_root: data_root.clone(),
                    members: self.members.into(),
                    graceful_stop: self.graceful_stop,
                },
            });
        }
        Ok(builds)
    }

    fn out_of(&self, build: &str) -> PathBuf {
        let has_several_builds = self.quorate.len() > 1;
        // We only overwrite the recorded report if this is the same kind of run that produced it.
        let dir = match self.scope() {
            Scope::Whole | Scope::Only(_) if !self.quick && !has_several_builds => "bench",
            Scope::Whole | Scope::Only(_) | Scope::Chosen => "target/bench",
        };
        let out = self.out.clone().unwrap_or_else(|| in_workspace(dir));
        if has_several_builds {
            out.join(build)
        } else {
            out
        }
    }

    fn settings(&self) -> Settings {
        let (rounds, duration_s, warm_up_s, keys, bulk_keys) = if self.quick {
            (1, 1.0, 0.3, 10_000, 100_000)
        } else {
            (
                self.rounds.into(),
                f64::from(self.duration),
                0.5,
                50_000,
                1_000_000,
            )
        };
        let keys = self.keys.map_or(keys, |keys| keys as usize);
        let bulk_keys = self.bulk_keys.map_or(bulk_keys, |keys| keys as usize);
        let connections = self.connections.into();
        let seed = self.seed;
        let members = self.members.into();
        let subscribers = if self.quick {
            QUICK_SUBSCRIBERS
        } else {
            SUBSCRIBERS
        };
        Settings {
            members,
            rounds,
            duration_s,
            warm_up_s,
            connections,
            keys,
            bulk_keys,
            followers: subscribers,
            rate: self.rate,
            shape_keys: if self.quick { 200 } else { 60_000 },
            large_store: self.large_store_size(),
            seed,
        }
    }

    fn large_store_size(&self) -> large_store::Size {
        if self.quick {
            large_store::Size {
                keys: 400,
                periods: 3,
                period_s: 1,
                stage_s: 1,
            }
        } else {
            large_store::Size {
                keys: 120_000,
                periods: self.minutes,
                period_s: 60,
                stage_s: 20,
            }
        }
    }
}

/// Returns the name of the directory that contains the binary, which is its Cargo profile.
fn build_name(program: &Path) -> String {
    let dir = program.parent().and_then(Path::file_name);
    dir.map_or_else(|| "unknown".to_owned(), |name| name.display().to_string())
}

/// Returns the scenarios whose entire name matches one of the patterns.
fn chosen_scenarios(patterns: &[impl std::fmt::Display]) -> anyhow::Result<Vec<Scenario>> {
    let mut chosen = Vec::new();
    for pattern in patterns {
        let regex = Regex::new(&format!("^(?:{pattern})$"))
            .context("--scenario is not a valid regular expression")?;
        let before = chosen.len();
        chosen.extend(
            Scenario::ALL
                .iter()
                .copied()
                .filter(|scenario| regex.is_match(&scenario.to_string())),
        );
        anyhow::ensure!(
            chosen.len() > before,
            "no scenario matches {pattern}; run `bench list` to see them all"
        );
    }
    Ok(chosen)
}

fn chosen_servers(names: &[String]) -> anyhow::Result<Vec<ServerKind>> {
    names
        .iter()
        .map(|name| {
            ServerKind::named(name)
                .with_context(|| format!("unknown server {name}; see --help for the choices"))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(patterns: &[&str]) -> Vec<String> {
        chosen_scenarios(patterns)
            .unwrap()
            .iter()
            .map(Scenario::to_string)
            .collect()
    }

    #[test]
    fn cli_definition_is_valid() {
        <Arguments as clap::CommandFactory>::command().debug_assert();
    }

    #[test]
    fn scenario_patterns_match_whole_names() {
        assert_eq!(names(&["put-[0-9]+"]), ["put-64", "put-256"]);
        assert_eq!(names(&["hot-lock", "cas"]), ["hot-lock", "cas"]);
        assert_eq!(names(report::SCENARIOS), report::SCENARIOS);
        assert!(chosen_scenarios(&["put".to_owned()]).is_err());
        assert!(chosen_scenarios(&["(".to_owned()]).is_err());
    }

    #[test]
    fn server_kinds_round_trip_through_unique_names() {
        for (name, kind) in ServerKind::ALL {
            assert_eq!(ServerKind::named(name), Some(kind));
            assert_eq!(kind.to_string(), name);
        }
        assert!(chosen_servers(&["etcd".to_owned(), "zookeeper".to_owned()]).is_err());
    }
}
