//! Checks that every build makes the same state from the same log. `tests/levels/` has a log of
//! each release, with the checksum of its state.
//!
//! The log of this release comes from the member on which `callers_tests` tries every operation, so
//! it has commands of every kind. `make levels` writes it. After the publication of a release its
//! log never changes.
//!
//! ```text
//! file  = checksum:u32 entry*                integers are big-endian
//! entry = length:u32 proposal                the proposal is empty for an entry without a command
//! ```

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use model::{Level, LogId, LogIndex, Term};
use state::{Entry, Machine, MemoryPlace, Options, Payload};

/// First byte of an entry of the log that is a command: see `src/consensus/src/format.rs`.
const COMMAND: u8 = 1;

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/levels")
}

/// The log of this release.
fn own() -> PathBuf {
    folder().join(format!("0.{}.log", Level::NEWEST))
}

/// Writes the file of this release from the log in `dir` if `QUORATE_WRITE_LEVEL` is set. The
/// member must have stopped.
pub(crate) fn keep(dir: &Path) {
    if std::env::var_os("QUORATE_WRITE_LEVEL").is_none() {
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
    let mut file = BytesMut::new();
    file.put_u32(replay(&proposals));
    for proposal in &proposals {
        file.put_u32(u32::try_from(proposal.len()).expect("a short proposal"));
        file.put_slice(proposal);
    }
    std::fs::create_dir_all(folder()).expect("a folder");
    std::fs::write(own(), file).expect("a written file");
}

fn read(mut file: Bytes) -> (u32, Vec<Bytes>) {
    let checksum = file.get_u32();
    let mut proposals = Vec::new();
    while file.has_remaining() {
        let length = file.get_u32() as usize;
        proposals.push(file.split_to(length));
    }
    (checksum, proposals)
}

/// Checksum of the state after these proposals.
fn replay(proposals: &[Bytes]) -> u32 {
    let mut machine =
        Machine::open(Arc::new(MemoryPlace::new()), Options::default()).expect("an empty state");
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
        .apply(entries.collect())
        .expect("a log that this build understands");
    machine.reader().hash().expect("a state in memory")
}

#[test]
fn the_log_of_each_release_makes_the_same_state() {
    assert!(
        own().exists(),
        "tests/levels has no log of this release: run `make levels`"
    );
    for entry in std::fs::read_dir(folder()).expect("a folder") {
        let path = entry.expect("an entry").path();
        let (checksum, proposals) = read(std::fs::read(&path).expect("a readable file").into());
        assert_eq!(
            replay(&proposals),
            checksum,
            "{} makes another state than in its release",
            path.display()
        );
    }
}
