//! Hands a request's caller to its handler. This is the only source of the identity that handlers pass to the
//! member.

use std::ops::Deref;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use model::Identity;
use tokio::time::Instant;

use crate::problem::Problem;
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

impl FromRequestParts<Rest> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let caller = rest.call().caller();
        Ok(Self(
            caller.identity().clone(),
            caller.expires_at(rest.handle()),
        ))
    }
}
