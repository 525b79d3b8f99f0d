//! Fuzz tests of decoders for data from disks and networks. `tests/it/fuzz.rs` has those that need
//! a running member.
//!
//! A decoder must not panic, and must not allocate memory without a bound: the allocator refuses
//! more than [`MEMORY_MAX`], which ends the test.

use std::path::Path;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use cap::Cap;
use futures::StreamExt;
use futures::stream;
use model::{Identity, Proposal};
use prost::Message;
use proto::quoratepb::{SnapshotChunk, SnapshotHead};
use recipes::testing::MemoryLedger;
use wal::{Access, Entry, Fs, Log, Options, SimFs, State};

/// Maximum memory of all decoders together, in bytes. Inputs have at most 64 KiB.
const MEMORY_MAX: usize = 1 << 30;

#[global_allocator]
static MEMORY: Cap<std::alloc::System> = Cap::new(std::alloc::System, MEMORY_MAX);

/// Returns the inputs that `decodes` accepts among all of this form: `head`, a tag of one byte, and
/// up to 127 zeros. So there is a valid input for each tag, also for tags that are added later.
fn tagged(head: &[u8], decodes: impl Fn(Bytes) -> bool) -> Vec<Vec<u8>> {
    let zeros = (0..=u8::MAX).flat_map(|tag| (0..128).map(move |length| (tag, length)));
    let inputs = zeros.map(|(tag, length)| [head, &[tag], &vec![0; length]].concat());
    inputs
        .filter(|input| decodes(Bytes::copy_from_slice(input)))
        .collect()
}

#[test]
fn proposals_fuzzed() {
    let empty = Proposal {
        id: 7,
        proposed_at_ms: 1,
        has_turn: false,
        identity: Identity::of_user("someone".to_owned(), 2),
        command: model::Command::Recipe(Bytes::new()),
    };
    // Removes the command: an empty recipe has a tag of one byte, and a length of four bytes.
    let encoded = empty.encode();
    let good = tagged(&encoded[..encoded.len() - 5], |input| {
        Proposal::decode(input).is_ok()
    });
    fuzz::run("proposals", good, |input| {
        let _ = Proposal::id_of(input);
        match Proposal::decode(Bytes::copy_from_slice(input)) {
            Ok(proposal) => {
                assert_eq!(
                    proposal.encode(),
                    input,
                    "another form of the same proposal is taken"
                );
                format!("{:?}", proposal.command)
            }
            Err(error) => error.to_string(),
        }
    });
}

#[test]
fn commands_of_recipes_fuzzed() {
    let good = tagged(&[], |input| recipes::Command::decode(input).is_ok());
    fuzz::run(
        "commands of recipes",
        good,
        |input| match recipes::Command::decode(Bytes::copy_from_slice(input)) {
            Ok(command) => {
                assert_eq!(
                    command.encode(),
                    input,
                    "another form of the same command is taken"
                );
                match command.check() {
                    Ok(()) => format!("{:?}", MemoryLedger::default().apply(&command)),
                    Err(invalid) => format!("{invalid} {command:?}"),
                }
            }
            Err(error) => error.to_string(),
        },
    );
}

/// Writes a log with a few entries and states. Returns it with the path of its only segment.
fn log(dir: &Path) -> (SimFs, std::path::PathBuf) {
    let fs = SimFs::new();
    let options = Options {
        segment_bytes: 16 * 1024,
        ..Options::default()
    };
    let (mut log, _) = Log::create(Arc::new(fs.clone()), dir, b"metadata", options).expect("a log");
    for index in 0..20_u64 {
        log.append(&entry(index)).expect("an entry");
        if index % 5 == 0 {
            log.save_state(State {
                commit: Some(entry(index).log_id()),
                ..State::default()
            })
            .expect("a state");
        }
        log.commit().expect("a commit");
    }
    drop(log);
    let name = fs
        .list(dir)
        .expect("files")
        .into_iter()
        .find(|name| name.ends_with(".wal"))
        .expect("a segment");
    (fs, dir.join(name))
}

fn entry(index: u64) -> Entry {
    Entry {
        term: 1 + index / 7,
        index,
        payload: Bytes::from(vec![b'x'; usize::try_from(index * 11).expect("small")]),
    }
}

/// After any damage to a segment, the log returns only entries that were written.
#[test]
fn segments_of_the_log_fuzzed() {
    let dir = Path::new("/log");
    let (fs, segment) = log(dir);
    let good = fs.bytes(&segment).expect("the segment");
    fuzz::run("segments of the log", vec![good], |input| {
        let fs = fs.fork();
        fs.edit(&segment, |bytes| *bytes = input.to_vec());
        let dumped = wal::dump(&fs, dir, &mut std::io::sink())
            .map_or_else(|error| error.to_string(), |()| "dumped".to_owned());
        match Log::open(Arc::new(fs.clone()), dir, Options::default()) {
            Ok((log, recovered)) => {
                let reader = log.reader();
                for read in reader
                    .read(reader.range(), usize::MAX)
                    .expect("what was opened is read")
                {
                    assert_eq!(read, entry(read.index), "an entry that was never written");
                }
                format!("{dumped} {:?}", recovered.torn)
            }
            Err(error) => format!("{dumped} {error}"),
        }
    });
    assert!(
        fs.open(&segment, Access::Read).is_ok(),
        "the original is left alone"
    );
}

fn ready<T>(future: impl Future<Output = T>) -> T {
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    match std::pin::pin!(future).poll(&mut context) {
        std::task::Poll::Ready(value) => value,
        std::task::Poll::Pending => panic!("nothing here waits"),
    }
}

/// Frames of a snapshot from another member.
#[test]
fn frames_of_a_snapshot_fuzzed() {
    let pieces = stream::iter((1..6_u8).map(|number| Ok(Bytes::from(vec![number; 100]))));
    let frames: Vec<SnapshotChunk> =
        ready(transport::snapshot_frames(SnapshotHead::default(), pieces, None).collect());
    let mut good = BytesMut::new();
    for frame in &frames {
        frame.encode_length_delimited(&mut good).expect("room");
    }
    fuzz::run("frames of a snapshot", vec![good.to_vec()], |input| {
        let mut rest = Bytes::copy_from_slice(input);
        let mut chunks = Vec::new();
        while !rest.is_empty() {
            match SnapshotChunk::decode_length_delimited(&mut rest) {
                Ok(chunk) => chunks.push(chunk),
                Err(error) => return error.to_string(),
            }
        }
        let (head, pieces) = match ready(transport::read_snapshot(stream::iter(chunks).boxed())) {
            Ok(read) => read,
            Err(error) => return error.to_string(),
        };
        let mut survey = snapshot_check();
        let pieces: Vec<_> = ready(pieces.collect());
        let said: Vec<_> = pieces
            .into_iter()
            .map(|piece| match piece {
                Ok(piece) => survey
                    .read(&piece)
                    .map_or_else(|fault| fault.to_string(), |()| "read".to_owned()),
                Err(error) => error.to_string(),
            })
            .collect();
        format!("{:?} {said:?}", head.vote.is_some())
    });
}

fn snapshot_check() -> state::SnapshotCheck {
    state::SnapshotCheck::default()
}
