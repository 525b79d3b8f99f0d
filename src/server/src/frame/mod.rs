//! Processes gRPC bodies on their way between the connection and tonic.

pub(crate) mod compression;
mod decoding;
mod inbound;
mod limits;
mod outbound;
#[cfg(test)]
mod tests;

pub use compression::{PREFIX_BYTES, check_encoding};
pub use inbound::{CallBody, TranslatedBody};
pub(crate) use inbound::{Inbound, STREAMS};
pub use limits::bytes_max_of;
pub use outbound::Outbound;
