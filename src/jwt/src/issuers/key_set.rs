//! Parses an issuer's public keys from a JSON Web Key Set (JWKS, RFC 7517), keeping only the keys
//! that can verify signatures.

use crate::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyOperations, PublicKeyUse};
use crate::{Algorithm, AlgorithmFamily, DecodingKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;

use crate::issuers::token::Withdrawal;

/// The maximum number of keys per issuer.
const KEYS_MAX: usize = 100;

/// The minimum size of an RSA modulus, in bytes (RFC 7518).
const RSA_BYTES_MIN: usize = 256;

/// The `use` of a token signing key in a SPIFFE bundle. The bundle's `x509-svid` keys sign
/// certificates, so we must not accept them.
const SPIFFE_USE: &str = "jwt-svid";

#[derive(Debug, Default)]
pub(crate) struct KeySet {
    /// The document that the keys were parsed from.
    document: Bytes,
    keys: Vec<Key>,
}

#[derive(Debug)]
pub(crate) struct Key {
    id: Option<String>,
    /// The algorithms that may be used with this key.
    algorithms: Vec<Algorithm>,
    pub(crate) decoding: DecodingKey,
    /// The key as the issuer published it.
    text: String,
    pub(crate) withdrawal: Withdrawal,
}

/// A JWKS document. We leave its keys unparsed at first so that one invalid key doesn't hide the
/// rest.
#[derive(Deserialize)]
struct Document {
    keys: Vec<Value>,
}

impl KeySet {
    /// Parses a JWKS document. An empty set is valid, and means that the issuer has withdrawn all
    /// of its keys.
    ///
    /// # Errors
    ///
    /// Returns a message explaining why the document isn't a valid key set.
    pub(crate) fn parse(document: Bytes) -> Result<Self, String> {
        let Document { keys } =
            serde_json::from_slice(&document).map_err(|error| error.to_string())?;
        if keys.len() > KEYS_MAX {
            return Err(format!("key set contains more than {KEYS_MAX} keys"));
        }
        let keys: Vec<Key> = keys.into_iter().filter_map(Key::parse).collect();
        Ok(Self { document, keys })
    }

    /// Makes this set the successor to `former`, the same issuer's previous set. Any keys that are
    /// no longer present are marked as withdrawn.
    pub(crate) fn replacing(mut self, former: &Self) -> Self {
        for old in &former.keys {
            match self.keys.iter_mut().find(|key| key.text == old.text) {
                Some(key) => key.withdrawal = old.withdrawal.clone(),
                None => old.withdrawal.record(),
            }
        }
        self
    }

    /// Marks all of these keys as withdrawn, and returns a fresh copy of the set with no keys
    /// withdrawn.
    pub(crate) fn renewed(&self) -> Self {
        self.keys.iter().for_each(|key| key.withdrawal.record());
        // Parsing can only fail if this set was never fetched.
        Self::parse(self.document.clone()).unwrap_or_default()
    }

    /// Returns whether the set has no usable keys.
    pub(crate) const fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns whether this set was parsed from `document`.
    pub(crate) fn is_of(&self, document: &Bytes) -> bool {
        self.document == *document
    }

    /// Finds the key with this ID that can be used with `algorithm`. Without an ID, this only
    /// succeeds if exactly one key supports `algorithm`.
    pub(crate) fn find(&self, id: Option<&str>, algorithm: Algorithm) -> Option<&Key> {
        let mut fitting = self
            .keys
            .iter()
            .filter(|key| key.algorithms.contains(&algorithm));
        match id {
            Some(id) => fitting.find(|key| key.id.as_deref() == Some(id)),
            None => fitting.next().filter(|_| fitting.next().is_none()),
        }
    }
}

impl Key {
    /// Parses a key, returning `None` unless it can verify signatures.
    fn parse(value: Value) -> Option<Self> {
        let text = value.to_string();
        let jwk: Jwk = serde_json::from_value(value).ok()?;
        let common = &jwk.common;
        let is_for_signatures = match &common.public_key_use {
            None | Some(PublicKeyUse::Signature) => true,
            Some(PublicKeyUse::Other(usage)) => usage == SPIFFE_USE,
            Some(PublicKeyUse::Encryption) => false,
        };
        let verifies = common
            .key_operations
            .as_ref()
            .is_none_or(|usages| usages.contains(&KeyOperations::Verify));
        if !is_for_signatures || !verifies {
            return None;
        }
        let mut algorithms = algorithms_of(&jwk.algorithm)?;
        if let Some(named) = common.key_algorithm {
            let named: Algorithm = named.to_string().parse().ok()?;
            algorithms.retain(|algorithm| *algorithm == named);
        }
        let decoding = DecodingKey::from_jwk(&jwk).ok()?;
        (!algorithms.is_empty()).then(|| Self {
            id: jwk.common.key_id,
            algorithms,
            decoding,
            text,
            withdrawal: Withdrawal::default(),
        })
    }
}

/// Returns the algorithms that a key supports, or `None` if the key is symmetric or too weak.
fn algorithms_of(parameters: &AlgorithmParameters) -> Option<Vec<Algorithm>> {
    match parameters {
        AlgorithmParameters::RSA(rsa) => {
            let modulus = URL_SAFE_NO_PAD.decode(&rsa.n).ok()?;
            (modulus.len() >= RSA_BYTES_MIN).then(|| AlgorithmFamily::Rsa.algorithms().to_vec())
        }
        AlgorithmParameters::EllipticCurve(key) => match key.curve {
            EllipticCurve::P256 => Some(vec![Algorithm::ES256]),
            EllipticCurve::P384 => Some(vec![Algorithm::ES384]),
            _ => None,
        },
        AlgorithmParameters::OctetKeyPair(key) => {
            (key.curve == EllipticCurve::Ed25519).then(|| vec![Algorithm::EdDSA])
        }
        _ => None,
    }
}
