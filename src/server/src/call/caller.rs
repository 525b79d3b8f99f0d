//! Works out who sent a request.

use std::sync::Arc;

use http::HeaderMap;
use jwt::issuers::TokenRejection;
use model::Identity;
use node::Handle;
use tokio::time::Instant;

use super::{Call, Operation};
use crate::auth::{Credentials, TokenGrant};
use crate::not_admitted::NotAdmitted;

/// The sender of a request.
#[derive(Clone, Debug)]
pub enum Caller {
    /// The subject of an access token.
    Subject(Arc<TokenGrant>),
    /// A user with a login token or a certificate. The identity is empty if there are no
    /// credentials, or if authentication is disabled.
    User(Identity),
}

impl Default for Caller {
    fn default() -> Self {
        Self::User(Identity::default())
    }
}

impl Caller {
    /// Returns the identity to pass to the member.
    pub fn identity(&self) -> &Identity {
        match self {
            Self::Subject(token_grant) => &token_grant.identity,
            Self::User(identity) => identity,
        }
    }

    /// Returns when the caller's access token expires.
    pub fn expires_at(&self, handle: &Handle) -> Option<Instant> {
        self.token_grant()?.expires_at(handle)
    }

    pub(super) fn token_grant(&self) -> Option<&TokenGrant> {
        match self {
            Self::Subject(token_grant) => Some(token_grant),
            Self::User(_) => None,
        }
    }
}

impl Call {
    /// Reads the call's credentials from its headers and its connection.
    pub fn credentials(&self, headers: &HeaderMap) -> Credentials {
        let common_name = self.client.common_name.as_deref();
        let credentials = match self.destination.operation {
            Operation::Grpc(_) | Operation::Gateway(_) => {
                Credentials::from_call(headers, common_name)
            }
            Operation::Rest(_)
            | Operation::Status
            | Operation::Preflight
            | Operation::Monitoring => Credentials::from_http(headers, common_name),
        };
        credentials.recorded_in(self.account.clone(), self.origin.clone())
    }

    /// Identifies the owner of `credentials`. A stream calls this again for later messages, since
    /// it can outlive its token.
    ///
    /// # Errors
    ///
    /// Fails if the token is invalid or has expired, or if this member can't verify it.
    pub async fn identify(&self, credentials: &Credentials) -> Result<Caller, NotAdmitted> {
        let handle = self.handle();
        if credentials.token().is_none() && !handle.auth().is_enabled() {
            return Ok(Caller::default());
        }
        if let Some(token_grant) = self.check_access_token(credentials).await? {
            return Ok(Caller::Subject(token_grant));
        }
        let identity = credentials.identify(handle).await;
        let is_rejected = match &identity {
            // While authentication is disabled, REST can't just ignore a token from an unknown
            // issuer. If that issuer were trusted later, the same request would start going to a
            // different namespace.
            Ok(identity) => {
                !identity.is_user() && matches!(self.destination.operation, Operation::Rest(_))
            }
            Err(_) => true,
        };
        if is_rejected && credentials.rejects_issuer() {
            return Err(NotAdmitted::Token(TokenRejection::Issuer));
        }
        identity.map(Caller::User).map_err(NotAdmitted::Login)
    }

    /// Verifies the access token, or returns `None` if `credentials` don't include one.
    pub(super) async fn check_access_token(
        &self,
        credentials: &Credentials,
    ) -> Result<Option<Arc<TokenGrant>>, NotAdmitted> {
        let access_tokens = &self.context().options.access_tokens;
        let token_grant = credentials.token_grant(self.handle(), access_tokens).await;
        token_grant
            .transpose()
            .map_err(|rejection| match rejection {
                TokenRejection::Unconfirmed => NotAdmitted::NoLeader,
                rejection => NotAdmitted::Token(rejection),
            })
    }
}
