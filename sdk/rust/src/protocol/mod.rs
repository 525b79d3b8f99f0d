//! Implements the protocol layer that the recipes are built on. The algorithms are described in
//! `sdk/SPEC.md`.

pub(crate) mod claim;
mod classify;
pub(crate) mod context;
mod dead_sessions;
pub(crate) mod decision;
pub(crate) mod diagnostics;
pub(crate) mod encoding;
pub(crate) mod endpoint;
mod endpoints;
pub(crate) mod event;
mod failback;
mod failure;
mod gates;
pub(crate) mod hedged_read;
mod keepalive;
mod lease;
pub(crate) mod ledger;
mod lines;
mod listing;
mod name;
pub(crate) mod options;
mod reconnects;
mod renewal;
pub(crate) mod request;
pub(crate) mod session;
mod session_dir;
mod session_stream;
#[cfg_attr(not(target_os = "linux"), path = "no_socket.rs")]
mod socket;
pub(crate) mod stream;
pub(crate) mod time;
pub(crate) mod transport;
mod waiters;

#[cfg(test)]
mod tests;
