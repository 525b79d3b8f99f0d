//! Access tokens: the checks of header and claims, and the content of an accepted token.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::errors::ErrorKind;
use crate::{Algorithm, Header};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use thiserror::Error;

use crate::issuers::settings::{MappedRights, Settings};

/// Longest token in bytes. Entra ID lists up to 200 group ids, which makes about 12 KiB. The headers
/// of an HTTP/2 request have 16 KiB in all.
pub(crate) const TOKEN_BYTES_MAX: usize = 14 * 1024;

/// Maximum difference between clocks, in seconds.
pub(crate) const LEEWAY_S: u64 = 30;

/// Longest remaining lifetime of a token, in seconds. A token without an end could not be revoked.
const LIFETIME_MAX_S: u64 = 24 * 3600;

/// Longest name of a subject in bytes (OpenID Connect's bound).
const SUBJECT_BYTES_MAX: usize = 255;

/// Type of access tokens (RFC 9068), in its short and its full form.
const ACCESS_TOKEN: [&str; 2] = ["at+jwt", "application/at+jwt"];

/// The claims with scopes: that of RFC 9068, and that of Entra ID and Okta.
const SCOPE_CLAIMS: [&str; 2] = ["scope", "scp"];

/// An accepted access token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessToken {
    /// Its issuer.
    pub issuer: String,
    /// Its subject, as the issuer names it.
    pub subject: String,
    /// Its scopes.
    pub scopes: Vec<String>,
    /// Key scopes that it is valid for. `None` if it names none.
    pub key_scopes: Option<Vec<KeyScope>>,
    /// The rights that the issuer's settings map to its claims. Empty if they have no mappings.
    pub mapped: Vec<MappedRights>,
    /// Time at which it expires.
    pub expires_at: SystemTime,
    /// Whether the issuer has withdrawn its key since.
    pub withdrawal: Withdrawal,
}

/// Record that an issuer has withdrawn a key. It is no part of a token, so all are equal.
#[derive(Clone, Debug, Default)]
pub struct Withdrawal(Arc<AtomicBool>);

impl Withdrawal {
    pub(crate) fn record(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// A flag that becomes true when the key is withdrawn.
    #[must_use]
    pub fn flag(self) -> Arc<AtomicBool> {
        self.0
    }
}

impl PartialEq for Withdrawal {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Withdrawal {}

/// An entry of the claim `coord`: where the scopes of a token apply.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(untagged, deny_unknown_fields)]
pub enum KeyScope {
    /// Resources of a namespace.
    Namespace {
        /// The namespace.
        ns: String,
        /// Prefix of the names. Empty for all names.
        #[serde(default)]
        prefix: String,
        /// Kinds of resources. `None` for all kinds.
        #[serde(default, deserialize_with = "not_null")]
        kinds: Option<Vec<String>>,
        /// Allowed verbs. `None` for all that the scopes allow.
        #[serde(default, deserialize_with = "not_null")]
        verbs: Option<Vec<String>>,
    },
    /// Raw keys, inside or outside namespaces.
    Keys {
        /// Prefix of the keys.
        keys: String,
        /// Kinds of resources. `None` for all kinds.
        #[serde(default, deserialize_with = "not_null")]
        kinds: Option<Vec<String>>,
        /// Allowed verbs. `None` for all that the scopes allow.
        #[serde(default, deserialize_with = "not_null")]
        verbs: Option<Vec<String>>,
    },
}

/// Reason why a token is refused. The client gets its text, so the text contains no part of the
/// token or of the settings, and only characters that RFC 6750 allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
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
    /// A required claim is missing or invalid.
    #[error("a claim is missing or invalid")]
    Claims,
    /// The token was valid, but has expired.
    #[error("it has expired")]
    Expired,
    /// The token's `nbf` or `iat` is in the future.
    #[error("it is not valid yet")]
    NotYetValid,
    /// The token of an external issuer expires too late.
    #[error("its lifetime is too long: it must expire within {} hours", LIFETIME_MAX_S / 3600)]
    Lifetime,
    /// The token is for another service.
    #[error("its audience is wrong")]
    Audience,
    /// The settings do not list the token's issuer.
    #[error("its issuer is not trusted")]
    Issuer,
    /// The settings of the issuer map claims to rights, but none of this token.
    #[error("the file of issuers lists neither its subject nor a value of its claims")]
    Unmapped,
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

/// Claims of a token. One with a field of its own must not occur twice.
#[derive(Debug, Deserialize)]
pub(crate) struct Claims {
    iss: String,
    sub: String,
    exp: NumericDate,
    iat: Option<NumericDate>,
    #[serde(default, deserialize_with = "not_null")]
    coord: Option<Vec<KeyScope>>,
    #[serde(default)]
    scope: Value,
    #[serde(flatten)]
    others: Map<String, Value>,
}

/// A time in whole seconds since 1970. RFC 7519 allows a fraction, which is rounded, as
/// `jsonwebtoken` does for its own check of the expiry.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "f64")]
struct NumericDate(u64);

impl TryFrom<f64> for NumericDate {
    type Error = &'static str;

