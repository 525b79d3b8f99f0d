//! Routes of elections.

use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use recipes::Resource;
use recipes::ResourceKind;
use recipes::lock::Suffix;

use crate::election::candidate::{Candidacy, Leader};
use crate::election::events;
use crate::election::{self, CandidateRequest, CandidateWithSession, Election, ElectionState};
use crate::events::resume::CursorParams;
use crate::events::subscription::Subscription;
use crate::history;
use crate::lists::list_of;
use crate::lock::if_lock::{Guarded, IfLock};
use crate::operation::Target;
use crate::problem::Problem;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::idempotency::IdempotencyKey;
use crate::request::path::ClaimPath;
use crate::request::query::Query;
use crate::request::wait::WaitParams;
use crate::routes::{Route, routes};
use crate::session::participation::{WithClaimId, WithNewSession};
use crate::state::Rest;

/// The operations on elections and their candidacies.
pub(crate) fn table() -> Vec<Route> {
    [
        routes! {
            Target::Resource(ResourceKind::Elections);
            create: Participants, Write, Waiter, scope "acquire", audit Routine,
                retry IdempotencyKey;
            resign: Owners, Free, Nothing, scope "acquire", audit Routine, retry Harmless;
            stand: Owners, Write, Waiter, scope "acquire", audit Routine, retry Harmless;
            candidacy: Readers, Read, Waiter, scope "read", audit Read;
            show: Readers, Read, Nothing, scope "read", audit Read;
            follow: Readers, Read, Stream, scope "read", audit Read;
            proclaim: Owners, Write, Nothing, scope "acquire", audit Routine, retry Never;
            history::of_election: Readers, Read, Nothing, scope "read", audit Read;
        },
        list(),
    ]
    .concat()
}

list_of!(
    list,
    "/elections",
    "listElections",
    "elections",
    Elections,
    Election
);

/// Get an election. The response has the leader and the waiting candidates. An election without
/// candidates has no leader.
#[utoipa::path(
    get,
    path = "/elections/{name}",
    operation_id = "getElection",
    tag = "elections",
    params((
        "name" = String,
        Path,
        description = "Its name; a slash in it is written %2F",
        example = "shards"
    )),
    responses((
        status = 200,
        description = "The election, with or without a leader",
        body = ElectionState
    ))
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    Call(caller, election): Call,
) -> Result<Response, Problem> {
    election::show(rest, caller, election).await
}

/// Stand for election. The request opens a new session with the given `ttl`, which ends with the
/// candidacy. If another candidate still leads when `wait` runs out, the request fails. To stay in
/// line instead, set `keep_position` and keep waiting with `GET …?wait=10s`.
#[utoipa::path(
    post,
    path = "/elections/{name}/candidates",
    operation_id = "campaign",
    tag = "elections",
    params(
        (
            "name" = String,
            Path,
            description = "Its name; a slash in it is written %2F",
            example = "shards"
        ),
        IfLock,
        IdempotencyKey,
    ),
    request_body(
        content = CandidateWithSession,
        example = json!({"ttl": "60s", "value": "10.0.0.7:8080"})
    ),
    responses(
        (status = 201, description = "The candidate leads", body = Candidacy, headers(
            ("Location" = String, description = "The candidacy"),
            ("ETag" = String, description = "The fencing token"),
        )),
        (
            status = 202,
            description = "The candidate is waiting in line (`keep_position`)",
            body = Candidacy
        ),
        (
            status = 409,
            description = "`claim-lost`: the candidacy was withdrawn or its session ended during \
                the wait; `lock-held`: another candidate leads, and `keep_position` is false"
        ),
    )
)]
pub(crate) async fn create(
    WithNewSession(request): WithNewSession<CandidateWithSession>,
) -> Result<Response, Problem> {
    election::campaign(request, Suffix::NONE).await
}

