//! Represents an access token's permissions as they're stored in log entries.
//!
//! The permissions are expressed as key ranges, so every member reaches the same decision even if
//! the members trust different issuers or interpret a token's contents differently. A grant is
//! encoded as a list of prefix-compressed parts:
//!
//! ```text
//! grant = kind:u8 tenant? part*
//! part  = rights:u8 shared:u8 length:u16 octets
//!
//! `kind` holds two flags: 1 grants every permission, and 2 means that `tenant`, a hash of the
//! tenant's name, follows. Each part applies to the keys with a given prefix, which is the first
//! `shared` bytes of the previous part's prefix followed by `octets`.
//! ```

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use sha2::{Digest, Sha256};

use crate::{CodecError, EffectivePermissions, KeyRange, PermissionKinds, Wire};

/// The maximum size of an encoded grant. The grant is embedded in every entry that's proposed with
/// its token.
const GRANT_BYTES_MAX: usize = 8192;

/// The maximum length of a part's prefix, in bytes.
const PREFIX_BYTES_MAX: usize = 4096;

/// The length of [`Grant::digest`].
pub(crate) const DIGEST_DIGITS: usize = 32;

/// The length of the tenant hash in the encoding.
const TENANT_BYTES: usize = 6;

/// The length of the tenant hash at the start of [`Grant::digest`].
pub(crate) const TENANT_DIGITS: usize = 2 * TENANT_BYTES;

/// A flag in the first byte indicating that the grant includes every permission.
const EVERYTHING: u8 = 1;

/// A flag in the first byte indicating that a tenant hash follows.
const HAS_TENANT: u8 = 2;

/// The maximum total size of the encoded grants in a [`GrantCache`]. Once compiled, the permissions
/// typically take about 25 times as much memory as their encoding, and at most 250 times as much.
const CACHED_BYTES_MAX: usize = 64 * 1024;

/// An access token's permissions, along with their encoding.
#[derive(Clone, Debug)]
pub struct Grant {
    /// The permissions, which are compiled lazily from `encoded` because compiling them takes
    /// longer than running most commands.
    permissions: OnceLock<EffectivePermissions>,
    encoded: Bytes,
    digest: OnceLock<String>,
    /// When the token expires and whether it's been withdrawn. This isn't stored in log entries.
    end: Option<TokenEnd>,
    /// The tenant's name (see [`Identity::tenant`](crate::Identity::tenant)). Log entries only
    /// store its hash.
    pub(crate) tenant: Option<String>,
}

/// Determines when a token stops being valid.
#[derive(Clone, Debug)]
struct TokenEnd {
    /// The expiration time in Unix milliseconds.
    expires_at_ms: u64,
    /// Whether the issuer has withdrawn the token.
    is_withdrawn: Arc<AtomicBool>,
}

impl PartialEq for Grant {
    fn eq(&self, other: &Self) -> bool {
        self.encoded == other.encoded
    }
}

impl Eq for Grant {}

impl Grant {
    /// Creates a grant with every permission on every key.
    #[must_use]
    pub fn everything() -> Self {
        Self::from_encoded(Bytes::from_static(&[EVERYTHING]))
    }

    /// Creates a grant from the permissions for each key prefix. Returns `None` if the encoding
    /// would be too large.
    #[must_use]
    pub fn new(mut parts: Vec<(PermissionKinds, Bytes)>) -> Option<Self> {
        // Sort the prefixes so that neighbors share as many bytes as possible.
        parts.sort_by(|(_, a), (_, b)| a.cmp(b));
        let mut out = BytesMut::with_capacity(64);
        out.put_u8(0);
        let mut before: &[u8] = &[];
        for (permissions, prefix) in &parts {
            let shared = before
                .iter()
                .zip(prefix)
                .take(u8::MAX.into())
                .take_while(|(a, b)| a == b)
                .count();
            let rest = prefix
                .get(shared..)
                .filter(|_| prefix.len() <= PREFIX_BYTES_MAX)?;
            out.put_u8(permissions.bits());
            out.put_u8(u8::try_from(shared).ok()?);
            out.put_u16_le(u16::try_from(rest.len()).ok()?);
            out.put_slice(rest);
            before = prefix;
        }
        (out.len() <= GRANT_BYTES_MAX).then(|| Self::from_encoded(out.freeze()))
    }

    const fn from_encoded(encoded: Bytes) -> Self {
        Self {
            permissions: OnceLock::new(),
            encoded,
            digest: OnceLock::new(),
            end: None,
            tenant: None,
        }
    }

    /// Makes the grant valid only until it expires at `expires_at_ms` (in Unix milliseconds) or is
    /// withdrawn.
    #[must_use]
    pub fn until(self, expires_at_ms: u64, is_withdrawn: Arc<AtomicBool>) -> Self {
        Self {
            end: Some(TokenEnd {
                expires_at_ms,
                is_withdrawn,
            }),
            ..self
        }
    }

