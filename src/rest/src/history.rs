//! Serves the history of a lock or election, and lists a namespace's losses.

mod losses;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use coordination::history::{self, Cause};
use model::LeaseEnd;
use recipes::Resource;
use rest_model::{CompleteSince, EndCause, History, Hold, Named, Timestamp};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::state::Rest;

pub(crate) use losses::table;

/// Query parameters for a lock or election history.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct HistoryParams {
    /// Only return entries that started at or before this RFC 3339 timestamp. The first entry
    /// identifies the holder or leader at that moment, unless the entry ended before then.
    #[param(value_type = Option<String>, format = DateTime)]
    at: Option<Timestamp>,
}

/// Get a lock's history. Lists the recent holders and how each one released or lost the lock.
#[utoipa::path(
    get,
    path = "/locks/{name}/history",
    operation_id = "getLockHistory",
    tag = "locks",
    params(
        (
            "name" = String,
            Path,
            description = "The lock name. Encode any slashes as `%2F`.",
            example = "nightly"
        ),
        HistoryParams,
    ),
    responses(
        (
            status = 200,
            description = "The lock's history",
            body = History
        ),
    )
)]
pub(crate) async fn of_lock(
    State(rest): State<Rest>,
    caller: Caller,
    resource: Resource,
    Query(params): Query<HistoryParams>,
) -> Result<Response, Problem> {
    show(&rest, &caller, &resource, params).await
}

/// Get an election's history. Lists the recent leaders and why each one's term ended.
#[utoipa::path(
    get,
    path = "/elections/{name}/history",
    operation_id = "getElectionHistory",
    tag = "elections",
    params(
        (
            "name" = String,
            Path,
            description = "The election name. Encode any slashes as `%2F`.",
            example = "shards"
        ),
        HistoryParams,
    ),
    responses(
        (
            status = 200,
            description = "The election's history",
            body = History
        ),
    )
)]
pub(crate) async fn of_election(
    State(rest): State<Rest>,
    caller: Caller,
    resource: Resource,
    Query(params): Query<HistoryParams>,
) -> Result<Response, Problem> {
    show(&rest, &caller, &resource, params).await
}

async fn show(
    rest: &Rest,
    caller: &Caller,
    resource: &Resource,
    params: HistoryParams,
) -> Result<Response, Problem> {
    let at_ms = params.at.map_or(u64::MAX, Timestamp::as_ms);
    let found = history::read(&rest.coordinator, caller, resource, at_ms)
        .await
        .map_err(Problem::from_read_error)?;
    let document = History {
        named: Named::new(resource),
        holds: found.holds.iter().map(describe).collect(),
        complete_since: CompleteSince {
            abnormal: Timestamp::from_ms(found.complete_since.abnormal_ms),
            long: Timestamp::from_ms(found.complete_since.long_ms),
            short: Timestamp::from_ms(found.complete_since.short_ms),
        },
    };
    Ok(reply(
        StatusCode::OK,
        rest.handle().revision(),
        [],
        &document,
    ))
}

fn describe(hold: &history::Hold) -> Hold {
    let end = hold.end.as_ref();
    let details = end.and_then(|end| end.cause.as_break());
    Hold {
        token: hold.token.get(),
        id: hold.id.to_string(),
        session: hold.id.session().to_string(),
        name: hold.name.as_deref().map(str::to_owned),
        owner: hold.owner.as_deref().map(str::to_owned),
        since: hold.since_ms.and_then(Timestamp::from_ms),
        until: end.and_then(|end| Timestamp::from_ms(end.at_ms)),
        cause: end.map(|end| end_cause(&end.cause).into()),
        by: details.and_then(|details| details.by.clone()),
        reason: details.and_then(|details| details.reason.clone()),
    }
}

fn end_cause(cause: &Cause) -> EndCause {
    match cause {
        Cause::Released => EndCause::Released,
        Cause::WithSession(LeaseEnd::Closed) => EndCause::Closed,
        Cause::WithSession(LeaseEnd::Abandoned) => EndCause::Abandoned,
        Cause::WithSession(LeaseEnd::Expired) => EndCause::Expired,
        Cause::Broken(_) => EndCause::Broken,
    }
}
