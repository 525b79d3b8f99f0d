//! Maintains a rollout's counters.
//!
//! When a client reports or its session ends, we only adjust the counters for that one client, so
//! the cost doesn't depend on the size of the fleet. Clients can forge the counters, so all of the
//! arithmetic saturates.

use bytes::Bytes;
use model::ClusterVersion;
use serde::{Deserialize, Serialize};

use super::report::Progress;

/// The text that precedes the client's error message in the value of a failure key.
const ERROR_PREFIX: &[u8] = b"failed: ";

/// The value of a failure key for a client that closed its session before it had a result.
const INTERRUPTED: &[u8] = b"interrupted";

/// What cluster version 1 stores instead of [`INTERRUPTED`]. Don't reword it.
const INTERRUPTED_IN_VERSION_1: &[u8] =
    b"failed: the client stopped while it was applying the release";

/// The longest error message we keep for each client.
const KEPT_ERROR_BYTES_MAX: usize = 1024;

/// A rollout's client counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tally {
    /// The number of connected clients.
    pub clients: u32,
    /// The number of connected clients that count toward the canary stage.
    pub canaries: u32,
    /// The largest number of live clients that have been selected at once.
    pub peak: u32,
    /// The number of live clients that are running the release.
    pub applied: u32,
    /// The number of live clients that have reported a failure in their current session.
    pub refusing: u32,
    /// The number of clients that have failed, including those whose sessions have ended.
    pub failed: u32,
    /// How many of the `failed` clients were lost.
    pub lost: u32,
    /// The current stage's bake, if one is running.
    pub bake: Option<Bake>,
}

/// A bake in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bake {
    /// The revision at which the bake started.
    pub since: i64,
    /// The number of sessions that have been running the release since the bake started.
    pub sessions: u32,
    /// The largest number of clients selected at once since the bake started, not counting those
    /// that have failed.
    pub peak: u32,
}

/// What one connected client contributes to a [`Tally`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Participant {
    pub(super) is_canary: bool,
    /// The client's progress, or `None` if it hasn't picked up the release.
    pub(super) progress: Option<Progress>,
    /// The revision of the client's report.
    pub(super) since: i64,
}

/// How a client failed after picking up the release.
///
/// The failure's key outlives the session, so each client fails at most once. A failure is
/// permanent, because a client that keeps failing may report success between failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The client reported a failure, or closed its session before it had a result.
    Reported,
    /// The client's session ended without being closed.
    Lost,
}

impl Tally {
    pub(super) fn add(&mut self, client: Participant) {
        self.change(client, 1);
    }

    pub(super) fn remove(&mut self, client: Participant) {
        self.change(client, -1);
    }

    /// Resets the counts of connected clients before a recount, keeping the past failures.
    pub(super) fn clear_live(&mut self) {
        self.clients = 0;
        self.canaries = 0;
        self.applied = 0;
        self.refusing = 0;
        if let Some(bake) = &mut self.bake {
            bake.sessions = 0;
        }
    }

    /// Counts a failure. Only call this for a client's first failure.
    pub(super) fn add_failure(&mut self, failure: Failure) {
        self.failed = self.failed.saturating_add(1);
        self.lost = self.lost.saturating_add((failure == Failure::Lost).into());
    }

    fn change(&mut self, client: Participant, by: i32) {
        let change = |count: &mut u32| *count = count.saturating_add_signed(by);
        change(&mut self.clients);
        if client.is_canary {
            change(&mut self.canaries);
        }
        match client.progress {
            Some(Progress::Applied) => {
                change(&mut self.applied);
                // A client has only run the release for the whole bake if it reported success
                // before the bake started. A client that restarts partway through isn't counted
                // again.
                if let Some(bake) = self.bake.as_mut().filter(|bake| client.since <= bake.since) {
                    change(&mut bake.sessions);
                }
            }
            Some(Progress::Failed) => change(&mut self.refusing),
            Some(Progress::Applying) | None => {}
        }
    }
}

impl Failure {
    /// Parses the value of a failure key, or returns `None` if it isn't recognized.
    #[must_use]
    pub fn parse(value: &[u8]) -> Option<Self> {
        match value {
            b"lost" => Some(Self::Lost),
            b"failed" | INTERRUPTED => Some(Self::Reported),
            _ => value.starts_with(ERROR_PREFIX).then_some(Self::Reported),
        }
    }

    /// Returns the error message for the value of a failure key, truncated to 1024 bytes.
    #[must_use]
    pub fn error(value: &[u8]) -> Option<&str> {
        if value == INTERRUPTED {
            return Some("the client stopped while it was applying the release");
        }
        str::from_utf8(value.strip_prefix(ERROR_PREFIX)?)
            .ok()
            .map(truncate)
    }

    /// Returns the value for a client that closed its session while its status was `applying`.
    pub(super) fn interrupted_value(cluster_version: ClusterVersion) -> Bytes {
        if cluster_version >= ClusterVersion::V2 {
            INTERRUPTED.into()
        } else {
            INTERRUPTED_IN_VERSION_1.into()
        }
    }

    pub(super) fn value(self, error: Option<&str>) -> Bytes {
        match (self, error) {
            (Self::Lost, _) => "lost".into(),
            (Self::Reported, None) => "failed".into(),
            (Self::Reported, Some(error)) => {
                [ERROR_PREFIX, truncate(error).as_bytes()].concat().into()
            }
        }
    }
}

fn truncate(error: &str) -> &str {
    &error[..error.floor_char_boundary(KEPT_ERROR_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_error_is_truncated_at_char_boundary() {
        let value = Failure::Reported.value(Some(&"€".repeat(1000)));
        assert_eq!(Failure::parse(&value), Some(Failure::Reported));
        assert_eq!(Failure::error(&value).unwrap(), "€".repeat(341));
        assert_eq!(value.len(), ERROR_PREFIX.len() + 1023);
    }
}
