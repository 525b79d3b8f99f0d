//! Provides a test harness that combines a state machine with its storage and log, and runs its
//! jobs.

use std::ops::Bound;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use model::{
    Change, Command, DeleteRequest, Identity, KeyRange, LeaseId, LogId, LogIndex, Op, Proposal,
    PutRequest, RangeRequest, Rejection, Revision, Term, TxnRequest,
};
use recipes::Idempotent;
use recipes::lock::{Claim, Enqueue, Suffix, contender_key};
use recipes::queue::Take;
use recipes::session::{OpenSession, Session, SessionRecord};
use rustix::process::{Resource, getrlimit, setrlimit};
use tempfile::TempDir;

use crate::{
    Applied, Entry, Fault, FjallLocation, Import, Imported, Machine, MemoryLocation, Options,
    Outcome, Payload, Reader, Reply, Storage, StoreLocation,
};

/// Options that never cut a group short, so that tests can choose their own grouping.
pub(super) const OPTIONS: Options = Options {
    group_work_max: u64::MAX,
    ..Options::SMALL
};

/// Cleans up the directory of an on-disk test.
pub(super) struct Disk(Option<TempDir>);

pub(super) struct Harness {
    pub(super) machine: Option<Machine>,
    pub(super) location: Arc<dyn StoreLocation>,
    disk: Disk,
    log: Vec<Entry>,
}

/// Tests that run in parallel keep more table files open than macOS's default limit of 256 allows.
fn raise_open_file_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    // macOS reports an infinite hard limit, but may reject anything above 10,240.
    limit.current = limit.maximum.or(Some(10_240));
    setrlimit(Resource::Nofile, limit).unwrap();
}

impl Harness {
    pub(super) fn in_memory() -> Self {
        Self::over(Arc::new(MemoryLocation::new()), Disk(None))
    }

