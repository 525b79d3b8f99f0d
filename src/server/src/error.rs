//! Maps errors to gRPC status codes, using each error's own text as the message.
//!
//! Clients match on both the code and the message, so both must be identical to etcd's.

use http::HeaderMap;
use http::header::RETRY_AFTER;
use model::Rejection;
use node::{Error, MembersError, TransferError, Unavailable};
use tonic::{Code, Status};

use crate::limit_rejections::naming;
use crate::rates::{Allowance, RateExceeded};

/// Converts an error to a gRPC status. If a limit caused the error, the status names it.
pub fn status(error: impl Into<Error>) -> Status {
    let error = error.into();
    let status = Status::new(code(&error), error.to_string());
    match error.limit() {
        Some(limit) => naming(limit, status),
        None => status,
    }
}

/// Returns the gRPC status for a rejected membership change.
pub fn members_status(error: MembersError) -> Status {
    Status::new(code_of_members(error), format!("etcdserver: {error}"))
}

/// Returns the gRPC status for a failed leadership transfer.
pub fn transfer_status(error: TransferError) -> Status {
    let code = match error {
        TransferError::NotLeader | TransferError::NotAVoter => Code::FailedPrecondition,
        TransferError::Timeout => Code::Unknown,
    };
    Status::new(code, format!("etcdserver: {error}"))
}

const fn code_of_members(error: MembersError) -> Code {
    match error {
        MembersError::NotFound => Code::NotFound,
        MembersError::IdExists
        | MembersError::PeerUrlExists
        | MembersError::TooManyLearners
        | MembersError::NotLearner
        | MembersError::LearnerNotReady => Code::FailedPrecondition,
        // As with "too many requests", etcd declares a different code but actually sends `Unknown`.
        MembersError::NotEnoughStarted => Code::Unknown,
        MembersError::Unhealthy | MembersError::NoLeader | MembersError::Unknown => {
            Code::Unavailable
        }
    }
}

/// Returns the code that etcd uses for `error`.
pub(crate) fn code(error: &Error) -> Code {
    match error {
        Error::Rejected(rejection) => code_of_rejection(*rejection),
        Error::Invalid(_) | Error::KeyReused => Code::InvalidArgument,
        // Here etcd passes through a library's error, which has no code.
        Error::PasswordTooLong | Error::VerifyOnly => Code::Unknown,
        Error::LimitReached(limit) if limit.is_temporary() => Code::ResourceExhausted,
        Error::LimitReached(_) => Code::InvalidArgument,
        Error::Unavailable(unavailable) => code_of_unavailable(*unavailable),
        Error::Fault => Code::Unavailable,
    }
}

const fn code_of_rejection(rejection: Rejection) -> Code {
    match rejection {
        Rejection::EmptyKey
        | Rejection::KeyNotFound
        | Rejection::ValueProvided
        | Rejection::LeaseProvided
        | Rejection::TooManyOps
        | Rejection::DuplicateKey
        | Rejection::InvalidSortOption
        | Rejection::UserNameEmpty
        | Rejection::RoleNameEmpty
        | Rejection::AuthFailed
        | Rejection::PermissionNotGiven
        | Rejection::InvalidAuthManagement
        | Rejection::AuthOldRevision
        | Rejection::OverBudget
        | Rejection::TooLarge(_)
        | Rejection::RequestTooLarge => Code::InvalidArgument,
        Rejection::Compacted
        | Rejection::FutureRevision
        | Rejection::LeaseTtlTooLarge => Code::OutOfRange,
        // etcd has an error for exceeding the store's quota, but it has no namespace quotas.
        Rejection::NoSpace
        | Rejection::QuotaExceeded { .. }
        | Rejection::TooManyLeases => Code::ResourceExhausted,
        Rejection::Corrupt => Code::DataLoss,
        Rejection::LeaseNotFound => Code::NotFound,
        Rejection::LeaseExists
        | Rejection::RootUserNotExist
        | Rejection::RootRoleNotGranted
        | Rejection::UserExists
        | Rejection::UserNotFound
        | Rejection::RoleExists
        | Rejection::RoleNotFound
        | Rejection::RoleNotGranted
        | Rejection::PermissionNotGranted
        | Rejection::AuthNotEnabled
        // This isn't an etcd error, since only the REST API makes writes conditional on claims.
        | Rejection::ClaimNotHeld { .. } => Code::FailedPrecondition,
        Rejection::PermissionDenied => Code::PermissionDenied,
        Rejection::InvalidAuthToken => Code::Unauthenticated,
        // This isn't one of etcd's declared errors, so it has no code.
        Rejection::PasswordNotWanted => Code::Unknown,
    }
}

