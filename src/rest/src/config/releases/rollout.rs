//! Rollouts: a release reaches clients step by step. Operators can promote and abort it.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use configuration::rollout::check_labels;
use configuration::set::ConfigSet;
use coordination::config::rollout;
use recipes::config::{
    BAKE_MS_MAX, ControlOutcome, Failure, MaxFailures, Plan, Rollout, RolloutAction, RolloutState,
    STEPS_MAX, Scope, Step, StopCause, TIMEOUT_MS_MAX,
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

/// Default `bake` of a step.
const DEFAULT_BAKE_MS: u32 = 60_000;

/// Default `timeout` of a step.
const DEFAULT_TIMEOUT_MS: u32 = 600_000;

/// The steps by which a release reaches clients.
#[derive(Clone, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({
    "steps": [{"selector": {"zone": "a"}, "min_acks": 2, "bake": "10m"},
        {"percent": 100, "min_acks": 10, "max_failures": "1"}]
}))]
pub(crate) struct PlanRequest {
    /// The steps in order, 1 to 64. Each adds its clients to those of the steps before. Without a
    /// step of 100 percent, the rollout is `ready` after the last step. The other clients get the
    /// release when an operator promotes it.
    pub(crate) steps: Vec<StepRequest>,
    /// Lets a bake continue although its clients restart, for workers that live shorter than the
    /// bake. One client, or `min_acks`, must run the release at its end. A release that makes a
    /// liveness probe restart its clients can then pass.
    pub(crate) allow_restarts: Option<bool>,
}

/// A step: a percentage of all clients, or the clients with certain labels.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct StepRequest {
    /// Percentage of clients, chosen by a hash of their names: 1 to 100. Without `min_acks`, it is
    /// raised until it selects at least one client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) percent: Option<u32>,
    /// Clients that have all these labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) selector: Option<BTreeMap<String, String>>,
    /// Number of clients that must run the release for the whole bake, over all steps. By default,
    /// a bake begins when nine in ten of the selected clients have applied the release, and begins
    /// again unless these remain a majority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) min_acks: Option<u32>,
    /// Time for which the clients must run the release: up to `720h`, by default `60s`. Afterwards,
    /// the step waits for a keepalive from each client that took the release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) bake: Option<ApiDuration>,
    /// Time that the step may spend waiting for clients: up to `168h`, by default `10m`. The
    /// release is rolled back if the step lasts longer than `timeout` plus twice the `bake`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) timeout: Option<ApiDuration>,
    /// The most clients that may fail or be lost, over all steps: a number such as `"2"`, or a
    /// whole percentage such as `"5%"` of the most clients that were selected at one time. The
    /// default is `"0"`.
    #[schema(value_type = Option<String>)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) max_failures: Option<FailureLimit>,
}

/// The failures that a step tolerates. Responses always have text, so that the field has one type.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(
    untagged,
    expecting = "a number of clients, or a percentage such as \"5%\""
)]
pub(crate) enum FailureLimit {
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
    /// For humans: what the step waits for, or why the rollout has ended. It names clients only in
    /// the response of `GET`.
    pub(crate) detail: String,
    /// Why it was rolled back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<RolloutCause>,
    /// The current step, counted from 1.
    pub(crate) step: usize,
    /// Whether enough clients have applied the release, and the step waits for its `bake` or for
    /// the keepalives after it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) baking: bool,
    /// Number of clients with open sessions to which the rollout gives the release now. Only while
    /// it is active.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) selected: Option<u32>,
    /// Number of clients with which a bake begins. Only while the rollout is active.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) min_acks: Option<u32>,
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
    /// Up to 100 clients for which the step waits, or waited at its deadline: they have reported no
    /// result, have missed a keepalive, or have sent none since the bake. Only in the response of
    /// `GET`, and only from the first 20,000 clients by name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) silent_clients: Vec<String>,
    /// Its steps.
    pub(crate) steps: Vec<StepRequest>,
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
    /// All steps have succeeded, but none reaches all clients. Promote the release to give it to
    /// the others.
    Ready,
    /// The release is live.
    Completed,
    /// A failed step rolled it back.
    RolledBack,
    /// An operator aborted it.
    Aborted,
}

