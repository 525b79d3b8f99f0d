//! Validates the names of namespaces, resources, and sessions, and maps those names to keys.
//!
//! ```text
//! session    /<namespace>/_sessions/<session>
//! response   /<namespace>/_requests/<hash of the user>/<hash of the idempotency key>
//! notice     /<namespace>/_notices/<session>
//! ```
//!
//! `<session>` is the lease ID in lowercase hex with no padding, which is how etcd clients write
//! it. Each session ID must have exactly one spelling, or a retry could create a second claim.
//!
//! We escape `/` and `%` in names so that a name is always a single path segment. etcd treats every
//! key under `a/` as a contender for `a`, so without escaping, a lock named `a/b` would block a
//! lock named `a`.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use model::{LeaseId, NAMESPACE_BYTES_MAX, namespace_of};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use thiserror::Error;

/// The maximum length of a name in bytes, before escaping.
const NAME_BYTES_MAX: usize = 512;

/// The namespace to use when a path doesn't specify one.
pub const DEFAULT_NAMESPACE: &str = "default";

/// The part of a session record's key that comes just before the session ID.
pub const SESSION_RECORDS: &str = "/_sessions/";

/// The directory in each namespace that holds notices to sessions.
pub const NOTICES: &str = "_notices/";

/// The directory in each namespace that holds stored responses.
pub(crate) const RESPONSES: &str = "_requests";

/// The directory in each namespace that holds resource metadata.
pub(crate) const META: &str = "_meta/";

/// The directory in each namespace that holds configurations.
pub const CONFIGS: &str = "config";

/// The directory in each namespace for keys that aren't managed by any recipe.
pub const PLAIN_KEYS: &str = "kv";

/// The error for an invalid name, with a human-readable message.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct InvalidName(pub(crate) String);

/// A validated namespace name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Namespace(Arc<str>);

impl Default for Namespace {
    fn default() -> Self {
        static DEFAULT: LazyLock<Arc<str>> = LazyLock::new(|| DEFAULT_NAMESPACE.into());
        Self(Arc::clone(&DEFAULT))
    }
}

impl Namespace {
    /// Parses a namespace name, which must start with a letter or digit and can only contain
    /// letters, digits, `.`, `_`, and `-`.
    ///
    /// # Errors
    ///
    /// Returns an error if the name is invalid. The caller should reject the request with the
    /// error's message, which explains the rule.
    pub fn parse(text: &str) -> Result<Self, InvalidName> {
        let is_word = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
        let starts_well = text
            .bytes()
            .next()
            .is_some_and(|byte| byte.is_ascii_alphanumeric());
        let is_name = starts_well && text.len() <= NAMESPACE_BYTES_MAX && text.bytes().all(is_word);
        if is_name {
            return Ok(Self(text.into()));
        }
        Err(InvalidName(format!(
            "namespace must be 1 to {NAMESPACE_BYTES_MAX} characters long, start with a letter \
             or digit, and contain only letters, digits, '.', '_', and '-'"
        )))
    }

    /// Returns the namespace's name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the prefix shared by all keys in this namespace.
    #[must_use]
    pub fn keys(&self) -> Bytes {
        ["/", self.as_str(), "/"].concat().into()
    }

    /// Returns the key prefix for a directory in this namespace. `folder` is [`CONFIGS`],
    /// [`PLAIN_KEYS`], or the directory for a [kind of resource](crate::ResourceKind::folder).
    #[must_use]
    pub fn folder(&self, folder: &str) -> String {
        folder_prefix(self.as_str(), "", folder)
    }

    /// Returns the key prefix for the metadata of the directory `folder`.
    #[must_use]
    pub fn meta_folder(&self, folder: &str) -> String {
        folder_prefix(self.as_str(), META, folder)
    }

    /// Returns the key prefix for this namespace's session records.
    #[must_use]
    pub fn session_records(&self) -> Bytes {
        ["/", self.as_str(), SESSION_RECORDS].concat().into()
    }

    /// Returns the key prefix for the stored responses to idempotent requests.
    #[must_use]
    pub fn responses(&self) -> Bytes {
        self.folder(RESPONSES).into()
    }

    /// Returns the key for a notice to `session`. The notice is attached to the session's lease.
    #[must_use]
    pub fn notice_key(&self, session: SessionId) -> Bytes {
        let notices = ["/", self.as_str(), "/", NOTICES].concat();
        contender_key(notices.as_bytes(), session.lease())
    }

    /// Returns the key of a session's record.
    #[must_use]
    pub fn session_record(&self, session: SessionId) -> Bytes {
        contender_key(&self.session_records(), session.lease())
    }

    /// Returns whether this is the default namespace.
    #[must_use]
    pub fn is_default(&self) -> bool {
        self.as_str() == DEFAULT_NAMESPACE
    }
}

/// Returns `/<namespace>/<parent><folder>/`, where `parent` is either empty or [`META`].
pub(crate) fn folder_prefix(namespace: &str, parent: &str, folder: &str) -> String {
    ["/", namespace, "/", parent, folder, "/"].concat()
}

/// Returns the part of `key` after `/<namespace>/<folder>/`, or `None` if the key isn't in that
/// directory of any namespace.
pub(crate) fn within<'k>(folder: &str, key: &'k [u8]) -> Option<&'k [u8]> {
    let (_, rest) = namespace_of(key)?;
    rest.strip_prefix(folder.as_bytes())?.strip_prefix(b"/")
}

