//! Defines the crate's errors. Error messages never contain secret values.

use std::io;

use serde::{Deserialize, Serialize};

/// The maximum length of a violation's description, which may include a list from the schema.
const DETAIL_CHARS_MAX: usize = 500;

/// An error from an operation on a configuration set.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The input violates the rule given in the message. The client should fix the input.
    #[error("{0}")]
    Invalid(String),
    /// The set exceeds a limit. The client should split it up.
    #[error("{0}")]
    ConfigTooLarge(String),
    /// A single value or schema exceeds a limit. The client should send a smaller one.
    #[error("{0}")]
    ValueTooLarge(String),
    /// The member doesn't have the right key for a secret. An operator should supply the key or
    /// write the secret again.
    #[error("{0}")]
    SecretUnreadable(String),
    /// The schema is invalid or too expensive to check, or the items violate it. The client should
    /// change the schema or the items.
    #[error(transparent)]
    Schema(#[from] SchemaError),
    /// The schema checker timed out, perhaps because the machine is overloaded. The client may
    /// retry.
    #[error("schema validation timed out")]
    CheckerTimeout,
    /// The schema checker failed to start or exited without responding. The caller should log the
    /// cause for the operator.
    #[error("failed to run schema validation")]
    Checker(#[source] io::Error),
    /// The operating system or a library failed. The client may retry on another member.
    #[error("{0}")]
    Internal(String),
}

/// The reason the checker rejected a schema or the items.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{reason}")]
pub struct SchemaError {
    /// A summary of what's wrong.
    pub reason: String,
    /// The first few violations. This is empty if the check exceeded a limit.
    pub violations: Vec<Violation>,
}

/// A single problem in the items or in an invalid schema.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The location of the problem, as a JSON Pointer.
    pub pointer: String,
    /// A description of the problem. It doesn't contain any values.
    pub detail: String,
}

impl Error {
    pub(crate) fn invalid(detail: impl Into<String>) -> Self {
        Self::Invalid(detail.into())
    }
}

impl SchemaError {
    pub(crate) fn over_limit(reason: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            violations: Vec::new(),
        }
    }
}

impl Violation {
    pub(crate) fn new(pointer: impl Into<String>, detail: &str) -> Self {
        Self {
            pointer: pointer.into(),
            detail: detail.chars().take(DETAIL_CHARS_MAX).collect(),
        }
    }
}
