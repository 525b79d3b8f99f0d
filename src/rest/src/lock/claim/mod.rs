//! Acquires, waits for, looks up, and releases claims on every kind of lock. The routes are
//! declared in `routes`.
//!
//! Each claim has an ID, so a retry gets the same position and fencing token. Claims with different
//! IDs exclude each other even if they belong to the same session.
//!
//! If a client disconnects while it's waiting, its claim is withdrawn unless an earlier response
//! already confirmed it.

pub(crate) mod document;
pub(crate) mod force;
pub(crate) mod request;
pub(crate) mod routes;

use std::time::Duration;

use axum::http::header::{ETAG, IF_MATCH, LOCATION, RETRY_AFTER};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use coordination::lock::{self, Claim, ClaimOutcome};
use coordination::session::SessionRequest;
use model::{Identity, RangeRequest, Revision};
use recipes::lock::{ClaimId, Suffix, Withdraw, WithdrawExtent, WithdrawOutcome};
use recipes::{Resource, ResourceKind};
use rest_model::ApiDuration;
use serde::Serialize;

use crate::lock::by_creation;
use crate::lock::claim::document::ClaimDocument;
use crate::lock::claim::request::ClaimRequest;
use crate::lock::holder::read_holder;
use crate::lock::shared::NO_LIMIT;
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::caller::Caller;
use crate::request::conditions::{Tags, cached_tags, is_cached};
use crate::request::path::ClaimPath;
use crate::request::reply::{not_modified, nothing_deleted, reply};
use crate::request::wait::{self, NEEDS_KEEPALIVES};
use crate::session::lifetime::expires_in;
use crate::session::participation::Participation;
use crate::state::Rest;

/// The `Retry-After` value for a queued claim, which paces clients that poll without `wait`.
const QUEUED_RETRY_AFTER_S: &str = "1";

/// How the client keeps its claim alive.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Renewal {
    /// It sends keepalives for a session that it opened earlier.
    SharedSession,
    /// It sends keepalives for the session that this request opens.
    NewSession,
    /// It repeats this request.
    Repeats,
}

impl Renewal {
    pub(crate) const fn of(session: &SessionRequest) -> Self {
        match session {
            SessionRequest::Existing(_) => Self::SharedSession,
            SessionRequest::Granted(_) | SessionRequest::New { .. } => Self::NewSession,
            SessionRequest::Repeated(_) => Self::Repeats,
        }
    }
}

/// Works out how long a request waits, and whether its claim stays in the queue afterward.
pub(crate) fn waiting(
    session: &SessionRequest,
    wait: Option<ApiDuration>,
    keep_position: Option<bool>,
) -> Result<(Duration, bool), Problem> {
    let wait = wait::validate(wait)?;
    match (session.repeated(), keep_position) {
        (None, _) => Ok((wait, keep_position.unwrap_or(false))),
        (Some(session), _) if session.held_with.is_some() => Ok((Duration::ZERO, true)),
        (Some(_), Some(false)) if !wait.is_zero() => Err(Problem::invalid(
            "`keep_position` can't be false with `ttl` and `wait`, because the claim stays in line \
             between your requests; send DELETE to leave the line",
        )),
        (Some(_), _) => Ok((wait, keep_position.unwrap_or(!wait.is_zero()))),
    }
}

