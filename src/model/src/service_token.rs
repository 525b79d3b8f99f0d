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

/// The record of a service token. The token is valid only while its record exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceToken {
    /// Hash of the whole token.
    pub digest: TokenDigest,
    /// Name of the service. All tokens of one name are one subject.
    pub name: String,
    /// The namespace of its scopes. `None` for an administrator of the whole cluster.
    pub namespace: Option<String>,
    /// The start of the names that it may use in its namespace. `None`: all names.
    pub prefix: Option<String>,
    /// Its scopes, such as `locks:acquire`.
    pub scopes: Vec<String>,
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
    namespace,
    prefix,
    scopes,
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
