//! Defines the verdict on the cluster's health.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Open;

/// The cluster's overall health, along with any problems that need attention.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Health)]
pub struct HealthDocument {
    /// The overall health status.
    #[schema(value_type = HealthStatus)]
    pub status: Open<HealthStatus>,
    /// A one- or two-word label for display, such as `Healthy` or `No quorum`.
    pub headline: String,
    /// A human-readable explanation of the status and what it means for clients.
    pub summary: String,
    /// Problems that need an operator's attention, with critical ones first. Empty if the cluster
    /// is healthy.
    pub findings: Vec<Finding>,
}

/// The overall health status. `healthy` means that no problems were found, `degraded` means that
/// writes succeed but something needs attention (see `findings`), and `unavailable` means that
/// writes through this member are failing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum HealthStatus {
    /// No problems were found.
    Healthy,
    /// Writes succeed, but something needs attention.
    Degraded,
    /// Writes through this member are failing.
    Unavailable,
}

/// A problem that needs an operator's attention.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = HealthFinding, example = json!({
    "critical": true,
    "summary": "n2 is unreachable",
    "advice": "Check that the process is running and that its host and network are up"
}))]
pub struct Finding {
    /// `true` if a member or the whole cluster has failed, or `false` if this is only a warning.
    pub critical: bool,
    /// A human-readable description of the problem.
    pub summary: String,
    /// A human-readable suggestion for fixing the problem.
    pub advice: String,
}

impl Finding {
    /// Reports that a member or the whole cluster has failed.
    #[must_use]
    pub fn critical(summary: String, advice: &str) -> Self {
        Self {
            critical: true,
            summary,
            advice: advice.to_owned(),
        }
    }

    /// Reports a problem that hasn't caused a failure yet.
    #[must_use]
    pub fn warning(summary: String, advice: &str) -> Self {
        Self {
            critical: false,
            summary,
            advice: advice.to_owned(),
        }
    }
}
