//! Declares the routes for elections.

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
use crate::lock::claim::routes::{HeldWith, UnlockParams};
use crate::lock::if_lock::{Guarded, IfLock};
use crate::operation::Target;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::idempotency::IdempotencyKey;
use crate::request::path::ClaimPath;
use crate::request::plain::Plain;
use crate::request::query::Query;
use crate::request::wait::WaitParams;
use crate::routes::{Route, routes};
use crate::session::participation::{WithClaimId, WithNewSession};
use crate::state::Rest;

pub(crate) fn table() -> Vec<Route> {
    [
        routes! {
            Target::Resource(ResourceKind::Elections);
            stand =>
                callers: Owners, effect: Write, holds: Waiter, scope: "acquire", audit: Routine,
                retry: Harmless;
            resign =>
                callers: Owners, effect: Free, holds: Nothing, scope: "acquire", audit: Routine,
                retry: Harmless;
            create =>
                callers: Participants, effect: Write, holds: Waiter, scope: "acquire",
                audit: Routine, retry: IdempotencyKey;
            candidacy =>
                callers: Readers, effect: Read, holds: Waiter, scope: "read", audit: Read;
            show =>
                callers: Readers, effect: Read, holds: Nothing, scope: "read", audit: Read;
            subscribe =>
                callers: Readers, effect: Read, holds: Stream, scope: "read", audit: Read;
            proclaim =>
                callers: Owners, effect: Write, holds: Nothing, scope: "acquire", audit: Routine,
                retry: Never;
            history::of_election =>
                callers: Readers, effect: Read, holds: Nothing, scope: "read", audit: Read;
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

/// Get an election. Returns the current leader and the candidates waiting in line. If there are no
/// candidates, `leader` is `null`.
#[utoipa::path(
    get,
    path = "/elections/{name}",
    operation_id = "getElection",
    tag = "elections",
    params((
        "name" = String,
        Path,
        description = "The election name. Encode any slashes as `%2F`.",
        example = "shards"
    )),
    responses((
        status = 200,
        description = "The current state of the election",
        body = ElectionState
    ))
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    Plain(caller, election): Plain,
) -> Result<Response, Problem> {
    election::show(rest, caller, election).await
}

/// Campaign with keepalives. Enters you in the election as a candidate and opens a new session,
/// which expires after `ttl` unless you renew it with keepalives. The session closes when the
/// candidacy ends. Act as the leader only if the returned `state` is `leader`.
///
/// If another candidate is still the leader when `wait` runs out, the request fails with 409. To
/// stay in line instead, set `keep_position` and poll the candidacy with `GET …?wait=10s`.
#[utoipa::path(
    post,
    path = "/elections/{name}/candidates",
    operation_id = "campaign",
    tag = "elections",
    params(
        (
            "name" = String,
            Path,
            description = "The election name. Encode any slashes as `%2F`.",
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
        (status = 201, description = "The candidate was elected leader", body = Candidacy, headers(
            ("Location" = String, description = "The URL path of the candidacy"),
            ("ETag" = String, description = "The leader's fencing token"),
        )),
        (
            status = 202,
            description = "The candidate is waiting in line because `keep_position` was set",
            body = Candidacy
        ),
        (
            status = 409,
            description = "`claim-lost`: the candidacy was withdrawn or its session was lost \
                 during the wait; `lock-held`: another candidate is the leader and \
                 `keep_position` wasn't enabled"
        ),
    )
)]
pub(crate) async fn create(
    WithNewSession(request): WithNewSession<CandidateWithSession>,
) -> Result<Response, Problem> {
    election::campaign(request, Suffix::NONE).await
}

/// Campaign and stay the leader. Pick a random ID, and repeat this request until `state` is
/// `leader`. Then add the response's `ETag` as `If-Match`, and repeat it every
/// `keepalive_interval_ms`. Stop leading on a 409, or `client_deadline_ms` after sending the last
/// `PUT` that said `leader`. To resign, `DELETE` the same URL.
///
/// A repeat can't change your `ttl` or `value`, and `If-Lock` only guards the request that creates
/// the candidacy. Once elected, you can update the value with `PUT …/value`.
///
/// To use a shared session instead, give `SESSION.SUFFIX` as the ID and leave out `ttl` and
/// `If-Match`. Only the session's keepalives renew such a candidacy, and a repeat fails if `value`
/// is neither the original nor the current one.
#[utoipa::path(
    put,
    path = "/elections/{name}/candidates/{id}",
    operation_id = "campaignInSession",
    tag = "elections",
    params(
        (
            "name" = String,
            Path,
            description = "The election name. Encode any slashes as `%2F`.",
            example = "shards"
        ),
        (
            "id" = String,
            Path,
            description = "A new random UUID for each candidacy, or any 32 to 36 letters, digits, \
                 and hyphens. In a shared session, use `SESSION.SUFFIX`, where `SUFFIX` is 16 to \
                 36 random characters from `[0-9a-z-]`.",
            example = "0b7c5a1e-93d4-4f6b-8a20-5e1f7c3d9b42"
        ),
        HeldWith,
        IfLock,
    ),
    request_body(
        content = CandidateRequest,
        example = json!({"ttl": "30s", "wait": "10s", "value": "10.0.0.7:8080"})
    ),
    responses(
        (
            status = 201,
            description = "The candidate was elected leader",
            body = Candidacy,
            headers(
                ("Location" = String, description = "The URL path of the candidacy"),
                ("ETag" = String, description = "The leader's fencing token"),
            )
        ),
        (
            status = 200,
            description = "The candidate was already the leader, and its fencing token is \
                 unchanged",
            body = Candidacy,
            headers(("ETag" = String, description = "The leader's fencing token"))
        ),
        (
            status = 202,
            description = "The candidate is waiting in line, so repeat the request",
            body = Candidacy
        ),
        (status = 404, description = "`session-not-found`"),
        (
            status = 409,
            description = "`claim-lost`: the candidacy expired or was withdrawn; `lock-held`: \
                 another candidate is the leader and you didn't ask to stay in line; \
                 `claim-conflict`: a shared session's candidacy already exists with a different \
                 value"
        ),
    )
)]
pub(crate) async fn stand(
    WithClaimId(request, suffix): WithClaimId<CandidateRequest>,
) -> Result<Response, Problem> {
    election::campaign(request, suffix).await
}

