//! The errors that a request can fail with.
//!
//! Every error tells you whether the request may have taken effect anyway. See
//! [`Error::may_have_happened`].

use std::error::Error as _;
use std::time::Duration;

use tonic::{Code, ConnectError, Status};

/// An error returned by the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The client's settings are invalid, so nothing was sent.
    #[error("{0}")]
    Config(String),
    /// A member responded with an error, or the request was too large to send.
    #[error("{message}")]
    Status {
        /// The gRPC status code.
        code: Code,
        /// The error message, which is part of etcd's API.
        message: String,
        /// The limit that caused the rejection, including its value and the flag that sets it. An
        /// etcd server never sends this.
        limit: Option<String>,
    },
    /// The connection was lost after a write had been sent.
    #[error("connection lost (the request may have taken effect): {0}")]
    Interrupted(String),
    /// No member responded in time.
    #[error(
        "no response within {waited:?}{}{}",
        reason.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default(),
        if *is_sent { "; the request may have taken effect" } else { "" }
    )]
    TimedOut {
        /// How long the client waited.
        waited: Duration,
        /// The error from the last failed attempt, if there was one.
        reason: Option<String>,
        /// Whether a write may have reached a member.
        is_sent: bool,
    },
    /// The events that a watch needs have been compacted. The caller should read the keys again.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted {
        /// The oldest revision that a watch can start from.
        compact_revision: i64,
    },
    /// The server canceled the watch.
    #[error("{0}")]
    WatchCanceled(String),
    /// The lease expired or was revoked, or no member confirmed it within its TTL.
    #[error("etcdserver: requested lease not found")]
    LeaseExpired,
    /// The claim's key is gone, either because the session expired or was closed, or because
    /// another client deleted the key.
    #[error("the session expired, and its claim key no longer exists")]
    ClaimLost,
}

impl Error {
    /// Returns whether a failed write may still have taken effect. If this returns `true`, read the
    /// key to find out whether it did.
    #[must_use]
    pub fn may_have_happened(&self) -> bool {
        match self {
            Self::Interrupted(_) => true,
            Self::TimedOut { is_sent, .. } => *is_sent,
            Self::Status { code, .. } => matches!(
                code,
                Code::Unavailable
                    | Code::Unknown
                    | Code::Internal
                    | Code::DeadlineExceeded
                    | Code::Cancelled
            ),
            Self::Config(_)
            | Self::Compacted { .. }
            | Self::WatchCanceled(_)
            | Self::LeaseExpired
            | Self::ClaimLost => false,
        }
    }

    /// Returns the gRPC status code if a member responded.
    #[must_use]
    pub const fn code(&self) -> Option<Code> {
        if let Self::Status { code, .. } = self {
            Some(*code)
        } else {
            None
        }
    }

    pub(crate) fn from_status(status: &Status) -> Self {
        let limit = status.metadata().get("quorate-limit-detail");
        Self::Status {
            limit: limit.and_then(|detail| Some(detail.to_str().ok()?.to_owned())),
            code: status.code(),
            message: status.message().to_owned(),
        }
    }
}

/// The reason a single attempt failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// We couldn't connect, so no member received the request.
    NeverSent(String),
    /// The connection was lost after the request had been sent.
    Lost(String),
    /// A member responded with an error, or the request was too large to send.
    Status(Status),
}

impl Failure {
    pub(crate) fn from_status(status: Status) -> Self {
        let Some(source) = status.source() else {
            return Self::Status(status);
        };
        let mut cause = Some(source);
        let mut is_sent = true;
        let mut reason = source.to_string();
        while let Some(error) = cause {
            is_sent &= !error.is::<ConnectError>();
            reason = error.to_string();
            cause = error.source();
        }
        if is_sent {
            Self::Lost(reason)
        } else {
            Self::NeverSent(reason)
        }
    }

    /// Returns whether a retry could succeed later or on another member. We only actually retry
    /// idempotent requests.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::NeverSent(_) | Self::Lost(_) => true,
            Self::Status(status) => status.code() == Code::Unavailable,
        }
    }

    pub(crate) fn reason(&self) -> String {
        match self {
            Self::NeverSent(reason) | Self::Lost(reason) => reason.clone(),
            Self::Status(status) => status.message().to_owned(),
        }
    }

    pub(crate) fn into_error(self) -> Error {
        match self {
            Self::NeverSent(reason) | Self::Lost(reason) => Error::Interrupted(reason),
            Self::Status(status) => Error::from_status(&status),
        }
    }
}
