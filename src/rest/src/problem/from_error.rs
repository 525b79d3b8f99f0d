//! Maps the member's errors to problem kinds, all in one place.
//!
//! The only difference between reads and writes is that an unanswered write may still have been
//! applied.

use std::time::Duration;

use model::{Rejection, Revision};
use node::{Error, Limit, Unavailable};

use crate::problem::{Kind, Problem, ProblemExtensions};

/// How long to wait before retrying after an election or an overload. This is slightly longer than
/// either one usually takes to resolve.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// How long to wait before retrying at the connection limit. Each retry costs a TLS handshake, and
/// thousands of subscribers may be waiting for a slot.
const RECONNECT_DELAY: Duration = Duration::from_secs(5);

/// The hint we give to unauthenticated clients.
const HOW_TO_AUTHENTICATE: &str = "send `Authorization: Bearer TOKEN`, using either a service \
     token from `quorate token create` or an access token from POST /v3/auth/authenticate with \
     {\"name\": …, \"password\": …}";

/// Our replacement for etcd's message, which talks about a username.
const NO_ACCESS_TOKEN: &str = "the request has no access token";

impl Problem {
    pub(crate) fn from_read_error(error: impl Into<Error>) -> Self {
        Self::from_error(&error.into())
    }

    /// Converts the error from a write, indicating whether the write may have been applied.
    pub(crate) fn from_write_error(error: impl Into<Error>) -> Self {
        let error = error.into();
        let outcome_unknown = match error {
            Error::Unavailable(unavailable) => unavailable.outcome_unknown(),
            Error::Fault => true,
            Error::Rejected(_)
            | Error::Invalid(_)
            | Error::KeyReused
            | Error::LimitReached(_)
            | Error::PasswordTooLong
            | Error::VerifyOnly => false,
        };
        let problem = Self::from_error(&error);
        if outcome_unknown {
            problem.with_unknown_outcome()
        } else {
            problem
        }
    }

    /// Converts the problem from a later step of a request that has already written something. If
    /// it invites a retry, it must not also imply that nothing happened.
    pub(crate) fn after_write(self) -> Self {
        if self.kind().is_retryable(self.0.retry_after.is_some()) {
            self.with_unknown_outcome()
        } else {
            self
        }
    }

    /// Warns the client that the request may have taken effect despite this problem.
    fn with_unknown_outcome(mut self) -> Self {
        self.0.extensions.outcome = Some("unknown");
        self
    }

    fn from_limit(limit: Limit, error: &Error) -> Self {
        let problem = |kind| Self::new(kind, error.to_string()).by_limit(limit);
        match limit {
            Limit::TxnOps | Limit::NestedTxnOps | Limit::NameDepth => problem(Kind::InvalidRequest),
            Limit::WaitQueueSize => problem(Kind::QueueFull),
            Limit::Connections => problem(Kind::TooManyRequests).retry_after(RECONNECT_DELAY),
            _ if limit.is_temporary() => problem(Kind::TooManyRequests).retry_after(RETRY_DELAY),
            _ => problem(Kind::ValueTooLarge),
        }
    }

    fn from_error(error: &Error) -> Self {
        if let Some(limit) = error.limit() {
            return Self::from_limit(limit, error);
        }
        match error {
            Error::Rejected(Rejection::ClaimNotHeld { guard, current }) => {
                let extensions = ProblemExtensions {
                    current_token: current.map(Revision::get),
                    ..ProblemExtensions::default()
                };
                let mut problem = Self::new(Kind::FencingTokenStale, error.to_string());
                problem.0.broken_guard = Some(usize::from(*guard));
                problem.with(extensions)
            }
            Error::Rejected(Rejection::QuotaExceeded { resource, .. }) => {
                let detail = format!(
                    "{error}; delete what you no longer need, or ask an administrator to \
                         raise the quota"
                );
                let extensions = ProblemExtensions {
                    violated_policies: Some(vec![resource.name()]),
                    ..ProblemExtensions::default()
                };
                Self::new(Kind::QuotaExceeded, detail).with(extensions)
            }
            Error::Rejected(Rejection::UserNameEmpty) => Self::new(
                Kind::Unauthenticated,
                format!("{NO_ACCESS_TOKEN}; {HOW_TO_AUTHENTICATE}"),
            ),
            Error::Rejected(rejection) => match kind_of_rejection(*rejection) {
                Kind::Unauthenticated => Self::new(
                    Kind::Unauthenticated,
                    format!("{error}; {HOW_TO_AUTHENTICATE}"),
                ),
                kind => Self::new(kind, error.to_string()),
            },
            Error::Invalid(_) | Error::PasswordTooLong | Error::VerifyOnly => {
                Self::invalid(error.to_string())
            }
            Error::KeyReused => Self::new(Kind::IdempotencyKeyReused, error.to_string()),
            Error::LimitReached(limit) => Self::from_limit(*limit, error),
            Error::Unavailable(unavailable) => {
                Self::new(kind_of_unavailable(*unavailable), error.to_string())
                    .retry_after(RETRY_DELAY)
            }
            Error::Fault => Self::new(Kind::Internal, error.to_string()),
        }
    }
}