/// If `key` is the notice for session `lease` in any namespace, returns the key of that session's
/// record.
#[must_use]
pub fn notified_session(key: &[u8], lease: LeaseId) -> Option<Bytes> {
    let (namespace, rest) = namespace_of(key)?;
    let session = rest
        .strip_prefix(NOTICES.as_bytes())
        .filter(|session| contender_key(b"", lease) == **session)?;
    Some(
        [b"/", namespace, SESSION_RECORDS.as_bytes(), session]
            .concat()
            .into(),
    )
}

/// Appends a lease ID to `prefix` in lowercase hex with no padding, as etcd clients do.
///
/// To build a claim's key, use the [claim ID](crate::lock::ClaimId) instead.
#[must_use]
pub fn contender_key(prefix: &[u8], lease: LeaseId) -> Bytes {
    [prefix, lease_digits(lease, &mut [0; 16])].concat().into()
}

/// Writes the lease ID in lowercase hexadecimal and returns the digits. This runs several times per
/// claim, and `format!` would dominate the cost.
pub(crate) fn lease_digits(lease: LeaseId, buffer: &mut [u8; 16]) -> &[u8] {
    let id = lease.get().cast_unsigned();
    let digits = &mut buffer[..=id.max(1).ilog2() as usize / 4];
    for (at, digit) in digits.iter_mut().rev().enumerate() {
        *digit = b"0123456789abcdef"[((id >> (4 * at)) & 0xf) as usize];
    }
    digits
}

/// Validates a resource name.
///
/// # Errors
///
/// Returns an error if the name is invalid. The caller should reject the request with the error's
/// message, which explains the rule.
pub fn check_name(name: &str) -> Result<(), InvalidName> {
    let is_dots = name == "." || name == "..";
    if name.is_empty()
        || name.len() > NAME_BYTES_MAX
        || name.chars().any(char::is_control)
        || is_dots
    {
        return Err(InvalidName(format!(
            "name must be 1 to {NAME_BYTES_MAX} bytes long, can't contain control characters, \
             and can't be '.' or '..'"
        )));
    }
    Ok(())
}

/// Escapes a name so that it forms a single segment of a key.
#[must_use]
pub fn escape(name: &str) -> Cow<'_, str> {
    if !name.contains(['%', '/']) {
        return name.into();
    }
    name.replace('%', "%25").replace('/', "%2F").into()
}

const PATH_SEGMENT: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Returns the base path of a namespace in the REST API.
#[must_use]
pub fn namespace_url(namespace: &Namespace) -> String {
    if namespace.is_default() {
        "/v1".to_owned()
    } else {
        format!("/v1/ns/{}", namespace.as_str())
    }
}

/// Escapes a name for use as a segment of a URL path.
#[must_use]
pub fn escape_in_path(name: &str) -> PercentEncode<'_> {
    utf8_percent_encode(name, PATH_SEGMENT)
}

/// A session ID. This is a lease ID, formatted the same way by all clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionId(LeaseId);

impl SessionId {
    /// Parses a session ID in canonical form: a number from 1 to 2^63-1, written in lowercase hex
    /// with no padding.
    ///
    /// # Errors
    ///
    /// Returns an error if `text` is in any other form or is out of range.
    pub fn parse(text: &str) -> Result<Self, InvalidName> {
        let is_hex = |byte: u8| byte.is_ascii_digit() || matches!(byte, b'a'..=b'f');
        let is_canonical = !text.starts_with('0') && text.len() <= 16 && text.bytes().all(is_hex);
        is_canonical
            .then(|| i64::from_str_radix(text, 16).ok())
            .flatten()
            .map(|raw| Self(LeaseId::new(raw)))
            .ok_or_else(|| {
                InvalidName(
                    "invalid session ID: use the `id` returned when you opened the session \
                     (lowercase hexadecimal from 1 to 7fffffffffffffff, with no leading zeros)"
                        .to_owned(),
                )
            })
    }

    /// Returns the session ID for a lease.
    #[must_use]
    pub const fn from_lease(lease: LeaseId) -> Self {
        Self(lease)
    }

    /// Returns the ID of the session's lease.
    #[must_use]
    pub const fn lease(self) -> LeaseId {
        self.0
    }
}

impl std::fmt::Display for SessionId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:x}", self.0.get())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_and_namespace_validation_rejects_invalid_input() {
        assert!(check_name(&"x".repeat(NAME_BYTES_MAX)).is_ok());
        let long = "x".repeat(NAME_BYTES_MAX + 1);
        for name in ["", ".", "..", "a\nb", "a\u{0}", "a\u{7f}", &long] {
            assert!(check_name(name).is_err(), "{name:?}");
        }
        let long = "x".repeat(NAMESPACE_BYTES_MAX + 1);
        for name in ["", "_a", ".a", "a/b", "a b", "-", "--", "ü", &long] {
            assert!(Namespace::parse(name).is_err(), "{name:?}");
        }
    }

    #[test]
    fn contender_key_ends_with_hex_lease_id() {
        for id in [0, 1, 15, 16, 0x0123_4567_89ab_cdef, i64::MAX, i64::MIN, -1] {
            assert_eq!(contender_key(b"a/", LeaseId::new(id)), format!("a/{id:x}"));
        }
    }

    #[test]
    fn session_id_parse_rejects_noncanonical_text() {
        assert_eq!(
            SessionId::parse("694d805f7877a227").unwrap().lease().get(),
            7_587_862_094_720_508_455
        );
        assert_eq!(
            SessionId::parse("7fffffffffffffff").unwrap().to_string(),
            "7fffffffffffffff"
        );
        for text in [
            "",
            "0",
            "01",
            "8000000000000000",
            "ffffffffffffffff",
            "1F",
            "0x1",
            "-1",
            "+1",
            "new",
            "11111111111111111",
        ] {
            assert!(SessionId::parse(text).is_err(), "{text}");
        }
    }
}
