//! Lets clients read an enum that a newer member has added values to.

use std::fmt;

use serde::{Deserialize, Serialize};

/// One of the values of the enum `E`, or a value that this release doesn't know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Open<E> {
    /// A value that this release knows.
    Known(E),
    /// A value from a newer member. A member never sends one of its own.
    Unknown(String),
}

impl<E> From<E> for Open<E> {
    fn from(known: E) -> Self {
        Self::Known(known)
    }
}

impl<E: PartialEq> PartialEq<E> for Open<E> {
    fn eq(&self, other: &E) -> bool {
        matches!(self, Self::Known(known) if known == other)
    }
}

/// Formats the value as it's spelled in JSON, without the quotes.
impl<E: Serialize> fmt::Display for Open<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
