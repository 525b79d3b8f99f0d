//! Serves the barrier operations: arriving, reading or waiting, and aborting.
//!
//! An arrival with `wait` is an ordinary arrival followed by the same wait that a GET performs, so
//! a party whose wait has timed out can continue with GETs.

mod document;
mod problems;

use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use coordination::barrier::{self, Goal, Seen, Waited};
use model::{Identity, Revision};
use recipes::barrier::{AbortBarrier, Arrive, PARTIES_MAX};
use recipes::session::OpenSession;
use recipes::{Resource, ResourceKind};
use rest_model::ApiDuration;
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use crate::barrier::document::BarrierState;
use crate::deletion;
use crate::lists::list_of;
use crate::lock::if_lock::{Guarded, IfLock};
use crate::operation::Target;
use crate::problem::{Kind, Problem};
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::path::PartyPath;
use crate::request::plain::Plain;
use crate::request::query::{Positive, Query};
use crate::request::reply::reply;
use crate::request::wait;
use crate::routes::{Route, routes};
use crate::state::Rest;

const TTL_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

pub(crate) fn table() -> Vec<Route> {
    [
        routes! {
            Target::Resource(ResourceKind::Barriers);
            arrive =>
                callers: Participants, effect: Write, holds: Waiter, scope: "acquire",
                audit: Routine, retry: Harmless;
            show =>
                callers: Readers, effect: Read, holds: Waiter, scope: "read", audit: Read;
            abort =>
                callers: Participants, effect: Write, holds: Nothing, scope: "acquire",
                audit: Change, retry: Harmless;
            deletion::barrier =>
                callers: Participants, effect: Write, holds: Nothing, scope: "acquire",
                audit: Change, retry: Never;
        },
        list(),
    ]
    .concat()
}

list_of!(
    list,
    "/barriers",
    "listBarriers",
    "barriers",
    Barriers,
    BarrierState
);

/// A party's arrival at a barrier.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"count": 2, "ttl": "24h"}))]
pub(crate) struct ArrivalRequest {
    /// How many parties must arrive to open a round, from 1 to 4000. Every party must send the same
    /// number.
    #[schema(value_type = u32)]
    count: Option<u32>,
    /// The round this party has reached. Rounds start at 1, which is the default.
    round: Option<u64>,
    /// How long to keep the barrier, from `1s` to `720h`. Only applies if this request creates the
    /// barrier. By default, a barrier stays until you delete it.
    ttl: Option<ApiDuration>,
}

/// A request to abort a barrier.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"reason": "the input is corrupt"}))]
pub(crate) struct BarrierAbortRequest {
    /// An explanation that other clients will see in their errors. It's truncated to 1024 bytes.
    #[schema(value_type = String)]
    reason: Option<String>,
    /// How long to keep the barrier, from `1s` to `720h`. Only applies if this request creates the
    /// barrier. By default, a barrier stays until you delete it.
    ttl: Option<ApiDuration>,
}

// Unlike in the rest of the API, `wait=0s` isn't the same as leaving out `wait`. With `wait=0s`,
// the request fails if the round is closed.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct RoundWaitParams {
    /// How long to wait for the round to open, from `0s` to `10m`. With `wait`, a 200 response
    /// always means the round is open. Without it, the request returns immediately and you need to
    /// check `open` and `abort_reason`.
    #[param(value_type = Option<String>)]
    wait: Option<ApiDuration>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct GoalParams {
    /// The round to check or wait for. Defaults to 1, except that a wait without `round` also fails
    /// if the barrier was aborted after it opened.
    #[param(value_type = Option<i64>)]
    round: Option<Positive>,
    /// The barrier's `create_revision`, from the response to your arrival or to an earlier wait
    /// that timed out. If set, the wait fails when that barrier has been deleted or replaced.
    /// Requires `wait`.
    #[param(value_type = Option<i64>)]
    create_revision: Option<Positive>,
}

impl RoundWaitParams {
    fn duration(&self, rest: &Rest) -> Result<Option<Duration>, Problem> {
        self.wait
            .map(|_| wait::in_body(rest, self.wait))
            .transpose()
    }
}