    pub(super) fn on_disk() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let location = FjallLocation::at(directory.path().join("state")).unwrap();
        Self::over(Arc::new(location), Disk(Some(directory)))
    }

    /// Returns a harness for each kind of storage.
    pub(super) fn both() -> [Self; 2] {
        [Self::in_memory(), Self::on_disk()]
    }

    fn over(location: Arc<dyn StoreLocation>, disk: Disk) -> Self {
        raise_open_file_limit();
        let machine = Machine::open(Arc::clone(&location), OPTIONS).unwrap();
        Self {
            machine: Some(machine),
            location,
            disk,
            log: Vec::new(),
        }
    }

    /// Creates a harness on a storage backend that may already hold data.
    pub(super) fn on(storage: Arc<dyn Storage>) -> Self {
        Self::over(Arc::new(MemoryLocation::over(storage)), Disk(None))
    }

    /// Treats `commands` as another state machine's log, and applies the entries that this state
    /// machine is missing.
    pub(super) fn replay(&mut self, commands: &[Command]) {
        self.log = (0..)
            .zip(commands)
            .map(|(index, command)| entry(index, command.clone()))
            .collect();
        self.crash();
    }

    pub(super) fn path(&self) -> PathBuf {
        self.disk.0.as_ref().unwrap().path().join("state")
    }

    pub(super) fn store_path(&self) -> PathBuf {
        self.path().join(
            std::fs::read_to_string(self.path().join("current"))
                .unwrap()
                .trim(),
        )
    }

    /// Returns the files that hold the flushed data.
    pub(super) fn tables(&self) -> Vec<PathBuf> {
        let tables = (1..=3).map(|partition| {
            self.store_path()
                .join(format!("keyspaces/{partition}/tables"))
        });
        tables
            .flat_map(|tables| std::fs::read_dir(tables).unwrap())
            .map(|file| file.unwrap().path())
            .collect()
    }

    pub(super) fn close(&mut self) {
        self.machine = None;
    }

    pub(super) fn machine(&mut self) -> &mut Machine {
        self.machine.as_mut().unwrap()
    }

    pub(super) fn storage(&self) -> Arc<dyn Storage> {
        Arc::clone(&self.machine.as_ref().unwrap().shared().storage)
    }

    pub(super) fn reader(&self) -> Reader {
        self.machine.as_ref().unwrap().reader()
    }

    /// Returns the keys attached to a lease, in byte order.
    pub(super) fn keys_of(&self, lease: LeaseId) -> Vec<Bytes> {
        self.reader()
            .with_lease_keys(lease, |keys| keys.iter().cloned().collect())
            .unwrap()
    }

    /// Applies the commands as a single group.
    pub(super) fn apply(&mut self, commands: impl IntoIterator<Item = Command>) -> Applied {
        let first = self.log.len() as u64;
        let entries: Vec<Entry> = (first..)
            .zip(commands)
            .map(|(index, command)| entry(index, command))
            .collect();
        self.log.extend(entries.clone());
        self.machine().apply(entries).unwrap()
    }

    /// Applies a command in its own group.
    pub(super) fn reply(&mut self, command: Command) -> Reply {
        self.apply([command]).replies.remove(0)
    }

    /// Applies a command from `identity` in its own group.
    pub(super) fn reply_to(&mut self, identity: Identity, command: Command) -> Reply {
        let entry = entry_of(self.log.len() as u64, identity, command);
        self.log.push(entry.clone());
        self.machine().apply(vec![entry]).unwrap().replies.remove(0)
    }

    /// Applies a command in its own group with the given budget. Commands applied any other way
    /// have an unlimited budget.
    pub(super) fn reply_within(
        &mut self,
        budget: u32,
        identity: Identity,
        command: Command,
    ) -> Reply {
        let id = self.log.len() as u64;
        let proposal = Proposal {
            id,
            proposed_at_ms: 0,
            identity,
            command,
            budget,
        };
        let entry = Entry {
            log_id: log_id(id),
            payload: Payload::Command(proposal.encode()),
        };
        self.log.push(entry.clone());
        self.machine().apply(vec![entry]).unwrap().replies.remove(0)
    }

    /// Applies a command repeatedly under the cluster's identity. The entries all share the same
    /// memory.
    pub(super) fn repeat(&mut self, command: Command, times: usize) {
        let first = entry_of(0, Identity::cluster(), command);
        for _ in 0..times {
            let entry = Entry {
                log_id: log_id(self.log.len() as u64),
                ..first.clone()
            };
            self.log.push(entry.clone());
            self.machine().apply(vec![entry]).unwrap();
        }
    }

    /// Asserts that the command needs a budget of exactly `price`.
    #[track_caller]
    pub(super) fn assert_price(&mut self, identity: &Identity, command: Command, price: u32) {
        let before = (self.reader().revision(), self.reader().leases());
        let refused = self.reply_within(price - 1, identity.clone(), command.clone());
        assert_eq!(refused.result.err(), Some(Rejection::OverBudget));
        assert_eq!((self.reader().revision(), self.reader().leases()), before);
        let applied = self.reply_within(price, identity.clone(), command);
        assert_eq!(applied.result.err(), None);
    }

    /// Pretends that `count` extra leases are charged to `client`, until the next restart.
    pub(super) fn assume_leases(&mut self, client: &Identity, count: usize) {
        self.machine()
            .shared()
            .leases
            .write()
            .assume_leases(client, count);
    }

    pub(super) fn ok(&mut self, command: Command) -> Outcome {
        self.reply(command).result.unwrap()
    }

    pub(super) fn refused(&mut self, command: Command) -> Rejection {
        self.reply(command).result.unwrap_err()
    }

    /// Puts a key without a lease and returns the revision.
    pub(super) fn put(&mut self, key: &str, value: &str) -> Revision {
        self.reply(put(key, value)).revision
    }

    pub(super) fn flush(&mut self) {
        self.machine().start_flush().run().unwrap();
    }

    pub(super) fn clean(&mut self) {
        if let Some(job) = self.machine().take_cleanup() {
            while job.run().unwrap() {}
        }
    }

    /// Drops the in-memory state and recovers from the storage and the log, as a real node would.
    pub(super) fn crash(&mut self) {
        self.restart();
        self.replay_at_most(usize::MAX);
    }

    /// Applies up to `count` of the log entries that haven't been applied yet.
    pub(super) fn replay_at_most(&mut self, count: usize) {
        let next = self
            .machine()
            .applied()
            .0
            .map_or(0, |applied| applied.index.get() + 1);
        let lost = self
            .log
            .iter()
            .skip(usize::try_from(next).unwrap())
            .take(count)
            .cloned()
            .collect::<Vec<_>>();
        if !lost.is_empty() {
            self.machine().apply(lost).unwrap();
        }
    }

    /// Applies the entries that `other` has and this harness doesn't.
    pub(super) fn catch_up(&mut self, other: &Self) {
        self.log = other.log.clone();
        self.replay_at_most(usize::MAX);
    }

    /// Imports the state of `other` as of its last flush.
    pub(super) fn take_over(&mut self, other: &Self) {
        let imported = self.import(other.reader().export().unwrap().chunks(300));
        self.machine().install(imported).unwrap();
    }

    /// Imports the chunks in many small groups.
    pub(super) fn import(&self, chunks: impl Iterator<Item = Result<Bytes, Fault>>) -> Imported {
        let mut import = Import::new(&self.location).unwrap().in_groups_of(1_000);
        chunks.for_each(|chunk| import.write(chunk.unwrap()).unwrap());
        import.finish().unwrap()
    }

    /// Works like [`Self::crash`], but doesn't replay the log.
    pub(super) fn restart(&mut self) {
        self.restart_with(OPTIONS);
    }

    /// Works like [`Self::restart`], but uses the given options until the next restart.
    pub(super) fn restart_with(&mut self, options: Options) {
        self.machine = None;
        self.machine = Some(Machine::open(Arc::clone(&self.location), options).unwrap());
    }

    /// Counts the stored records that have the given tag.
    pub(super) fn stored(&self, tag: u8) -> usize {
        self.storage()
            .view()
            .range(Bound::Included(&[tag]), Bound::Excluded(&[tag + 1]))
            .count()
    }

    /// Returns all the state that clients can see, for use in comparisons.
    pub(super) fn everything(&self) -> (u32, u32, Vec<Change>) {
        let reader = self.reader();
        let changes = without_previous(
            reader
                .changes(reader.compact_revision(), usize::MAX)
                .unwrap(),
        );
        (
            reader.hash_kv(Revision::ZERO).unwrap().hash,
            reader.hash().unwrap(),
            changes,
        )
    }
}

