//! Reduces outcomes and changes to checksums that don't depend on their Rust names or layout.
//!
//! The recorded checksums can never change, so when you refactor one of these types, update its row
//! to feed in the same values. Give a new variant a new number. A new field must feed in nothing
//! for the entries of older cluster versions.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use model::{
    Alarm, AlarmCause, AlarmKind, AuthChange, Change, ClaimChange, ClaimEnd, DeleteResponse, Event,
    EventKind, FixedBound, KeyValue, LeaseChange, LeaseEnd, LeaseId, LimitedResource, LogIndex,
    MemberId, OpResponse, PutResponse, RangeResponse, Rejection, Revision, TokenDigest,
    TxnResponse, Wire,
};
use recipes::barrier::{Barrier, BarrierError};
use recipes::config::{
    AckOutcome, ControlOutcome, MissingClients, PublishOutcome, ReleaseLimit, Rollout, WaitOutcome,
};
use recipes::counter::CounterOutcome;
use recipes::dead_letter::RetryOutcome;
use recipes::election::ProclaimOutcome;
use recipes::group::JoinOutcome;
use recipes::lock::{
    ClaimOutcome, ClaimStatus, Claimed, LimitOutcome, LimitSources, UnlockOutcome, WithdrawOutcome,
};
use recipes::queue::{SendOutcome, SettleOutcome, TakeOutcome};
use recipes::schedule::{Schedule, ScheduleOutcome};
use recipes::session::{NoSession, SessionOutcome};
use recipes::{
    IdempotentOutcome, Invalid, Outcome as RecipeOutcome, PutExpiringOutcome, RemoveOutcome,
};

use crate::{LeaseInfo, Outcome, Reply};

/// A value that can be added to a running CRC-32C.
pub(super) trait Digest {
    fn feed(&self, crc: &mut u32);
}

/// Implements [`Digest`] for structs, using the listed fields in order.
macro_rules! structs {
    ($($type:ident { $($field:ident)+ })+) => {$(
        impl Digest for $type {
            fn feed(&self, crc: &mut u32) {
                $(self.$field.feed(crc);)+
            }
        }
    )+};
}

/// Implements [`Digest`] for enums, using each variant's number and then its fields.
macro_rules! enums {
    ($($type:ident {
        $($number:literal $variant:ident $({ $($named:ident)+ })? $(( $unnamed:ident ))?),+
    })+) => {$(
        impl Digest for $type {
            fn feed(&self, crc: &mut u32) {
                match self {
                    $(Self::$variant $({ $($named),+ })? $(( $unnamed ))? => {
                        u8::feed(&$number, crc);
                        $($($named.feed(crc);)+)?
                        $($unnamed.feed(crc);)?
                    })+
                }
            }
        }
    )+};
}

/// Implements [`Digest`] for types that already have a stored encoding.
macro_rules! encoded {
    ($($type:ident)+) => {$(
        impl Digest for $type {
            fn feed(&self, crc: &mut u32) {
                *crc = crc32c::crc32c_append(*crc, &self.encode());
            }
        }
    )+};
}

encoded! { bool u8 u32 u64 i64 Bytes String Revision LeaseId LogIndex MemberId Rollout }

structs! {
    Reply { revision result }
    KeyValue { key value create_revision mod_revision version lease }
    Event { kind kv previous }
    Change { revision events }
    ClaimChange { at_ms cause owners }
    LeaseInfo { ttl remaining key owner is_chosen }
    PutResponse { revision previous }
    DeleteResponse { revision deleted previous }
    RangeResponse { revision kvs more count }
    TxnResponse { revision succeeded responses }
    Alarm { kind member cause }
    Claimed { key token lease value status holder }
    LimitOutcome { previous sources }
    Barrier { count round arrived abort_reason create_revision }
    ScheduleOutcome { schedule is_new skipped }
    Schedule { cron time_zone queue paused next_at_ms last_at_ms skipped message }
}

