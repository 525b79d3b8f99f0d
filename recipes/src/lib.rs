//! Coordination recipes, implemented as deterministic commands over ordinary keys.
//!
//! Each recipe is a single [`Command`] and takes up a single log entry. When a command is applied,
//! it reads keys and leases through a [`Ledger`] and makes all of its puts and deletes in one
//! revision.
//!
//! Recipes have no state other than those keys and leases, so etcd clients can observe, wait on,
//! and contend for any lock. We don't even store who holds a lock: the holder is the contender with
//! the lowest create revision, and that revision is its fencing token.
//!
//! Nothing in this crate uses a clock, randomness, the network, or threads. The proposer picks any
//! times and IDs, and the command carries them. Recipes never block, either. If a contender has to
//! wait, the outcome reports its position in the queue, and the member serving that contender
//! follows later changes as they're applied.

// A new command or resource kind must not silently inherit a default behavior from a wildcard arm.
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

pub mod barrier;
pub mod config;
pub mod counter;
pub mod dead_letter;
pub mod election;
pub mod group;
pub mod lock;
pub mod queue;
pub mod schedule;
pub mod session;

mod command;
mod expiring;
mod facts;
mod fencing;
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
pub use fencing::is_session_with_token;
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
