//! Identifies a request's caller. This is the only source of the identity that handlers pass to the
//! member.

use std::ops::Deref;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use model::{Identity, KeyRange, PermissionKind, Rejection};
use server::{Account, Callers, Credentials, Effect, Holds, TokenGrant};
use tokio::time::Instant;

use crate::config::set::set_of;
use crate::operation::{Operation, Target};
use crate::problem::Problem;
use crate::request::path::Params;
use crate::state::Rest;

/// The caller's identity, along with its expiry time if it has one.
///
/// When authentication is disabled, a request without an access token gets an empty identity. When
/// it's enabled, a request without an identity fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Caller(pub(crate) Identity, Option<Instant>);

impl Caller {
    /// Returns a copy of the identity for use in a proposal.
    pub(crate) fn identity(&self) -> Identity {
        self.0.clone()
    }

    /// Returns when the caller's access token expires.
    pub(crate) const fn expires_at(&self) -> Option<Instant> {
        self.1
    }
}

impl Deref for Caller {
    type Target = Identity;

    fn deref(&self) -> &Identity {
        &self.0
    }
}

/// Returns whether the request has no access token and doesn't need one.
pub(crate) fn is_anonymous(rest: &Rest, headers: &HeaderMap) -> bool {
    !headers.contains_key(AUTHORIZATION) && !rest.handle().auth().is_enabled()
}

/// Returns the caller's identity and when it expires. The identity is empty if authentication is
/// disabled and there's no access token.
///
/// # Errors
///
/// Returns [`Rejection::UserNameEmpty`] if the access token is missing, or
/// [`Rejection::InvalidAuthToken`] if it isn't accepted. In either case, the client has to
/// authenticate.
pub(crate) async fn identify(
    parts: &Parts,
    rest: &Rest,
) -> Result<(Identity, Option<Instant>), Rejection> {
    if is_anonymous(rest, &parts.headers) {
        return Ok((Identity::default(), None));
    }
    if let Some(token_grant) = parts.extensions.get::<Arc<TokenGrant>>() {
        return Ok((
            token_grant.identity.clone(),
            token_grant.expires_at(rest.handle()),
        ));
    }
    let credentials = Credentials::from_http(&parts.headers, &parts.extensions);
    let identity = credentials.identify(rest.handle()).await?;
    if !identity.is_user() {
        // We can't just ignore a token from an unknown issuer. If that issuer were trusted later,
        // the same request would start going to a different namespace.
        credentials.reject_unknown_issuer()?;
    }
    rest.handle().auth().permit_login(&identity)?;
    Ok((identity, None))
}

/// Rejects a caller that has no write permission at all for the resource or configuration in the
/// path.
///
/// The state machine only checks permissions on the keys that a command touches. Without this
/// check, anyone could send a request as long as it changed nothing.
async fn permit_change(
    operation: &Operation,
    parts: &mut Parts,
    rest: &Rest,
    identity: &Identity,
) -> Result<(), Problem> {
    let facts = &operation.facts;
    let is_config = facts.target == Target::Config;
    let has_name = is_config || facts.target.resource_kind().is_some();
    if facts.effect == Effect::Read || !has_name || !rest.handle().auth().is_enabled() {
        return Ok(());
    }
    let permission_kind = match operation.facts_for(&parts.uri).callers {
        Callers::Owners if is_config => PermissionKind::Acknowledge,
        Callers::Writers => PermissionKind::Write,
        Callers::Participants | Callers::Owners => PermissionKind::Participate,
        Callers::Publishers => PermissionKind::Publish,
        Callers::Everybody | Callers::Users | Callers::Readers | Callers::Admins => return Ok(()),
    };
    let params = Params::extract(parts, rest).await?;
    let auth = rest.handle().auth();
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
    permitted.map_err(Problem::from_read_error)
}

impl FromRequestParts<Rest> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let (identity, expires_at) = identify(parts, rest)
            .await
            .map_err(Problem::from_read_error)?;
        let operation =
            Operation::from_extensions(&parts.extensions).expect("a handler has its operation");
        let is_urgent = operation.facts.effect.is_exempt();
        if !is_urgent {
            rest.user_rates.admit(&identity)?;
        }
        permit_change(operation, parts, rest, &identity).await?;
        if operation.facts.holds == Holds::Stream {
            Account::current()
                .stay_open()
                .map_err(Problem::from_read_error)?;
        }
        // A single write can wake the event stream of every session, so streams join the wake queue
        // even if they're exempt from rate limits.
        if !is_urgent || operation.facts.holds == Holds::Stream {
            rest.wake_queues.join(&identity);
        }
        Ok(Self(identity, expires_at))
    }
}