/// Stand for election with an open session. Choose a new suffix for each candidacy. A repetition
/// finds the same candidacy, which keeps its value. A leader changes that with `PUT …/value`.
#[utoipa::path(
    put,
    path = "/elections/{name}/candidates/{id}",
    operation_id = "campaignInSession",
    tag = "elections",
    params(
        (
            "name" = String,
            Path,
            description = "Its name; a slash in it is written %2F",
            example = "shards"
        ),
        (
            "id" = String,
            Path,
            description = "`SESSION.SUFFIX`: an open session, and 16 to 36 random \
                characters of `[0-9a-z-]`, such as a UUID",
            example = "694d805f7877a227.3f1c9a7e5b1d4c58"
        ),
        IfLock,
    ),
    request_body(content = CandidateRequest, example = json!({"value": "10.0.0.7:8080"})),
    responses(
        (
            status = 201,
            description = "The candidate leads since this request",
            body = Candidacy,
            headers(
                ("Location" = String, description = "The candidacy"),
                ("ETag" = String, description = "The fencing token"),
            )
        ),
        (
            status = 200,
            description = "The candidate led already, under the same token",
            body = Candidacy
        ),
        (
            status = 202,
            description = "The candidate is waiting in line (`keep_position`)",
            body = Candidacy
        ),
        (status = 404, description = "`session-not-found`"),
        (
            status = 409,
            description = "`claim-lost`: the candidacy was withdrawn or its session ended during \
                the wait; `lock-held`: another candidate leads, and `keep_position` is false"
        ),
    )
)]
pub(crate) async fn stand(
    WithClaimId(request, suffix): WithClaimId<CandidateRequest>,
) -> Result<Response, Problem> {
    election::campaign(request, suffix).await
}

/// Get a candidacy. With `wait` the response comes as soon as the candidate leads.
#[utoipa::path(
    get,
    path = "/elections/{name}/candidates/{id}",
    operation_id = "getCandidacy",
    tag = "elections",
    params(
        ("name" = String, Path, description = "Its name", example = "shards"),
        ("id" = String, Path, description = "`id` in the response that made the candidacy"),
        WaitParams,
    ),
    responses(
        (status = 200, description = "The candidate leads or waits", body = Candidacy),
        (status = 404, description = "`claim-not-found`"),
    )
)]
pub(crate) async fn candidacy(
    State(rest): State<Rest>,
    caller: Caller,
    of: ClaimPath,
    Query(wait): Query<WaitParams>,
) -> Result<Response, Problem> {
    election::show_candidacy(rest, caller, of, wait.duration()?).await
}

/// Resign from an election. This ends the leadership, or withdraws a waiting candidacy. With
/// `If-Match` only if the candidate leads under this token.
#[utoipa::path(
    delete,
    path = "/elections/{name}/candidates/{id}",
    operation_id = "resignFromElection",
    tag = "elections",
    params(
        ("name" = String, Path, description = "Its name", example = "shards"),
        ("id" = String, Path, description = "`id` in the response that made the candidacy"),
        ("If-Match" = Option<String>, Header, description = "The fencing token in quotes"),
    ),
    responses(
        (status = 204, description = "The candidacy is gone"),
        (status = 412, description = "`not-leader`: nothing was changed"),
    )
)]
pub(crate) async fn resign(
    State(rest): State<Rest>,
    caller: Caller,
    of: ClaimPath,
    _: Query<()>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    election::resign(rest, caller, of, headers).await
}

/// Proclaim the leader's value. The value is the body, with the `Content-Type` of the request.
/// `If-Match` with the token proves that the caller leads.
#[utoipa::path(
    put,
    path = "/elections/{name}/value",
    operation_id = "proclaimValue",
    tag = "elections",
    params(
        ("name" = String, Path, description = "Its name", example = "shards"),
        ("If-Match" = String, Header, description = "The leader's fencing token in quotes"),
        IfLock,
    ),
    request_body(
        content = Vec<u8>,
        content_type = "application/octet-stream",
        description = "The value"
    ),
    responses(
        (status = 200, description = "The leader with its new value", body = Leader,
            headers(("ETag" = String, description = "The fencing token"))),
        (status = 412, description = "`not-leader`"),
        (status = 413, description = "`value-too-large`"),
        (status = 428, description = "`precondition-required`: without If-Match"),
    )
)]
pub(crate) async fn proclaim(
    Guarded(rest): Guarded,
    Call(caller, election): Call,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    election::proclaim(rest, caller, election, headers, body).await
}

/// Follow an election. The stream reports its leader and its candidates.
///
/// Events: `leader` (another candidate leads), `no-leader`, `proclaimed` (the leader's
/// value has changed), `candidates` (the waiting candidates have changed), `progress`
/// (no changes up to this revision), `reset` (the cursor is invalid; the current state
/// follows), `goaway` (the server stops; connect again). The first two events are the
/// current state. The id of an event is a cursor: send the last one in `Last-Event-ID`
/// or `cursor` to continue without gaps and repetitions.
#[utoipa::path(
    get,
    path = "/elections/{name}/events",
    operation_id = "followElection",
    tag = "elections",
    params(
        ("name" = String, Path, description = "Its name", example = "shards"),
        CursorParams,
    )
)]
pub(crate) async fn follow(
    election: Resource,
    subscription: Subscription,
) -> Result<Response, Problem> {
    events::follow(election, subscription).await
}
