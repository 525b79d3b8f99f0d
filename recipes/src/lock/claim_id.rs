//! Parses and formats the IDs of claims and candidacies. The ID is the last segment of each of a
//! claim's keys, and it takes one of two forms:
//!
//! | ID | Created by |
//! |---|---|
//! | `<session>.<suffix>` | A client that picks a new suffix for each acquisition |
//! | `<session>` | An etcd client, or a request that opens a session along with the claim |
//!
//! Suffixes let one session carry claims for many callers, and those claims exclude each other just
//! like claims from different sessions.
//!
//! Always parse IDs with this module. Code that treats the last segment of a key as a session ID
//! would silently miss some claims.

use std::fmt;

use bytes::{Bytes, BytesMut};
use model::{CodecError, KeyValue, LeaseId, Wire, put_bytes};

use crate::names::{InvalidName, SessionId, lease_digits};

/// If two callers on the same session picked the same suffix, they'd both hold the lock. This
/// minimum length is high enough to nudge clients toward random values rather than a counter or a
/// constant.
const SUFFIX_BYTES_MIN: usize = 16;

/// The length of a UUID.
const SUFFIX_BYTES_MAX: usize = 36;

/// Identifies a claim or a candidacy within a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClaimId {
    lease: LeaseId,
    suffix: Suffix,
}

/// The part of a claim ID that the client chooses. It's either 16 to 36 characters from `[0-9a-z-]`
/// or [absent](Self::NONE).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Suffix([u8; SUFFIX_BYTES_MAX]);

impl ClaimId {
    /// Creates an ID from a session's lease and a suffix.
    #[must_use]
    pub const fn new(lease: LeaseId, suffix: Suffix) -> Self {
        Self { lease, suffix }
    }

    /// Parses a claim ID. Each ID has exactly one valid spelling.
    ///
    /// # Errors
    ///
    /// Returns an error if the ID is invalid. The caller should reject the request with the error's
    /// message, which explains the rule.
    pub fn parse(text: &str) -> Result<Self, InvalidName> {
        let Some((session, suffix)) = text.split_once('.') else {
            return Ok(SessionId::parse(text)?.lease().into());
        };
        Ok(Self::new(
            SessionId::parse(session)?.lease(),
            Suffix::parse(suffix)?,
        ))
    }

    /// Parses the last segment of `key`, or returns `None` if that segment isn't a claim ID.
    #[must_use]
    pub fn from_key(key: &[u8]) -> Option<Self> {
        let slash = key.iter().rposition(|byte| *byte == b'/')?;
        Self::parse(str::from_utf8(&key[slash + 1..]).ok()?).ok()
    }

    /// Returns the claim ID for a stored key.
    ///
    /// etcd clients can give their keys any name, even one that contains another session's ID. We
    /// therefore only trust the ID in the name if it matches the key's lease. Otherwise, we use the
    /// lease's ID with no suffix.
    #[must_use]
    pub fn from_kv(kv: &KeyValue) -> Self {
        Self::from_key(&kv.key)
            .filter(|id| id.lease == kv.lease)
            .unwrap_or_else(|| kv.lease.into())
    }

    /// Returns the key for this ID under `prefix`.
    #[must_use]
    pub fn key_in(self, prefix: &[u8]) -> Bytes {
        let mut buffer = [0; 16];
        let session = lease_digits(self.lease, &mut buffer);
        let suffix = self.suffix.as_bytes();
        let dot: &[u8] = if suffix.is_empty() { b"" } else { b"." };
        [prefix, session, dot, suffix].concat().into()
    }

    /// Returns the lease of the claim's session.
    #[must_use]
    pub const fn lease(self) -> LeaseId {
        self.lease
    }

    /// Returns the session that the claim belongs to.
    #[must_use]
    pub const fn session(self) -> SessionId {
        SessionId::from_lease(self.lease)
    }

    /// Returns the part of the ID that the client chose.
    #[must_use]
    pub const fn suffix(self) -> Suffix {
        self.suffix
    }
}

/// Creates a claim ID with no suffix.
impl From<LeaseId> for ClaimId {
    fn from(lease: LeaseId) -> Self {
        Self::new(lease, Suffix::NONE)
    }
}