/// The reason why a step failed.
#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum RolloutCause {
    /// More than `max_failures` clients failed or were lost.
    Failures,
    /// The step did not pass within its `timeout` plus twice its `bake`.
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
        if !(1..=STEPS_MAX).contains(&self.steps.len()) {
            return Err(Problem::invalid(format!(
                "a rollout has 1 to {STEPS_MAX} steps"
            )));
        }
        let steps = self
            .steps
            .iter()
            .map(StepRequest::step)
            .collect::<Result<_, _>>()?;
        Ok(Plan {
            steps,
            allow_restarts: self.allow_restarts.unwrap_or(false),
        })
    }
}

impl StepRequest {
    fn step(&self) -> Result<Step, Problem> {
        let scope = match (self.percent, &self.selector) {
            (Some(percent), None) if (1..=100).contains(&percent) => Scope::Percent(percent),
            (None, Some(labels)) if !labels.is_empty() => {
                check_labels(labels)?;
                Scope::Selector(labels.clone())
            }
            (_, _) => {
                return Err(Problem::invalid(
                    "a step has a percent of 1 to 100, or a selector of labels",
                ));
            }
        };
        if self.min_acks == Some(0) {
            return Err(Problem::invalid("min_acks is at least 1"));
        }
        let bake = self.bake.map(|bake| millis(bake, "bake", 0, BAKE_MS_MAX));
        let timeout = self
            .timeout
            .map(|timeout| millis(timeout, "timeout", 1, TIMEOUT_MS_MAX));
        Ok(Step {
            scope,
            min_acks: self.min_acks,
            bake_ms: bake.transpose()?.unwrap_or(DEFAULT_BAKE_MS),
            timeout_ms: timeout.transpose()?.unwrap_or(DEFAULT_TIMEOUT_MS),
            max_failures: self.max_failures()?,
        })
    }

    fn new(step: &Step) -> Self {
        let (percent, selector) = match &step.scope {
            Scope::Percent(percent) => (Some(*percent), None),
            Scope::Selector(labels) => (None, Some(labels.clone())),
        };
        Self {
            percent,
            selector,
            min_acks: step.min_acks,
            bake: Some(Duration::from_millis(step.bake_ms.into()).into()),
            timeout: Some(Duration::from_millis(step.timeout_ms.into()).into()),
            max_failures: Some(match step.max_failures {
                MaxFailures::Count(count) => FailureLimit::Text(count.to_string()),
                MaxFailures::Percent(percent) => FailureLimit::Text(format!("{percent}%")),
            }),
        }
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

/// Converts the field `name`, which must lie between `min_ms` and `max_ms`.
fn millis(duration: ApiDuration, name: &str, min_ms: u32, max_ms: u32) -> Result<u32, Problem> {
    let [min, max] = [min_ms, max_ms].map(|ms| Duration::from_millis(ms.into()));
    let duration = duration.within(name, min, max)?;
    Ok(u32::try_from(duration.as_millis()).unwrap_or(max_ms))
}

impl From<&Rollout> for RolloutDocument {
    fn from(rollout: &Rollout) -> Self {
        let state = match rollout.state {
            RolloutState::Running if rollout.is_ready => RolloutStatus::Ready,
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
            step: rollout.step + 1,
            cause: rollout.cause.map(|cause| match cause {
                StopCause::Failures => RolloutCause::Failures,
                StopCause::Timeout => RolloutCause::Timeout,
            }),
            baking: rollout.tally.bake.is_some(),
            selected: rollout.state.is_active().then(|| rollout.selected()),
            min_acks: rollout.state.is_active().then(|| rollout.min_acks()),
            applied: rollout.tally.applied,
            failed: rollout.tally.failed,
            lost: rollout.tally.lost,
            lost_clients: Vec::new(),
            failures: Vec::new(),
            silent_clients: Vec::new(),
            steps: rollout.plan.steps.iter().map(StepRequest::new).collect(),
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
    /// Promote a rollout. All clients get the release now, and the rollout ends. Its remaining
    /// steps are skipped.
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
