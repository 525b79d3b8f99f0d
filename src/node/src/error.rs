//! The errors that a request can fail with.
//!
//! We keep three kinds strictly separate: the request was rejected, the member is unavailable, or
//! the member has a fault.

use admission::Limit;
use model::{FixedBound, Rejection};
use recipes::Invalid;
use state::ReadError;
use thiserror::Error;

/// The reason a request failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Error {
    /// The request was rejected deterministically. Retrying will give the same result until the
    /// state changes.
    #[error("{0}")]
    Rejected(#[from] Rejection),
    /// The recipe is invalid regardless of the state.
    #[error("{0}")]
    Invalid(#[from] Invalid),
    /// The idempotency key was already used for a different request. Use a fresh key for each
    /// request.
    #[error("idempotency key was already used for a different request")]
    KeyReused,
    /// The request hit one of this member's limits and had no effect. Only retry if the limit [is
    /// temporary](Limit::is_temporary).
    #[error("{}", .0.etcd_text())]
    LimitReached(Limit),
    /// The password is so long that bcrypt would truncate it. Use a shorter one.
    #[error("bcrypt: password length exceeds 72 bytes")]
    PasswordTooLong,
    /// This member can only verify tokens. Authenticate on a member that has the signing key.
    #[error("auth: token signing attempted with verify-only key")]
    VerifyOnly,
    /// This member has a transient problem. [`Unavailable::outcome_unknown`] tells you whether a
    /// write may have happened anyway.
    #[error("{0}")]
    Unavailable(#[from] Unavailable),
    /// This member has a local failure, such as a disk error or corruption. Use another member.
    #[error("etcdserver: this member has a fault, such as a damaged store: run `quorate status`")]
    Fault,
}

impl Error {
    /// Converts the error from a later step of an operation that has already written something, so
    /// that it no longer tells the client that nothing happened.
    #[must_use]
    pub fn after_write(self) -> Self {
        match self {
            Self::Unavailable(cause) if !cause.outcome_unknown() => Unavailable::Timeout.into(),
            error => error,
        }
    }

    /// Returns the limit that the request hit, if any. This covers both this member's limits and
    /// the state machine's.
    #[must_use]
    pub const fn limit(&self) -> Option<Limit> {
        Some(match self {
            Self::LimitReached(limit) => *limit,
            Self::Unavailable(Unavailable::TooManyRequests) => Limit::Backlog,
            Self::Rejected(rejection) => match rejection {
                Rejection::OverBudget => Limit::WriteWork,
                Rejection::TooManyOps => Limit::TxnOps,
                Rejection::TooManyLeases => Limit::Leases,
                Rejection::RequestTooLarge | Rejection::TooLarge(FixedBound::KeySize) => {
                    Limit::KeySize
                }
                Rejection::TooLarge(FixedBound::ResponseSize) => Limit::ResponseSize,
                Rejection::TooLarge(FixedBound::WaitQueueSize) => Limit::WaitQueueSize,
                Rejection::TooLarge(FixedBound::LeaseKeys) => Limit::LeaseKeys,
                Rejection::TooLarge(FixedBound::TxnRanges) => Limit::TxnRanges,
                _ => return None,
            },
            _ => return None,
        })
    }
}

impl From<Limit> for Error {
    fn from(limit: Limit) -> Self {
        Self::LimitReached(limit)
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Rejected(rejection) => rejection.into(),
            ReadError::Fault(fault) => {
                tracing::error!(%fault, "failed to read from the store");
                Self::Fault
            }
        }
    }
}

/// A transient reason why the member can't answer. The messages match etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Unavailable {
    /// No leader is known, and the request had no effect. Retry, or try another member.
    #[error("etcdserver: no leader")]
    NoLeader,
    /// The leader changed, and this member missed the entries that would show whether the write
    /// survived. The write may have happened.
    #[error("etcdserver: request timed out, possibly due to previous leader failure")]
    LeaderChanged,
    /// The request timed out. The write may have happened.
    #[error("etcdserver: request timed out")]
    Timeout,
    /// Too many requests are pending on this member. The request had no effect, and the client
    /// should reduce its load.
    #[error("etcdserver: too many requests")]
    TooManyRequests,
    /// The member is shutting down. A write that was in flight may have happened.
    #[error("etcdserver: server stopped")]
    Stopped,
    /// The member is shutting down, and interrupted the request while it was waiting. The request
    /// had no effect, so retry it on another member.
    #[error("etcdserver: server stopped")]
    Draining,
    /// The write did happen, but the keys it was supposed to return have been compacted or no
    /// longer fit in the memory allowed for them. Don't retry the write. etcd has no equivalent
    /// error.
    #[error(
        "etcdserver: the write took effect, but the member cannot return its keys: do not repeat it"
    )]
    ResponseDropped,
    /// The member can't issue a safe fencing token, and the request had no effect. etcd has no
    /// equivalent error.
    #[error(
        "cannot issue a fencing token, because most members are missing or have clocks that are \
         behind the cluster's revision; start the missing members and correct the clocks"
    )]
    ClocksBehind,
}

impl From<consensus::NotLeading> for Unavailable {
    fn from(_: consensus::NotLeading) -> Self {
        Self::NoLeader
    }
}

impl Unavailable {
    /// Returns whether the write may have happened, or may still happen.
    #[must_use]
    pub const fn outcome_unknown(self) -> bool {
        match self {
            Self::LeaderChanged | Self::Timeout | Self::Stopped | Self::ResponseDropped => true,
            Self::NoLeader | Self::TooManyRequests | Self::Draining | Self::ClocksBehind => false,
        }
    }
}