enums! {
    EventKind { 1 Put, 2 Delete }
    LeaseEnd { 1 Closed, 2 Abandoned, 3 Expired }
    ClaimEnd { 1 Released, 2 WithLease(end), 3 Broken { by notice } }
    LeaseChange {
        1 Granted { id ttl }, 2 TtlChanged { id ttl }, 3 Revoked { id },
        4 Checkpointed { id remaining }
    }
    AuthChange {
        1 TokenGranted { user token index auth_revision }, 2 TokenRevoked(token),
        3 TokensRevoked { user }, 4 AllTokensRevoked
    }

    Outcome {
        1 Nothing, 2 Put(put), 3 Delete(delete), 4 Txn(txn), 5 Compacted,
        6 LeaseGranted { id ttl }, 7 LeaseRevoked, 8 LeasesCheckpointed, 9 Alarm(alarm),
        10 Downgrade { before }, 11 Recipe(recipe), 12 AuthChanged, 13 QuotaSet
    }
    OpResponse { 1 Range(range), 2 Put(put), 3 Delete(delete), 4 Txn(txn) }
    AlarmKind { 1 NoSpace, 2 Corrupt, 3 DiskPressure, 4 Diverged }
    AlarmCause { 1 Request, 2 Watch }

    Rejection {
        1 EmptyKey, 2 KeyNotFound, 3 ValueProvided, 4 LeaseProvided, 5 TooManyOps, 6 DuplicateKey,
        7 InvalidSortOption, 8 RequestTooLarge, 9 Compacted, 10 FutureRevision, 11 NoSpace,
        12 Corrupt, 13 QuotaExceeded { resource limit }, 14 ClaimNotHeld { guard current },
        15 LeaseNotFound, 16 LeaseExists, 17 LeaseTtlTooLarge, 18 TooManyLeases, 19 OverBudget,
        20 TooLarge(bound), 21 RootUserNotExist, 22 RootRoleNotGranted, 23 UserExists,
        24 UserNameEmpty, 25 UserNotFound, 26 RoleExists, 27 RoleNotFound, 28 RoleNameEmpty,
        29 AuthFailed, 30 PasswordNotWanted, 31 PermissionNotGiven, 32 PermissionDenied,
        33 RoleNotGranted, 34 PermissionNotGranted, 35 AuthNotEnabled, 36 InvalidAuthToken,
        37 InvalidAuthManagement, 38 AuthOldRevision
    }
    LimitedResource { 1 Keys, 2 Bytes, 3 Sessions }
    FixedBound { 1 KeySize, 2 ResponseSize, 3 WaitQueueSize, 4 LeaseKeys, 5 TxnRanges }

    RecipeOutcome {
        0 Invalid(it), 1 OpenSession(it), 3 Unlock(it), 4 Claim(it), 5 Withdraw(it),
        7 SetLimit(it), 9 OpenChosenSession(it), 10 CancelClaim(it), 11 ChangeLimit(it),
        20 Campaign(it),
        21 Proclaim(it), 32 Increment(it), 33 SetCounter(it), 34 Join(it), 35 Send(it),
        36 Take(it), 37 Settle(it), 42 SetSchedule(it), 43 Tick(it), 45 Arrive(it),
        46 AbortBarrier(it), 47 RetryLetter(it),
        53 Acknowledge(it), 54 ControlRollout(it), 55 EndWait(it),
        56 RemoveRelease(it), 57 Publish(it), 70 Idempotent(it), 71 PutExpiring(it),
        72 Remove(it), 73 TrimResponses(it)
    }
    Invalid {
        1 EmptyPrefix, 2 EmptyKey, 3 KeyTooLong, 4 LeaseOutOfRange, 5 TtlOutOfRange,
        6 CountOutOfRange, 7 RecordContends, 8 NoPermits, 9 RecordMisplaced, 10 Meta, 11 BadName,
        12 TooMany, 13 BadPlan, 14 NeverKept
    }
    SessionOutcome { 1 Opened { lease ttl }, 2 Conflict { lease ttl } }
    NoSession { 1 Expired, 2 Conflict }
    ClaimOutcome {
        1 Claimed { claim is_new }, 2 Busy { holder }, 3 WaitQueueFull { holder },
        4 SessionExpired, 5 SessionConflict, 6 OtherClaim, 7 Broken, 8 LimitExceeded { limit },
        9 NoLimit
    }
    ClaimStatus { 1 Granted, 2 Queued { ahead } }
    UnlockOutcome { 1 Unlocked { token }, 2 NotHeld, 3 Stale { current } }
    WithdrawOutcome { 1 Gone { token }, 2 Stays, 3 NotHeld, 4 Stale { current } }
    ProclaimOutcome { 1 Proclaimed { leader }, 2 NotLeader { leader } }
    BarrierError {
        1 Broken(reason), 2 Full(barrier), 3 Mismatch { count round latest_round }, 4 Gone,
        5 LeaseConflict
    }
    CounterOutcome {
        1 Changed { value counter }, 2 OutOfBounds { value }, 3 Conflict { current }, 4 NotANumber
    }
    JoinOutcome { 1 Joined { member is_new }, 2 NoSession(why), 3 Conflict }
    SendOutcome { 1 Sent(key), 2 Full }
    TakeOutcome {
        1 Taken { message hold attempt }, 2 Empty { try_again }, 3 NoSession(why), 4 Over
    }
    RetryOutcome { 1 Moved(key), 2 Gone, 3 InFlight, 4 Full }
    SettleOutcome { 1 Settled, 2 Lost }
    AckOutcome {
        1 Recorded { revision is_new is_first_failure kept }, 2 SessionExpired, 3 NoSuchRelease,
        4 Conflict { lease }
    }
    ControlOutcome { 1 Done(rollout), 2 NoRollout, 3 Another(rollout), 4 Ended(rollout) }
    WaitOutcome { 1 Ended, 2 Obsolete }
    PublishOutcome {
        1 Published { version }, 2 Conflict { latest }, 3 Outdated, 4 NoClients(missing),
        5 TooLarge(limit), 6 RolloutActive { version }
    }
    MissingClients { 1 All, 2 Canary(name) }
    ReleaseLimit { 1 Items, 2 Clients }
    IdempotentOutcome { 1 First(outcome), 2 Before { revision outcome }, 3 Never, 4 Reused }
    PutExpiringOutcome { 1 Written { is_new }, 2 Conflict { current }, 3 LeaseExists }
    RemoveOutcome { 1 Removed, 2 Partly, 3 InUse }
}

