//! Defines how a higher-level crate offers its record of lost locks to the other members.

use bytes::Bytes;
use model::CodecError;

/// Answers queries about this member's record of lost locks.
pub trait LossSource: Send + Sync {
    /// Returns the encoded answer to an encoded query.
    ///
    /// # Errors
    ///
    /// Returns an error if the query is malformed, which fails the peer's call.
    fn answer(&self, query: Bytes) -> Result<Bytes, CodecError>;
}