    /// Sets the tenant for a token from `issuer`. `namespaces` lists every namespace that the token
    /// has permissions in, plus its raw key prefixes.
    #[must_use]
    pub fn with_tenant(self, issuer: &str, namespaces: &str) -> Self {
        let tenant = format!("\0{issuer}#{namespaces}");
        let encoded = [
            &[self.encoded[0] | HAS_TENANT],
            &Sha256::digest(&tenant)[..TENANT_BYTES],
            self.parts(),
        ]
        .concat();
        Self {
            tenant: Some(tenant),
            encoded: encoded.into(),
            digest: OnceLock::new(),
            ..self
        }
    }

    /// Returns the tenant hash, which is empty if the grant has no tenant.
    fn tenant_hash(&self) -> &[u8] {
        if self.encoded[0] & HAS_TENANT == 0 {
            &[]
        } else {
            &self.encoded[1..=TENANT_BYTES]
        }
    }

    /// Returns the expiration time in Unix milliseconds, or 0 once the token has been withdrawn.
    /// Returns `None` for a grant that came from a log entry.
    #[must_use]
    pub fn expires_at_ms(&self) -> Option<u64> {
        let end = self.end.as_ref()?;
        Some(if end.is_withdrawn.load(Ordering::Relaxed) {
            0
        } else {
            end.expires_at_ms
        })
    }

    /// Returns the grant's permissions, compiling them on first use.
    #[must_use]
    pub fn permissions(&self) -> &EffectivePermissions {
        self.permissions.get_or_init(|| {
            let mut ranges = Vec::new();
            let mut prefix = Bytes::new();
            let add = |permissions, shared, rest: &[u8]| {
                prefix = [&prefix[..shared], rest].concat().into();
                ranges.push((permissions, KeyRange::prefix(prefix.clone())));
            };
            for_each_part(self.parts(), add).expect("each constructor ensures a valid form");
            EffectivePermissions::new(self.encoded[0] & EVERYTHING != 0, &ranges)
        })
    }

    fn parts(&self) -> &[u8] {
        &self.encoded[1 + self.tenant_hash().len()..]
    }

    /// Returns the tenant hash followed by a hash of the encoding, in hexadecimal.
    pub(crate) fn digest(&self) -> &str {
        self.digest.get_or_init(|| {
            let hashes = Bytes::from([self.tenant_hash(), &Sha256::digest(&self.encoded)].concat());
            format!("{:x}", hashes.slice(..DIGEST_DIGITS / 2))
        })
    }

    pub(crate) const fn encoded(&self) -> &Bytes {
        &self.encoded
    }

    /// Decodes a grant. The result keeps `encoded` as its encoding.
    pub(crate) fn decode(encoded: Bytes) -> Result<Self, CodecError> {
        let mut from = encoded.clone();
        let kind = u8::get(&mut from)?;
        if kind & HAS_TENANT != 0 {
            from.try_copy_to_slice(&mut [0; TENANT_BYTES])
                .map_err(|_| CodecError::new("unexpected end of input"))?;
        }
        match kind & !HAS_TENANT {
            0 => for_each_part(&from, |_, _, _| {})?,
            EVERYTHING if !from.has_remaining() => {}
            _ => return Err(CodecError::new("unknown grant type")),
        }
        Ok(Self::from_encoded(encoded))
    }
}

/// Caches the grants from recent log entries, so that entries from the same token can share their
/// compiled permissions. The whole cache is cleared when it fills up.
#[derive(Debug, Default)]
pub struct GrantCache {
    grants: BTreeMap<Bytes, Arc<Grant>>,
    bytes: usize,
}

impl GrantCache {
    /// Returns a shared grant with the same encoding as `decoded`.
    pub fn get(&mut self, decoded: &Grant) -> Arc<Grant> {
        if let Some(grant) = self.grants.get(&decoded.encoded) {
            return Arc::clone(grant);
        }
        // Copy the bytes, because the cache outlives the log entry.
        let encoded = Bytes::copy_from_slice(&decoded.encoded);
        if self.bytes + encoded.len() > CACHED_BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += encoded.len();
        let grant = Arc::new(Grant::from_encoded(encoded.clone()));
        self.grants.insert(encoded, Arc::clone(&grant));
        grant
    }
}