    fn try_from(seconds: f64) -> Result<Self, Self::Error> {
        if seconds < 0.0 {
            return Err("a time before 1970");
        }
        let time = Duration::try_from_secs_f64(seconds.round()).unwrap_or(Duration::MAX);
        Ok(Self(time.as_secs()))
    }
}

/// Reads a field that narrows a token. It refuses `null`, because an issuer may write that for an
/// empty list, which allows nothing.
fn not_null<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    field: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(field).map(Some)
}

/// Checks the header of a token. Other fields, above all named keys, are ignored.
pub(crate) fn check_head(
    head: &Header,
    algorithms: &[Algorithm],
    accepts_plain: bool,
) -> Result<(), Refusal> {
    let demands = head.crit.is_some() || head.enc.is_some() || head.zip.is_some();
    if demands || head.extras.inner().contains_key("b64") {
        return Err(Refusal::Malformed);
    }
    if !algorithms.contains(&head.alg) {
        return Err(Refusal::Algorithm);
    }
    let is_access_token = head
        .typ
        .as_ref()
        .is_some_and(|typ| ACCESS_TOKEN.contains(&&*typ.to_ascii_lowercase()));
    if is_access_token || accepts_plain {
        Ok(())
    } else {
        Err(Refusal::Type)
    }
}

/// Returns the token if its claims are within the limits. Times, issuer and audience were checked
/// with the signature.
pub(crate) fn accept(claims: Claims, settings: &Settings) -> Result<AccessToken, Refusal> {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs());
    if claims.iat.is_some_and(|iat| iat.0 > now + LEEWAY_S) {
        return Err(Refusal::NotYetValid);
    }
    if claims.exp.0 > now + LIFETIME_MAX_S + LEEWAY_S {
        return Err(Refusal::Lifetime);
    }
    let names_subject = (1..=SUBJECT_BYTES_MAX).contains(&claims.sub.len())
        && !claims.sub.chars().any(char::is_control);
    if !names_subject {
        return Err(Refusal::Claims);
    }
    let mut all = Value::Object(claims.others);
    all["sub"] = claims.sub.clone().into();
    all["scope"] = claims.scope;
    let mapped: Vec<_> = settings
        .mappings()
        .filter(|(claim, value, _)| values_of(&all, claim).contains(value))
        .map(|(_, _, rights)| rights.clone())
        .collect();
    if settings.maps_rights() && mapped.is_empty() {
        return Err(Refusal::Unmapped);
    }
    let scopes = SCOPE_CLAIMS.iter().flat_map(|claim| values_of(&all, claim));
    Ok(AccessToken {
        issuer: claims.iss,
        subject: claims.sub,
        scopes: scopes.map(str::to_owned).collect(),
        key_scopes: claims.coord,
        mapped,
        // The token is valid until the end of its last second.
        expires_at: UNIX_EPOCH + Duration::from_secs(claims.exp.0 + LEEWAY_S + 1),
        withdrawal: Withdrawal::default(),
    })
}

/// The values of a claim that is a text or an array of texts. Blanks separate only scopes, because
/// the name of a group may have one.
fn values_of<'a>(claims: &'a Value, name: &str) -> Vec<&'a str> {
    match nested(claims, name) {
        Some(Value::String(text)) if SCOPE_CLAIMS.contains(&name) => {
            text.split(' ').filter(|scope| !scope.is_empty()).collect()
        }
        Some(Value::String(text)) => vec![text],
        Some(Value::Array(values)) => values.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    }
}

/// Finds a claim by its dotted path. A name may itself have dots, as `kubernetes.io` does.
fn nested<'a>(claims: &'a Value, path: &str) -> Option<&'a Value> {
    claims.get(path).or_else(|| {
        path.match_indices('.')
            .find_map(|(dot, _)| nested(claims.get(&path[..dot])?, &path[dot + 1..]))
    })
}

/// Returns the refusal for a failed verification.
pub(crate) fn refusal_of(error: &crate::errors::Error) -> Refusal {
    match error.kind() {
        ErrorKind::ExpiredSignature => Refusal::Expired,
        ErrorKind::ImmatureSignature => Refusal::NotYetValid,
        ErrorKind::InvalidAudience => Refusal::Audience,
        ErrorKind::InvalidSignature | ErrorKind::InvalidEcdsaKey | ErrorKind::InvalidRsaKey(_) => {
            Refusal::Signature
        }
        ErrorKind::InvalidAlgorithm => Refusal::Algorithm,
        _ => Refusal::Claims,
    }
}