const fn kind_of_rejection(rejection: Rejection) -> Kind {
    match rejection {
        Rejection::EmptyKey
        | Rejection::ValueProvided
        | Rejection::LeaseProvided
        | Rejection::TooManyOps
        | Rejection::DuplicateKey
        | Rejection::InvalidSortOption
        | Rejection::LeaseTtlTooLarge
        // The remaining errors in this arm can't happen here, because this API doesn't modify users
        // or roles.
        | Rejection::RootUserNotExist
        | Rejection::RootRoleNotGranted
        | Rejection::UserExists
        | Rejection::UserNotFound
        | Rejection::RoleExists
        | Rejection::RoleNotFound
        | Rejection::RoleNameEmpty
        | Rejection::PermissionNotGiven
        | Rejection::RoleNotGranted
        | Rejection::PermissionNotGranted
        | Rejection::AuthNotEnabled
        | Rejection::PasswordNotWanted
        | Rejection::InvalidAuthManagement => Kind::InvalidRequest,
        Rejection::UserNameEmpty
        | Rejection::AuthFailed
        | Rejection::InvalidAuthToken
        | Rejection::AuthOldRevision => Kind::Unauthenticated,
        Rejection::PermissionDenied => Kind::PermissionDenied,
        Rejection::KeyNotFound => Kind::KeyNotFound,
        Rejection::RequestTooLarge
        | Rejection::TooLarge(_)
        | Rejection::OverBudget => Kind::ValueTooLarge,
        Rejection::Compacted => Kind::RevisionCompacted,
        Rejection::FutureRevision => Kind::RevisionInFuture,
        Rejection::NoSpace => Kind::StorageFull,
        Rejection::Corrupt => Kind::ClusterCorrupt,
        Rejection::LeaseNotFound => Kind::SessionNotFound,
        Rejection::LeaseExists => Kind::SessionConflict,
        Rejection::ClaimNotHeld { .. } => Kind::FencingTokenStale,
        Rejection::QuotaExceeded { .. } => Kind::QuotaExceeded,
        Rejection::TooManyLeases => Kind::TooManyRequests,
    }
}

const fn kind_of_unavailable(unavailable: Unavailable) -> Kind {
    match unavailable {
        Unavailable::NoLeader => Kind::NoQuorum,
        Unavailable::LeaderChanged => Kind::LeaderChanged,
        Unavailable::Timeout => Kind::DeadlineExceeded,
        // Writes through this API return too few keys to trigger this.
        Unavailable::ResponseDropped => Kind::Internal,
        Unavailable::TooManyRequests => Kind::TooManyRequests,
        Unavailable::Draining | Unavailable::Stopped | Unavailable::ClocksBehind => Kind::NotReady,
    }
}

#[cfg(test)]
mod tests {
    use model::Revision;

    use super::*;

