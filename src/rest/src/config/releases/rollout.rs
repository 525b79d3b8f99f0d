//! Defines a rollout's settings, reports its progress, and lets operators promote or abort it.

use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use configuration::set::ConfigSet;
use coordination::config::{clients, rollout};
use recipes::config::{
    BAKE_MS_MAX, CANARIES_MAX, CANARY_BYTES_MAX, ControlOutcome, Failure, MaxFailures, Plan,
    Rollout, RolloutAction, RolloutState, Stage, StopCause, TIMEOUT_MS_MAX, base_name,
};
use rest_model::{
    ApiDuration, ReportedFailure, RolloutCause, RolloutDocument, RolloutStage, RolloutStatus,
};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use crate::config::releases::rollout_detail::{detail, uncounted_note};
use crate::config::set::{SetParams, SetPath};
use crate::lock::if_lock::IfLock;
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::caller::Caller;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::query::{Positive, Query};
use crate::request::reply::reply;
use crate::state::Rest;

const DEFAULT_BAKE_MS: u32 = 60_000;
const DEFAULT_TIMEOUT_MS: u32 = 600_000;

/// Settings for a rollout, which delivers a release in two stages: first to a few canary clients,
/// and then to everyone. The settings apply to both stages.
#[derive(Clone, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"canaries": ["shop-canary-*", "web-1"], "bake": "5m"}))]
pub(crate) struct PlanRequest {
    /// The clients that receive the release first. List up to 64 client names or prefixes ending in
    /// `*`, each of which must match a connected client. If you omit this, all clients receive the
    /// release immediately, but it's still rolled back if they fail.
    canaries: Option<Vec<String>>,
    /// The bake time: how long clients must run the release before a stage can pass. After that,
    /// the stage waits for one more keepalive from each client that received the release. Defaults
    /// to `60s`, with a maximum of `720h`.
    bake: Option<ApiDuration>,
    /// How long each stage can spend waiting for clients. The release is rolled back if a stage
    /// takes longer than `timeout` plus twice `bake`. Defaults to `10m`, with a maximum of `168h`.
    timeout: Option<ApiDuration>,
    /// How many clients can fail or lose their session, across both stages, without the release
    /// being rolled back. Specify a number such as `"2"`, or a whole percentage of the clients
    /// reached so far, such as `"5%"`. Defaults to `"0"`.
    #[schema(value_type = Option<String>)]
    max_failures: Option<FailureLimit>,
    /// Whether the bake timer keeps running when clients restart, as long as at least one client is
    /// running the release when the bake time ends. Use this only for workers whose lifetime is
    /// shorter than the bake time, because a bad release could pass even though it causes a
    /// liveness probe to restart clients.
    allow_restarts: Option<bool>,
}

/// The forms that `max_failures` can take.
#[derive(Clone, Debug, Deserialize)]
#[serde(
    untagged,
    expecting = "a number of clients, or a percentage such as \"5%\""
)]
enum FailureLimit {
    /// A number of clients.
    Count(u32),
    /// A number of clients or a percentage.
    Text(String),
}

/// The query parameter that restricts a rollout command to a specific release.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ControlParams {
    /// Only proceed if the rollout is for the release with this version
    #[param(value_type = Option<i64>)]
    version: Option<Positive>,
}

impl PlanRequest {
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
                .ok_or_else(|| {
                    Problem::invalid(
                        "`max_failures` must be a number of clients or a \
                     percentage from \"0%\" to \"100%\"",
                    )
                }),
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
                "canary \"*\" would match every client; use a prefix such as \"canary-*\", or \
                 omit the canaries to send the release to everyone"
                    .to_owned(),
            );
        }
        let base = &pattern[..base_name(pattern.as_bytes()).len()];
        if base != pattern {
            return Err(format!(
                "{pattern:?} can't be a canary on its own because clients that share a name \
                 receive releases together; use {base:?}, or give each process a unique name"
            ));
        }
    }
    Ok(())
}