/// Calls `visit` with each part's permissions, the number of bytes that its prefix shares with the
/// previous one, and the rest of its prefix.
fn for_each_part(
    mut from: &[u8],
    mut visit: impl FnMut(PermissionKinds, usize, &[u8]),
) -> Result<(), CodecError> {
    let mut prefix_bytes = 0;
    while !from.is_empty() {
        let Some((&[permissions, shared, low, high], rest)) = from.split_first_chunk() else {
            return Err(CodecError::new("unexpected end of input"));
        };
        let permissions = PermissionKinds::from_bits(permissions);
        let shared = usize::from(shared);
        let length = usize::from(u16::from_le_bytes([low, high]));
        if shared > prefix_bytes {
            return Err(CodecError::new("shared length exceeds the previous prefix"));
        }
        if length > rest.len() || shared + length > PREFIX_BYTES_MAX {
            return Err(CodecError::new("prefix is too long"));
        }
        visit(permissions, shared, &rest[..length]);
        prefix_bytes = shared + length;
        from = &rest[length..];
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Identity, PermissionKind};

    const READ: PermissionKinds = PermissionKinds::from_kinds(&[PermissionKind::Read]);
    const BOTH: PermissionKinds =
        PermissionKinds::from_kinds(&[PermissionKind::Read, PermissionKind::Participate]);

    fn to_read(prefix: String) -> Grant {
        Grant::new(vec![(READ, prefix.into())]).unwrap()
    }

    #[test]
    fn cache_shares_equal_grants_without_retaining_log_entry() {
        let mut cache = GrantCache::default();
        let first = to_read("a".into());
        let cached = cache.get(&first);
        assert!(first.encoded.is_unique());
        assert!(Arc::ptr_eq(&cached, &cache.get(&to_read("a".into()))));
        let other = cache.get(&to_read("b".into()));
        assert_eq!(cached.permissions(), first.permissions());
        assert_ne!(other.permissions(), first.permissions());
    }

    #[test]
    fn grant_cache_size_is_bounded() {
        let mut cache = GrantCache::default();
        for number in 0..200 {
            cache.get(&to_read(format!("{number:1000}")));
            assert!(cache.grants.len() * 1000 <= CACHED_BYTES_MAX);
        }
    }

    #[test]
    fn grant_encoding_round_trips() {
        let parts = vec![
            (BOTH, "/pay/locks/orders".into()),
            (READ, "/pay/".into()),
            (READ, "/shop/config/".into()),
        ];
        let grant = Grant::new(parts).expect("little");
        let arrived = Grant::decode(grant.encoded().clone()).expect("a grant");
        assert_eq!(arrived, grant);
        let may = |permission_kind, key: &str| {
            arrived
                .permissions()
                .may_with_key(permission_kind, key.as_bytes())
                .is_ok()
        };
        assert!(
            may(PermissionKind::Read, "/pay/x")
                && may(PermissionKind::Participate, "/pay/locks/orders-7/1f")
        );
        assert!(
            !may(PermissionKind::Participate, "/pay/locks/order")
                && !may(PermissionKind::Write, "/pay/x")
                && !may(PermissionKind::Read, "/sho")
        );
        assert!(
            grant.encoded().len() < 50,
            "what neighbours share is there once"
        );
    }

    #[test]
    fn full_grant_allows_everything_and_empty_grant_does_not() {
        let grant = Grant::decode(Grant::everything().encoded().clone()).expect("a grant");
        assert!(grant.permissions().is_all());
        assert!(
            !Grant::new(Vec::new())
                .expect("nothing")
                .permissions()
                .is_all()
        );
    }

    #[test]
    fn tenant_can_be_derived_from_lease_owner_on_any_member() {
        let tenant = |subject: &str, prefix: &'static str, namespace: &str| {
            let grant = Grant::new(vec![(BOTH, prefix.into())])
                .expect("little")
                .with_tenant("issuer", namespace);
            let arrived = Grant::decode(grant.encoded().clone()).expect("a grant");
            let identity = Identity::from_subject(subject.to_owned(), Arc::new(arrived));
            assert!(identity.owns(&identity.lease_owner()));
            Identity::tenant_in(&identity.lease_owner()).to_owned()
        };
        assert_eq!(
            tenant("a", "/pay/", "pay"),
            tenant("b", "/pay/locks/", "pay")
        );
        assert_ne!(tenant("a", "/pay/", "pay"), tenant("a", "/shop/", "shop"));
        assert_eq!(Identity::tenant_in("alice"), "alice");
        let everything = Grant::everything().with_tenant("issuer", "");
        assert_eq!(
            Grant::decode(everything.encoded().clone())
                .expect("a grant")
                .digest(),
            everything.digest()
        );
    }

    /// Leases store this name, so a token would lose its sessions if the name changed.
    #[test]
    fn lease_owner_matches_release_0_1() {
        let grant = Grant::everything().with_tenant("issuer", "pay");
        let identity = Identity::from_subject("billing".to_owned(), Arc::new(grant));
        assert_eq!(
            identity.lease_owner(),
            "\0billing20301b5de894607baa683dc5f27de5bc"
        );
    }

    #[test]
    fn oversized_grant_is_rejected() {
        let part = |number: usize| (READ, Bytes::from(format!("{number:040}{number:040}")));
        assert!(Grant::new((0..10).map(part).collect()).is_some());
        assert!(Grant::new((0..200).map(part).collect()).is_none());
        assert!(Grant::new(vec![(READ, vec![b'a'; PREFIX_BYTES_MAX + 1].into())]).is_none());
    }

    #[test]
    fn corrupt_grants_are_rejected() {
        for bytes in [
            &b""[..],
            b"\x02",
            b"\x04",
            b"\x01\x00",
            b"\0\x01\x01\0\0",
            b"\0\x01\0\x02\0a",
            b"\0\x01\0",
        ] {
            assert!(
                Grant::decode(Bytes::copy_from_slice(bytes)).is_err(),
                "{bytes:?}"
            );
        }
    }
}
