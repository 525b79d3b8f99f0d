//! Calls between members over gRPC.
//!
//! [`Peer`] is one member as the others call it, [`Header`] names sender and receiver, and
//! [`CallError`] lists the failures. [`Network`] opens connections to members, and [`Listener`]
//! serves theirs.
//!
//! Payloads are bytes here: Raft belongs to the crate `consensus`. A connection and a served member
//! implement the same trait, so a simulated network only connects the two.

mod error;
mod peer;
mod timing;

mod headers;

mod rate_limiter;
mod snapshot_reader;
mod snapshot_writer;
mod socket;

mod connection;
mod endpoint;
mod multiplexer;
mod network;
mod reconnector;
mod remote_peer;
mod status;
mod status_details;
mod take_until_error;
mod tls;
mod watchdog;

mod accept;
mod connection_server;
mod listener;
mod preface;
mod service;
mod setup_error;

#[cfg(test)]
mod tests;

pub use error::CallError;
pub use headers::{Local, check};
pub use listener::Listener;
pub use network::Network;
pub use peer::{
    Absent, Dialer, Peer, PeerCall, PeerReply, Requests, ResponseFuture, Responses,
    is_commit_notice,
};
pub use proto::quoratepb::{Header, ProbeResponse};
pub use setup_error::SetupError;
pub use snapshot_reader::read_snapshot;
pub use snapshot_writer::{CHUNK_BYTES_MAX, snapshot_frames};
pub use socket::url::unix_path;
pub use timing::Timing;
pub use tls::Tls;
pub use watchdog::AppendWatchdog;

/// Largest message between members in bytes: one entry of up to 64 MiB, and 1 MiB for the other
/// fields.
pub const MESSAGE_BYTES_MAX: usize = 65 * 1024 * 1024;