/// Converts the duration in the field `name` to milliseconds, checking that it's between `min_ms`
/// and `max_ms`.
fn millis(duration: ApiDuration, name: &str, min_ms: u32, max_ms: u32) -> Result<u32, Problem> {
    let [min, max] = [min_ms, max_ms].map(|ms| Duration::from_millis(ms.into()));
    let duration = duration.within(name, min, max).map_err(Problem::invalid)?;
    Ok(u32::try_from(duration.as_millis()).unwrap_or(max_ms))
}

pub(crate) fn describe_rollout(rollout: &Rollout) -> RolloutDocument {
    let state = match rollout.state {
        RolloutState::Running => RolloutStatus::Running.into(),
        RolloutState::Completed => RolloutStatus::Completed.into(),
        RolloutState::RolledBack => RolloutStatus::RolledBack.into(),
        RolloutState::Aborted => RolloutStatus::Aborted.into(),
    };
    RolloutDocument {
        version: rollout.version,
        base: rollout.base,
        state,
        detail: detail(rollout, &[], &[]),
        stage: match rollout.stage {
            Stage::Canary => RolloutStage::Canary.into(),
            Stage::All => RolloutStage::All.into(),
        },
        cause: rollout.cause.map(|cause| match cause {
            StopCause::Failures => RolloutCause::Failures.into(),
            StopCause::Timeout => RolloutCause::Timeout.into(),
        }),
        baking: rollout.tally.bake.is_some(),
        selected: rollout.state.is_active().then(|| rollout.selected()),
        applied: rollout.tally.applied,
        failed: rollout.tally.failed,
        lost: rollout.tally.lost,
        lost_clients: Vec::new(),
        failures: Vec::new(),
        silent_clients: Vec::new(),
        uncounted_clients: Vec::new(),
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

/// Get the latest rollout. Returns the progress of the configuration's most recent rollout, whether
/// it's still running or already over. A rollout delivers a release in stages and rolls it back if
/// clients fail.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/rollout",
    operation_id = "getConfigRollout",
    tag = "configuration",
    params(SetParams),
    responses(
        (status = 200, description = "The rollout", body = RolloutDocument),
        (status = 404, description = "`config-not-found`: this configuration has never had a \
             rollout"),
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
    let mut document = describe_rollout(&rollout);
    let at = rest.coordinator.at(&caller, revision);
    document.silent_clients = rollout::silent_clients(at, &set, &rollout).await?;
    let failed = rollout::failed_clients(&rest.coordinator, &caller, &set, &rollout).await?;
    let names: Vec<_> = failed.iter().map(|client| client.name.clone()).collect();
    document.detail = detail(&rollout, &document.silent_clients, &names);
    document.uncounted_clients = clients::uncounted(&rest.coordinator, &caller, &set).await?;
    if let Some(note) = uncounted_note(&document.uncounted_clients) {
        document.detail = format!("{} Rollouts {note}.", document.detail);
    }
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

/// Declares an operation that acts on the latest rollout. The arguments are the description, the
/// function name, the path, the operation name, and the action.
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
                    description = "`version-conflict`: the latest rollout is for a different \
                         release"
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
    /// Promote a rollout. Makes the release live for every client immediately, skipping any
    /// remaining stages and bake time.
    promote, "/configs/{app}/{env}/rollout/promote", "promoteConfigRollout", Promote
}

control! {
    /// Abort a rollout. Stops the rollout and returns every client to the live release.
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
            &describe_rollout(&rollout),
        )),
        ControlOutcome::NoRollout => Err(no_rollout()),
        ControlOutcome::Another(rollout) => {
            let extensions = ProblemExtensions {
                current_version: Some(rollout.version),
                ..ProblemExtensions::default()
            };
            let detail = format!("the latest rollout is for release {}", rollout.version);
            Err(Problem::new(Kind::VersionConflict, detail).with(extensions))
        }
        ControlOutcome::Ended(rollout) => {
            let detail = format!(
                "the rollout of release {} is already over (state: {})",
                rollout.version,
                rollout.state.name()
            );
            Err(Problem::new(Kind::RolloutEnded, detail))
        }
    }
}
