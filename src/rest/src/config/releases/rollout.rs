//! Rollouts: a release reaches clients step by step. Operators can pause, resume, promote and abort
//! it.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use configuration::rollout::check_labels;
use configuration::set::ConfigSet;
use coordination::config::rollout;
use coordination::config::rollout::{RequestedPlan, RequestedStep};
use recipes::config::{
    BAKE_MS_MAX, ControlOutcome, OnFailure, Rollout, RolloutAction, RolloutState, STEPS_MAX, Scope,
    Step,
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::config::set::{SetParams, SetPath};
use crate::lock::if_lock::IfLock;
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::caller::Caller;
use crate::request::duration::ApiDuration;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::query::{Positive, Query};
use crate::request::reply::reply;
use crate::state::Rest;

/// Longest `bake` of a step.
const BAKE_MAX: Duration = Duration::from_millis(BAKE_MS_MAX as u64);

/// The steps by which a release reaches clients.
#[derive(Clone, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({
    "steps": [{"selector": {"zone": "a"}, "min_acks": 2, "bake": "10m"},
        {"percent": 100, "min_acks": 10, "max_failures": 1}],
    "on_failure": "rollback"
}))]
pub(crate) struct PlanRequest {
    /// The steps in order, 1 to 64. Each adds its clients to those of the steps before. Without a
    /// step of 100 percent, the rollout is `ready` after the last step. The other clients get the
    /// release when an operator promotes it.
    pub(crate) steps: Vec<StepRequest>,
    /// Reaction to too many failures; `halt` is the default.
    #[serde(default)]
    pub(crate) on_failure: FailurePolicy,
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
    /// Number of clients that must have applied the release before the next step begins, over all
    /// steps. Default: nine in ten of the clients that this step and those before it select when
    /// the release is published, rounded up, at least 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) min_acks: Option<u32>,
    /// Time for which `min_acks` must hold without a break: up to `720h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) bake: Option<ApiDuration>,
    /// Maximum number of failures over all steps. One more stops the rollout. 0 is the default.
    #[serde(default)]
    pub(crate) max_failures: u32,
}

/// Reaction to too many failures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum FailurePolicy {
    /// Stops the rollout. Clients that have the release keep it.
    #[default]
    Halt,
    /// Returns all clients to the release that the label names.
    Rollback,
}

/// The state of a rollout.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "version": 42,
    "base": 41,
    "state": "running",
    "step": 1,
    "baking": true,
    "selected": 2,
    "applied": 2,
    "failed": 0,
    "ignored_failures": 0,
    "steps": [
        {"selector": {"zone": "a"}, "min_acks": 2, "bake": "10m", "max_failures": 0},
        {"percent": 100, "min_acks": 10, "max_failures": 1}
    ],
    "on_failure": "rollback"
}))]
pub(crate) struct RolloutDocument {
    /// The release.
    pub(crate) version: u64,
    /// The release to which its changes refer. Clients keep that one until the rollout reaches
    /// them. Absent for the first release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) base: Option<u64>,
    /// Its state.
    pub(crate) state: RolloutStatus,
    /// The current step, counted from 1.
    pub(crate) step: usize,
    /// Whether enough clients have applied the release, and the step's `bake` is running.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) baking: bool,
    /// Number of clients with open sessions to which the rollout gives the release now. Only while
    /// it is active, and only in the response of `GET`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) selected: Option<usize>,
    /// Number of clients that applied the release.
    pub(crate) applied: u32,
    /// Number of clients that failed to apply the release, or refused it.
    pub(crate) failed: u32,
    /// Failures before the last `resume`. They no longer count.
    pub(crate) ignored_failures: u32,
    /// Its steps.
    pub(crate) steps: Vec<StepRequest>,
    /// Reaction to too many failures.
    pub(crate) on_failure: FailurePolicy,
    /// After a rollback or an abort: items whose changes have left the draft.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) reverted: Vec<String>,
    /// After a rollback or an abort: items that keep their value in the draft, because they were
    /// edited since.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) kept: Vec<String>,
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
    /// An operator paused it.
    Paused,
    /// Too many failures stopped it.
    Halted,
    /// The label names the release.
    Completed,
    /// Too many failures rolled it back.
    RolledBack,
    /// An operator aborted it.
    Aborted,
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
    pub(crate) fn plan(&self) -> Result<RequestedPlan, Problem> {
        if !(1..=STEPS_MAX).contains(&self.steps.len()) {
            return Err(Problem::invalid(format!(
                "a rollout has 1 to {STEPS_MAX} steps"
            )));
        }
        let on_failure = match self.on_failure {
            FailurePolicy::Halt => OnFailure::Halt,
            FailurePolicy::Rollback => OnFailure::Rollback,
        };
        let steps = self
            .steps
            .iter()
            .map(StepRequest::step)
            .collect::<Result<_, _>>()?;
        Ok(RequestedPlan { steps, on_failure })
    }
}

