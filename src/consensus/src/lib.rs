//! Consensus by Raft. This is the only crate that depends on openraft.
//!
//! It owns the replicated log (`log`, over the crate `wal`), the single state machine that applies
//! it (`apply`), and the tasks around both. The crates above propose commands and confirm
//! linearizable reads through a [`Handle`]. Every applied batch goes to an [`ApplySink`].
//!
//! A reply means that the entry is on the disks of a quorum and applied here. A confirmed read
//! includes every write acknowledged before it. The error of a proposal shows whether the write may
//! have happened. After a crash the log is replayed. openraft is configured in one place
//! (`config`), because some of its defaults lose data.
//!
//! Every member accepts proposals and linearizable reads. A follower lets its leader decide, and
//! serves from its own state.
//!
//! Other crates interpret commands (`state`), serve watches, expire leases ([`LeaseSource`]),
//! and transport messages (`transport`). The owner ends the process after a fault, and deletes data
//! that have become useless.

mod config;
mod error;
mod execution;
mod fault;
mod format;
mod handle;
mod near_limit;
mod own_task;
mod runtime;
mod start;
mod tasks;
mod types;

mod apply;
mod leader;
mod log;
mod membership;
mod peers;
mod propose;
mod recovery;
mod snapshot;
mod stall;

#[cfg(test)]
mod tests;

pub use apply::machine::{ApplySink, block_in_place};
pub use config::{CATCH_UP_BYTES, CATCH_UP_ENTRIES, Config, JoinPolicy};
pub use error::{Error, MembersError, ProposeError, ReadIndexError};
pub use execution::{Execution, SyncDelay};
pub use fault::OnFault;
pub use handle::{Handle, RaftStatus};
pub use leader::leadership::Leadership;
pub use leader::lease_source::{KeepaliveResult, LeaseSource, NotLeading};
pub use leader::transfer::TransferError;
pub use log::opened_log::{LogLocation, OpenedLog};
pub use log::owner::Owner;
pub use membership::bootstrap::{Bootstrap, NewMember, Serve, find_cluster};
pub use membership::reconfiguration::{MemberChange, Reconfiguration};
pub use membership::refused_joins::WaitingMember;
pub use membership::roster::Member;
pub use own_task::{in_own_task, output_of, send_to_shared, uncancelled};
pub use peers::key_hashes::{HashSource, KeysHash};
pub use peers::metrics::{PeerMetrics, RaftMetrics, TransferMetrics};
pub use peers::reports::ReportSource;
pub use propose::PROPOSAL_BYTES_MAX;
pub use proto::quoratepb::{
    DiskSpace, LeaseLifetime, ReportResponse as Report, ReportScope, RevisionSample, SilentMember,
    TrafficStep,
};
pub use recovery::forced::LostMajority;
pub use recovery::restored::{RestorePlan, found_restored};
pub use recovery::starting_member::StartingMember;
pub use runtime::{SimProcess, by_clock, in_sim_process, secret, spawn};
pub use snapshot::recover::{OtherVoters, RecoveredState};
pub use snapshot::refetch::open_state;
pub use snapshot::restore_backup::Restoration;
pub use stall::stage::{Stage, Stall};
pub use start::{Parts, Started, start};
pub use tasks::Tasks;
pub use transport::Timing;
pub use types::{Committed, MemberInfo, VotingRole};
pub use wal::Observer as LogObserver;
