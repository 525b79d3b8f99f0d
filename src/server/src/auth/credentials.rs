//! Reads and checks a request's credentials.
//!
//! As in etcd, a token takes precedence over the connection's certificate. gRPC calls carry the
//! token in `token` or `authorization` metadata, and HTTP requests carry it in `Authorization`.
//! Tokens may also come from external issuers. Like etcd, we ignore the certificate on JSON gateway
//! requests, since it may belong to a proxy.
//!
//! Every check records its result for the audit log, so all APIs log their callers the same way.

use std::borrow::Cow;
use std::sync::Arc;

use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, HeaderValue};
use jwt::issuers::{TokenRejection, name_of_issuer};
use model::{Identity, Rejection};
use node::Handle;

use super::access_tokens::AccessTokens;
use super::token_grant::TokenGrant;
use crate::audit::SharedOrigin;
use crate::connection::account::Account;

/// The metadata key that etcd clients send their token in.
const TOKEN: HeaderName = HeaderName::from_static("token");

/// The metadata key that marks requests from the JSON gateway.
const OF_GATEWAY: HeaderName = HeaderName::from_static("grpcgateway-accept");

/// The token prefix from RFC 6750, which is case-insensitive.
const BEARER: &str = "Bearer ";

/// Characters that buggy scripts leave around a token.
const WRAPPING: [char; 3] = ['"', '\'', ' '];

/// The reason given for rejecting a login token. We can't be more specific, because a member
/// doesn't remember logins that have expired or been closed.
const UNKNOWN_LOGIN: &str = "token doesn't match any active login";

/// A request's credentials, which come from [`Call::credentials`](crate::Call::credentials).
#[derive(Clone, Debug)]
pub struct Credentials {
    token: Option<String>,
    common_name: Option<String>,
    /// The request's memory account, unless the request doesn't have one yet.
    account: Option<Account>,
    /// The request's origin, if the audit log is enabled.
    origin: Option<SharedOrigin>,
}

impl Credentials {
    /// Reads the credentials of a gRPC call.
    pub(crate) fn from_call(metadata: &HeaderMap, common_name: Option<&str>) -> Self {
        let common_name = common_name.filter(|_| !metadata.contains_key(OF_GATEWAY));
        Self::new(token_in(metadata).as_deref(), common_name)
    }

    /// Reads the credentials of an HTTP request.
    pub(crate) fn from_http(headers: &HeaderMap, common_name: Option<&str>) -> Self {
        let token = headers.get(AUTHORIZATION).map(text_of);
        Self::new(token.as_deref(), common_name)
    }

    /// Makes every check record its result in the request's account, connection, and audit entry.
    pub(crate) fn recorded_in(self, account: Account, origin: Option<SharedOrigin>) -> Self {
        Self {
            account: Some(account),
            origin,
            ..self
        }
    }

    /// Reads a JWT from a request's headers, or returns `None` if there isn't one. This works for
    /// every API.
    pub(crate) fn from_signed_token(headers: &HeaderMap) -> Option<Self> {
        let token = token_in(headers).filter(|token| token.matches('.').count() == 2)?;
        Some(Self::new(Some(&token), None))
    }

    /// Verifies the credentials and returns their user. The result is only for choosing a memory
    /// account and doesn't grant any access.
    pub(crate) async fn checked_user(
        &self,
        handle: &Handle,
        access_tokens: &AccessTokens,
    ) -> Option<Identity> {
        match self.token_grant(handle, access_tokens).await {
            Some(token_grant) => Some(token_grant.ok()?.identity.clone()),
            None => self.identify(handle).await.ok(),
        }
    }

    /// Returns the user named in a request's head, if we can tell without checking a signature or
    /// waiting. This works for every API. The result is only for choosing a memory account and
    /// doesn't grant any access.
    pub(crate) fn cached_user(
        headers: &HeaderMap,
        common_name: Option<&str>,
        handle: &Handle,
        access_tokens: &AccessTokens,
    ) -> Option<Identity> {
        match token_in(headers) {
            Some(token) => user_of_cached(bare(&token), handle, access_tokens),
            None => common_name.map(|name| handle.auth().identify_certificate(name)),
        }
    }