    /// Each row gives a member error's kind, its status, and whether a write may have been applied.
    #[test]
    fn every_error_maps_to_expected_kind_and_status() {
        let table: [(Error, &str, u16, bool); 25] = [
            (
                Error::LimitReached(Limit::ClientMemory),
                "too-many-requests",
                429,
                false,
            ),
            (
                Rejection::PermissionDenied.into(),
                "permission-denied",
                403,
                false,
            ),
            (Rejection::EmptyKey.into(), "invalid-request", 400, false),
            (Rejection::KeyNotFound.into(), "key-not-found", 404, false),
            (
                Rejection::ValueProvided.into(),
                "invalid-request",
                400,
                false,
            ),
            (
                Rejection::LeaseProvided.into(),
                "invalid-request",
                400,
                false,
            ),
            (Rejection::TooManyOps.into(), "invalid-request", 400, false),
            (
                Rejection::DuplicateKey.into(),
                "invalid-request",
                400,
                false,
            ),
            (
                Rejection::InvalidSortOption.into(),
                "invalid-request",
                400,
                false,
            ),
            (
                Rejection::RequestTooLarge.into(),
                "value-too-large",
                413,
                false,
            ),
            (
                Rejection::Compacted.into(),
                "revision-compacted",
                410,
                false,
            ),
            (
                Rejection::FutureRevision.into(),
                "revision-in-future",
                400,
                false,
            ),
            (Rejection::NoSpace.into(), "storage-full", 507, false),
            (Rejection::Corrupt.into(), "cluster-corrupt", 500, false),
            (
                Rejection::LeaseNotFound.into(),
                "session-not-found",
                404,
                false,
            ),
            (
                Rejection::LeaseExists.into(),
                "session-conflict",
                409,
                false,
            ),
            (
                Rejection::LeaseTtlTooLarge.into(),
                "invalid-request",
                400,
                false,
            ),
            (
                recipes::Invalid::RecordContends.into(),
                "invalid-request",
                400,
                false,
            ),
            (Unavailable::NoLeader.into(), "no-quorum", 503, false),
            (
                Unavailable::LeaderChanged.into(),
                "leader-changed",
                503,
                true,
            ),
            (Unavailable::Timeout.into(), "deadline-exceeded", 504, true),
            (
                Unavailable::TooManyRequests.into(),
                "too-many-requests",
                429,
                false,
            ),
            (Unavailable::Stopped.into(), "not-ready", 503, true),
            (Error::KeyReused, "idempotency-key-reused", 422, false),
            (Error::Fault, "internal", 500, true),
        ];
        for (error, slug, status, outcome_unknown) in table {
            let document =
                |problem: Problem| problem.into_document("id".to_owned(), Revision::new(7));
            let of_write = document(Problem::from_write_error(error.clone()));
            assert_eq!((of_write.code, of_write.status), (slug, status), "{error}");
            assert_eq!(
                of_write.extensions.outcome.is_some(),
                outcome_unknown,
                "{error}"
            );
            if let Some(limit) = error.limit() {
                assert_eq!(of_write.extensions.limit, Some(limit.info().name));
            } else {
                assert_eq!(of_write.detail, error.to_string());
            }
            assert_eq!(of_write.revision, 7);
            assert_eq!(
                document(Problem::from_read_error(error)).extensions.outcome,
                None,
                "a read changes nothing"
            );
        }
    }

    #[test]
    fn wait_queue_limit_maps_to_queue_full() {
        assert_eq!(
            Problem::from_read_error(Limit::WaitQueueSize).kind(),
            Kind::QueueFull
        );
        assert_eq!(
            Problem::from_read_error(Limit::NameDepth).kind(),
            Kind::InvalidRequest
        );
    }

    #[test]
    fn unauthenticated_problem_explains_how_to_authenticate() {
        for rejection in [
            Rejection::UserNameEmpty,
            Rejection::InvalidAuthToken,
            Rejection::AuthOldRevision,
        ] {
            let problem =
                Problem::from_write_error(rejection).into_document(String::new(), Revision::FIRST);
            assert_eq!((problem.code, problem.status), ("unauthenticated", 401));
            assert_eq!(problem.extensions.outcome, None);
            let cause = if rejection == Rejection::UserNameEmpty {
                NO_ACCESS_TOKEN.to_owned()
            } else {
                rejection.to_string()
            };
            assert_eq!(problem.detail, format!("{cause}; {HOW_TO_AUTHENTICATE}"));
        }
    }

    #[test]
    fn retryable_problem_includes_retry_delay() {
        let problem = Problem::from_read_error(Unavailable::NoLeader)
            .into_document(String::new(), Revision::FIRST);
        assert!(problem.retryable);
        for (kind, is_retryable) in [
            (Kind::TooManyRequests, false),
            (Kind::LockHeld, false),
            (Kind::ConfigContended, true),
        ] {
            let problem = Problem::new(kind, "").into_document(String::new(), Revision::FIRST);
            assert_eq!(problem.retryable, is_retryable, "{kind:?}");
        }
        assert_eq!(problem.retry_after, Some(Duration::from_millis(500).into()));
    }
}
