//! Supplies the REST API's part of [`server::admit`], and renders its rejections as problems.

use axum::body::Body;
use axum::http::HeaderValue;
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::request::Parts;
use axum::http::uri::PathAndQuery;
use axum::response::{IntoResponse, Response};
use jwt::issuers::TokenRejection;
use model::{KeyRange, PermissionKind};
use node::{Limit, Unavailable};
use server::{
    Api, Call, Callers, Effect, Holds, NotAdmitted, RejectedNamespace, RequestRecord, UNTRUSTED,
};

use crate::config::set::set_of;
use crate::events::framing::Framing;
use crate::middleware::audit;
use crate::middleware::namespace_quota::Charge;
use crate::operation::{BASE, Target};
use crate::problem::{Kind, Problem};
use crate::request::body;
use crate::request::conditions::reject_ignored;
use crate::request::idempotency::reject_useless_key;
use crate::request::path::Params;
use crate::request::resolved::Resolved;
use crate::state::RestState;

/// A request on its way through admission.
pub(super) struct Checks<'a> {
    pub(super) state: &'a RestState,
    pub(super) head: Parts,
    pub(super) body: Body,
    /// This is `None` if the request is for a file or has an unknown path or method.
    pub(super) resolved: Option<Resolved>,
    /// The request's place in the metrics, or `None` outside `/v1`.
    pub(super) record: Option<RequestRecord<'a>>,
    /// What the request has taken from its namespace's quotas.
    pub(super) charge: Option<Charge>,
}

/// Why a request wasn't admitted.
pub(super) enum Rejected {
    /// A check that all APIs share failed.
    Shared(NotAdmitted),
    Problem(Problem),
}

impl Api for Checks<'_> {
    type Error = Rejected;

    fn head(&self) -> &Parts {
        &self.head
    }

    async fn check_request(&mut self, call: &Call) -> Result<(), Rejected> {
        let Some(operation) = self.resolved.as_ref().map(|resolved| resolved.operation) else {
            return Ok(());
        };
        body::check_head(operation, &self.head)?;
        reject_useless_key(operation, &self.head.headers)?;
        reject_ignored(operation, &self.head.headers)?;
        // A stream keeps its parameters for as long as it's open.
        let url = self
            .head
            .uri
            .path_and_query()
            .map_or("", PathAndQuery::as_str);
        if self.opens_stream() && !call.account().share().grow_to(url.len()) {
            return Err(NotAdmitted::NoMemory.into());
        }
        let (tickets, handle) = (&self.state.tickets, self.state.handle());
        if self.opens_stream() && tickets.redeem(handle, &mut self.head).await? {
            self.resolved = Some(Resolved::new(operation, &mut self.head).await);
        }
        Ok(())
    }

    async fn charge_quotas(&mut self, call: &Call) -> Result<(), Rejected> {
        let Some(resolved) = &self.resolved else {
            return Ok(());
        };
        audit::record_namespace(call, resolved);
        let Some(namespace) = resolved.namespace_name(call.token_grant()) else {
            return Ok(());
        };
        if let Some(record) = &mut self.record {
            record.record_namespace(self.state.handle(), call.account(), namespace);
        }
        self.charge = Charge::applicable(self.state, call, resolved, namespace);
        if let Some(charge) = &mut self.charge {
            // We box this to keep the futures of other requests small.
            Box::pin(charge.take(self.state, call, resolved, &mut self.body)).await?;
        }
        Ok(())
    }

    /// Rejects a caller that has no valid login, or no write permission at all for the resource or
    /// configuration in the path.
    ///
    /// The state machine only checks permissions on the keys that a command touches. Without this
    /// check, anyone could send a request as long as it changed nothing.
    async fn check_permission(&mut self, call: &Call) -> Result<(), Rejected> {
        let (auth, identity) = (self.state.handle().auth(), call.identity());
        if call.token_grant().is_none() {
            auth.permit_login(identity)
                .map_err(Problem::from_read_error)?;
        }
        let Some(resolved) = &self.resolved else {
            return Ok(());
        };
        let facts = resolved.facts;
        let is_config = facts.target == Target::Config;
        let has_name = is_config || facts.target.resource_kind().is_some();
        if facts.effect == Effect::Read || !has_name || !auth.is_enabled() {
            return Ok(());
        }
        let permission_kind = match facts.callers {
            Callers::Owners if is_config => PermissionKind::Acknowledge,
            Callers::Writers => PermissionKind::Write,
            Callers::Participants | Callers::Owners => PermissionKind::Participate,
            Callers::Publishers => PermissionKind::Publish,
            Callers::Everybody | Callers::Users | Callers::Readers | Callers::Admins => {
                return Ok(());
            }
        };
        let params = Params::new(call, resolved)?;
        let permit = |keys: KeyRange| auth.permit_some(identity, permission_kind, &keys);
        let permitted = if is_config {
            let prefix = set_of(&params)?.prefix();
            auth.with_catch_up(identity, || permit(KeyRange::prefix(prefix.clone())))
                .await
        } else {
            let resource = params.resource()?;
            auth.with_catch_up(identity, || resource.permit_any_keys(permit))
                .await
        };
        Ok(permitted.map_err(Problem::from_read_error)?)
    }
}

