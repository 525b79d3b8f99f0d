//! Checks the histories of clients against the guarantees of the API.
//!
//! A [`History`] has the records of all clients: requests and responses with their times, watches
//! with every message, leases, and locks. [`check`] returns all violations of five guarantees. Each
//! has its own file:
//!
//! - `serial`: strict serializability. Every response equals that of a replay of the store's log at
//!   the response's revision, and revisions respect real time. This takes O(n log n), because the
//!   revisions show the order;
//! - `linear`: linearizability of each key by its values. It ignores revisions, so it is an
//!   independent check;
//! - `watching`: watchers receive all events once, in order, and none before the requested
//!   revision;
//! - `leases`: a lease is valid for its TTL after each acknowledged renewal. Its end deletes its
//!   keys, and it never returns;
//! - `locks`: tokens rise, the claim of a holder is the oldest one and stays, and no two clients
//!   hold a lock at the same time.
//!
//! The log comes from watchers of the whole store. The checks also find acknowledged writes that it
//! lacks. This code uses no clock and no tasks, so tests with real processes and the simulation
//! share it.

pub mod history;
mod leases;
mod linear;
pub mod locks;
pub mod log;
mod model;
mod serial;
#[cfg(test)]
mod tests;
mod watching;

use std::fmt;

use history::History;
use log::Log;

/// A violation of a guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Name of the check that found it.
    pub check: &'static str,
    /// The observed and the expected behaviour.
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.check, self.what)
    }
}

/// Returns all violations in a history.
pub fn check(history: &History) -> Vec<Violation> {
    let (log, mut violations) = Log::from_watches(&history.watches);
    let replay = serial::check(history, &log, &mut violations);
    linear::check(history, &mut violations);
    watching::check(history, &log, &mut violations);
    leases::check(history, &log, &replay, &mut violations);
    locks::check(history, &log, &mut violations);
    violations
}
