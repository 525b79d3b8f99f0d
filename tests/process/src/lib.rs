//! Starts members as real processes, for `tests/it`, `tests/smoke` and the benchmark.
//!
//! - A [`Server`] is a single member of Quorate or etcd.
//! - A [`Cluster`] has several [`Member`]s, and a [`Network`] between them that tests can cut.
//! - A [`Site`] has the members that `quorate init` configures, with TLS and authentication.
//!
//! Each member is a [`Process`], which tests can stop, kill and freeze, and which is killed on
//! drop. Members listen on loopback only.
//!
//! A function panics if it fails, and so fails the test, unless it returns a `Result`. This crate
//! depends on no crate of the server, so a change of the server does not rebuild it.

mod cluster;
mod commands;
pub mod http;
mod member;
mod network;
mod process;
mod program;
mod server;
mod site;
mod users;

pub use cluster::{Cluster, LONG_ELECTION_TIMEOUT, channel};
pub use commands::{Outcome, quorate};
pub use member::{Member, initial_cluster};
pub use network::{Condition, Network};
pub use process::Process;
pub use program::Program;
pub use server::{Server, client, command, fresh, refused};
pub use site::Site;
pub use users::{PASSWORD, Users};