/// Arrive at a barrier. Add `wait` to block until the other parties have arrived too.
///
/// The first arrival creates the barrier, and the first `count` names to arrive are its parties.
/// Each party counts once per round, so it's safe to retry. A timeout doesn't undo the arrival.
#[utoipa::path(
    put,
    path = "/barriers/{name}/parties/{party}",
    operation_id = "arriveAtBarrier",
    tag = "barriers",
    params(
        (
            "name" = String,
            Path,
            description = "The barrier name. Use a new one for each run.",
            example = "tests-4711"
        ),
        (
            "party" = String,
            Path,
            description = "The name of this party (participant). Keep it the same across restarts.",
            example = "shard-1"
        ),
        RoundWaitParams,
        IfLock,
    ),
    request_body = ArrivalRequest,
    responses(
        (
            status = 200,
            description = "The arrival was recorded. If you sent `wait`, the round is open",
            body = BarrierState
        ),
        (
            status = 404,
            description = "`barrier-not-found`: the barrier expired or was deleted \
             during the wait"
        ),
        (
            status = 409,
            description = "`wait-timeout`: some parties still haven't arrived; `barrier-broken`: \
                 the barrier was aborted; `barrier-full`: this party isn't one of the first \
                 `count` to arrive; `barrier-mismatch`: `count` or `round` doesn't match the \
                 barrier"
        ),
    )
)]
pub(crate) async fn arrive(
    Guarded(rest): Guarded,
    caller: Caller,
    PartyPath { resource, party }: PartyPath,
    Query(params): Query<RoundWaitParams>,
    Json(request): Json<ArrivalRequest>,
) -> Result<Response, Problem> {
    let wait = params.duration(&rest)?;
    let count = request
        .count
        .filter(|count| (1..=PARTIES_MAX).contains(count))
        .ok_or_else(|| Problem::invalid(format!("`count` must be between 1 and {PARTIES_MAX}")))?;
    let round = request.round.unwrap_or(1);
    if round == 0 {
        return Err(Problem::invalid("`round` must be at least 1"));
    }
    let arrive = Arrive {
        prefix: resource.meta(),
        party,
        count,
        round,
        ttl: lease(&rest, request.ttl)?,
    };
    let arrived = rest.handle().run(caller.identity(), arrive).await;
    let (revision, outcome) = arrived.map_err(Problem::from_write_error)?;
    let barrier =
        outcome.map_err(|rejection| problems::rejected(&resource, Some(count), rejection))?;
    let Some(wait) = wait else {
        let state = BarrierState::new(&resource, Some(&barrier), round, revision);
        return Ok(reply(StatusCode::OK, revision, [], &state));
    };
    let goal = Goal {
        round: request.round,
        create_revision: None,
    };
    let seen = Seen {
        prefix: resource.meta(),
        barrier: Some(barrier),
        revision,
    };
    wait_for_round(&rest, &caller, &resource, goal, seen, wait)
        .await
        .map_err(|problem| match problem.kind() {
            Kind::WaitTimeout => problem.with_note("your arrival still counts"),
            Kind::NotReady => problem.after_write().with_note("your arrival still counts"),
            _ => problem.after_write(),
        })
}

