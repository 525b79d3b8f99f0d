//! Countdown latches: named parties count down, and any client can wait until all have done so.

use axum::extract::State;
use axum::response::Response;
use coordination::barrier;
use recipes::Resource;
use recipes::barrier::{Arrive, Refusal};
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

/// The count-down of a party.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"count": 3, "ttl": "24h"}))]
pub(crate) struct CountDownRequest {
    /// Number of parties that open the latch: 1 to 4000, and the same in all count-downs.
    #[schema(value_type = u32)]
    count: Option<u32>,
    /// Time until the latch is deleted, if this request creates it: `1s` to `720h`. Default: it
    /// stays.
    ttl: Option<ApiDuration>,
}

list_of!(
    list,
    "/latches",
    "listLatches",
    "latches",
    Latches,
    PartyBarrier
);

/// Count a latch down. Each party counts once, and the first one creates the latch.
#[utoipa::path(
    put,
    path = "/latches/{name}/parties/{party}",
    operation_id = "countDown",
    tag = "latches",
    params(
        ("name" = String, Path, description = "Its name; use one for each run", example = "start"),
        (
            "party" = String,
            Path,
            description = "The party's name, which must stay the same after a restart",
            example = "shard-1"
        ),
        IfLock,
    ),
    request_body = CountDownRequest,
    responses(
        (status = 200, description = "The latch, open or closed", body = PartyBarrier),
        (status = 409, description = "`barrier-broken`; or `barrier-mismatch`: another count"),
    )
)]
pub(crate) async fn count_down(
    Guarded(rest): Guarded,
    Call(caller, PartyPath { resource, party }): Call<PartyPath>,
    Json(request): Json<CountDownRequest>,
) -> Result<Response, Problem> {
    let arrive = Arrive {
        prefix: resource.meta(),
        party,
        count: parties::check_count(request.count)?,
        round: 1,
        ttl: parties::lease(&rest, request.ttl)?,
    };
    let counted = rest.handle().run(caller.0, arrive).await;
    match counted.map_err(Problem::from_write_error)? {
        // A surplus party is no mistake here, because a latch can wait for the first few of many.
        (revision, Ok(latch) | Err(Refusal::Full(latch))) => {
            Ok(parties::success(&resource, Some(&latch), revision))
        }
        (_, Err(refusal)) => Err(parties::refused(&resource, request.count, refusal)),
    }
}

/// Get a latch. With `wait`, the request succeeds only if the latch opens. An absent one is closed.
#[utoipa::path(
    get,
    path = "/latches/{name}",
    operation_id = "getLatch",
    tag = "latches",
    params(
        ("name" = String, Path, description = "Its name", example = "start"),
        BarrierWaitParams,
    ),
    responses(
        (status = 200, description = "The latch; with `wait`, it is open", body = PartyBarrier),
        (status = 404, description = "`barrier-not-found`: it has expired, or was deleted"),
        (status = 409, description = "`wait-timeout`: parties are missing; or `barrier-broken`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    latch: Resource,
    Query(params): Query<BarrierWaitParams>,
) -> Result<Response, Problem> {
    let Some(wait) = params.of_read()? else {
        return parties::show(&rest, &caller, &latch).await;
    };
    let created = params.create_revision();
    let waited = barrier::wait_for_latch(&rest.coordinator, &caller, latch.meta(), created, wait);
    let waited = rest.unless_stopping(waited).await?;
    parties::respond(&latch, None, waited.map_err(Problem::from_read_error)?)
}

/// Abort a latch. Unless it is open, waits and count-downs fail with `barrier-broken` from now on.
#[utoipa::path(
    post,
    path = "/latches/{name}/abort",
    operation_id = "abortLatch",
    tag = "latches",
    params(("name" = String, Path, description = "Its name", example = "start"), IfLock),
    request_body = BarrierAbortRequest,
    responses((status = 200, description = "The latch, broken or open", body = PartyBarrier))
)]
pub(crate) async fn abort(
    Guarded(rest): Guarded,
    Call(caller, latch): Call,
    Json(request): Json<BarrierAbortRequest>,
) -> Result<Response, Problem> {
    parties::abort(&rest, caller.0, &latch, request).await
}