impl Digest for usize {
    fn feed(&self, crc: &mut u32) {
        (*self as u64).feed(crc);
    }
}

impl Digest for LimitSources {
    fn feed(&self, crc: &mut u32) {
        // There are no sources before cluster version 2.
        if self.limit().is_some() {
            self.declared_limit.feed(crc);
            self.override_limit.feed(crc);
        }
    }
}

impl Digest for TokenDigest {
    fn feed(&self, crc: &mut u32) {
        self.0.feed(crc);
    }
}

impl<T: Digest> Digest for [T] {
    fn feed(&self, crc: &mut u32) {
        self.len().feed(crc);
        self.iter().for_each(|item| item.feed(crc));
    }
}

impl<T: Digest> Digest for Option<T> {
    fn feed(&self, crc: &mut u32) {
        self.as_slice().feed(crc);
    }
}

impl<T: Digest, E: Digest> Digest for Result<T, E> {
    fn feed(&self, crc: &mut u32) {
        self.is_ok().feed(crc);
        match self {
            Ok(value) => value.feed(crc),
            Err(error) => error.feed(crc),
        }
    }
}

impl Digest for BTreeMap<LeaseId, Arc<str>> {
    fn feed(&self, crc: &mut u32) {
        self.len().feed(crc);
        for (lease, owner) in self {
            lease.feed(crc);
            owner.to_string().feed(crc);
        }
    }
}
