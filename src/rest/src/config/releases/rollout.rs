//! Rollouts: their settings, their progress, and the operations that promote or abort them.

use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use configuration::set::ConfigSet;
use coordination::config::rollout;
use recipes::config::{
    BAKE_MS_MAX, CANARIES_MAX, CANARY_BYTES_MAX, ControlOutcome, Failure, MaxFailures, Plan,
    Rollout, RolloutAction, RolloutState, Stage, StopCause, TIMEOUT_MS_MAX, base_name,
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::config::releases::rollout_detail::detail;
use crate::config::set::{SetParams, SetPath};
use crate::lock::if_lock::IfLock;
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::caller::Caller;
use crate::request::duration::ApiDuration;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::query::{Positive, Query};
use crate::request::reply::reply;
use crate::state::Rest;

const DEFAULT_BAKE_MS: u32 = 60_000;
const DEFAULT_TIMEOUT_MS: u32 = 600_000;

/// Settings for a rollout, which sends a release to the canaries and then to every client. They
/// apply to both stages.
#[derive(Clone, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"canaries": ["shop-canary-*", "web-1"], "bake": "5m"}))]
pub(crate) struct PlanRequest {
    /// Up to 64 clients that get the release first. Each entry is a client name, or a prefix
    /// followed by `*`, and must match a connected client. Without canaries, every client gets the
    /// release immediately, and it's still rolled back if they fail.
    canaries: Option<Vec<String>>,
    /// How long clients must run the release in each stage. The default is `60s` and the maximum
    /// is `720h`. The stage then waits for a keepalive from each client that took the release.
    bake: Option<ApiDuration>,
    /// How long each stage may wait for clients. The default is `10m` and the maximum is `168h`.
    /// The release is rolled back if a stage lasts longer than `timeout` plus twice the `bake`.
    timeout: Option<ApiDuration>,
    /// How many clients may fail or be lost across both stages. Give a number such as `"2"`, or a
    /// whole percentage of the clients reached so far, such as `"5%"`. The default is `"0"`.
    #[schema(value_type = Option<String>)]
    max_failures: Option<FailureLimit>,
    /// Keeps a bake going when clients restart, as long as one is running the release at the end.
    /// Use this only for workers that don't live as long as the bake, since it can also pass a
    /// release that makes a liveness probe restart them.
    allow_restarts: Option<bool>,
}

/// The forms of `max_failures` that a request may use.
#[derive(Clone, Debug, Deserialize)]
#[serde(
    untagged,
    expecting = "a number of clients, or a percentage such as \"5%\""
)]
enum FailureLimit {
    /// A number of clients.
    Count(u32),
    /// A number of clients, or a percentage.
    Text(String),
}

/// The state of a rollout.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RolloutDocument {
    /// The release.
    pub(crate) version: u64,
    /// The release to which its changes refer. Clients keep that one until the rollout reaches
    /// them. Absent for the first release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) base: Option<u64>,
    /// Its state.
    pub(crate) state: RolloutStatus,
    /// For humans: what the stage waits for, or why the rollout has ended. It names clients only in
    /// the response of `GET`.
    pub(crate) detail: String,
    /// Why it was rolled back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<RolloutCause>,
    /// The current stage, or the one in which the rollout ended.
    pub(crate) stage: RolloutStage,
    /// Whether enough clients have applied the release, and the stage waits for its `bake` or for
    /// the keepalives after it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) baking: bool,
    /// Number of clients with open sessions to which the rollout gives the release now. Only while
    /// it is active.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) selected: Option<u32>,
    /// Number of clients with open sessions that run the release. It stays as it is when the
    /// rollout ends.
    pub(crate) applied: u32,
    /// Number of clients that took the release, and then reported a failure, stopped while they
    /// were applying it, or were lost. It never falls.
    pub(crate) failed: u32,
    /// Number of failed clients whose sessions ended without a clean close.
    pub(crate) lost: u32,
    /// The lost clients among the first 100 failed ones, by name. Only in the response of `GET`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) lost_clients: Vec<String>,
    /// The others of those 100, also if their sessions have ended. Only in the response of `GET`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) failures: Vec<ReportedFailure>,
    /// Up to 100 clients for which the stage waits, or waited at its deadline: they have reported
    /// no result, have missed a keepalive, or have sent none since the bake. Only in the response
    /// of `GET`, and only from the first 20,000 clients by name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) silent_clients: Vec<String>,
    /// The canary names and prefixes. Empty if the rollout has no canary stage.
    pub(crate) canaries: Vec<String>,
    /// How long clients must run the release in each stage.
    pub(crate) bake: ApiDuration,
    /// How long each stage may take on top of twice its bake.
    pub(crate) timeout: ApiDuration,
    /// How many clients may fail, as a number or a percentage.
    #[schema(examples("0", "5%"))]
    pub(crate) max_failures: String,
    /// Whether a bake continues although its clients restart.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) allow_restarts: bool,
}

