//! Tests that perform handshakes over an in-memory pipe, using locally generated certificates.

mod ca;
mod cluster_secret;
mod files;
mod handshakes;
mod reloads;
mod trust_store;
