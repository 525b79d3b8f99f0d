//! Defines the recorded logs and their files, and applies their entries one at a time.
//!
//! A file is a list of [`Log`]s in the [`Wire`] encoding, compressed as one LZ4 block that starts
//! with its size.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use model::{AppliedBatch, LeaseChange, LogId, LogIndex, Proposal, Rejection, Term, Wire, wire};

use super::digest::Digest;
use crate::{Applied, Entry, Machine, MemoryLocation, Options, Payload};

/// The entries that a new cluster applied, along with what each one did.
pub(super) struct Log {
    /// The test or scenario that the entries came from.
    pub(super) name: String,
    pub(super) steps: Vec<Step>,
    /// The hash of the entire state after the last entry.
    pub(super) hash: u32,
}

pub(super) struct Step {
    /// The encoded proposal, which is empty if the entry has no command.
    pub(super) proposal: Bytes,
    pub(super) effect: Effect,
}

/// Everything about an entry that all members must agree on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Effect {
    /// The checksum of the reply.
    pub(super) outcome: u32,
    /// The checksum of the changes to keys, leases, metadata, and quotas.
    pub(super) writes: u32,
    /// The entry's price, or zero if its budget was unlimited or ran out.
    pub(super) work: u64,
}

wire!(Log { name, steps, hash });
wire!(Step { proposal, effect });
wire!(Effect {
    outcome,
    writes,
    work
});

pub(super) fn read(path: &Path) -> Vec<Log> {
    let encoded = lz4_flex::block::decompress_size_prepended(&fs::read(path).unwrap()).unwrap();
    Wire::decode(encoded.into()).unwrap()
}

/// Applies each named list of proposals and saves the results in a new file.
pub(super) fn record(path: &Path, logs: impl IntoIterator<Item = (String, Vec<Bytes>)>) {
    let logs = logs.into_iter().map(|(name, proposals)| {
        let mut replay = Replay::new(Options::default());
        let steps = proposals.into_iter().map(|proposal| Step {
            effect: replay.apply(&proposal).0,
            proposal,
        });
        let steps = steps.collect();
        let hash = replay.hash();
        Log { name, steps, hash }
    });
    let compressed = lz4_flex::block::compress_prepend_size(&logs.collect::<Vec<_>>().encode());
    let mut file = fs::File::create_new(path)
        .unwrap_or_else(|error| panic!("can't create {}: {error}", path.display()));
    file.write_all(&compressed).unwrap();
}

/// A state machine that starts out empty.
pub(super) struct Replay {
    machine: Machine,
    next_index: u64,
}

impl Replay {
    pub(super) fn new(options: Options) -> Self {
        Self {
            machine: Machine::open(Arc::new(MemoryLocation::new()), options).unwrap(),
            next_index: 0,
        }
    }

    pub(super) fn apply(&mut self, proposal: &Bytes) -> (Effect, Applied) {
        let log_id = LogId {
            term: Term::new(1),
            index: LogIndex::new(self.next_index),
        };
        self.next_index += 1;
        let payload = if proposal.is_empty() {
            Payload::Blank
        } else {
            Payload::Command(proposal.clone())
        };
        let applied = self.machine.apply(vec![Entry { log_id, payload }]).unwrap();
        if let Some(flush) = self.machine.take_flush() {
            flush.run().unwrap();
        }

        let reply = &applied.replies[0];
        let mut outcome = 0;
        reply.feed(&mut outcome);
        let is_priced = reply.result != Err(Rejection::OverBudget)
            && Proposal::decode(proposal.clone())
                .is_ok_and(|proposal| proposal.budget != Proposal::UNLIMITED);
        let effect = Effect {
            outcome,
            writes: self.writes(&applied.batch),
            work: if is_priced { applied.work } else { 0 },
        };
        (effect, applied)
    }

    pub(super) fn hash(&self) -> u32 {
        self.machine.reader().hash().unwrap()
    }

    fn writes(&self, batch: &AppliedBatch) -> u32 {
        let crc = &mut 0;
        batch.compact_revision.feed(crc);
        batch.changes.feed(crc);
        batch.claims.feed(crc);
        batch.leases.feed(crc);
        batch.auth.feed(crc);
        let shared = self.machine.shared();
        for change in &batch.leases {
            if let LeaseChange::Granted { id, .. } = change {
                shared.leases.read().info(*id).feed(crc);
            }
        }
        for (name, value) in shared.metadata.load().under(&[]) {
            name.feed(crc);
            value.feed(crc);
        }
        for (name, account) in shared.quota_accounts.read().all() {
            name.feed(crc);
            account.encode().feed(crc);
        }
        *crc
    }
}
