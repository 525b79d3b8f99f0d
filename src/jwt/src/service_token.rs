//! Defines the format of the access tokens that the cluster issues.
//!
//! Each token is signed with its own random key, which is then discarded. The signature serves as
//! the token's secret, and members recognize the token by its hash. This way, there's no cluster
//! signing key that could leak through a backup or that operators would have to distribute.

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::TokenPermissions;
use serde_json::json;

/// The name used as both the issuer and the audience of a service token.
pub const ISSUER: &str = "quorate";

/// The prefix of every service token: the encoding of
/// `{"alg":"HS256","typ":"at+jwt","kid":"quorate"}`, followed by a dot.
const HEADER: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6ImF0K2p3dCIsImtpZCI6InF1b3JhdGUifQ.";

/// The contents of a service token.
#[derive(Clone, Copy, Debug)]
pub struct Claims<'a> {
    /// The name of the service.
    pub subject: &'a str,
    /// What the token allows. Members rely on their own records, so we only write this to the
    /// `scope` and `coord` claims for the benefit of anyone inspecting the token.
    pub permissions: &'a TokenPermissions,
    /// When the token expires, in seconds since the Unix epoch.
    pub expires_at: Option<u64>,
}

/// Creates a service token signed with `key`, which must be random and must never be reused.
#[must_use]
pub fn issue(claims: Claims<'_>, key: &[u8; 32]) -> String {
    let permissions = claims.permissions.unmarked();
    let mut payload = json!({
        "iss": ISSUER,
        "aud": ISSUER,
        "sub": claims.subject,
        "scope": permissions.scopes.as_deref().unwrap_or_default().join(" "),
    });
    if !permissions.is_cluster_wide() {
        let namespace = permissions
            .namespace
            .iter()
            .map(|ns| match &permissions.prefix {
                Some(prefix) => json!({"ns": ns, "prefix": prefix}),
                None => json!({"ns": ns}),
            });
        let keys = permissions
            .keys
            .iter()
            .flatten()
            .map(|keys| json!({"keys": keys}));
        payload["coord"] = namespace.chain(keys).collect();
    }
    if let Some(expires_at) = claims.expires_at {
        payload["exp"] = json!(expires_at);
    }
    let message = format!("{HEADER}{}", URL_SAFE_NO_PAD.encode(payload.to_string()));
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message.as_bytes());
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
}

/// Returns whether `token` looks like a service token. This only checks the prefix, so it says
/// nothing about whether the token is valid.
#[must_use]
pub fn is_service_token(token: &str) -> bool {
    token.starts_with(HEADER)
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::{Algorithm, DecodingKey, Validation, decode};

    #[test]
    fn service_token_is_standard_jwt_access_token() {
        let claims = Claims {
            subject: "billing",
            permissions: &TokenPermissions {
                scopes: Some(vec!["kv:read".to_owned(), "locks:acquire".to_owned()]),
                prefix: Some("shop/".to_owned()),
                keys: Some(vec!["services/".to_owned()]),
                ..TokenPermissions::for_namespace("payments")
            },
            expires_at: Some(10_000_000_000),
        };
        let token = issue(claims, &[1; 32]);
        assert!(is_service_token(&token));
        assert_ne!(token, issue(claims, &[2; 32]));

        let mut validation = Validation::new(Algorithm::HS256);
        validation.set_audience(&[ISSUER]);
        let key = DecodingKey::from_secret(&[1; 32]).unwrap();
        let decoded = decode::<Value>(&token, &key, &validation).unwrap();
        assert_eq!(decoded.header.typ.as_deref(), Some("at+jwt"));
        assert_eq!(decoded.claims["scope"], "kv:read locks:acquire");
        assert_eq!(
            decoded.claims["coord"],
            json!([{"ns": "payments", "prefix": "shop/"}, {"keys": "services/"}])
        );
    }
}
