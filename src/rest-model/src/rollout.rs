//! Defines the document for a rollout.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{ApiDuration, Open};

/// The progress and settings of a rollout, which delivers a release to clients in stages.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct RolloutDocument {
    /// The version of the release being rolled out.
    pub version: u64,
    /// The version of the release that this one is based on, which clients keep running until the
    /// rollout reaches them. Omitted for the first release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base: Option<u64>,
    /// The rollout's current state.
    #[schema(value_type = RolloutStatus)]
    pub state: Open<RolloutStatus>,
    /// A human-readable explanation of what the rollout is waiting for or why it stopped. Client
    /// names are only included in `GET` responses.
    pub detail: String,
    /// Why the release was rolled back, if it was.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<RolloutCause>)]
    pub cause: Option<Open<RolloutCause>>,
    /// The current stage, or the last stage reached if the rollout is over.
    #[schema(value_type = RolloutStage)]
    pub stage: Open<RolloutStage>,
    /// Whether the stage is baking. This means that enough clients have applied the release, and
    /// the stage is waiting for the bake time to end or for the clients' next keepalives after
    /// that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub baking: bool,
    /// The number of connected clients that the current stage delivers the release to. Only
    /// included while the rollout is in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selected: Option<u32>,
    /// The number of connected clients running the release. This stops updating once the rollout is
    /// over.
    pub applied: u32,
    /// The number of clients that received the release and then reported a failure, stopped while
    /// applying it, or lost their session. This count never goes down.
    pub failed: u32,
    /// The number of failed clients that lost their session instead of closing it cleanly.
    pub lost: u32,
    /// The names of clients that lost their session. Limited to the first 100 clients that failed
    /// for any reason. Only included in `GET` responses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_clients: Vec<String>,
    /// The clients that reported a failure or stopped while applying the release. Limited to the
    /// first 100 clients that failed for any reason. Clients stay listed after they disconnect.
    /// Only included in `GET` responses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<ReportedFailure>,
    /// Up to 100 clients that the stage is waiting for, or was waiting for when it timed out. These
    /// clients haven't reported a result, have missed a keepalive, or haven't sent one since the
    /// bake time ended. Only the first 20,000 clients by name are checked, and the list is only
    /// included in `GET` responses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent_clients: Vec<String>,
    /// Up to 100 connected clients that rollouts don't count, because their access token lacks the
    /// `config:report` scope. They receive releases, but their failures go unnoticed. Only included
    /// in `GET` responses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uncounted_clients: Vec<String>,
    /// The names and prefixes of the canaries, the clients that receive the release first. Empty if
    /// the rollout has no canary stage.
    pub canaries: Vec<String>,
    /// The bake time: how long clients must run the release before a stage can pass.
    pub bake: ApiDuration,
    /// The stage timeout. The release is rolled back if a stage takes longer than this plus twice
    /// the bake time.
    pub timeout: ApiDuration,
    /// How many clients can fail without the release being rolled back, as a number or a
    /// percentage.
    #[schema(examples("0", "5%"))]
    pub max_failures: String,
    /// Whether the bake timer keeps running when clients restart.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_restarts: bool,
}

/// A client that reported a failure during a rollout or stopped while applying the release.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ReportedFailure {
    /// The client name.
    pub name: String,
    /// The client's error message, truncated to 1024 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The state of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RolloutStatus {
    /// The rollout is in progress and advances as clients report their status.
    Running,
    /// The rollout succeeded, and the release went live.
    Completed,
    /// A stage failed, so the release was rolled back.
    RolledBack,
    /// An operator aborted the rollout.
    Aborted,
}

/// The stage of a rollout, which determines who receives the release.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RolloutStage {
    /// Only the canaries receive the release.
    Canary,
    /// Every client receives the release.
    All,
}

/// Why a release was rolled back.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RolloutCause {
    /// More clients failed or lost their session than the rollout allows (see `max_failures`).
    Failures,
    /// A stage didn't finish within its time limit, which is `timeout` plus twice `bake`.
    Timeout,
}
