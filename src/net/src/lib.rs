//! Networking that the client port, the peer port and the command line share.

pub mod cork;
pub mod dns;
pub mod grpc_timeout;
pub mod race;
pub mod send_queue;
pub mod socket;
pub mod srv;
pub mod tasks;
