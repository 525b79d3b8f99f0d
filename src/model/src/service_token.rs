//! The record of an access token that the cluster has issued. It never contains the token itself.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use bytes::{Buf, Bytes, BytesMut};

use crate::{CodecError, TokenDigest, Wire, wire};

/// The record of a service token. The token is valid only while its record exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceToken {
    /// Hash of the whole token.
    pub digest: TokenDigest,
    /// Name of the service. All tokens of one name are one subject.
    pub name: String,
    /// The namespace of its scopes. `None` for an administrator of the whole cluster.
    pub namespace: Option<String>,
    /// Its scopes, such as `locks:acquire`.
    pub scopes: Vec<String>,
    /// Its creation, in milliseconds since 1970.
    pub created_at_ms: u64,
    /// Its expiry, in milliseconds since 1970. `None`: it never expires.
    pub expires_at_ms: Option<u64>,
}

wire!(ServiceToken {
    digest,
    name,
    namespace,
    scopes,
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