const fn code_of_unavailable(unavailable: Unavailable) -> Code {
    match unavailable {
        Unavailable::NoLeader
        | Unavailable::LeaderChanged
        | Unavailable::Timeout
        | Unavailable::Draining
        | Unavailable::ClocksBehind
        | Unavailable::Stopped => Code::Unavailable,
        // We avoid `Unavailable` here because it would invite a retry.
        Unavailable::ResponseDropped => Code::Unknown,
        // Although etcd declares `ResourceExhausted`, every etcd release sends `Unknown`.
        Unavailable::TooManyRequests => Code::Unknown,
    }
}

/// Converts a rejection to etcd's `too many requests` error, with the rate limit headers as
/// metadata.
impl From<RateExceeded> for Status {
    fn from(exceeded: RateExceeded) -> Self {
        let mut status = status(exceeded.limit);
        let headers: &mut HeaderMap = status.metadata_mut().as_mut();
        headers.insert(RETRY_AFTER, Allowance::RETRY_AFTER.as_secs().into());
        Allowance::write_headers(&[exceeded.allowance], headers);
        status
    }
}

#[cfg(test)]
mod tests {
    use recipes::Invalid;

    use super::*;

    /// The table lists etcd's codes and messages, written out by hand.
    #[test]
    fn errors_match_etcd_codes_and_messages() {
        let table: [(Error, Code, &str); 21] = [
            (
                Rejection::EmptyKey.into(),
                Code::InvalidArgument,
                "etcdserver: key is not provided",
            ),
            (
                Rejection::KeyNotFound.into(),
                Code::InvalidArgument,
                "etcdserver: key not found",
            ),
            (
                Rejection::ValueProvided.into(),
                Code::InvalidArgument,
                "etcdserver: value is provided",
            ),
            (
                Rejection::LeaseProvided.into(),
                Code::InvalidArgument,
                "etcdserver: lease is provided",
            ),
            (
                Rejection::TooManyOps.into(),
                Code::InvalidArgument,
                "etcdserver: too many operations in txn request",
            ),
            (
                Rejection::DuplicateKey.into(),
                Code::InvalidArgument,
                "etcdserver: duplicate key given in txn request",
            ),
            (
                Rejection::InvalidSortOption.into(),
                Code::InvalidArgument,
                "etcdserver: invalid sort option",
            ),
            (
                Rejection::RequestTooLarge.into(),
                Code::InvalidArgument,
                "etcdserver: request is too large",
            ),
            (
                Rejection::Compacted.into(),
                Code::OutOfRange,
                "etcdserver: mvcc: required revision has been compacted",
            ),
            (
                Rejection::FutureRevision.into(),
                Code::OutOfRange,
                "etcdserver: mvcc: required revision is a future revision",
            ),
            (
                Rejection::NoSpace.into(),
                Code::ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
            ),
            (
                Rejection::Corrupt.into(),
                Code::DataLoss,
                "etcdserver: corrupt cluster",
            ),
            (
                Rejection::LeaseNotFound.into(),
                Code::NotFound,
                "etcdserver: requested lease not found",
            ),
            (
                Rejection::LeaseExists.into(),
                Code::FailedPrecondition,
                "etcdserver: lease already exists",
            ),
            (
                Rejection::LeaseTtlTooLarge.into(),
                Code::OutOfRange,
                "etcdserver: too large lease TTL",
            ),
            (
                Invalid::EmptyPrefix.into(),
                Code::InvalidArgument,
                "prefix must not be empty",
            ),
            (
                Unavailable::NoLeader.into(),
                Code::Unavailable,
                "etcdserver: no leader",
            ),
            (
                Unavailable::LeaderChanged.into(),
                Code::Unavailable,
                "etcdserver: request timed out, possibly due to previous leader failure",
            ),
            (
                Unavailable::Timeout.into(),
                Code::Unavailable,
                "etcdserver: request timed out",
            ),
            (
                Unavailable::TooManyRequests.into(),
                Code::Unknown,
                "etcdserver: too many requests",
            ),
            (
                Unavailable::Stopped.into(),
                Code::Unavailable,
                "etcdserver: server stopped",
            ),
        ];
        assert_eq!(code(&Error::Fault), Code::Unavailable);
        for (error, code, text) in table {
            let status = status(error);
            assert_eq!((status.code(), status.message()), (code, text));
        }
    }

