//! Describes failed attempts, and keeps the state that a request carries between its attempts.

use std::io::{self, ErrorKind};
use std::mem::replace;
use std::sync::Arc;
use std::time::Duration;

use super::decision::{Action, Cause, Phase, decide};
use super::encoding::parse_seconds;
use super::endpoint::SHED;
use super::endpoints::Route;
use super::request::Request;
use super::time::Backoff;
use super::transport::Transport;
use crate::error::{Error, Problem};

pub(super) struct Failure {
    pub(super) cause: Cause,
    pub(super) error: Error,
}

/// The state that a call or stream keeps between attempts.
pub(super) struct Retries {
    pub(super) backoff: Backoff,
    pub(super) phase: Phase,
    pub(super) was_unauthorized: bool,
    detour: Option<Arc<Route>>,
}

impl Failure {
    /// Creates the failure for an attempt that didn't get a complete response.
    pub(super) fn new(cause: Cause, reason: impl ToString) -> Self {
        let error = Error::Unavailable {
            reason: reason.to_string(),
            outcome_unknown: true,
        };
        Self { cause, error }
    }

    pub(super) fn broken(reason: impl ToString) -> Self {
        Self::new(Cause::Broken, reason)
    }

    pub(super) fn timeout() -> Self {
        Self::new(Cause::Timeout, "timed out waiting for a response")
    }

    pub(super) fn closed() -> Self {
        Self::new(Cause::Closed, "the connection was closed")
    }

    pub(super) fn of_dial(route: &Route, error: &io::Error) -> Self {
        match error.kind() {
            SHED => Self::new(Cause::Shed, error),
            ErrorKind::TimedOut => Self::new(Cause::Timeout, error),
            // This is how TLS reports a certificate that failed verification.
            ErrorKind::InvalidData => Self {
                cause: Cause::Untrusted,
                error: Error::Invalid(format!("{}: {error}", route.endpoint.name.url)),
            },
            _ => Self::broken(error),
        }
    }

    /// Returns whether the response leaves it open that the request took effect.
    pub(super) fn is_in_doubt(&self) -> bool {
        let problem = self.temporary_problem();
        self.cause == Cause::Broken || problem.is_some_and(|it| it.document["outcome"] == "unknown")
    }

    /// Returns the problem if it's a temporary one from a member.
    pub(super) fn temporary_problem(&self) -> Option<&Problem> {
        match (self.cause, &self.error) {
            (Cause::Throttled | Cause::Unavailable, Error::Problem(problem)) => Some(problem),
            _ => None,
        }
    }

    pub(super) fn retry_after(&self) -> Duration {
        let problem = self.temporary_problem();
        problem.map_or(Duration::ZERO, |it| {
            parse_seconds(&it.document["retry_after"])
        })
    }

    pub(super) fn reason(&self) -> String {
        match &self.error {
            Error::Unavailable { reason, .. } => reason.clone(),
            error => error.to_string(),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let cause = Cause::Rejected;
        Self { cause, error }
    }
}

impl Retries {
    pub(super) fn new(backoff: Backoff) -> Self {
        Self {
            backoff,
            phase: Phase::Pending,
            was_unauthorized: false,
            detour: None,
        }
    }

    /// Returns the route that the last failure chose, unless the client has moved since then.
    pub(super) fn take_detour(&mut self) -> Option<Arc<Route>> {
        self.detour
            .take()
            .filter(|route| !route.left.is_cancelled())
    }

    /// Sends the client wherever [`decide`] says, and returns the request's next action.
    pub(super) fn settle(
        &mut self,
        transport: &Transport,
        request: &Request,
        route: &Route,
        failure: &Failure,
    ) -> Action {
        let is_unauthorized = failure.cause == Cause::Unauthorized;
        let is_repeat = replace(&mut self.was_unauthorized, is_unauthorized) && is_unauthorized;
        let cause = if is_repeat {
            Cause::Rejected
        } else {
            failure.cause
        };
        let phase = if request.is_in_doubt() {
            Phase::InDoubt
        } else {
            self.phase
        };
        let endpoints = &transport.endpoints;
        let (action, routing) = decide(request.kind, phase, cause, endpoints.has_keepalives());
        let detour = transport.reroute(route, routing, failure);
        self.detour = detour.filter(|_| phase != Phase::Open);
        action
    }
}
