//! Implements Raft consensus. This is the only crate that depends on openraft.
//!
//! The crate owns the replicated log (`log`, built on the `wal` crate), the single state machine
//! that applies the log (`apply`), and the tasks that support them. Higher-level crates use a
//! [`Handle`] to submit proposals and confirm linearizable reads, and receive each applied batch
//! through an [`ApplySink`]. Any member accepts proposals and linearizable reads. A follower defers
//! the decision to the leader, and then serves the request from its local state.
//!
//! Other crates interpret commands (`state`), carry messages (`transport`), serve watches, and
//! expire leases (see [`LeaseSource`]). The owner is responsible for exiting the process after a
//! fatal error and for deleting obsolete data.
//!
//! Some of openraft's defaults can lose data, so all of openraft's configuration is kept in
//! `config`.
//!
//! When a comment cites the "Raft thesis", it means Diego Ongaro's *Consensus: Bridging Theory and
//! Practice* (<https://github.com/ongardie/dissertation>).
//!
//! # Guarantees
//!
//! - When a proposal gets a reply, its entry is durable on a quorum and has been applied locally.
//! - A confirmed read sees every write that was acknowledged before it.
//! - When a proposal fails, the error says whether the write may have happened.
//! - The log is replayed after a crash.
//!
//! # Member lifecycle and failures
//!
//! | Event | Behavior | Module |
//! |---|---|---|
//! | First start | The listed members bootstrap a cluster if none of them has data | `membership::bootstrap` |
//! | Start with no data | The leader admits it as a new member | `membership::join_requests` |
//! | Caught up enough | The member becomes a voter | `membership::voter_selection` |
//! | Far behind | The member receives the full state, then the log | `snapshot::send` |
//! | Corrupt store | The member refetches the state but keeps its vote and log | `snapshot::refetch` |
//! | Stale disk copy | The member can't be elected without the committed entries | `leader::known_commit` |
//! | Removal | The member exits | `membership::removal` |
//! | Quorum loss | An operator lets one member carry on alone | `recovery::forced` |
//! | Restore | A majority of the restored members founds a cluster | `recovery::restored` |
//! | Rival clusters | The old majority only yields to a confirmed recovery | `recovery::rivals` |
//! | Disk stall | A leader steps down. The member isn't ready, and eventually exits | `stall` |
//! | Leader killed | If a majority sees the leader's port closed, an election starts immediately | `leader::failover` |
//! | SIGTERM | A leader transfers leadership first | `leader::transfer` |
//!
//! # Tasks
//!
//! | Task | Responsibility | When its inbox is full |
//! |---|---|---|
//! | Log writer (thread) | The segment files | The log store waits |
//! | Commit mark | Writing the mark when the log is idle | |
//! | Raft core, apply worker | The Raft state and the state machine | `too many requests` |
//! | Submissions, forwarding | Batches for the local log or the leader | `too many requests` |
//! | Catch-up | The permits of one write whose outcome is unknown | |
//! | Read-ahead | Upcoming entries for one follower | The task waits |
//! | Read index | Reads in the current rounds and the next round | The caller waits |
//! | Keepalives | Batches of renewals for the leader | The caller waits |
//! | Flush and cleanup | A frozen memtable or a slice of history | Applying waits |
//! | Log purge | Members that are too slow for the log | The latest flush wins |
//! | Leadership | The known leader | The latest value wins |
//! | Election timer, fast failover | Campaigning when the leader is silent or dead | |
//! | Watchdog (thread) | Time since the log, store, and state machine last made progress | |
//! | Succession, reachability, priorities | Transferring leadership to a better leader | |
//! | Votes | How many times in a row each member was unreachable | |
//! | Membership, rivals | Stopping a member if it was removed or its cluster yields | |
//! | Calls without a leader | Preventing voters from founding an empty cluster | |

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
pub use execution::{Delay, Delays, Execution};
pub use fault::OnFault;
pub use handle::{Handle, RaftStatus};
pub use leader::leadership::Leadership;
pub use leader::lease_source::{KeepaliveResult, LeaseSource, NotLeading, PermissionCheck};
pub use leader::transfer::TransferError;
pub use log::opened_log::{LogLocation, OpenedLog};
pub use log::owner::Owner;
pub use membership::bootstrap::{Bootstrap, NewMember, Serve, find_cluster};
pub use membership::reconfiguration::{MemberChange, Reconfiguration};
pub use membership::rejected_joins::WaitingMember;
pub use membership::roster::Member;
pub use own_task::{in_own_task, output_of, send_to_shared, uncancelled};
pub use peers::key_hashes::{HashSource, KeysHash};
pub use peers::loss_source::LossSource;
pub use peers::metrics::{PeerMetrics, RaftMetrics, TransferMetrics};
pub use peers::reports::ReportSource;
pub use propose::PROPOSAL_BYTES_MAX;
pub use proto::quoratepb::{
    CertificateValidity, DiskSpace, LeaseLifetime, ReportResponse as Report, ReportScope,
    RevisionSample, SilentMember, TrafficStep,
};
pub use recovery::first_entry::revision_by_clock;
pub use recovery::forced::LostMajority;
pub use recovery::restored::{RestorePlan, found_restored};
pub use recovery::starting_member::StartingMember;
pub use recovery::yield_mark::YIELD_MARK_PREFIX;
pub use runtime::{SimProcess, by_clock, in_sim_process, secret, spawn};
pub use snapshot::recover::{OtherVoters, RecoveredState};
pub use snapshot::refetch::open_state;
pub use snapshot::restore_backup::Restoration;
pub use stall::stage::{Stage, Stall};
pub use start::{Parts, Started, start};
pub use tasks::Tasks;
pub use transport::Timing;
pub use types::{Committed, MemberInfo, VotingRole};
pub use wal::{Error as LogError, Observer as LogObserver};