/// Get a candidacy. Returns whether the candidate is the leader or is still in line. Add `wait` to
/// block until the candidate is elected or the time runs out.
#[utoipa::path(
    get,
    path = "/elections/{name}/candidates/{id}",
    operation_id = "getCandidacy",
    tag = "elections",
    params(
        (
            "name" = String,
            Path,
            description = "The election name. Encode any slashes as `%2F`.",
            example = "shards"
        ),
        (
            "id" = String,
            Path,
            description = "The ID that you chose for the candidacy, or the `id` in a response.",
            example = "0b7c5a1e-93d4-4f6b-8a20-5e1f7c3d9b42"
        ),
        WaitParams,
    ),
    responses(
        (
            status = 200,
            description = "The candidacy. Check `state` to see whether the candidate \
             has been elected",
            body = Candidacy
        ),
        (status = 404, description = "`claim-not-found`"),
    )
)]
pub(crate) async fn candidacy(
    State(rest): State<Rest>,
    caller: Caller,
    of: ClaimPath,
    Query(wait): Query<WaitParams>,
) -> Result<Response, Problem> {
    let wait = wait.duration(&rest)?;
    election::show_candidacy(rest, caller, of, wait).await
}

/// Resign from an election. Steps down if the candidate is the leader, or withdraws it if it's
/// still waiting. Pass your fencing token in `If-Match` to resign only if you're still the leader
/// with that token.
///
/// To remove another client's candidacy, set `force=true`. That client's session is notified.
#[utoipa::path(
    delete,
    path = "/elections/{name}/candidates/{id}",
    operation_id = "resignFromElection",
    tag = "elections",
    params(
        (
            "name" = String,
            Path,
            description = "The election name. Encode any slashes as `%2F`.",
            example = "shards"
        ),
        (
            "id" = String,
            Path,
            description = "The ID that you chose for the candidacy, or the `id` in a response.",
            example = "0b7c5a1e-93d4-4f6b-8a20-5e1f7c3d9b42"
        ),
        UnlockParams,
        (
            "If-Match" = Option<String>,
            Header,
            description = "Only resign if the candidate is the \
             leader and has this fencing token. Enclose the token in double quotes."
        ),
    ),
    responses(
        (
            status = 204,
            description = "The candidacy was removed, or didn't exist",
            headers((
                "Quorate-Deleted" = String,
                description = "`false` if the candidacy didn't exist. Otherwise omitted"
            ))
        ),
        (
            status = 412,
            description = "`not-leader`: the fencing token in `If-Match` doesn't \
             match, so nothing was changed"
        ),
    )
)]
pub(crate) async fn resign(
    State(rest): State<Rest>,
    caller: Caller,
    of: ClaimPath,
    Query(params): Query<UnlockParams>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let UnlockParams { force, reason } = params;
    match force.unwrap_or(false) {
        true => Box::pin(election::depose(rest, caller, of, headers, reason)).await,
        false if reason.is_some() => Err(Problem::invalid("`reason` requires force=true")),
        false => election::resign(rest, caller, of, headers).await,
    }
}

