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

mod command;
mod invalid;
mod ledger;
pub mod names;
mod permission;
mod queue;
mod resource_kind;
mod session;
mod stored_json;

mod amend;
mod claim;
mod claim_record;
mod claim_target;
mod give_up;
mod guard;
mod lock_delay;
mod notify;
mod release;
mod resource_counts;
mod semaphore;

pub mod config;
mod election;
mod expiring;
mod idempotency;
mod remove;
mod stored_outcome;
pub mod sync;
mod trim_responses;

#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use amend::{Amend, AmendOutcome, Amendment};
pub use claim::{Claim, ClaimOutcome, Claimed, Enqueue, HOLD_BYTES_MAX, HOLDS_MAX};
pub use claim_record::{ClaimRecord, TARGETS_MAX, lists_keys, weight_of};
pub use claim_target::{
    ClaimCounts, ClaimStatus, ClaimTarget, Contenders, contender_key, readers, sharers, writers,
};
pub use command::{Command, Outcome, Recipe, apply};
pub use election::{Campaign, Proclaim, ProclaimOutcome, ValueMetadata};
pub use expiring::{PutExpiring, PutExpiringOutcome};
pub use give_up::{GiveUp, GiveUpExtent, GiveUpOutcome, Notice, TakeBack};
pub use guard::{GUARDS_MAX, Guard, broken_guard, decode_guards, encode_guards, guarded_ranges};
pub use idempotency::{Idempotent, IdempotentOutcome, has_stored_response};
pub use invalid::{Invalid, TTL_SECONDS_MAX};
pub use ledger::Ledger;
pub use lock_delay::{
    LOCK_DELAY_SECONDS_MAX, LockDelay, SESSION_BOUND, SESSION_RECORDS, ended, is_ended,
    is_session_record,
};
pub use model::CodecError;
pub use notify::{Notify, NotifyOutcome};
pub use permission::{Owner, RequiredPermission};
pub use queue::{Contender, Queue};
pub use release::{Release, ReleaseOutcome};
pub use remove::{Remove, RemoveOutcome};
pub use resource_counts::{InUse, ResourceCounts};
pub use resource_kind::{ResourceKind, is_managed};
pub use semaphore::{LimitOutcome, SemaphoreLimit, SetLimit};
pub use session::{OpenChosenSession, OpenSession, Session, SessionOutcome, SessionRecord};
pub use stored_json::{OBJECT_BYTES, RecordBound, VALUE_BYTES, json_memory};
pub use trim_responses::TrimResponses;