/// A client that has reported a failure in a rollout, or has stopped while it was applying.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ReportedFailure {
    /// The client's name.
    pub(crate) name: String,
    /// The first 1024 bytes of its error message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

/// State of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RolloutStatus {
    /// The rollout proceeds as clients report.
    Running,
    /// The release is live.
    Completed,
    /// A failed stage rolled it back.
    RolledBack,
    /// An operator aborted it.
    Aborted,
}

/// Which clients a rollout has reached.
#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum RolloutStage {
    /// Only the canaries have the release.
    Canary,
    /// Every client has the release.
    All,
}

/// The reason why a stage failed.
#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum RolloutCause {
    /// More than `max_failures` clients failed or were lost.
    Failures,
    /// The stage did not pass within its `timeout` plus twice its `bake`.
    Timeout,
}

/// The parameter of a command for a rollout.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ControlParams {
    /// Only if the rollout is of this release
    #[param(value_type = Option<i64>)]
    version: Option<Positive>,
}

impl PlanRequest {
    /// Checks the request, and converts it to a plan.
    pub(crate) fn plan(&self) -> Result<Plan, Problem> {
        let canaries = self.canaries.clone().unwrap_or_default();
        check_canaries(&canaries).map_err(Problem::invalid)?;
        let bake = self.bake.map(|bake| millis(bake, "bake", 0, BAKE_MS_MAX));
        let timeout = self
            .timeout
            .map(|timeout| millis(timeout, "timeout", 1, TIMEOUT_MS_MAX));
        Ok(Plan {
            canaries,
            bake_ms: bake.transpose()?.unwrap_or(DEFAULT_BAKE_MS),
            timeout_ms: timeout.transpose()?.unwrap_or(DEFAULT_TIMEOUT_MS),
            max_failures: self.max_failures()?,
            allow_restarts: self.allow_restarts.unwrap_or(false),
        })
    }

    fn max_failures(&self) -> Result<MaxFailures, Problem> {
        match &self.max_failures {
            None => Ok(MaxFailures::Count(0)),
            Some(FailureLimit::Count(count)) => Ok(MaxFailures::Count(*count)),
            Some(FailureLimit::Text(text)) => text
                .strip_suffix('%')
                .and_then(|percent| percent.parse().ok())
                .filter(|percent| *percent <= 100)
                .map(MaxFailures::Percent)
                .or_else(|| text.parse().ok().map(MaxFailures::Count))
                .ok_or_else(|| Problem::invalid("max_failures is a number, or \"0%\" to \"100%\"")),
        }
    }
}

fn check_canaries(patterns: &[String]) -> Result<(), String> {
    if patterns.len() > CANARIES_MAX {
        return Err(format!(
            "a rollout can list at most {CANARIES_MAX} canaries; use a prefix such as \"canary-*\""
        ));
    }
    for pattern in patterns {
        if !(1..=CANARY_BYTES_MAX).contains(&pattern.len()) || pattern.contains(char::is_control) {
            return Err(format!(
                "invalid canary {:?}: expected a client name or a prefix followed by *, up to \
                 {CANARY_BYTES_MAX} bytes long",
                format!("{pattern:.100}")
            ));
        }
        if pattern == "*" {
            return Err(
                "the canary \"*\" would match every client; use a prefix such as \"canary-*\", or \
                 leave out the canaries to send the release to everyone"
                    .to_owned(),
            );
        }
        let base = &pattern[..base_name(pattern.as_bytes()).len()];
        if base != pattern {
            return Err(format!(
                "{pattern:?} can't be a canary on its own, because clients that share a name get \
                 a release together; use {base:?}, or give each process its own name"
            ));
        }
    }
    Ok(())
}

/// Converts the field `name`, which must lie between `min_ms` and `max_ms`.
fn millis(duration: ApiDuration, name: &str, min_ms: u32, max_ms: u32) -> Result<u32, Problem> {
    let [min, max] = [min_ms, max_ms].map(|ms| Duration::from_millis(ms.into()));
    let duration = duration.within(name, min, max)?;
    Ok(u32::try_from(duration.as_millis()).unwrap_or(max_ms))
}

