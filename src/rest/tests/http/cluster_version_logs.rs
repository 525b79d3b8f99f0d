//! Checks that every build produces the same state from the same log.
//!
//! `tests/cluster-versions/` holds a log and a state checksum for each release. The current
//! release's log is recorded while `callers.rs` runs every operation against a member, so it
//! contains most kinds of commands. The `state` crate's `released_logs` tests cover the rest.
//!
//! `make cluster-version-log` adds a new release's log.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use model::{LogId, LogIndex, Term};
use state::{Entry, Machine, MemoryLocation, Options, Payload};
use testkit::ProposalLog;

/// The first byte of a log entry that holds a command. See `src/consensus/src/format.rs`.
const COMMAND: u8 = 1;

/// If `QUORATE_WRITE_CLUSTER_VERSION_LOG` is set, saves the log in `dir` as the current release's
/// file. The member must be stopped first.
pub(crate) fn keep(dir: &Path) {
    if std::env::var_os("QUORATE_WRITE_CLUSTER_VERSION_LOG").is_none() {
        return;
    }
    let opened = wal::Log::open(Arc::new(wal::RealFs), dir, wal::Options::default());
    let reader = opened.expect("the log of a member").0.reader();
    let entries = reader
        .read(0..reader.range().end, usize::MAX)
        .expect("a log that was never purged");
    let proposals: Vec<Bytes> = entries
        .iter()
        .map(|entry| {
            Bytes::copy_from_slice(entry.payload.strip_prefix(&[COMMAND]).unwrap_or_default())
        })
        .collect();
    let checksum = replay(&proposals);
    ProposalLog {
        checksum,
        proposals,
    }
    .write(&ProposalLog::of_this_release());
}

/// Applies the proposals and returns the checksum of the resulting state.
fn replay(proposals: &[Bytes]) -> u32 {
    let mut machine =
        Machine::open(Arc::new(MemoryLocation::new()), Options::default()).expect("an empty state");
    let entries = (0..).zip(proposals).map(|(index, proposal)| Entry {
        log_id: LogId {
            term: Term::new(1),
            index: LogIndex::new(index),
        },
        payload: if proposal.is_empty() {
            Payload::Blank
        } else {
            Payload::Command(proposal.clone())
        },
    });
    machine
        .replay(entries.collect())
        .expect("a log that this build understands");
    machine.reader().hash().expect("a state in memory")
}

#[test]
fn log_from_each_release_replays_to_same_state() {
    assert!(
        ProposalLog::of_this_release().exists(),
        "tests/cluster-versions has no log of this release: run `make cluster-version-log`"
    );
    for path in ProposalLog::paths() {
        let log = ProposalLog::read(&path);
        assert_eq!(
            replay(&log.proposals),
            log.checksum,
            "{} makes another state than in its release",
            path.display()
        );
    }
}