    #[test]
    fn auth_errors_match_etcd_codes_and_messages() {
        let table: [(Rejection, Code, &str); 18] = [
            (
                Rejection::RootUserNotExist,
                Code::FailedPrecondition,
                "etcdserver: root user does not exist",
            ),
            (
                Rejection::RootRoleNotGranted,
                Code::FailedPrecondition,
                "etcdserver: root user does not have root role",
            ),
            (
                Rejection::UserExists,
                Code::FailedPrecondition,
                "etcdserver: user name already exists",
            ),
            (
                Rejection::UserNameEmpty,
                Code::InvalidArgument,
                "etcdserver: user name is empty",
            ),
            (
                Rejection::UserNotFound,
                Code::FailedPrecondition,
                "etcdserver: user name not found",
            ),
            (
                Rejection::RoleExists,
                Code::FailedPrecondition,
                "etcdserver: role name already exists",
            ),
            (
                Rejection::RoleNotFound,
                Code::FailedPrecondition,
                "etcdserver: role name not found",
            ),
            (
                Rejection::RoleNameEmpty,
                Code::InvalidArgument,
                "etcdserver: role name is empty",
            ),
            (
                Rejection::AuthFailed,
                Code::InvalidArgument,
                "etcdserver: authentication failed, invalid user ID or password",
            ),
            (
                Rejection::PermissionNotGiven,
                Code::InvalidArgument,
                "etcdserver: permission not given",
            ),
            (
                Rejection::PermissionDenied,
                Code::PermissionDenied,
                "etcdserver: permission denied",
            ),
            (
                Rejection::RoleNotGranted,
                Code::FailedPrecondition,
                "etcdserver: role is not granted to the user",
            ),
            (
                Rejection::PermissionNotGranted,
                Code::FailedPrecondition,
                "etcdserver: permission is not granted to the role",
            ),
            (
                Rejection::AuthNotEnabled,
                Code::FailedPrecondition,
                "etcdserver: authentication is not enabled",
            ),
            (
                Rejection::InvalidAuthToken,
                Code::Unauthenticated,
                "etcdserver: invalid auth token",
            ),
            (
                Rejection::InvalidAuthManagement,
                Code::InvalidArgument,
                "etcdserver: invalid auth management",
            ),
            (
                Rejection::AuthOldRevision,
                Code::InvalidArgument,
                "etcdserver: revision of auth store is old",
            ),
            (
                Rejection::PasswordNotWanted,
                Code::Unknown,
                "auth: authentication failed, password was given for no password user",
            ),
        ];
        for (rejection, code, text) in table {
            let status = status(rejection);
            assert_eq!((status.code(), status.message()), (code, text));
        }
    }

    #[test]
    fn membership_errors_match_etcd_messages() {
        let table: [(Status, Code, &str); 13] = [
            (
                members_status(MembersError::NotFound),
                Code::NotFound,
                "member not found",
            ),
            (
                members_status(MembersError::IdExists),
                Code::FailedPrecondition,
                "member ID already exist",
            ),
            (
                members_status(MembersError::PeerUrlExists),
                Code::FailedPrecondition,
                "Peer URLs already exists",
            ),
            (
                members_status(MembersError::TooManyLearners),
                Code::FailedPrecondition,
                "too many learner members in cluster",
            ),
            (
                members_status(MembersError::NotLearner),
                Code::FailedPrecondition,
                "can only promote a learner member",
            ),
            (
                members_status(MembersError::LearnerNotReady),
                Code::FailedPrecondition,
                "can only promote a learner member which is in sync with leader",
            ),
            (
                members_status(MembersError::NotEnoughStarted),
                Code::Unknown,
                "re-configuration failed due to not enough started members",
            ),
            (
                members_status(MembersError::Unhealthy),
                Code::Unavailable,
                "unhealthy cluster",
            ),
            (
                members_status(MembersError::NoLeader),
                Code::Unavailable,
                "no leader",
            ),
            (
                members_status(MembersError::Unknown),
                Code::Unavailable,
                "request timed out",
            ),
            (
                transfer_status(TransferError::NotLeader),
                Code::FailedPrecondition,
                "not leader",
            ),
            (
                transfer_status(TransferError::NotAVoter),
                Code::FailedPrecondition,
                "bad leader transferee",
            ),
            (
                transfer_status(TransferError::Timeout),
                Code::Unknown,
                "request timed out, leader transfer took too long",
            ),
        ];
        for (status, code, text) in table {
            assert_eq!(
                (status.code(), status.message()),
                (code, &*format!("etcdserver: {text}"))
            );
        }
    }
}
