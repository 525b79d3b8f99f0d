//! The error for wrong settings.

/// An endpoint or a TLS file is invalid. The text names it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub(crate) String);
