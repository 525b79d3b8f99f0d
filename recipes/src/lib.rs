//! Coordination recipes: deterministic commands that read and write ordinary keys.
//!
//! A recipe is one [`Command`] in one log entry. When applied, it reads keys and leases through the
//! [`Ledger`] port, and puts and deletes keys in one revision. Keys and leases are the only state,
//! so an etcd client can see every lock, wait for it and contend for it. The holder of a lock is
//! not recorded: it is the contender with the lowest create revision, which is also the fencing
//! token.
//!
//! Recipes use no clock, randomness, network or thread. The proposer chooses times and ids, which
//! travel in the command. Recipes do not wait: the outcome has the position of a waiting contender
//! in the wait queue, and the member that serves the contender follows the applied changes.

// A new command or kind of resource must not get a behaviour by default.
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

pub mod barrier;
pub mod config;
pub mod counter;
pub mod election;
pub mod group;
pub mod lock;
pub mod queue;
pub mod schedule;
pub mod session;

mod command;
mod expiring;
mod facts;
mod idempotency;
mod invalid;
mod keys;
mod ledger;
pub mod names;
mod numbers;
mod permission;
mod remove;
mod resource;
mod resource_counts;
mod resource_kind;
mod stored_json;
mod stored_outcome;
mod trim_responses;
mod wait_queue;

pub mod testing;

pub use command::{Command, Outcome, Recipe, apply};
pub use expiring::{Expect, PutExpiring, PutExpiringOutcome};
pub use facts::{Facts, Proposer, Records, Work};
pub use idempotency::{Idempotent, IdempotentOutcome, has_stored_response};
pub use invalid::{Invalid, TTL_SECONDS_MAX};
pub use ledger::Ledger;
pub use model::CodecError;
pub use permission::{Owner, RequiredPermission};
pub use remove::{Remove, RemoveOutcome};
pub use resource::{Resource, claim_of_key, read_write_keys_of};
pub use resource_counts::{InUse, ResourceCounts, is_claim_or_session, wait_queue_of};
pub use resource_kind::{ResourceKind, is_managed};
pub use stored_json::{OBJECT_BYTES, RecordBound, VALUE_BYTES, json_memory};
pub use trim_responses::TrimResponses;
pub use wait_queue::{Contender, WaitQueue};

#[cfg(test)]
mod tests;
