//! Cyclic barriers: named parties wait for each other in every round.

use axum::extract::State;
use axum::response::Response;
use coordination::barrier;
use recipes::barrier::Arrive;
use serde::Deserialize;
use utoipa::ToSchema;

use crate::barrier::parties::{self, BarrierAbortRequest, PartyBarrier};
use crate::lists::list_of;
use crate::lock::if_lock::{Guarded, IfLock};
use crate::problem::Problem;
use crate::request::body::Json;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::duration::ApiDuration;
use crate::request::path::PartyPath;
use crate::request::query::Query;
use crate::request::wait::BarrierWaitParams;
use crate::state::Rest;

/// The arrival of a party.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"count": 2, "round": 1, "ttl": "24h"}))]
pub(crate) struct ArrivalRequest {
    /// Number of parties: 1 to 4000, and the same in all arrivals.
    #[schema(value_type = u32)]
    count: Option<u32>,
    /// The round that the party has reached, counted from 1.
    #[schema(value_type = u64)]
    round: Option<u64>,
    /// Time until the barrier is deleted, if this request creates it: `1s` to `720h`. Default: it
    /// stays.
    ttl: Option<ApiDuration>,
}

list_of!(
    list,
    "/cyclic-barriers",
    "listCyclicBarriers",
    "barriers",
    CyclicBarriers,
    PartyBarrier
);

/// Arrive at a cyclic barrier. The request succeeds when all parties have arrived in its round.
///
/// The first arrival creates the barrier, and the first `count` names are its parties. An arrival
/// counts once, and still counts after `wait-timeout`.
#[utoipa::path(
    put,
    path = "/cyclic-barriers/{name}/parties/{party}",
    operation_id = "arriveAtCyclicBarrier",
    tag = "barriers",
    params(
        ("name" = String, Path, description = "Its name; use one for each run", example = "step"),
        (
            "party" = String,
            Path,
            description = "The party's name, which must stay the same after a restart",
            example = "worker-1"
        ),
        BarrierWaitParams,
        IfLock,
    ),
    request_body = ArrivalRequest,
    responses(
        (status = 200, description = "The round has opened", body = PartyBarrier),
        (status = 404, description = "`barrier-not-found`: it has expired, or was deleted"),
        (
            status = 409,
            description = "`wait-timeout`: parties are missing; or `barrier-broken`, \
                `barrier-full`, `barrier-mismatch`"
        ),
    )
)]
pub(crate) async fn arrive(
    Guarded(rest): Guarded,
    caller: Caller,
    PartyPath { resource, party }: PartyPath,
    Query(params): Query<BarrierWaitParams>,
    Json(request): Json<ArrivalRequest>,
) -> Result<Response, Problem> {
    let wait = params.duration()?;
    let round = request.round.filter(|round| *round > 0);
    let arrive = Arrive {
        prefix: resource.meta(),
        party,
        count: parties::check_count(request.count)?,
        round: round.ok_or_else(|| Problem::invalid("round must be at least 1"))?,
        ttl: parties::lease(&rest, request.ttl)?,
    };
    let waited = async {
        match params.create_revision() {
            Some(created) => barrier::wait_again(&rest.coordinator, &caller, arrive, created, wait)
                .await
                .map_err(Problem::from_read_error),
            None => barrier::arrive(&rest.coordinator, &caller, arrive, wait)
                .await
                .map_err(Problem::from_write_error),
        }
    };
    let waited = rest.unless_stopping(waited).await??;
    parties::respond(&resource, request.count, waited)
}

/// Get a cyclic barrier. The response names the parties that have arrived, and the missing ones.
#[utoipa::path(
    get,
    path = "/cyclic-barriers/{name}",
    operation_id = "getCyclicBarrier",
    tag = "barriers",
    params(("name" = String, Path, description = "Its name", example = "step")),
    responses((status = 200, description = "The barrier, also an absent one", body = PartyBarrier))
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    Call(caller, barrier): Call,
) -> Result<Response, Problem> {
    parties::show(&rest, &caller, &barrier).await
}

/// Abort a cyclic barrier. Each round that has not opened fails with `barrier-broken` from now on.
#[utoipa::path(
    post,
    path = "/cyclic-barriers/{name}/abort",
    operation_id = "abortCyclicBarrier",
    tag = "barriers",
    params(("name" = String, Path, description = "Its name", example = "step"), IfLock),
    request_body = BarrierAbortRequest,
    responses(
        (status = 200, description = "The broken barrier", body = PartyBarrier),
        (status = 409, description = "`barrier-mismatch`: the name is that of a gate or a latch"),
    )
)]
pub(crate) async fn abort(
    Guarded(rest): Guarded,
    Call(caller, barrier): Call,
    Json(request): Json<BarrierAbortRequest>,
) -> Result<Response, Problem> {
    parties::check_kind(&rest, &caller, &barrier).await?;
    parties::abort(&rest, caller.0, &barrier, request).await
}