/// Creates a claim, or finds it if it already exists.
pub(crate) async fn claim(
    request: Participation<ClaimRequest>,
    suffix: Suffix,
) -> Result<Response, Problem> {
    let Participation {
        rest,
        caller,
        resource,
        session,
        body,
    } = request;
    let renewal = Renewal::of(&session);
    let is_specific = body.mode.is_some() || body.permits.is_some();
    let request = body.check(&resource, session, suffix)?;
    // A renewal with `If-Match` may leave these out, but it can't change them.
    let named = (is_specific && renewal == Renewal::Repeats).then(|| request.target.clone());
    wait::reserve(&rest, request.wait)?;
    let outcome = Box::pin(lock::claim(&rest.coordinator, caller.identity(), request)).await;
    let outcome = match (outcome.map_err(Problem::from_write_error)?, named) {
        (ClaimOutcome::Held { claim, .. }, Some(named)) if claim.target != named => {
            ClaimOutcome::OtherClaim
        }
        (outcome, _) => outcome,
    };
    let (status, claim) = match claim_status(outcome, renewal) {
        Ok(made) => made,
        Err(rejected) => {
            return Err(Box::pin(refusal(&rest, &caller, &resource, rejected, renewal)).await);
        }
    };
    let document = ClaimDocument::new(&rest, &caller, &resource, &claim).await;
    Ok(claim_response(
        status,
        &claim,
        [&document.resource, "/claims"].concat(),
        &document,
    ))
}

/// Returns the HTTP status and the claim to send in response to a claim or candidacy request.
///
/// The status is 200 instead of 201 if the claim was already held before this request. The
/// exception is a request that opens a session. Such a request can only find an existing claim if
/// it's a retry with the same idempotency key, so it gets a 201, just like the first attempt.
///
/// # Errors
///
/// Returns the outcome if the request didn't get a claim, so that the caller can convert it to a
/// problem.
#[expect(clippy::result_large_err, reason = "the Ok variant is just as large")]
pub(crate) fn claim_status(
    outcome: ClaimOutcome,
    renewal: Renewal,
) -> Result<(StatusCode, Claim), ClaimOutcome> {
    match outcome {
        ClaimOutcome::Held { claim, was_held } if was_held && renewal != Renewal::NewSession => {
            Ok((StatusCode::OK, claim))
        }
        ClaimOutcome::Held { claim, .. } => Ok((StatusCode::CREATED, claim)),
        ClaimOutcome::Queued { claim } => Ok((StatusCode::ACCEPTED, claim)),
        // The request didn't name a session, so "session not found" would be confusing. An earlier
        // attempt opened the session, which has since expired or been closed, so the claim is lost.
        ClaimOutcome::SessionNotFound if renewal != Renewal::SharedSession => {
            Err(ClaimOutcome::Lost)
        }
        rejected => Err(rejected),
    }
}

/// Builds the response for a claim or candidacy. `path` is the collection that it belongs to.
pub(crate) fn claim_response(
    status: StatusCode,
    claim: &Claim,
    path: String,
    document: &impl Serialize,
) -> Response {
    let id = claim.id.to_string();
    // A client that repeats its request must keep using the ID that it chose.
    let chosen = id.split_once('.').filter(|_| claim.renewed_ttl.is_some());
    let location = format!("{path}/{}", chosen.map_or(id.as_str(), |(_, id)| id));
    if claim.is_held() {
        return reply(
            status,
            claim.revision,
            [(LOCATION, location), (ETAG, tag_of(claim))],
            document,
        );
    }
    let retry = QUEUED_RETRY_AFTER_S.to_owned();
    reply(
        status,
        claim.revision,
        [(LOCATION, location), (RETRY_AFTER, retry)],
        document,
    )
}