    fn new(token: Option<&str>, common_name: Option<&str>) -> Self {
        Self {
            token: token.map(|token| bare(token).to_owned()),
            common_name: common_name.map(str::to_owned),
            account: None,
            origin: None,
        }
    }

    /// Returns the token's permissions, or `None` if the credentials aren't an access token.
    ///
    /// Access tokens are honored even while authentication is disabled. Otherwise, `auth enable`
    /// would change a request's namespace and owner.
    ///
    /// # Errors
    ///
    /// Returns the reason if the token is rejected.
    pub(crate) async fn token_grant(
        &self,
        handle: &Handle,
        access_tokens: &AccessTokens,
    ) -> Option<Result<Arc<TokenGrant>, TokenRejection>> {
        let token = self.token.as_deref()?;
        self.permit_for_token(|| user_of_cached(token, handle, access_tokens).is_some())
            .await;
        let is_wrapped = token.starts_with(WRAPPING) || bare(token).len() < token.len();
        // While authentication is disabled, only access tokens matter.
        let has_access_token = || token.split(WRAPPING).find_map(name_of_issuer).is_some();
        let token_grant = if is_wrapped && (handle.auth().is_enabled() || has_access_token()) {
            Err(TokenRejection::Wrapped)
        } else {
            access_tokens.token_grant(handle, token).await?
        };
        self.record_token(token_grant.is_err());
        self.audit_access_token(token, token_grant.as_ref().err());
        if let Ok(token_grant) = &token_grant {
            self.record_known(&token_grant.identity);
        }
        Some(token_grant)
    }

    /// Returns the token, without its scheme.
    #[must_use]
    pub fn token(&self) -> Option<&str> {
        self.token.as_deref()
    }

    /// Returns whether the token is a JWT with an `iss` claim, which login tokens don't have.
    fn names_issuer(&self) -> bool {
        self.token.as_deref().and_then(name_of_issuer).is_some()
    }

    /// Returns whether the token names an issuer, and if so, records that it was rejected. Call this
    /// for a token that has no [grant](Self::token_grant), since its issuer can't be a trusted one.
    pub(crate) fn rejects_issuer(&self) -> bool {
        let token = self.token().filter(|_| self.names_issuer());
        let audit = |token: &&str| self.audit_access_token(token, Some(&TokenRejection::Issuer));
        token.inspect(audit).is_some()
    }

    /// Identifies the caller by their login token or certificate. The identity is empty if there
    /// are no credentials or authentication is disabled.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::InvalidAuthToken`] if the token is invalid or has expired. The client
    /// must authenticate again.
    pub(crate) async fn identify(&self, handle: &Handle) -> Result<Identity, Rejection> {
        let identity = match (&self.token, &self.common_name) {
            (None, Some(common_name)) => handle.auth().identify_certificate(common_name),
            (None, None) => Identity::default(),
            (Some(token), _) => {
                self.permit_for_token(|| handle.auth().cached_user(token).is_some())
                    .await;
                let identity = handle.auth().identify(Some(token.as_str())).await;
                self.record_token(identity.is_err());
                if identity.is_err() {
                    self.audit_unknown_token();
                }
                identity?
            }
        };
        if !identity.user.is_empty() {
            self.record_known(&identity);
        }
        Ok(identity)
    }

    async fn permit_for_token(&self, is_cached: impl FnOnce() -> bool) {
        if let Some(account) = &self.account {
            account
                .connection()
                .activity
                .permit_for_token(is_cached)
                .await;
        }
    }

    fn record_token(&self, is_refused: bool) {
        if let Some(account) = &self.account {
            account.connection().activity.record_token(is_refused);
        }
    }

