//! The record of an access token that the cluster has issued. It never contains the token itself.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use bytes::{Buf, Bytes, BytesMut};

use crate::{CodecError, TokenDigest, Wire, wire};

const DAY_MS: u64 = 24 * 3600 * 1000;

/// Time before the expiry of a long-lived token from which operators get a warning.
const WARNING_MS: u64 = 14 * DAY_MS;

/// Shortest lifetime of a long-lived token. A shorter one would cause a warning on its first day.
const LONG_LIFETIME_MS: u64 = WARNING_MS + DAY_MS;

/// The permissions that an operator gives a service token, or grants through an issuer's rule.
///
/// The scopes apply in `namespace` and to `keys`. With neither, they apply to the whole cluster,
/// which is only valid for `cluster:admin`. The `server` crate validates and interprets them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenPermissions {
    /// The namespace in which the scopes apply.
    pub namespace: Option<String>,
    /// Limits the scopes to names in that namespace that start with this text.
    pub prefix: Option<String>,
    /// Raw key prefixes to which the scopes apply.
    pub keys: Option<Vec<String>>,
    /// Scopes such as `locks:acquire`. `None` means the default scopes for a service.
    pub scopes: Option<Vec<String>>,
}

wire!(TokenPermissions {
    namespace,
    prefix,
    keys,
    scopes
});

impl TokenPermissions {
    /// The default scopes in one namespace.
    #[must_use]
    pub fn for_namespace(namespace: &str) -> Self {
        Self {
            namespace: Some(namespace.to_owned()),
            ..Self::default()
        }
    }

    /// Whether nothing limits where the scopes apply. An empty list of keys is still a limit.
    #[must_use]
    pub const fn is_cluster_wide(&self) -> bool {
        self.namespace.is_none() && self.prefix.is_none() && self.keys.is_none()
    }
}

/// The record of a service token. The token is valid only while its record exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceToken {
    /// Hash of the whole token.
    pub digest: TokenDigest,
    /// Name of the service. All tokens of one name are one subject.
    pub name: String,
    /// What the token may do.
    pub permissions: TokenPermissions,
    /// The user or subject that created it. `None` for an anonymous client.
    pub created_by: Option<String>,
    /// Its creation, in milliseconds since 1970.
    pub created_at_ms: u64,
    /// Its expiry, in milliseconds since 1970. `None`: it never expires.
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
    /// Its id.
    #[must_use]
    pub fn id(&self) -> ServiceTokenId {
        ServiceTokenId::from_digest(&self.digest)
    }

    /// Whether it has expired at `now_ms`, in milliseconds since 1970.
    #[must_use]
    pub fn has_expired(&self, now_ms: u64) -> bool {
        self.expires_at_ms.is_some_and(|end| end <= now_ms)
    }

    /// Whether it is long-lived, and expires within 14 days of `now_ms`. This stays true after the
    /// expiry, so that an alert does not end when the service begins to fail.
    #[must_use]
    pub fn needs_rotation(&self, now_ms: u64) -> bool {
        self.expires_at_ms.is_some_and(|end| {
            end.saturating_sub(self.created_at_ms) >= LONG_LIFETIME_MS
                && end.saturating_sub(now_ms) <= WARNING_MS
        })
    }
}

/// The public name of a service token: the first 16 hexadecimal digits of its hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServiceTokenId(u64);

impl ServiceTokenId {
    /// The id of the token with this hash.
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
