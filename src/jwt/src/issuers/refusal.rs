//! The reasons for rejecting an access token, and the limits that they mention.

use thiserror::Error;

/// Longest token in bytes. Entra ID lists up to 200 group ids, which makes about 12 KiB. The
/// headers of an HTTP/2 request have 16 KiB in all.
pub(crate) const TOKEN_BYTES_MAX: usize = 14 * 1024;

/// Longest remaining lifetime of a token, in seconds. A token without an end could not be revoked.
pub(crate) const LIFETIME_MAX_S: u64 = 24 * 3600;

/// Why a token was rejected. Clients and logs see this text, so it may name a claim, but never
/// quotes a value from the token or the settings.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The token is not a signed JSON Web Token, or has unsupported critical headers.
    #[error("it is malformed")]
    Malformed,
    /// The header has more than the scheme and the token.
    #[error("it begins with a quote, a space or a second Bearer: send Bearer and the bare token")]
    Wrapped,
    /// The token is too long to be read.
    #[error(
        "it has more than {} KiB: let its issuer send fewer groups or roles",
        TOKEN_BYTES_MAX / 1024
    )]
    TooLarge,
    /// The issuer may not sign with this algorithm.
    #[error("its algorithm is not one of the issuer's")]
    Algorithm,
    /// The token is not an access token.
    #[error("its typ is not at+jwt, and its issuer does not have plain_jwt")]
    Type,
    /// The issuer has no such key.
    #[error("it is signed with a key that is not known")]
    UnknownKey,
    /// The signature does not match the key.
    #[error("its signature is wrong")]
    Signature,
    /// The named claim is missing or has an invalid value.
    #[error("its {0} claim is missing or invalid")]
    Claim(String),
    /// The token's permissions don't fit in a log entry.
    #[error("its permissions cover too many namespaces and prefixes")]
    TooManyPermissions,
    /// The token was valid, but has expired.
    #[error("it has expired")]
    Expired,
    /// The token's `nbf` or `iat` is in the future.
    #[error("it is not valid yet")]
    NotYetValid,
    /// The token of an external issuer expires too late.
    #[error("its lifetime is too long: it must expire within {} hours", LIFETIME_MAX_S / 3600)]
    Lifetime,
    /// The named claim says that the token is for another service.
    #[error("its {0} claim isn't one of the accepted audiences")]
    Audience(&'static str),
    /// The settings do not list the token's issuer.
    #[error("its issuer is not trusted")]
    Issuer,
    /// None of the issuer's rules applies. The text names the claims involved.
    #[error("no rule in the issuers file matches it ({0})")]
    NoRule(String),
    /// The cluster has no record of this service token.
    #[error("it was revoked, or this cluster did not issue it")]
    Revoked,
    /// This member has no record of this service token, but may be behind. Try another member.
    #[error("this member does not know it, and cannot ask the leader")]
    Unconfirmed,
    /// This member lacks the token's key, and gets no keys from its issuer. Try another member.
    #[error("this member cannot get the keys of its issuer")]
    KeysUnavailable,
}
