//! Plans, reads and controls rollouts. The log decides how a rollout proceeds.

use configuration::rollout::{Client, Planner};
use configuration::set::ConfigSet;
use model::{Identity, Revision};
use recipes::config::{
    ControlOutcome, ControlRollout, OnFailure, Plan, Rollout, RolloutAction, Step, part,
};

use crate::config::clients;
use crate::config::error::Error;
use crate::config::store::read_part;
use crate::coordinator::Coordinator;

/// A plan whose steps may still depend on the clients.
#[derive(Clone, Debug)]
pub struct RequestedPlan {
    /// The steps in order.
    pub steps: Vec<RequestedStep>,
    /// Reaction to too many failures.
    pub on_failure: OnFailure,
}

/// A step of a [`RequestedPlan`].
#[derive(Clone, Debug)]
pub struct RequestedStep {
    /// The step.
    pub step: Step,
    /// Whether [`Planner::fit_and_add`] fits it to the present clients.
    pub is_fitted: bool,
}

/// Reads the newest rollout, and returns the store revision. The read is linearizable.
///
/// # Errors
///
/// [`Error::Read`] if the member cannot read for the caller.
pub async fn read(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
) -> Result<(Revision, Option<Rollout>), Error> {
    let (revision, kv) = read_part(coordinator, caller, set, part::ROLLOUT).await?;
    Ok((revision, kv.and_then(|kv| Rollout::parse(&kv.value))))
}

/// Counts the clients with open sessions that a rollout selects now; `None` if it has ended.
///
/// # Errors
///
/// [`Error::Read`], or [`Error::Content`] if the reports are too large.
pub async fn count_selected(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    rollout: &Rollout,
) -> Result<Option<usize>, Error> {
    let steps = rollout.steps_begun();
    if steps.is_empty() {
        return Ok(None);
    }
    let count = |clients: &[Client]| {
        clients
            .iter()
            .filter(|client| client.is_selected(set, steps))
            .count()
    };
    clients::with_live(coordinator, caller, set, count)
        .await
        .map(Some)
}

/// Pauses, resumes, promotes or aborts the rollout of release `version`, or else the newest one.
/// Returns the store revision with the outcome.
///
/// # Errors
///
/// [`Error::Read`] or [`Error::Write`]. A retry with a `version` is safe.
pub async fn control(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    version: Option<u64>,
    action: RolloutAction,
) -> Result<(Revision, ControlOutcome), Error> {
    let version = match version {
        Some(version) => version,
        // The command names its release, so it cannot affect a rollout that begins meanwhile.
        None => match read(coordinator, caller, set).await? {
            (_, Some(rollout)) => rollout.version,
            (revision, None) => return Ok((revision, ControlOutcome::NoRollout)),
        },
    };
    let command = ControlRollout {
        set: set.prefix(),
        version,
        action,
    };
    coordinator
        .handle
        .run(caller.clone(), command)
        .await
        .map_err(Error::Write)
}

/// Fits the plan of a release, if it has one, to the present clients.
pub(super) async fn plan(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    request: Option<&RequestedPlan>,
) -> Result<Option<Plan>, Error> {
    let Some(request) = request else {
        return Ok(None);
    };
    let fit = |clients: &[Client]| Some(request.fit(set, clients));
    if request.steps.iter().any(|step| step.is_fitted) {
        clients::with_live(coordinator, caller, set, fit).await
    } else {
        Ok(fit(&[]))
    }
}

impl RequestedPlan {
    fn fit(&self, set: &ConfigSet, clients: &[Client]) -> Plan {
        let mut planner = Planner::new(set, clients);
        let mut steps = Vec::with_capacity(self.steps.len());
        for requested in &self.steps {
            let mut step = requested.step.clone();
            if requested.is_fitted {
                planner.fit_and_add(&mut step);
            } else {
                planner.add(&step);
            }
            steps.push(step);
        }
        Plan {
            steps,
            on_failure: self.on_failure,
        }
    }
}
