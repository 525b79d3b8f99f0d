//! The field and the parameter `wait`, and the problem of a session that cannot take part.

use std::time::Duration;

use recipes::names::SessionId;
use recipes::session::NoSession;
use recipes::session::Session;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::problem::{Kind, Problem};
use crate::request::duration::ApiDuration;

/// Longest wait of a request. Proxies rarely allow more than a minute; a client behind a proxy
/// repeats its request.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// Checks the field `wait` of a body. Without it the request does not wait.
pub(crate) fn in_body(wait: Option<ApiDuration>) -> Result<Duration, Problem> {
    wait.map_or(Ok(Duration::ZERO), |span| {
        span.within("wait", Duration::ZERO, WAIT_MAX)
    })
}

/// The parameter of a request that can wait.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct WaitParams {
    /// Longest wait, such as `30s`: up to `10m`
    #[param(value_type = Option<String>)]
    wait: Option<ApiDuration>,
}

impl WaitParams {
    /// The checked duration. Zero if the request does not wait.
    pub(crate) fn duration(&self) -> Result<Duration, Problem> {
        in_body(self.wait)
    }
}

/// The problem of a session that cannot take part. If the request itself was to open the session,
/// and the session has expired, then an earlier arrival of the same request opened it.
pub(crate) fn absent(session: &Session, why: NoSession) -> Problem {
    let id = SessionId::from_lease(session.lease());
    match (why, session) {
        (NoSession::Expired, Session::Existing(_)) => crate::session::not_found(id),
        (NoSession::Expired, Session::New(_)) => Problem::new(
            Kind::ClaimLost,
            "the session that was opened for this request has ended",
        ),
        (NoSession::Conflict, _) => Problem::new(
            Kind::SessionConflict,
            format!("session {id} exists and is another"),
        ),
    }
}
