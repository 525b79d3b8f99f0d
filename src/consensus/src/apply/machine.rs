//! Connects openraft to the state machine, applying committed entries in groups and delivering
//! their replies and changes.
//!
//! The adapter belongs to openraft's apply worker, which makes that worker the sole owner of the
//! [`state::Machine`].
//!
//! For each group, we apply the entries, advance the watermark, reply to the proposers, and finally
//! pass the batch to the [`ApplySink`]. This order guarantees that once a client has received a
//! reply, it can read the effects of its proposal.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, TryStreamExt};
use model::{AppliedBatch, ClusterVersion, Term};
use openraft::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use parking_lot::Mutex;
use state::{Applied, Machine, Reply};
use tokio::runtime::RuntimeFlavor;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::apply::maintenance::Maintenance;
use crate::apply::revision_samples::RevisionSamples;
use crate::apply::watermark::Watermark;
use crate::execution::Execution;
use crate::fault::FaultReport;
use crate::format::{decode_stored_membership, encode_stored_membership};
use crate::log::log_writer::LogWriter;
use crate::membership::roster::Roster;
use crate::peers::metrics::Metrics;
use crate::propose::pending::Pending;
use crate::snapshot::{self, Durable, Flushed, SnapshotBuilder, SnapshotData};
use crate::types::{
    Entry, Payload, ProposeResult, RaftLogId, StoredMembership, TypeConfig, model_log_id,
    raft_log_id,
};
use crate::{Committed, Error};

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// The maximum number of entries in a group. It's large enough to amortize the machine's fixed
/// costs, but small enough to keep reply latency low.
const GROUP_ENTRIES_MAX: usize = 512;

/// A group is cut off once its commands add up to this many bytes.
const GROUP_BYTES_MAX: usize = 1 << 20;

/// Receives the changes from each applied group, in log order and without gaps.
pub trait ApplySink: Send {
    /// Handles the changes from one group.
    ///
    /// This runs synchronously on the apply worker, so it must forward the batch without blocking.
    fn applied(&mut self, batch: Arc<AppliedBatch>);

    /// Signals that the local state has been replaced by a peer's snapshot.
    ///
    /// The intervening changes are never reported, so the sink must read the state again. This
    /// method must not block.
    fn replaced(&mut self);
}

/// Thresholds that force a flush even when memory isn't full. They limit the size of the log and
/// the length of a replay.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FlushBounds {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
    pub(crate) apply_time: Duration,
}

/// The work applied since the last flush started.
#[derive(Default)]
struct Unflushed {
    entries: u64,
    bytes: u64,
    apply_time: Duration,
}

impl Unflushed {
    fn reaches(&self, bounds: FlushBounds) -> bool {
        self.entries >= bounds.entries
            || self.bytes >= bounds.bytes
            || self.apply_time >= bounds.apply_time
    }
}

pub(crate) struct StateMachine {
    /// The mutex is only here to satisfy openraft's `Sync` bound. All access goes through `&mut`,
    /// so it's never contended.
    owned: Mutex<Owned>,
    parts: Parts,
    membership: StoredMembership,
    /// The membership as of the last applied entry.
    pub(crate) roster: Roster,
    /// This member's in-flight proposals.
    pub(crate) pending: Pending,
    pub(crate) revisions: RevisionSamples,
    /// The highest term whose blank entry has been applied.
    pub(crate) blank_term: watch::Sender<u64>,
    unflushed: Unflushed,
    /// The size of the previous group, used as a capacity hint to avoid reallocating the next one.
    group_entries: usize,
}

struct Owned {
    machine: Machine,
    sink: Box<dyn ApplySink>,
}

enum Waiter {
    /// The entry has no proposer on this member.
    Nobody,
    /// This member appended the entry as the leader, and openraft still has its responder.
    Here(ApplyResponder<TypeConfig>),
    /// The entry was proposed on this member, but reached its log from another leader.
    Replicated(oneshot::Sender<ProposeResult>),
}

/// What the adapter needs to know about an entry after the machine has applied it.
struct Note {
    id: RaftLogId,
    waiter: Waiter,
    kind: Kind,
}

enum Kind {
    Blank,
    Command { bytes: usize },
    Membership(Box<StoredMembership>),
}

/// Entries that are handed to the machine together. The machine applies them as a single group
/// unless they're expensive.
struct Ready {
    entries: Vec<state::Entry>,
    notes: Vec<Note>,
    bytes: usize,
}