impl fmt::Display for ClaimId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.key_in(b"")))
    }
}

impl Suffix {
    /// The empty suffix, for a claim that's identified by its session alone.
    pub const NONE: Self = Self([0; SUFFIX_BYTES_MAX]);

    /// Parses the suffix of a claim ID.
    ///
    /// # Errors
    ///
    /// Returns an error if the suffix is invalid. The caller should reject the request with the
    /// error's message, which explains the rule.
    pub fn parse(text: &str) -> Result<Self, InvalidName> {
        let is_allowed = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'z' | b'-');
        let is_suffix = (SUFFIX_BYTES_MIN..=SUFFIX_BYTES_MAX).contains(&text.len())
            && text.bytes().all(is_allowed);
        if !is_suffix {
            return Err(InvalidName(format!(
                "invalid claim ID: expected SESSION.SUFFIX, where SUFFIX is {SUFFIX_BYTES_MIN} \
                 to {SUFFIX_BYTES_MAX} lowercase letters, digits, or hyphens (a random UUID \
                 works)"
            )));
        }
        let mut padded = [0; SUFFIX_BYTES_MAX];
        padded[..text.len()].copy_from_slice(text.as_bytes());
        Ok(Self(padded))
    }

    /// Returns the suffix without its zero padding.
    fn as_bytes(&self) -> &[u8] {
        &self.0[..self.0.partition_point(|byte| *byte != 0)]
    }
}

impl fmt::Debug for Suffix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.as_bytes().escape_ascii())
    }
}

/// Encodes a suffix as a string, which is empty for [`Suffix::NONE`].
impl Wire for Suffix {
    fn put(&self, out: &mut BytesMut) {
        put_bytes(self.as_bytes(), out);
    }

    fn get(from: &mut Bytes) -> Result<Self, CodecError> {
        let text = <Bytes as Wire>::get(from)?;
        if text.is_empty() {
            return Ok(Self::NONE);
        }
        Self::parse(&String::from_utf8_lossy(&text))
            .map_err(|_| CodecError::new("invalid claim ID suffix"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UUID: &str = "3f1c9a7e-5b1d-4c58-9d53-0c1f2e6a7b88";

    #[test]
    fn claim_id_round_trips_through_text_key_and_log() {
        for text in ["1f", "1f.0123456789abcdez", &format!("1f.{UUID}")] {
            let id = ClaimId::parse(text).unwrap();
            assert_eq!(id.lease(), LeaseId::new(0x1f));
            assert_eq!(id.to_string(), text);
            assert_eq!(id.key_in(b"a.b/"), format!("a.b/{text}"));
            assert_eq!(ClaimId::from_key(&id.key_in(b"a.b/")), Some(id));
            assert_eq!(Suffix::decode(id.suffix().encode()), Ok(id.suffix()));
        }
        assert!(Suffix::decode("a/b".to_owned().encode()).is_err());
    }

    #[test]
    fn from_key_returns_none_for_non_claim_keys() {
        let long = format!("a/1f.{UUID}0");
        for key in [
            &b""[..],
            b"7",
            b"a/",
            b"a/0",
            b"a/07",
            b"a/F",
            b"a/-1",
            b"a/+1",
            b"a/x",
            b"a/\xff",
            b"a/1f.",
            b"a/.0123456789abcdef",
            b"a/1f.0123456789abcde",
            b"a/1f.0123456789ABCDEF",
            b"a/1f.01234567.9abcdef",
            b"a/1f.01234567/89abcdefg",
            long.as_bytes(),
        ] {
            assert_eq!(ClaimId::from_key(key), None, "{key:?}");
        }
    }

    #[test]
    fn from_kv_ignores_key_name_when_lease_differs() {
        let id = ClaimId::parse(&format!("1f.{UUID}")).unwrap();
        let on = |lease| {
            ClaimId::from_kv(&KeyValue {
                key: id.key_in(b"a/"),
                lease: LeaseId::new(lease),
                ..KeyValue::default()
            })
        };
        assert_eq!(on(0x1f), id);
        assert_eq!(on(7), ClaimId::from(LeaseId::new(7)));
    }
}