impl From<&Rollout> for RolloutDocument {
    fn from(rollout: &Rollout) -> Self {
        let state = match rollout.state {
            RolloutState::Running => RolloutStatus::Running,
            RolloutState::Completed => RolloutStatus::Completed,
            RolloutState::RolledBack => RolloutStatus::RolledBack,
            RolloutState::Aborted => RolloutStatus::Aborted,
        };
        Self {
            version: rollout.version,
            base: rollout.base,
            state,
            detail: detail(rollout, &[], &[]),
            stage: match rollout.stage {
                Stage::Canary => RolloutStage::Canary,
                Stage::All => RolloutStage::All,
            },
            cause: rollout.cause.map(|cause| match cause {
                StopCause::Failures => RolloutCause::Failures,
                StopCause::Timeout => RolloutCause::Timeout,
            }),
            baking: rollout.tally.bake.is_some(),
            selected: rollout.state.is_active().then(|| rollout.selected()),
            applied: rollout.tally.applied,
            failed: rollout.tally.failed,
            lost: rollout.tally.lost,
            lost_clients: Vec::new(),
            failures: Vec::new(),
            silent_clients: Vec::new(),
            canaries: rollout.plan.canaries.clone(),
            bake: Duration::from_millis(rollout.plan.bake_ms.into()).into(),
            timeout: Duration::from_millis(rollout.plan.timeout_ms.into()).into(),
            max_failures: match rollout.plan.max_failures {
                MaxFailures::Count(count) => count.to_string(),
                MaxFailures::Percent(percent) => format!("{percent}%"),
            },
            allow_restarts: rollout.plan.allow_restarts,
        }
    }
}

/// Get the rollout. It is the newest one of the configuration.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/rollout",
    operation_id = "getConfigRollout",
    tag = "configuration",
    params(SetParams),
    responses(
        (status = 200, description = "The rollout", body = RolloutDocument),
        (status = 404, description = "`config-not-found`: there has never been a rollout"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    Query(()): Query<()>,
) -> Result<Response, Problem> {
    let (revision, rollout) = rollout::read(&rest.coordinator, &caller, &set).await?;
    let rollout = rollout.ok_or_else(no_rollout)?;
    let mut document = RolloutDocument::from(&rollout);
    let at = rest.coordinator.at(&caller, revision);
    document.silent_clients = rollout::silent_clients(at, &set, &rollout).await?;
    let failed = rollout::failed_clients(&rest.coordinator, &caller, &set, &rollout).await?;
    let names: Vec<_> = failed.iter().map(|client| client.name.clone()).collect();
    document.detail = detail(&rollout, &document.silent_clients, &names);
    for client in failed {
        match client.failure {
            Failure::Lost => document.lost_clients.push(client.name),
            Failure::Reported => document.failures.push(ReportedFailure {
                name: client.name,
                error: client.error,
            }),
        }
    }
    Ok(reply(StatusCode::OK, revision, [], &document))
}

fn no_rollout() -> Problem {
    Problem::new(
        Kind::ConfigNotFound,
        "this configuration has never had a rollout",
    )
}

/// Declares an operation that controls the newest rollout: its description, function, path, name
/// and action.
macro_rules! control {
    ($(#[doc = $doc:tt])+ $name:ident, $path:tt, $operation:tt, $action:ident) => {
        $(#[doc = $doc])+
        #[utoipa::path(
            post,
            path = $path,
            operation_id = $operation,
            tag = "configuration",
            params(
                SetParams,
                ControlParams,
                IfLock, IdempotencyKey,
            ),
            responses(
                (status = 200, description = "The rollout", body = RolloutDocument),
                (status = 404, description = "`config-not-found`"),
                (status = 409, description = "`rollout-ended`"),
                (
                    status = 412,
                    description = "`version-conflict`: the rollout is of another release"
                ),
            )
        )]
        pub(crate) async fn $name(
            caller: Caller,
            SetPath(set): SetPath,
            Query(params): Query<ControlParams>,
            Idempotent(rest, _): Idempotent<Body>,
        ) -> Result<Response, Problem> {
            control(&rest, &caller, &set, params, RolloutAction::$action).await
        }
    };
}

control! {
    /// Promote a rollout. The release goes live for every client immediately, skipping any
    /// remaining bake time.
    promote, "/configs/{app}/{env}/rollout/promote", "promoteConfigRollout", Promote
}

control! {
    /// Abort a rollout. All clients get the live release.
    abort, "/configs/{app}/{env}/rollout/abort", "abortConfigRollout", Abort
}

async fn control(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
    params: ControlParams,
    action: RolloutAction,
) -> Result<Response, Problem> {
    let version = params.version.map(Positive::unsigned);
    let (revision, outcome) =
        rollout::control(&rest.coordinator, caller, set, version, action).await?;
    match outcome {
        ControlOutcome::Done(rollout) => Ok(reply(
            StatusCode::OK,
            revision,
            [],
            &RolloutDocument::from(&rollout),
        )),
        ControlOutcome::NoRollout => Err(no_rollout()),
        ControlOutcome::Another(rollout) => {
            let extensions = ProblemExtensions {
                current_version: Some(rollout.version),
                ..ProblemExtensions::default()
            };
            let detail = format!("the newest rollout is of release {}", rollout.version);
            Err(Problem::new(Kind::VersionConflict, detail).with(extensions))
        }
        ControlOutcome::Ended(rollout) => {
            let detail = format!(
                "the rollout of release {} has ended in the state {}",
                rollout.version,
                rollout.state.name()
            );
            Err(Problem::new(Kind::RolloutEnded, detail))
        }
    }
}