impl StepRequest {
    fn step(&self) -> Result<RequestedStep, Problem> {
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
        let min_acks = self.min_acks.unwrap_or(1);
        if min_acks == 0 {
            return Err(Problem::invalid("min_acks is at least 1"));
        }
        let bake = self
            .bake
            .map(|bake| bake.within("bake", Duration::ZERO, BAKE_MAX))
            .transpose()?
            .unwrap_or_default();
        let bake_ms =
            u32::try_from(bake.as_millis()).expect("30 days are less than 2^32 milliseconds");
        let step = Step {
            scope,
            min_acks,
            bake_ms,
            max_failures: self.max_failures,
        };
        Ok(RequestedStep {
            step,
            is_fitted: self.min_acks.is_none(),
        })
    }

    fn new(step: &Step) -> Self {
        let (percent, selector) = match &step.scope {
            Scope::Percent(percent) => (Some(*percent), None),
            Scope::Selector(labels) => (None, Some(labels.clone())),
        };
        let bake = (step.bake_ms > 0).then(|| Duration::from_millis(step.bake_ms.into()).into());
        Self {
            percent,
            selector,
            min_acks: Some(step.min_acks),
            bake,
            max_failures: step.max_failures,
        }
    }
}

impl From<&Rollout> for RolloutDocument {
    fn from(rollout: &Rollout) -> Self {
        let state = match rollout.state {
            RolloutState::Running if rollout.is_ready => RolloutStatus::Ready,
            RolloutState::Running => RolloutStatus::Running,
            RolloutState::Paused => RolloutStatus::Paused,
            RolloutState::Halted => RolloutStatus::Halted,
            RolloutState::Completed => RolloutStatus::Completed,
            RolloutState::RolledBack => RolloutStatus::RolledBack,
            RolloutState::Aborted => RolloutStatus::Aborted,
        };
        let on_failure = match rollout.plan.on_failure {
            OnFailure::Halt => FailurePolicy::Halt,
            OnFailure::Rollback => FailurePolicy::Rollback,
        };
        Self {
            version: rollout.version,
            base: rollout.base,
            state,
            step: rollout.step + 1,
            baking: rollout.is_baking,
            selected: None,
            applied: rollout.applied,
            failed: rollout.failed,
            ignored_failures: rollout.ignored_failures,
            steps: rollout.plan.steps.iter().map(StepRequest::new).collect(),
            on_failure,
            reverted: rollout.taken_back.reverted.clone(),
            kept: rollout.taken_back.kept.clone(),
        }
    }
}

/// Shows the newest rollout of a set.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/rollout",
    operation_id = "getConfigRollout",
    tag = "configuration",
    params(SetParams),
    responses(
        (status = 200, description = "The rollout", body = RolloutDocument),
        (status = 404, description = "`config-not-found`: the set has never had a rollout"),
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
    let document = RolloutDocument {
        selected: rollout::count_selected(&rest.coordinator, &caller, &set, &rollout).await?,
        ..RolloutDocument::from(&rollout)
    };
    Ok(reply(StatusCode::OK, revision, [], &document))
}

fn no_rollout() -> Problem {
    Problem::new(Kind::ConfigNotFound, "this set has never had a rollout")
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
    /// Pauses a rollout: no more clients get the release until it is resumed. Repeating it is safe.
    pause, "/configs/{app}/{env}/rollout/pause", "pauseConfigRollout", Pause
}

control! {
    /// Resumes a rollout that was paused or halted. Earlier failures no longer count. Repeating it
    /// is safe.
    resume, "/configs/{app}/{env}/rollout/resume", "resumeConfigRollout", Resume
}

control! {
    /// Gives the release to all clients now, and ends the rollout. Its remaining steps are skipped.
    /// Repeating it is safe.
    promote, "/configs/{app}/{env}/rollout/promote", "promoteConfigRollout", Promote
}

control! {
    /// Aborts a rollout: all clients get the live release. Repeating it is safe.
    ///
    /// The changes of the release leave the draft, so that the next release does not bring them
    /// back: `reverted` lists them. `kept` lists items that were edited since. If it was the first
    /// release of a set, the draft keeps its changes.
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
            let detail = format!("the rollout of release {} has ended", rollout.version);
            Err(Problem::new(Kind::RolloutEnded, detail))
        }
    }
}
