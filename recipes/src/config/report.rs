//! The report of a client, as the log reads it. Other fields are ignored.
//!
//! ```text
//! clients/<client>    {"version":42,"status":"applied"}
//! ```

use bytes::Bytes;
use serde::Deserialize;

use crate::RecordBound;

/// Bound of a stored report. The largest one has two error messages.
pub const REPORT_BOUND: RecordBound = RecordBound {
    bytes: 128 * 1024,
    values: 128,
};

/// How far a session has come with a release that it took.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// It has no result yet.
    Applying,
    /// It runs the release.
    Applied,
    /// It has reported a failure or a refusal.
    Failed,
}

/// The fields of a report that decide something.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub struct Report {
    pub(super) version: u64,
    status: String,
    pub(super) error: Option<String>,
    /// Whether the session reported a failure in the rollout before this success. The list of
    /// clients shows that it has recovered, but it can no longer vouch for the release.
    #[serde(default)]
    has_failed: bool,
    /// Whether the client keeps checking its service, and so reports a failure with a delay.
    #[serde(default)]
    pub has_health_check: bool,
}

impl Report {
    /// `None` for foreign values.
    #[must_use]
    pub fn parse(value: &[u8]) -> Option<Self> {
        REPORT_BOUND.read(value)
    }

    /// `None` unless the report is about release `version`.
    #[must_use]
    pub fn progress(&self, version: u64) -> Option<Progress> {
        (self.version == version).then_some(match self.status.as_str() {
            "applying" => Progress::Applying,
            "applied" if !self.has_failed => Progress::Applied,
            _ => Progress::Failed,
        })
    }

    /// Sets `has_failed`, here and in the JSON `value` from which the report was parsed.
    pub(super) fn mark_as_failed(&mut self, value: &mut Bytes) {
        if let Some(fields) = value.strip_prefix(b"{") {
            self.has_failed = true;
            *value = [br#"{"has_failed":true,"#, fields].concat().into();
        }
    }
}