impl Ready {
    fn with_capacity(entries: usize) -> Self {
        Self {
            entries: Vec::with_capacity(entries),
            notes: Vec::with_capacity(entries),
            bytes: 0,
        }
    }

    fn push(&mut self, entry: Entry, reply: Option<ApplyResponder<TypeConfig>>, pending: &Pending) {
        let id = entry.log_id;
        let mut waiter = reply.map_or(Waiter::Nobody, Waiter::Here);
        let kind = match &entry.payload {
            Payload::Blank => Kind::Blank,
            Payload::Normal(command) => {
                let bytes = command.0.len();
                self.bytes += bytes;
                if let (Some(proposer), Waiter::Nobody) = (pending.take(&command.0), &waiter) {
                    waiter = Waiter::Replicated(proposer);
                }
                Kind::Command { bytes }
            }
            Payload::Membership(membership) => {
                let stored = StoredMembership::new(Some(id), membership.clone());
                Kind::Membership(Box::new(stored))
            }
        };
        self.entries.push(state_entry(entry));
        self.notes.push(Note { id, waiter, kind });
    }

    fn is_full(&self) -> bool {
        self.entries.len() >= GROUP_ENTRIES_MAX || self.bytes >= GROUP_BYTES_MAX
    }
}

pub(crate) fn state_entry(entry: Entry) -> state::Entry {
    let payload = match entry.payload {
        Payload::Blank => state::Payload::Blank,
        Payload::Normal(command) => state::Payload::Command(command.0),
        Payload::Membership(membership) => {
            let stored = StoredMembership::new(Some(entry.log_id), membership);
            state::Payload::Membership(encode_stored_membership(&stored))
        }
    };
    state::Entry {
        log_id: model_log_id(entry.log_id),
        payload,
    }
}

