//! The history of a lock or an election, as this member remembers it.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use coordination::history::{self, Cause};
use model::LeaseEnd;
use recipes::Resource;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::resource::Named;
use crate::request::timestamp::Timestamp;
use crate::state::Rest;

/// Parameters of a history.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct HistoryParams {
    /// Only holds that began at or before this time, in RFC 3339. The first of them is the hold at
    /// that time, unless it had ended.
    #[param(value_type = Option<String>, format = DateTime)]
    at: Option<Timestamp>,
}

/// The recent holds of a lock or an election. Each member keeps its own history, in memory.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct History {
    /// Its name, namespace and path.
    #[serde(flatten)]
    named: Named,
    /// The present hold, and the last 50 of each class in `complete_since`, by descending token.
    holds: Vec<Hold>,
    /// How far back `holds` is complete.
    complete_since: CompleteSince,
}

/// A time for each class of holds. The response has all holds of the class that ended after it.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct CompleteSince {
    /// Holds whose cause is `expired`, `abandoned` or `broken`.
    abnormal: Option<Timestamp>,
    /// Other holds of one second or more.
    long: Option<Timestamp>,
    /// The rest.
    short: Option<Timestamp>,
}

/// The time in which a claim held a lock or led an election.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Hold {
    /// Its fencing token. Tokens give the order of holds, even if the clocks of members differ.
    token: i64,
    /// Id of the claim or the candidacy.
    #[schema(examples("694d805f7877a227.3f1c9a7e5b1d4c58"))]
    id: String,
    /// Its session, or the lease of an etcd client.
    session: String,
    /// The name of the session, if it has one and the caller may read the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("billing-7"))]
    name: Option<String>,
    /// Who opened its session: a user, or `ISSUER#SUBJECT` of an access token. Absent without
    /// authentication, or if the caller may not read the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("quorate#billing"))]
    owner: Option<String>,
    /// Its beginning. Absent if this member did not see it.
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<Timestamp>,
    /// Its end. Absent for the present hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    until: Option<Timestamp>,
    /// Why it ended. Absent for the present hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<EndCause>,
    /// The user who broke it. Absent for an anonymous client.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("anna"))]
    by: Option<String>,
    /// The reason that came with the break.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("maintenance of the billing database"))]
    reason: Option<String>,
}

/// Why a hold ended.
#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum EndCause {
    /// A client broke it, or another user deleted its key or ended its session.
    Broken,
    /// No keepalive arrived within the session's TTL.
    Expired,
    /// The client gave up its session, because no keepalive succeeded before its deadline.
    Abandoned,
    /// The holder released it.
    Released,
    /// The holder closed its session.
    Closed,
}

/// Get the history of a lock. It shows who held the lock, and why each hold ended.
#[utoipa::path(
    get,
    path = "/locks/{name}/history",
    operation_id = "getLockHistory",
    tag = "locks",
    params(
        ("name" = String, Path, description = "The lock", example = "nightly"),
        HistoryParams,
    ),
    responses((status = 200, description = "The holds that this member knows", body = History))
)]
pub(crate) async fn of_lock(
    State(rest): State<Rest>,
    caller: Caller,
    resource: Resource,
    Query(params): Query<HistoryParams>,
) -> Result<Response, Problem> {
    show(&rest, &caller, &resource, params).await
}

/// Get the history of an election. It shows who led, and why each term ended.
#[utoipa::path(
    get,
    path = "/elections/{name}/history",
    operation_id = "getElectionHistory",
    tag = "elections",
    params(
        ("name" = String, Path, description = "The election", example = "shards"),
        HistoryParams,
    ),
    responses((status = 200, description = "The terms that this member knows", body = History))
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
        holds: found.holds.iter().map(Hold::from).collect(),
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

impl From<&history::Hold> for Hold {
    fn from(hold: &history::Hold) -> Self {
        let end = hold.end.as_ref();
        let details = end.and_then(|end| end.cause.as_break());
        Self {
            token: hold.token.get(),
            id: hold.id.to_string(),
            session: hold.id.session().to_string(),
            name: hold.name.as_deref().map(str::to_owned),
            owner: hold.owner.as_deref().map(str::to_owned),
            since: hold.since_ms.and_then(Timestamp::from_ms),
            until: end.and_then(|end| Timestamp::from_ms(end.at_ms)),
            cause: end.map(|end| EndCause::from(&end.cause)),
            by: details.and_then(|details| details.by.clone()),
            reason: details.and_then(|details| details.reason.clone()),
        }
    }
}

impl From<&Cause> for EndCause {
    fn from(cause: &Cause) -> Self {
        match cause {
            Cause::Released => Self::Released,
            Cause::WithSession(LeaseEnd::Closed) => Self::Closed,
            Cause::WithSession(LeaseEnd::Abandoned) => Self::Abandoned,
            Cause::WithSession(LeaseEnd::Expired) => Self::Expired,
            Cause::Broken(_) => Self::Broken,
        }
    }
}
