//! Defines the errors that the SDK returns.

use crate::holder::Holder;

/// The problem code that a member returns when a wait hasn't completed yet.
pub(crate) const WAIT_TIMEOUT: &str = "wait-timeout";

/// A `Result` whose error type defaults to the SDK's `Error`.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error from the SDK.
///
/// # Request errors
///
/// Any call that sends a request can fail with [`Problem`](Self::Problem),
/// [`Unavailable`](Self::Unavailable), [`Closed`](Self::Closed), or [`Invalid`](Self::Invalid).
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A member or proxy rejected the request. Retrying the same request will fail again.
    #[error(transparent)]
    Problem(Problem),
    /// The lock, permit, or leadership didn't become available in time. The error includes the
    /// current holder if the member reported one.
    #[error("already held by another client")]
    LockHeld(Option<Box<Holder>>),
    /// The lock or message may now belong to another client, so you must stop working.
    #[error("claim lost: {0}")]
    LockLost(String),
    /// A barrier didn't open in time, or a candidate's [health check](crate::Election::health)
    /// didn't recover in time. For a barrier, the message lists the parties that have arrived, and
    /// any that are known to be missing.
    #[error("timed out: {0}")]
    WaitTimeout(String),
    /// No member handled the call in time, or the response to a [`Write`](crate::Write) was lost.
    #[error("cluster unavailable: {reason}")]
    Unavailable {
        /// The last retryable problem that a member returned during the call, such as a rate limit
        /// being exceeded. If there was no such problem, this is the call's last failure.
        reason: String,
        /// Whether the call may still take effect. If so, check what happened before you retry.
        outcome_unknown: bool,
    },
    /// A release doesn't match the application's type, or the application rejected it.
    #[error("failed to apply configuration: {0}")]
    Config(String),
    /// A handler or leader function failed. This error is only passed to error hooks.
    #[error("handler failed: {0}")]
    Handler(String),
    /// The client is closed, or a wait was interrupted by shutdown.
    #[error("the client is closed")]
    Closed,
    /// An argument, certificate, or response is invalid. Retrying won't help.
    #[error("{0}")]
    Invalid(String),
}

/// The details of why a request was rejected.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{detail} (status {status})")]
#[non_exhaustive]
pub struct Problem {
    /// The HTTP status code.
    pub status: u16,
    /// A stable problem code such as `version-conflict`, or `None` if a proxy rejected the request.
    pub code: Option<String>,
    /// A human-readable explanation.
    pub detail: String,
    /// The full problem document, whose extra fields depend on the code.
    pub document: serde_json::Value,
}

impl Error {
    /// Returns the problem code, such as `version-conflict`, if a member rejected the request.
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Problem(problem) => problem.code.as_deref(),
            Self::LockHeld(_) => Some("lock-held"),
            _ => None,
        }
    }

    pub(crate) fn invalid(reason: impl ToString) -> Self {
        Self::Invalid(reason.to_string())
    }

    pub(crate) fn lost(reason: impl ToString) -> Self {
        Self::LockLost(reason.to_string())
    }
}