/// Runs blocking work that takes milliseconds or longer.
///
/// On a multi-threaded runtime, this thread's other tasks move to another thread in the meantime.
pub fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    let flavor = tokio::runtime::Handle::try_current().map(|runtime| runtime.runtime_flavor());
    if matches!(flavor, Ok(RuntimeFlavor::MultiThread)) {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

pub(crate) struct Parts {
    pub(crate) bounds: FlushBounds,
    pub(crate) maintenance: Maintenance,
    pub(crate) log: Arc<LogWriter>,
    pub(crate) watermark: Arc<Watermark>,
    pub(crate) execution: Execution,
    pub(crate) metrics: Metrics,
    pub(crate) fault: FaultReport,
}

impl StateMachine {
    /// Wraps `machine` in an adapter for openraft.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Corrupt`] if the machine's stored membership can't be decoded.
    pub(crate) fn new(
        mut machine: Machine,
        sink: Box<dyn ApplySink>,
        parts: Parts,
    ) -> Result<Self, Error> {
        machine.run_long_work_by(|work| block_in_place(work));
        let membership = decode_stored_membership(machine.applied().1)?;
        let roster = Roster::new(membership.clone());
        roster.set_cluster_version(machine.cluster_version());
        let revisions = RevisionSamples::default();
        revisions.reset(&machine);
        Ok(Self {
            owned: Mutex::new(Owned { machine, sink }),
            parts,
            membership,
            roster,
            pending: Pending::default(),
            revisions,
            blank_term: watch::Sender::new(0),
            unflushed: Unflushed::default(),
            group_entries: 0,
        })
    }

    /// Applies the entries one group at a time.
    ///
    /// We wait between groups while memory is full, so the memtables hold at most two large entries
    /// no matter how slow flushes are.
    async fn apply_ready(&mut self, ready: Ready) -> io::Result<()> {
        let Ready {
            mut entries,
            mut notes,
            ..
        } = ready;
        if entries.is_empty() {
            return Ok(());
        }
        self.parts.execution.delay_apply().await;
        self.group_entries = entries.len();
        while !entries.is_empty() {
            let machine = &mut self.owned.get_mut().machine;
            let begun = Instant::now();
            let Applied {
                replies,
                batch,
                remaining,
            } = machine
                .apply(entries)
                .map_err(|fault| failed(&self.parts.fault, fault))?;
            let took = begun.elapsed();
            self.parts.metrics.applied(took);
            self.unflushed.apply_time += took;

            let last = raft_log_id(batch.applied);
            let remaining_notes = notes.split_off(notes.len() - remaining.len());
            self.report(notes, replies, batch);
            self.record_cluster_version();
            self.maintain(last).await?;
            (entries, notes) = (remaining, remaining_notes);
        }
        Ok(())
    }

    /// Records that a group has been applied and delivers its replies and changes.
    fn report(&mut self, notes: Vec<Note>, replies: Vec<Reply>, batch: AppliedBatch) {
        let count = notes.len();
        let last = raft_log_id(batch.applied);
        assert_eq!(replies.len(), count, "one reply for each entry");
        assert_eq!(
            notes.last().map(|note| note.id),
            Some(last),
            "the state is at the last entry of the group"
        );
        let ids = notes.iter().map(|note| model_log_id(note.id));
        let revisions = replies.iter().map(|reply| reply.revision);
        self.revisions.record(ids.zip(revisions));

        let (mut blank_term, mut membership) = (None, None);
        for note in &notes {
            match &note.kind {
                Kind::Blank => blank_term = Some(note.id.leader_id.term),
                Kind::Command { bytes } => self.unflushed.bytes += *bytes as u64,
                Kind::Membership(stored) => membership = Some(stored.as_ref()),
            }
        }
        self.unflushed.entries += count as u64;
        if let Some(membership) = membership {
            self.roster.set(membership.clone());
            self.membership = membership.clone();
        }
        assert_eq!(
            self.parts.watermark.next() + count as u64,
            last.index + 1,
            "a group of {count} entries must begin at the watermark"
        );
        self.parts.watermark.advance(last.index + 1);
        for (note, reply) in notes.into_iter().zip(replies) {
            match note.waiter {
                Waiter::Nobody => {}
                Waiter::Here(response) => response.send(reply),
                // The proposer may have stopped waiting.
                Waiter::Replicated(waiting) => {
                    let log_id = model_log_id(note.id);
                    drop(waiting.send(Ok(Committed { log_id, reply })))
                }
            }
        }
        self.owned.get_mut().sink.applied(Arc::new(batch));
        // This must come last, so that all changes from earlier terms have been reported by the
        // time this member is seen as the leader.
        if let Some(term) = blank_term {
            self.pending.term_began(Term::new(term));
            self.blank_term.send_replace(term);
        }
    }
}

impl StateMachine {
    /// Updates the cluster version used in peer RPCs.
    ///
    /// A version change is flushed immediately, because the store is where a build that doesn't
    /// support the new version will find out about it.
    fn record_cluster_version(&mut self) {
        let cluster_version = self.owned.get_mut().machine.cluster_version();
        let before = self.roster.set_cluster_version(cluster_version);
        if before != cluster_version && before != ClusterVersion::default() {
            tracing::info!(
                "cluster version is now {cluster_version}; this member can no longer be \
                 rolled back to a release that only supports version {before}"
            );
            self.flush();
        }
    }

    /// Starts any flush or cleanup that's due.
    ///
    /// This only waits if the machine's memory is full and a flush is running. The wait puts
    /// backpressure on proposals.
    async fn maintain(&mut self, last: RaftLogId) -> io::Result<()> {
        let machine = &mut self.owned.get_mut().machine;
        if self.parts.maintenance.is_flushing() && machine.is_full() {
            self.parts.maintenance.settle().await?;
        }
        // Check even if we just waited above, since an idle member may never get another entry to
        // trigger the flush.
        if !self.parts.maintenance.is_flushing() {
            let job = if self.unflushed.reaches(self.parts.bounds) {
                Some(machine.start_flush())
            } else {
                machine.take_flush()
            };
            if let Some(job) = job {
                self.hand_over(job, last);
            }
        }
        let machine = &mut self.owned.get_mut().machine;
        self.parts.maintenance.cleanup(|| machine.take_cleanup());
        Ok(())
    }

    fn hand_over(&mut self, job: state::FlushJob, last: RaftLogId) {
        // The log is purged up to the durable state. If we overwrote that state with an older one,
        // we could no longer replay the entries between the two.
        assert!(
            self.parts
                .maintenance
                .durable()
                .is_none_or(|durable| durable.last.index <= last.index),
            "the durable state {:?} is ahead of the last applied entry {last}",
            self.parts.maintenance.durable().map(|durable| durable.last)
        );
        self.unflushed = Unflushed::default();
        self.parts.maintenance.flush(
            job,
            Durable {
                last,
                membership: self.membership.clone(),
            },
        );
    }

    /// Starts a flush unless one is already running or nothing new has been applied. Returns the
    /// flush progress for the caller to wait on.
    pub(crate) fn flush(&mut self) -> (watch::Receiver<Flushed>, u64) {
        let last = self.owned.get_mut().machine.applied().0.map(raft_log_id);
        if let Some(last) = last
            && !self.parts.maintenance.is_flushing()
            && self
                .parts
                .maintenance
                .durable()
                .is_none_or(|durable| durable.last < last)
        {
            let job = self.owned.get_mut().machine.start_flush();
            self.hand_over(job, last);
        }
        self.parts.maintenance.progress()
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<RaftLogId>, StoredMembership), io::Error> {
        let applied = self.owned.get_mut().machine.applied().0.map(raft_log_id);
        Ok((applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        let mut ready = Ready::with_capacity(self.group_entries);
        while let Some((entry, reply)) = entries.try_next().await? {
            ready.push(entry, reply, &self.pending);
            if ready.is_full() {
                let next = Ready::with_capacity(self.group_entries);
                self.apply_ready(std::mem::replace(&mut ready, next))
                    .await?;
            }
        }
        self.apply_ready(ready).await
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<SnapshotBuilder> {
        if self.parts.maintenance.durable().is_none() {
            self.flush();
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let (flushed, started) = self.parts.maintenance.progress();
        SnapshotBuilder { flushed, started }
    }

    /// Installs a snapshot received from a peer.
    ///
    /// We first record the snapshot's origin in the log. That way, if we find the new state after a
    /// restart, we'll also know where it came from.
    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<TypeConfig>,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let SnapshotData::Imported(imported) = snapshot else {
            return Err(io::Error::other(
                "cannot install a snapshot that was not received from a peer",
            ));
        };
        let last = meta
            .last_log_id
            .ok_or_else(|| io::Error::other("cannot install a snapshot with no last log ID"))?;
        let durable = Durable {
            last,
            membership: meta.last_membership.clone(),
        };
        self.parts.maintenance.settle_or_give_up().await?;
        self.parts.log.installing(&durable).await?;
        let owned = self.owned.get_mut();
        owned
            .machine
            .install(*imported)
            .map_err(|fault| failed(&self.parts.fault, fault))?;
        self.parts.maintenance.replaced(durable.clone());
        self.membership = durable.membership.clone();
        self.roster.set(durable.membership);
        self.unflushed = Unflushed::default();
        self.parts.watermark.advance(last.index + 1);
        self.pending.replaced(model_log_id(last));
        self.revisions.reset(&owned.machine);
        owned.sink.replaced();
        // The snapshot covers the blank entry of its own term, so we'll never apply that entry
        // here. Notify the entry's waiters now.
        self.blank_term.send_if_modified(|blank| {
            let is_newer = last.leader_id.term > *blank;
            *blank = last.leader_id.term.max(*blank);
            is_newer
        });
        self.record_cluster_version();
        tracing::info!(%last, "installed snapshot");
        Ok(())
    }

    /// Exports the current store, which may be newer than openraft's last snapshot.
    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<TypeConfig, SnapshotData>>, io::Error> {
        let export = self
            .owned
            .get_mut()
            .machine
            .export()
            .map_err(|fault| failed(&self.parts.fault, fault))?;
        snapshot::from_export(export, self.parts.execution.clone()).map_err(io::Error::other)
    }
}

fn failed(fault: &FaultReport, cause: state::Fault) -> io::Error {
    let error = io::Error::other(cause.to_string());
    fault.report(Error::State(cause));
    error
}

/// Flushes the state and waits until everything applied before this call is on disk.
///
/// # Errors
///
/// Returns [`Error::Stopped`] if consensus stops first.
pub(crate) async fn flush(raft: &Raft) -> Result<(), Error> {
    let stopped = || Error::Stopped("shut down while flushing the store".to_owned());
    // A flush that's already running may not cover every applied entry, so a second round picks up
    // the rest.
    for _ in 0..2 {
        let progress = raft
            .with_state_machine(|machine| Box::pin(std::future::ready(machine.flush())))
            .await;
        let (mut flushed, started) = progress.map_err(|_fatal| stopped())?;
        flushed
            .wait_for(|flushed| flushed.count >= started)
            .await
            .map_err(|_gone| stopped())?;
    }
    Ok(())
}