    fn audit_access_token(&self, token: &str, refusal: Option<&TokenRejection>) {
        let Some(origin) = &self.origin else {
            return;
        };
        origin.set_access_token(token);
        if let Some(refusal) = refusal {
            origin.set_token_refusal(refusal);
        }
    }

    /// Tells the audit log about a token that is neither a login token nor from a trusted issuer.
    fn audit_unknown_token(&self) {
        if !self.rejects_issuer()
            && let Some(origin) = &self.origin
        {
            origin.set_token_refusal(UNKNOWN_LOGIN);
        }
    }

    /// Marks the connection as authenticated and attributes the request to its user.
    fn record_known(&self, identity: &Identity) {
        if let Some(account) = &self.account {
            let activity = &account.connection().activity;
            activity.mark_authenticated(
                identity.tenant(),
                &identity.client(),
                identity.grant.as_ref(),
            );
            account.move_to(identity);
        }
        if let Some(origin) = &self.origin {
            origin.set_user(&identity.user);
        }
    }
}

/// Returns the token in a request's headers. This works for every API.
fn token_in(headers: &HeaderMap) -> Option<Cow<'_, str>> {
    headers
        .get(TOKEN)
        .or_else(|| headers.get(AUTHORIZATION))
        .map(text_of)
}

/// Converts a header value to text. We try the strict conversion first, because the lossy one is
/// slow even on valid text.
fn text_of(value: &HeaderValue) -> Cow<'_, str> {
    let bytes = value.as_bytes();
    str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed)
}

/// Strips the `Bearer` scheme from a token.
fn bare(token: &str) -> &str {
    match token.split_at_checked(BEARER.len()) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case(BEARER) => token,
        _ => token,
    }
}

/// Returns the user or subject of a token that we already know.
fn user_of_cached(token: &str, handle: &Handle, access_tokens: &AccessTokens) -> Option<Identity> {
    let of_user = handle.auth().cached_user(token);
    of_user.or_else(|| Some(access_tokens.cached(handle, token)?.identity.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The token and the certificate's common name.
    type Found = (Option<String>, Option<String>);

    fn from_call(headers: &[(&'static str, &'static str)]) -> Found {
        let headers = headers.iter().map(|(name, value)| {
            (
                http::HeaderName::from_static(name),
                HeaderValue::from_static(value),
            )
        });
        found(Credentials::from_call(&headers.collect(), Some("cn")))
    }

    fn found(credentials: Credentials) -> Found {
        (credentials.token, credentials.common_name)
    }

    fn expected(token: Option<&str>) -> Found {
        (token.map(str::to_owned), Some("cn".to_owned()))
    }

    #[test]
    fn token_is_extracted_from_supported_headers() {
        for (headers, token) in [
            (&[("token", "t")][..], "t"),
            (&[("authorization", "t")], "t"),
            (&[("authorization", "Bearer t")], "t"),
            (&[("authorization", "bearer t")], "t"),
            (&[("token", "Bearer t"), ("authorization", "other")], "t"),
            (&[("token", "")], ""),
        ] {
            assert_eq!(from_call(headers), expected(Some(token)), "{headers:?}");
        }
        assert_eq!(from_call(&[]), expected(None));
        let mut headers = HeaderMap::new();
        headers.insert(AUTHORIZATION, HeaderValue::from_static("Bearer t"));
        assert_eq!(
            found(Credentials::from_http(&headers, Some("cn"))),
            expected(Some("t"))
        );
    }

    #[test]
    fn non_utf8_token_takes_precedence_over_certificate() {
        let token = HeaderValue::from_bytes(b"\xff").unwrap();
        let headers = HeaderMap::from_iter([(AUTHORIZATION, token)]);
        let credentials = Credentials::from_http(&headers, Some("cn"));
        assert_eq!(found(credentials), expected(Some("\u{fffd}")));
    }

    #[test]
    fn certificate_is_ignored_for_gateway_requests() {
        assert_eq!(
            from_call(&[("grpcgateway-accept", "*/*")]),
            Found::default()
        );
    }
}
