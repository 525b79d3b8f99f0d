//! Defines the record that the cluster stores for each access token it issues. The record never
//! includes the token itself.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use bytes::{Buf, Bytes, BytesMut};

use crate::{CodecError, TokenDigest, Wire, wire};

const DAY_MS: u64 = 24 * 3600 * 1000;

/// How far in advance we warn operators that a long-lived token is going to expire.
const WARNING_MS: u64 = 14 * DAY_MS;

/// The minimum lifetime for a token to count as long-lived. A token with a shorter lifetime would
/// trigger the warning on its first day.
const LONG_LIFETIME_MS: u64 = WARNING_MS + DAY_MS;

/// A marker among a service token's stored scopes, meaning that `config:read` doesn't imply
/// `config:report`. Tokens from before cluster version 2 lack it, so their services keep reporting.
const NO_IMPLIED_REPORT: &str = "-config:report";

/// The permissions that an operator assigns, either to a service token or through an issuer rule.
///
/// The scopes apply within `namespace` and to `keys`. If neither field is set, the scopes apply
/// cluster-wide, which is only valid for `cluster:admin`. The `server` crate validates and
/// interprets these permissions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenPermissions {
    /// The namespace that the scopes apply to.
    pub namespace: Option<String>,
    /// Restricts the scopes to the names in the namespace that start with this prefix.
    pub prefix: Option<String>,
    /// The raw key prefixes that the scopes cover.
    pub keys: Option<Vec<String>>,
    /// The scopes to grant, such as `locks:acquire`, or `None` for the default service scopes.
    pub scopes: Option<Vec<String>>,
}

wire!(TokenPermissions {
    namespace,
    prefix,
    keys,
    scopes
});

impl TokenPermissions {
    /// The scope that makes a subscriber's reports count in rollouts.
    pub const REPORT_SCOPE: &str = "config:report";

    /// Returns permissions with the default scopes in `namespace`.
    #[must_use]
    pub fn for_namespace(namespace: &str) -> Self {
        Self {
            namespace: Some(namespace.to_owned()),
            ..Self::default()
        }
    }

    /// Returns `true` if nothing restricts where the scopes apply. An empty `keys` list still
    /// counts as a restriction.
    #[must_use]
    pub const fn is_cluster_wide(&self) -> bool {
        self.namespace.is_none() && self.prefix.is_none() && self.keys.is_none()
    }

    /// Marks a new service token's permissions so that `config:read` doesn't imply `config:report`.
    /// Only use this from cluster version 2, because 0.1 rejects a token with the marker.
    pub fn end_implied_report(&mut self) {
        if let Some(scopes) = &mut self.scopes {
            scopes.push(NO_IMPLIED_REPORT.to_owned());
        }
    }

    /// Returns whether `config:read` implies `config:report` in a service token's stored
    /// permissions.
    #[must_use]
    pub fn has_implied_report(&self) -> bool {
        let mut scopes = self.scopes.iter().flatten();
        !scopes.any(|scope| scope == NO_IMPLIED_REPORT)
    }

    /// Returns a service token's stored permissions without the marker from
    /// [`Self::end_implied_report`].
    #[must_use]
    pub fn unmarked(&self) -> Self {
        let mut permissions = self.clone();
        if let Some(scopes) = &mut permissions.scopes {
            scopes.retain(|scope| scope != NO_IMPLIED_REPORT);
        }
        permissions
    }
}

/// The record of a service token. The token is only valid while its record exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceToken {
    /// The hash of the entire token.
    pub digest: TokenDigest,
    /// The name of the service. Tokens with the same name have the same subject.
    pub name: String,
    /// What the token allows its holder to do. Call [`TokenPermissions::unmarked`] before showing
    /// or interpreting the scopes.
    pub permissions: TokenPermissions,
    /// The user or subject that created the token, or `None` if the creator was anonymous.
    pub created_by: Option<String>,
    /// When the token was created, in Unix milliseconds.
    pub created_at_ms: u64,
    /// When the token expires, in Unix milliseconds, or `None` if it never does.
    pub expires_at_ms: Option<u64>,
}

wire!(ServiceToken {
    digest,
    name,
    permissions,
    created_by,
    created_at_ms,
    expires_at_ms
});

impl ServiceToken {
    /// Returns the token's public ID.
    #[must_use]
    pub fn id(&self) -> ServiceTokenId {
        ServiceTokenId::from_digest(&self.digest)
    }

    /// Returns `true` if the token has expired as of `now_ms` (in Unix milliseconds).
    #[must_use]
    pub fn has_expired(&self, now_ms: u64) -> bool {
        self.expires_at_ms.is_some_and(|end| end <= now_ms)
    }

    /// Returns `true` if the token is long-lived and expires within 14 days of `now_ms`.
    ///
    /// This stays true after the token expires, so that the alert doesn't clear just as the service
    /// starts failing.
    #[must_use]
    pub fn needs_rotation(&self, now_ms: u64) -> bool {
        self.expires_at_ms.is_some_and(|end| {
            end.saturating_sub(self.created_at_ms) >= LONG_LIFETIME_MS
                && end.saturating_sub(now_ms) <= WARNING_MS
        })
    }
}

/// A service token's public ID, which is the first 16 hex digits of its hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServiceTokenId(u64);

impl ServiceTokenId {
    /// Derives the ID from a token's hash.
    #[must_use]
    pub fn from_digest(digest: &TokenDigest) -> Self {
        Self(digest.0.as_slice().get_u64())
    }
}

impl fmt::Display for ServiceTokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for ServiceTokenId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

impl Wire for ServiceTokenId {
    fn put(&self, out: &mut BytesMut) {
        self.0.put(out);
    }

    fn get(from: &mut Bytes) -> Result<Self, CodecError> {
        u64::get(from).map(Self)
    }
}