impl Checks<'_> {
    fn opens_stream(&self) -> bool {
        self.resolved.as_ref().is_some_and(|resolved| {
            resolved.facts.holds == Holds::Stream && resolved.operation.method == self.head.method
        })
    }

    /// Returns whether the request appears to come from a browser's `EventSource`.
    pub(super) fn is_event_source(&self) -> bool {
        self.opens_stream() && Framing::accepted(&self.head.headers) == Some(Framing::EventStream)
    }

    pub(super) fn render(&self, call: &Call, rejected: Rejected) -> Response {
        let rejection = match rejected {
            Rejected::Problem(problem) => return problem.into_response(),
            Rejected::Shared(rejection) => rejection,
        };
        let below_base = self.head.uri.path().strip_prefix(BASE);
        let is_api = below_base.is_some_and(|path| path.is_empty() || path.starts_with('/'));
        match rejection {
            // This problem becomes a `goaway`, since `EventSource` doesn't retry after a 429.
            NotAdmitted::NoMemory if self.is_event_source() => {
                Problem::from_read_error(Limit::ClientMemory)
            }
            NotAdmitted::Untrusted if is_api => Problem::new(Kind::ProtectedMode, UNTRUSTED),
            NotAdmitted::Page(reason) if is_api => Problem::new(Kind::OriginNotAllowed, reason),
            NotAdmitted::NoLeader => Problem::from_read_error(Unavailable::NoLeader),
            NotAdmitted::Rate(exceeded) => exceeded.into(),
            NotAdmitted::Namespace(RejectedNamespace(reason)) => Problem::invalid(reason),
            NotAdmitted::Token(rejection) => return rejected_token(&rejection),
            NotAdmitted::Login(rejection) => {
                if let Some(resolved) = &self.resolved {
                    audit::record_namespace(call, resolved);
                }
                Problem::from_read_error(rejection)
            }
            NotAdmitted::StaysOpen(limit) => Problem::from_read_error(limit),
            NotAdmitted::NoMemory
            | NotAdmitted::TooManyHeaders
            | NotAdmitted::Untrusted
            | NotAdmitted::Host(_)
            | NotAdmitted::Page(_)
            | NotAdmitted::Etcd(_) => return rejection.into_response(call.account()),
        }
        .into_response()
    }
}

impl From<NotAdmitted> for Rejected {
    fn from(rejection: NotAdmitted) -> Self {
        Self::Shared(rejection)
    }
}

impl From<Problem> for Rejected {
    fn from(problem: Problem) -> Self {
        Self::Problem(problem)
    }
}

/// Builds a response that says why an access token is invalid, as described in RFC 6750.
///
/// If only this member is unable to verify the token, we return 503 instead, because clients don't
/// fail over on a 401.
fn rejected_token(rejection: &TokenRejection) -> Response {
    if *rejection == TokenRejection::KeysUnavailable {
        let detail = format!("failed to verify the access token: {rejection}");
        return Problem::new(Kind::NotReady, detail).into_response();
    }
    let detail = format!("access token rejected: {rejection}");
    // The name of a JWT claim may contain characters that RFC 6750 doesn't allow in this header.
    let description = detail.replace(|c| !matches!(c, ' ' | '!' | '#'..='[' | ']'..='~'), "?");
    let header = format!("Bearer error=\"invalid_token\", error_description=\"{description}\"");
    let mut response = Problem::new(Kind::Unauthenticated, detail).into_response();
    response.headers_mut().insert(
        WWW_AUTHENTICATE,
        HeaderValue::try_from(header).expect("plain text is a header value"),
    );
    response
}
