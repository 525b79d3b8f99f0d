//! Access tokens for all APIs: the cluster's service tokens, and those of external issuers. Each is
//! converted to a [`TokenGrant`].

use std::path::Path;
use std::sync::Arc;

use jwt::issuers::{Issuers, Refusal, Settings, SettingsError};
use jwt::service_token::is_service_token;
use node::Handle;
use recipes::names::Namespace;

use super::scope::service_scopes;
use super::service_tokens::ServiceTokens;
use super::token_grant::TokenGrant;

/// Verifies access tokens. The default accepts only service tokens. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct AccessTokens {
    own: Arc<ServiceTokens>,
    external: Option<Issuers<TokenGrant>>,
}

impl AccessTokens {
    /// Also trusts the external issuers in a file.
    ///
    /// # Errors
    ///
    /// The file is invalid. The error names the issuer.
    pub fn from_file(path: &Path) -> Result<Self, SettingsError> {
        let issuers = Settings::read(path)?;
        issuers.iter().try_for_each(check_subjects)?;
        Ok(Self {
            own: Arc::default(),
            external: Some(Issuers::new(issuers, TokenGrant::new)?),
        })
    }

    /// Whether it trusts an external issuer.
    #[must_use]
    pub const fn has_external_issuers(&self) -> bool {
        self.external.is_some()
    }

    /// The permissions of a token that this member knows. Verifies no signature, and does not wait.
    pub(crate) fn cached(&self, handle: &Handle, token: &str) -> Option<Arc<TokenGrant>> {
        if is_service_token(token) {
            self.own.verify_locally(handle, token)?.ok()
        } else {
            self.external.as_ref()?.cached(token)
        }
    }

    /// The permissions of a token; `None` if it names no trusted issuer.
    ///
    /// # Errors
    ///
    /// The reason why the token is not accepted.
    pub(crate) async fn token_grant(
        &self,
        handle: &Handle,
        token: &str,
    ) -> Option<Result<Arc<TokenGrant>, Refusal>> {
        let token_grant = if is_service_token(token) {
            self.own.verify(handle, token).await
        } else {
            // On the heap, because the future of each request would have to hold this large one.
            Box::pin(self.external.as_ref()?.accept(token)).await?
        };
        if let Err(refusal) = &token_grant {
            tracing::debug!(reason = %refusal, "refused an access token");
        }
        Some(token_grant)
    }
}

/// Refuses rights of subjects that would silently grant nothing.
fn check_subjects(issuer: &Settings) -> Result<(), SettingsError> {
    for (subject, rights) in issuer.subjects.iter().flatten() {
        let invalid = |reason: String| SettingsError::Issuer {
            issuer: issuer.issuer.clone(),
            reason: format!("subject {subject:?}: {reason}"),
        };
        Namespace::parse(&rights.namespace).map_err(|error| invalid(error.to_string()))?;
        if !issuer.namespaces.is_empty() && !issuer.namespaces.contains(&rights.namespace) {
            return Err(invalid("the issuer does not list its namespace".to_owned()));
        }
        service_scopes(rights.scopes.as_deref()).map_err(invalid)?;
    }
    Ok(())
}