/// Strips the previous versions from the changes, to match how the history stores them.
pub(super) fn without_previous(changes: Vec<Change>) -> Vec<Change> {
    let strip = |change: Change| {
        let events = change.events.iter().map(|event| model::Event {
            previous: None,
            ..event.clone()
        });
        Change {
            revision: change.revision,
            events: events.collect(),
        }
    };
    changes.into_iter().map(strip).collect()
}

pub(super) fn entry(index: u64, command: Command) -> Entry {
    entry_of(index, Identity::default(), command)
}

pub(super) fn entry_of(index: u64, identity: Identity, command: Command) -> Entry {
    let proposal = Proposal {
        id: index,
        proposed_at_ms: 0,
        budget: Proposal::UNLIMITED,
        identity,
        command,
    };
    Entry {
        log_id: log_id(index),
        payload: Payload::Command(proposal.encode()),
    }
}

pub(super) fn log_id(index: u64) -> LogId {
    LogId {
        term: Term::new(1),
        index: LogIndex::new(index),
    }
}

pub(super) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(super) fn put_request(key: &str, value: &str) -> PutRequest {
    PutRequest {
        key: bytes(key),
        value: bytes(value),
        ..PutRequest::default()
    }
}

pub(super) fn put(key: &str, value: &str) -> Command {
    Command::Put(put_request(key, value))
}

pub(super) fn put_leased(key: &str, lease: i64) -> Command {
    Command::Put(PutRequest {
        lease: LeaseId::new(lease),
        ..put_request(key, "leased")
    })
}

pub(super) fn grant(lease: i64) -> Command {
    Command::LeaseGrant {
        id: LeaseId::new(lease),
        ttl: 10,
        is_chosen: false,
    }
}

pub(super) fn revoke(lease: i64) -> Command {
    Command::LeaseRevoke {
        id: LeaseId::new(lease),
        is_abandoned: false,
    }
}

pub(super) fn recipe(command: impl Into<recipes::Command>) -> Command {
    Command::Recipe(command.into().encode())
}

/// Returns a request to open a session with an empty record.
pub(super) fn session(namespace: &str, lease: i64) -> OpenSession {
    let lease = LeaseId::new(lease);
    let key = contender_key(format!("/{namespace}/_sessions/").as_bytes(), lease);
    OpenSession {
        lease,
        ttl: 60,
        record: Some(SessionRecord {
            key,
            value: Bytes::new(),
        }),
    }
}

/// Returns a request to take a message from queue `q` in namespace `a`.
pub(super) fn take(session: Session) -> Take {
    Take {
        messages: bytes("/a/queues/q/"),
        holds: bytes("/a/_meta/queues/q/holds/"),
        dead: bytes("/a/queues/q.dead/"),
        unhandled: bytes("/a/_meta/queues/q/unhandled/"),
        attempts_max: bytes("/a/_meta/queues/q/attempts"),
        consumer_attempts_max: None,
        session,
    }
}

/// Wraps a command so that it runs at most once, with its response stored in `record`.
pub(super) fn idempotent(record: &str, command: impl Into<recipes::Command>) -> Command {
    recipe(Idempotent {
        record: bytes(record),
        fingerprint: [0; 16],
        lease: LeaseId::from_internal_number(1),
        ttl: 60,
        command: Some(Box::new(command.into())),
    })
}

pub(super) fn compact(revision: i64) -> Command {
    Command::Compact {
        revision: Revision::new(revision),
    }
}

pub(super) fn span(start: &str, end: &str) -> KeyRange {
    KeyRange::from_wire(bytes(start), bytes(end))
}

pub(super) fn delete_request(start: &str, end: &str) -> DeleteRequest {
    DeleteRequest {
        range: span(start, end),
        prev_kv: true,
    }
}

pub(super) fn delete(start: &str, end: &str) -> Command {
    Command::Delete(delete_request(start, end))
}

pub(super) fn read(start: &str, end: &str) -> RangeRequest {
    RangeRequest::new(span(start, end))
}

pub(super) fn txn(success: Vec<Op>) -> TxnRequest {
    TxnRequest {
        success,
        ..TxnRequest::default()
    }
}

pub(super) fn lock(prefix: &str, session: Session, enqueue: Enqueue) -> Claim {
    let target = recipes::lock::ClaimTarget::Mutex {
        prefix: bytes(prefix),
    };
    Claim {
        session,
        suffix: Suffix::NONE,
        target,
        record: None,
        enqueue,
        meta: Bytes::new(),
        is_dated: false,
    }
}
