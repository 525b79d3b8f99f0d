//! Checks that this build applies each release's log entries exactly as that release did.
//!
//! Members of two releases apply the same entries during an upgrade, and a new release replays the
//! log that an old one left behind. `tests/README.md` describes the recorded logs.

mod digest;
mod log;

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use model::{ClusterVersion, Command, Identity, Proposal};
use testkit::ProposalLog;

use self::log::{Log, Replay};
use super::harness::{OPTIONS, entry_of};
use crate::Payload;

/// The name of the file with the logs that take too long for a plain `cargo test`.
const LARGE: &str = "large.logs";

/// How much of a command or a result to show in a failure.
const SHOWN_CHARS_MAX: usize = 2000;

#[test]
fn released_logs_replay_with_same_outcomes_writes_and_prices() {
    if std::env::var_os("QUORATE_WRITE_CLUSTER_VERSION_LOG").is_some() {
        record_this_release();
    }
    assert!(
        this_release().is_dir(),
        "tests/cluster-versions has no logs for this release: run `make cluster-version-log`"
    );
    check(|file| !file.ends_with(LARGE));
}

#[test]
#[ignore = "applies more than 100 MB of entries"]
fn released_logs_reach_same_limits() {
    check(|file| file.ends_with(LARGE));
}

fn check(is_selected: impl Fn(&Path) -> bool) {
    let files = releases().into_iter().flat_map(|release| list(&release));
    let files: Vec<_> = files.filter(|file| is_selected(file)).collect();
    assert!(!files.is_empty());
    let mut differences = Vec::new();
    for file in files {
        for log in log::read(&file) {
            let name = file.strip_prefix(ProposalLog::dir()).unwrap().display();
            differences.extend(
                first_difference(&log).map(|what| format!("{name}, log {}, {what}", log.name)),
            );
        }
    }
    assert!(
        differences.is_empty(),
        "{} logs no longer replay as they did in their release. Keep the old behavior for older \
         cluster versions (see \"Change a format\" in CONTRIBUTING.md).\n\n{}",
        differences.len(),
        differences[..differences.len().min(3)].join("\n\n")
    );
}

/// Describes the first entry whose effect isn't the recorded one.
fn first_difference(log: &Log) -> Option<String> {
    // The logs were recorded with the default options, so this also shows that flushes and caches
    // make no difference.
    let mut replay = Replay::new(OPTIONS);
    for (index, step) in log.steps.iter().enumerate() {
        let (now, applied) = replay.apply(&step.proposal);
        let then = step.effect;
        let what = if now.outcome != then.outcome {
            format!("has a different outcome: {:?}", applied.replies[0])
        } else if now.writes != then.writes {
            format!("writes something different: {:?}", applied.batch)
        } else if now.work != then.work {
            format!("costs {} instead of {}", now.work, then.work)
        } else {
            continue;
        };
        let command = describe(&step.proposal);
        return Some(format!(
            "entry {index} {what:.SHOWN_CHARS_MAX$}\nThe command is {command:.SHOWN_CHARS_MAX$}"
        ));
    }
    (replay.hash() != log.hash).then(|| "ends with a different hash of the state".to_owned())
}

fn describe(proposal: &Bytes) -> String {
    match Proposal::decode(proposal.clone()).map(|proposal| proposal.command) {
        Ok(Command::Recipe(recipe)) => format!("{:?}", recipes::Command::decode(recipe)),
        other => format!("{other:?}"),
    }
}

/// Records what the previous release's commands do at the newest cluster version, along with the
/// commands that this release's REST API proposes.
fn record_this_release() {
    let previous = releases().pop().unwrap();
    let release = this_release();
    fs::create_dir(&release)
        .unwrap_or_else(|error| panic!("can't create {}: {error}", release.display()));
    for file in list(&previous) {
        let logs = log::read(&file).into_iter().map(|log| {
            let proposals = log.steps.into_iter().map(|step| step.proposal);
            (log.name, at_newest_version(proposals.collect()))
        });
        log::record(&release.join(file.file_name().unwrap()), logs);
    }
    let name = release.file_name().unwrap().display().to_string();
    let proposals = ProposalLog::read(&ProposalLog::of_this_release()).proposals;
    log::record(
        &release.join(format!("operations-{name}.logs")),
        [(name, at_newest_version(proposals))],
    );
}

/// Replaces a log's first entry, which only ever sets the membership or the cluster version.
fn at_newest_version(mut proposals: Vec<Bytes>) -> Vec<Bytes> {
    let raise = Command::RaiseClusterVersion(ClusterVersion::NEWEST);
    let Payload::Command(raise) = entry_of(0, Identity::cluster(), raise).payload else {
        unreachable!("the entry has a command");
    };
    proposals[0] = raise;
    proposals
}

fn this_release() -> PathBuf {
    ProposalLog::of_this_release().with_extension("")
}

/// Returns each release's directory, oldest first.
fn releases() -> Vec<PathBuf> {
    let mut releases = list(&ProposalLog::dir());
    releases.retain(|path| path.is_dir());
    releases.sort_by_cached_key(|path| {
        let name = path.file_name().unwrap().to_str().unwrap();
        let numbers = name.split('.').map(|number| number.parse::<u32>().unwrap());
        numbers.collect::<Vec<_>>()
    });
    releases
}

fn list(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}