pub(crate) async fn refusal(
    rest: &Rest,
    caller: &Identity,
    resource: &Resource,
    outcome: ClaimOutcome,
    renewal: Renewal,
) -> Problem {
    let name = &resource.name;
    let problem = |kind, detail: &str| Problem::new(kind, format!("{name}: {detail}"));
    let (kind, detail, kv) = match outcome {
        ClaimOutcome::Busy { holder } => (Kind::LockHeld, "is", holder),
        ClaimOutcome::WaitQueueFull { holder } => (
            Kind::QueueFull,
            "has too many waiting claims and is",
            holder,
        ),
        ClaimOutcome::SessionNotFound => {
            return Problem::new(Kind::SessionNotFound, "session not found");
        }
        ClaimOutcome::Lost if renewal == Renewal::Repeats => {
            let detail = "you don't hold this claim, because it expired, was released or broken, \
                 doesn't have the token in If-Match, or was made by another caller or in another \
                 namespace; stop working, then start over with a new ID and no If-Match";
            return problem(Kind::ClaimLost, detail);
        }
        ClaimOutcome::Lost => return wait::lost(name),
        ClaimOutcome::OtherClaim => {
            return problem(
                Kind::ClaimConflict,
                "a claim with this ID already exists with a different mode or number of permits; \
                 release it first, or use a new ID",
            );
        }
        ClaimOutcome::Broken => {
            let detail = "another client deleted one of the claim's keys; release the claim and \
                 acquire it again";
            return problem(Kind::ClaimLost, detail);
        }
        ClaimOutcome::LimitExceeded { limit } => {
            return problem(
                Kind::PermitsExceedLimit,
                &format!(
                    "the number of permits requested exceeds the semaphore's limit of {limit}"
                ),
            );
        }
        ClaimOutcome::NoSemaphore => return problem(Kind::SemaphoreNotFound, NO_LIMIT),
        ClaimOutcome::Held { .. } | ClaimOutcome::Queued { .. } => {
            unreachable!("the claim was made")
        }
    };
    let holder = match &kv {
        Some(kv) => {
            let lifetime = expires_in(&rest.coordinator, kv).await;
            Some(
                read_holder(&rest.coordinator, caller, resource, kv)
                    .await
                    .with_lifetime(lifetime),
            )
        }
        None => None,
    };
    let verb = match resource.kind {
        ResourceKind::Elections => "led",
        _ => "held",
    };
    let state = match &holder {
        Some(holder) => format!(
            "{verb} by {}",
            holder
                .name
                .as_ref()
                .or(holder.owner.as_ref())
                .unwrap_or(&holder.session)
        ),
        None => "not available".to_owned(),
    };
    let advice = match (kind, renewal) {
        (Kind::LockHeld, Renewal::Repeats) => "; set `wait` to stay in line",
        _ => "",
    };
    Problem::new(kind, format!("{name} {detail} {state}{advice}")).with(ProblemExtensions {
        holder,
        ..ProblemExtensions::default()
    })
}

/// Returns a claim's ETag, which contains its fencing token if it's held, or its position if it's
/// queued.
pub(crate) fn tag_of(claim: &Claim) -> String {
    if claim.is_held() {
        format!("\"{}\"", claim.token)
    } else {
        format!("\"queued-{}\"", claim.ahead())
    }
}

/// Parses the number of claims ahead from a queued claim's ETag.
///
/// Any other tag gives `usize::MAX`, which never matches a real position, so a long poll will
/// return immediately.
fn position_in(tag: &str) -> usize {
    let position = tag
        .strip_prefix("\"queued-")
        .and_then(|tag| tag.strip_suffix('"')?.parse().ok());
    position.unwrap_or(usize::MAX)
}

/// Returns a claim. With `wait`, responds as soon as the claim is held or its state differs from
/// `If-None-Match`.
pub(crate) async fn show(
    rest: Rest,
    caller: Caller,
    ClaimPath { resource, id, .. }: ClaimPath,
    wait: Duration,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let known = cached_tags(&headers).map(position_in).min();
    let found = poll(&rest, &caller, &resource, id, known, wait).await?;
    let claim = found.ok_or_else(|| not_found(&resource, id))?;
    let tag = tag_of(&claim);
    if is_cached(&headers, &tag) {
        return Ok(not_modified(claim.revision, tag));
    }
    let document = ClaimDocument::new(&rest, &caller, &resource, &claim).await;
    Ok(reply(
        StatusCode::OK,
        claim.revision,
        [(ETAG, tag)],
        &document,
    ))
}

