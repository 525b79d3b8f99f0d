//! Implements mutexes, read-write locks, and semaphores.
//!
//! A session makes claims on these locks, and each claim is either holding the lock or waiting for
//! it.

pub(crate) mod claim;
mod claim_id;
pub(crate) mod claim_record;
pub(crate) mod claim_target;
mod claimable;
mod facts;
mod guard;
mod semaphore;
mod unlock;
mod withdraw;

pub use crate::names::contender_key;
pub use claim::{Claim, ClaimOutcome, Claimed, Enqueue};
pub use claim_id::{ClaimId, Suffix};
pub use claim_record::{ClaimRecord, lists_keys, weight_of};
pub use claim_target::{ClaimCounts, ClaimStatus, ClaimTarget, Contenders, readers, writers};
pub use claimable::Claimable;
pub use guard::{GUARDS_MAX, Guard, broken_guard, decode_guards, encode_guards, guarded_ranges};
pub use semaphore::{
    ChangeLimit, LimitChange, LimitOutcome, LimitSources, SemaphoreLimit, SetLimit,
};
pub use unlock::{Unlock, UnlockOutcome};
pub use withdraw::{CancelClaim, Notice, Withdraw, WithdrawExtent, WithdrawOutcome};
