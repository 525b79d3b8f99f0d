//! Parses the `wait` field and query parameter, and builds the error for a session that can't
//! participate.

use std::time::Duration;

use axum::body::Body;
use recipes::names::SessionId;
use recipes::session::NoSession;
use recipes::session::Session;
use rest_model::ApiDuration;
use serde::Deserialize;
use server::Call;
use utoipa::IntoParams;

use crate::problem::{Kind, Problem};
use crate::request::body::{JSON_BYTES_MAX, read};
use crate::request::resolved::Resolved;
use crate::state::Rest;

/// The longest a request can wait. Proxies rarely allow more than a minute, so clients behind a
/// proxy have to repeat the request to wait longer.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// Validates the `wait` field in a request body, and reserves the connection for the wait. If the
/// field is absent, the request doesn't wait.
pub(crate) fn in_body(rest: &Rest, wait: Option<ApiDuration>) -> Result<Duration, Problem> {
    reserve(rest, validate(wait)?)
}

/// Reserves the connection for a wait, unless the wait is zero.
pub(crate) fn reserve(rest: &Rest, wait: Duration) -> Result<Duration, Problem> {
    if !wait.is_zero() {
        rest.call()
            .account()
            .stay_open()
            .map_err(Problem::from_read_error)?;
    }
    Ok(wait)
}

pub(crate) fn validate(wait: Option<ApiDuration>) -> Result<Duration, Problem> {
    wait.map_or(Ok(Duration::ZERO), |span| {
        span.within("wait", Duration::ZERO, WAIT_MAX)
            .map_err(Problem::invalid)
    })
}

/// Returns whether a write asks to wait, in either its query string or its JSON body. The body is
/// left intact for the handler.
///
/// A body that we can't parse counts as waiting, so a client can't dodge the quota by writing its
/// request in an unusual way.
pub(crate) async fn is_requested(
    call: &Call,
    request: &Resolved,
    body: &mut Body,
) -> Result<bool, Problem> {
    let is_zero = |params: WaitParams| validate(params.wait).is_ok_and(|wait| wait.is_zero());
    if !request.query.peek().is_some_and(is_zero) {
        return Ok(true);
    }
    let text = read(
        call,
        std::mem::take(body),
        JSON_BYTES_MAX,
        Kind::RequestTooLarge,
    )
    .await?;
    let returns_at_once = text.is_empty() || serde_json::from_slice(&text).is_ok_and(is_zero);
    *body = text.into();
    Ok(!returns_at_once)
}

/// The query parameter that sets how long a request may wait.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct WaitParams {
    /// How long to wait before giving up, such as `10s`. The maximum is `10m`.
    #[param(value_type = Option<String>)]
    wait: Option<ApiDuration>,
}

impl WaitParams {
    /// Returns how long to wait, or zero if the request shouldn't wait. Like [`in_body`], this
    /// reserves the connection.
    pub(crate) fn duration(&self, rest: &Rest) -> Result<Duration, Problem> {
        in_body(rest, self.wait)
    }
}

/// A hint about the most common reason for a waiter's session to disappear.
pub(crate) const NEEDS_KEEPALIVES: &str =
    "sessions expire without keepalives, so keep sending them while you wait";

/// Builds the error for a waiter whose claim or candidacy on `name` is gone.
pub(crate) fn lost(name: &str) -> Problem {
    let detail = format!(
        "lost the claim on {name} because the session expired or was closed, or another request \
         released the claim; {NEEDS_KEEPALIVES}"
    );
    Problem::new(Kind::ClaimLost, detail)
}

/// Builds the error for a session that can't participate.
///
/// If this request was supposed to open the session but the session has already expired, it must
/// have been opened by an earlier attempt at the same request.
pub(crate) fn absent(session: &Session, why: NoSession) -> Problem {
    let id = SessionId::from_lease(session.lease());
    match (why, session) {
        (NoSession::Expired, Session::Existing(_)) => Problem::new(
            Kind::SessionNotFound,
            format!("session {id} not found; {NEEDS_KEEPALIVES}"),
        ),
        (NoSession::Expired, Session::New(_)) => Problem::new(
            Kind::ClaimLost,
            "the session opened for this request has expired or been closed",
        ),
        (NoSession::Conflict, _) => Problem::new(
            Kind::SessionConflict,
            format!("session ID {id} is already in use by a different session"),
        ),
    }
}
