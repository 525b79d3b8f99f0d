//! The bodies of gRPC calls, between the connection and tonic.

mod decoding;
mod inbound;
mod limits;
mod outbound;
#[cfg(test)]
mod tests;

pub(crate) use inbound::{CallBody, Inbound, STREAMS};
pub(crate) use limits::bytes_max_of;
pub(crate) use outbound::Outbound;