/// Update the leader's value. Publishes (proclaims) a new value without holding a new election.
/// Send the value as the request body; its `Content-Type` is stored with it. To prove that you're
/// the leader, pass your fencing token in `If-Match`.
#[utoipa::path(
    put,
    path = "/elections/{name}/value",
    operation_id = "proclaimValue",
    tag = "elections",
    params(
        (
            "name" = String,
            Path,
            description = "The election name. Encode any slashes as `%2F`.",
            example = "shards"
        ),
        (
            "If-Match" = String,
            Header,
            description = "The leader's fencing token, enclosed in \
             double quotes."
        ),
        IfLock,
    ),
    request_body(
        content = Vec<u8>,
        content_type = "application/octet-stream",
        description = "The new value, as raw bytes."
    ),
    responses(
        (status = 200, description = "The leader, with the updated value", body = Leader,
            headers(("ETag" = String, description = "The leader's fencing token"))),
        (status = 412, description = "`not-leader`"),
        (status = 413, description = "`value-too-large`"),
        (status = 428, description = "`precondition-required`: the `If-Match` header is missing"),
    )
)]
pub(crate) async fn proclaim(
    Guarded(rest): Guarded,
    Plain(caller, election): Plain,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    election::proclaim(rest, caller, election, headers, body).await
}

/// Watch an election. Streams changes to the leader and the waiting candidates. The first two
/// events describe the current state.
///
/// - `leader`: a new leader was elected.
/// - `no-leader`: the election has no leader.
/// - `proclaimed`: the leader updated its value.
/// - `candidates`: the list of waiting candidates changed.
/// - `progress`: nothing else has changed up to this revision.
/// - `reset`: the cursor is invalid, so the current state is sent next.
/// - `goaway`: the server is closing the stream, and you should reconnect.
///
/// Each event ID is a cursor. To resume without missing or repeating events, pass the last one you
/// received in `Last-Event-ID` or `cursor`.
#[utoipa::path(
    get,
    path = "/elections/{name}/events",
    operation_id = "followElection",
    tag = "elections",
    params(
        (
            "name" = String,
            Path,
            description = "The election name. Encode any slashes as `%2F`.",
            example = "shards"
        ),
        CursorParams,
    )
)]
pub(crate) async fn subscribe(
    election: Resource,
    subscription: Subscription,
) -> Result<Response, Problem> {
    events::subscribe(election, subscription).await
}