/// Get or wait for a barrier. A barrier that doesn't exist yet is closed.
///
/// You don't have to be a party to wait. Without `wait`, the response also lists which parties have
/// arrived in the current round and which are missing.
#[utoipa::path(
    get,
    path = "/barriers/{name}",
    operation_id = "getBarrier",
    tag = "barriers",
    params(
        ("name" = String, Path, description = "The barrier name.", example = "tests-4711"),
        RoundWaitParams,
        GoalParams,
    ),
    responses(
        (
            status = 200,
            description = "The barrier. If you sent `wait`, the round is open",
            body = BarrierState
        ),
        (
            status = 404,
            description = "`barrier-not-found`: the barrier expired or was deleted \
             during the wait"
        ),
        (
            status = 409,
            description = "`wait-timeout`: some parties still haven't arrived; `barrier-broken`: \
                 the barrier was aborted"
        ),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    resource: Resource,
    Query((wait, params)): Query<(RoundWaitParams, GoalParams)>,
) -> Result<Response, Problem> {
    let wait = wait.duration(&rest)?;
    let goal = Goal {
        round: params.round.map(Positive::unsigned),
        create_revision: params.create_revision.map(|number| Revision::new(number.0)),
    };
    // The client meant to wait, so it would take a 200 to mean that the round had opened.
    if goal.create_revision.is_some() && wait.is_none() {
        return Err(Problem::invalid("`create_revision` requires `wait`"));
    }
    let seen = barrier::read(&rest.coordinator, &caller, resource.meta())
        .await
        .map_err(Problem::from_read_error)?;
    if let Some(wait) = wait {
        return wait_for_round(&rest, &caller, &resource, goal, seen, wait).await;
    }
    let names = barrier::party_names(&rest.coordinator, &caller, &seen)
        .await
        .map_err(Problem::from_read_error)?;
    let round = goal.round.unwrap_or(1);
    let state = BarrierState::new(&resource, seen.barrier.as_ref(), round, seen.revision);
    let state = state.with_names(names);
    Ok(reply(StatusCode::OK, seen.revision, [], &state))
}

/// Abort a barrier. Any round that hasn't opened yet fails permanently with `barrier-broken`,
/// and so does any wait that doesn't name a round.
#[utoipa::path(
    post,
    path = "/barriers/{name}/abort",
    operation_id = "abortBarrier",
    tag = "barriers",
    params(
        ("name" = String, Path, description = "The barrier name.", example = "tests-4711"),
        IfLock,
    ),
    request_body = BarrierAbortRequest,
    responses((status = 200, description = "The barrier was aborted", body = BarrierState))
)]
pub(crate) async fn abort(
    Guarded(rest): Guarded,
    Plain(caller, resource): Plain,
    Json(request): Json<BarrierAbortRequest>,
) -> Result<Response, Problem> {
    let missing = || {
        Problem::invalid(
            "`reason` is required so that other clients can see why the barrier was aborted",
        )
    };
    let abort = AbortBarrier {
        prefix: resource.meta(),
        reason: request.reason.ok_or_else(missing)?,
        ttl: lease(&rest, request.ttl)?,
    };
    let aborted = rest.handle().run(caller.0, abort).await;
    let (revision, outcome) = aborted.map_err(Problem::from_write_error)?;
    let barrier = outcome.map_err(|rejection| problems::rejected(&resource, None, rejection))?;
    let state = BarrierState::new(&resource, Some(&barrier), 1, revision);
    Ok(reply(StatusCode::OK, revision, [], &state))
}

/// Waits for the goal's round, and only succeeds if it opens within `wait`.
async fn wait_for_round(
    rest: &Rest,
    caller: &Identity,
    resource: &Resource,
    goal: Goal,
    seen: Seen,
    wait: Duration,
) -> Result<Response, Problem> {
    let waited = rest
        .unless_stopping(goal.wait(&rest.coordinator, caller, seen, wait))
        .await?;
    let round = goal.round.unwrap_or(1);
    match waited.map_err(Problem::from_read_error)? {
        Waited::Open(seen) => {
            let state = BarrierState::new(resource, seen.barrier.as_ref(), round, seen.revision);
            Ok(reply(StatusCode::OK, seen.revision, [], &state))
        }
        Waited::Timeout(seen, names) => Err(problems::timeout(&seen, round, names)),
        Waited::Rejected(rejection) => Err(problems::rejected(resource, None, rejection)),
    }
}

/// Creates the lease that enforces `ttl`, rounding up to whole seconds.
fn lease(rest: &Rest, ttl: Option<ApiDuration>) -> Result<Option<OpenSession>, Problem> {
    let Some(ttl) = ttl else { return Ok(None) };
    let ttl = ttl
        .within("ttl", Duration::from_secs(1), TTL_MAX)
        .map_err(Problem::invalid)?;
    let seconds = ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0);
    let lease = rest.handle().leases().new_lease(seconds.cast_signed());
    lease.map(Some).map_err(Problem::from_write_error)
}
