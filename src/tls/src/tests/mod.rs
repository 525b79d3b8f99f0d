//! Tests of handshakes over a pipe, with certificates made here.

mod ca;
mod cluster_secret;
mod handshakes;
mod reloads;
mod trust_store;
