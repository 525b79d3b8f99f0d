//! Implements the protocol layer that the recipes are built on. The algorithms are described in
//! `sdk/SPEC.md`.

pub(crate) mod claim;
pub(crate) mod context;
pub(crate) mod decision;
pub(crate) mod diagnostics;
pub(crate) mod encoding;
pub(crate) mod endpoint;
mod endpoints;
mod failback;
mod failure;
mod gates;
pub(crate) mod hedged_read;
mod keepalive;
mod lease;
pub(crate) mod ledger;
mod listing;
mod name;
pub(crate) mod options;
mod reconnects;
mod renewal;
pub(crate) mod request;
pub(crate) mod session;
mod session_stream;
pub(crate) mod stream;
pub(crate) mod time;
pub(crate) mod transport;

#[cfg(test)]
mod tests;