/// Looks up a claim or candidacy by ID, waiting up to `wait` for it to change.
///
/// Returns `None` if the session with this ID was opened by another client. The caller may have had
/// an earlier session with the same ID, and it must not mistake the other client's claim for its
/// own.
pub(crate) async fn poll(
    rest: &Rest,
    caller: &Identity,
    resource: &Resource,
    id: ClaimId,
    known: Option<usize>,
    wait: Duration,
) -> Result<Option<Claim>, Problem> {
    let claimable = resource.claimable();
    let found = if wait.is_zero() {
        lock::claim_of(&rest.coordinator, caller, &claimable, id).await
    } else {
        rest.unless_stopping(lock::wait(
            &rest.coordinator,
            caller,
            &claimable,
            id,
            known,
            wait,
        ))
        .await?
    };
    Ok(found
        .map_err(Problem::from_read_error)?
        .filter(|_| !rest.handle().leases().is_foreign(caller, id.lease())))
}

pub(crate) fn not_found(resource: &Resource, id: ClaimId) -> Problem {
    Problem::new(
        Kind::ClaimNotFound,
        format!(
            "claim {id} not found on {}; {NEEDS_KEEPALIVES}",
            resource.name
        ),
    )
}

pub(crate) fn token_in(headers: &HeaderMap) -> Result<Option<Revision>, Problem> {
    Ok(match Tags::parse_one(headers, &IF_MATCH)? {
        Some(Tags::Listed(tokens)) => tokens.first().copied(),
        Some(Tags::Any) | None => None,
    })
}

/// Releases the caller's own claim, whether it's held or queued.
pub(crate) async fn release(
    rest: Rest,
    caller: Caller,
    of: ClaimPath,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    force::permit_unforced(&rest, &caller, &of).await?;
    withdraw(rest, caller, of, headers).await
}

/// Withdraws a claim without notifying its session.
async fn withdraw(
    rest: Rest,
    caller: Caller,
    ClaimPath { resource, id, .. }: ClaimPath,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let token = token_in(&headers)?;
    let record = resource.claimable().record_key(id);
    let extent = WithdrawExtent::Whole;
    match rest
        .handle()
        .run(
            caller.identity(),
            Withdraw {
                record,
                token,
                extent,
            },
        )
        .await
        .map_err(Problem::from_write_error)?
        .1
    {
        WithdrawOutcome::Gone { .. } | WithdrawOutcome::Stays => {
            Ok(StatusCode::NO_CONTENT.into_response())
        }
        WithdrawOutcome::NotHeld => Box::pin(nothing_released(&rest, &caller, &resource, id)).await,
        WithdrawOutcome::Stale { .. } => Err(stale(&resource)),
    }
}

/// Responds to a release that didn't find the claim `id`.
///
/// A claim that's already gone counts as a success, which makes retries safe. However, the digits
/// of a fencing token also parse as an ID. If a client sent its token instead of the ID, it still
/// holds its claim, so we return an error in that case.
pub(crate) async fn nothing_released(
    rest: &Rest,
    caller: &Identity,
    resource: &Resource,
    id: ClaimId,
) -> Result<Response, Problem> {
    let number = id.to_string().parse().ok().map(Revision::new);
    if let Some(token) = number.filter(|number| *number <= rest.handle().revision()) {
        let with_token = RangeRequest {
            min_create_revision: token,
            max_create_revision: token,
            ..by_creation(&resource.prefix()).with_limit(1)
        };
        let read = rest.handle().range(caller, with_token).await;
        let kvs = read.map_err(Problem::from_read_error)?.kvs;
        if kvs.iter().any(|kv| kv.lease.is_some()) {
            return Err(Problem::invalid(format!(
                "nothing was released because {token} is a fencing token, not an ID; put the \
                 claim or candidacy `id` in the path, and send the token as If-Match: \"{token}\""
            )));
        }
    }
    Ok(nothing_deleted())
}

/// Builds the error for a fencing token that doesn't match the claim.
///
/// We don't disclose the real token, because the claim may still be queued and only holders may
/// have a fencing token.
pub(crate) fn stale(resource: &Resource) -> Problem {
    let detail = format!(
        "the fencing token doesn't match the claim on {}; nothing was changed",
        resource.name
    );
    Problem::new(Kind::FencingTokenStale, detail)
}
