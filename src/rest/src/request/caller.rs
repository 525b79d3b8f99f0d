//! The caller of a request: the one source of the identity that handlers pass to the member.

use std::ops::Deref;
use std::sync::Arc;

use api::audit::SharedOrigin;
use api::{Callers, Credentials, TokenGrant};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{Method, Uri};
use model::{Identity, KeyRange, Rejection, Right};
use tokio::time::Instant;

use crate::config::set::set_of;
use crate::middleware::rate_limit;
use crate::problem::Problem;
use crate::request::path::Params;
use crate::routes::Rules;
use crate::state::Rest;

/// Identity of the caller, and the time at which it expires, if it does. While authentication is
/// off, the identity is empty. While it is on, a request without an identity fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Caller(pub(crate) Identity, Option<Instant>);

impl Caller {
    /// A copy of the identity, for a proposal.
    pub(crate) fn identity(&self) -> Identity {
        self.0.clone()
    }

    /// Time at which the access token of the request expires.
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

/// Identifies the caller, and the time at which the identity expires. While authentication is off,
/// the identity is empty.
///
/// # Errors
///
/// [`Rejection::UserNameEmpty`], [`Rejection::InvalidAuthToken`]: authentication is on, and the
/// request has no valid token. The client must authenticate.
pub(crate) async fn identify(
    parts: &Parts,
    rest: &Rest,
) -> Result<(Identity, Option<Instant>), Rejection> {
    if !rest.handle.auth().is_enabled() {
        return Ok((Identity::default(), None));
    }
    if let Some(token_grant) = parts.extensions.get::<Arc<TokenGrant>>() {
        return Ok((token_grant.identity.clone(), token_grant.expires_at));
    }
    let identity = Credentials::of_http(&parts.headers, &parts.extensions)
        .identify(&rest.handle)
        .await?;
    if identity == Identity::default() && rest.handle.auth().is_enabled() {
        return Err(Rejection::UserNameEmpty);
    }
    rest.handle.auth().permit_login(&identity)?;
    Ok((identity, None))
}

/// Callers of the operation that a request is for. A dry run is open to readers.
pub(crate) fn callers_of(rules: Rules, uri: &Uri) -> Callers {
    let is_dry = uri.query().is_some_and(|query| {
        query
            .split('&')
            .any(|parameter| parameter == "dry_run=true")
    });
    if is_dry {
        Callers::Readers
    } else {
        rules.callers
    }
}

/// Refuses a caller that may change nothing of the resource or the configuration in the path. The
/// state machine checks only the keys that a command touches. So without this check, every caller
/// could send a request that changes nothing.
async fn permit_change(parts: &mut Parts, rest: &Rest, identity: &Identity) -> Result<(), Problem> {
    let Some(&rules) = parts.extensions.get::<Rules>() else {
        return Ok(());
    };
    let Rules {
        is_config, kind, ..
    } = rules;
    if parts.method.is_safe() || !(is_config || kind.is_some()) || !rest.handle.auth().is_enabled()
    {
        return Ok(());
    }
    let right = match callers_of(rules, &parts.uri) {
        Callers::Writers if is_config => Right::Edit,
        Callers::Owners if is_config => Right::Acknowledge,
        Callers::Writers => Right::Write,
        Callers::Participants | Callers::Owners => Right::TakePart,
        Callers::Publishers => Right::Publish,
        Callers::Everybody | Callers::Users | Callers::Readers | Callers::Admins => return Ok(()),
    };
    let params = Params::of(parts, rest).await?;
    let auth = rest.handle.auth();
    let permit = |keys: KeyRange| auth.permit_some(identity, right, &keys);
    let permitted = if is_config {
        let prefix = set_of(&params)?.prefix();
        auth.with_catch_up(identity, || permit(KeyRange::prefix(prefix.clone())))
            .await
    } else {
        let resource = params.resource()?;
        auth.with_catch_up(identity, || resource.permit_any_keys(permit))
            .await
    };
    permitted.map_err(Problem::of_read)
}

impl FromRequestParts<Rest> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let (identity, expires_at) = identify(parts, rest).await.map_err(Problem::of_read)?;
        SharedOrigin::identify(&parts.extensions, &identity.user);
        let is_urgent = api::is_never_refused(&parts.method, parts.uri.path());
        if !is_urgent && !rest.user_rates.try_acquire(&identity.client()) {
            return Err(rate_limit::refusal(
                node::Limit::UserRate,
                "too many requests of this user in a second",
            ));
        }
        permit_change(parts, rest, &identity).await?;
        // One write can wake the event streams of all sessions, so these join too.
        if !is_urgent || parts.method == Method::GET {
            rest.wake_queues.join(&identity);
        }
        Ok(Self(identity, expires_at))
    }
}
