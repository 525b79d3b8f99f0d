//! Access tokens of external issuers, for all APIs. Each is converted to a [`TokenGrant`].

use std::path::Path;
use std::sync::Arc;

use jwt::issuers::{Issuers, Refusal, Settings};

use super::token_grant::TokenGrant;

/// The trusted issuers of access tokens. Cheap to clone.
#[derive(Clone, Debug)]
pub struct AccessTokens(Issuers<TokenGrant>);

impl AccessTokens {
    /// Reads the issuers from a file.
    ///
    /// # Errors
    ///
    /// The file is invalid. The error names the issuer.
    pub fn of_file(path: &Path) -> Result<Self, jwt::issuers::SettingsError> {
        Issuers::new(Settings::read(path)?, TokenGrant::of).map(Self)
    }

    /// The permissions of a token that is in the cache.
    pub(crate) fn cached(&self, token: &str) -> Option<Arc<TokenGrant>> {
        self.0.cached(token)
    }

    /// The permissions of a token; `None` if no trusted issuer has issued it.
    ///
    /// # Errors
    ///
    /// The reason why the token is not accepted.
    pub(crate) async fn token_grant(
        &self,
        token: &str,
    ) -> Option<Result<Arc<TokenGrant>, Refusal>> {
        let token_grant = self.0.accept(token).await;
        if let Some(Err(refusal)) = &token_grant {
            tracing::debug!(reason = %refusal, "refused an access token");
        }
        token_grant
    }
}
