//! JSON Web Tokens: `jsonwebtoken`, with ring for the signatures.
//!
//! Only this crate uses the library directly. Each function here first installs ring as the
//! provider of the library. Keys, claims and rules belong to the callers.

pub mod issuers;
mod provider;
pub mod service_token;

use jsonwebtoken::crypto;
pub use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey, EncodingKey, Header, TokenData, Validation,
};
pub use jsonwebtoken::{decode_header, errors, get_current_timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Public keys as JSON.
pub mod jwk {
    pub use jsonwebtoken::jwk::{
        AlgorithmParameters, EllipticCurve, Jwk, KeyOperations, PublicKeyUse,
    };

    use super::{Algorithm, EncodingKey, errors, provider};

    /// Returns the public half of a private key.
    ///
    /// # Errors
    ///
    /// The key does not fit the algorithm, or cannot be read.
    pub fn public_key_of(key: &EncodingKey, algorithm: Algorithm) -> Result<Jwk, errors::Error> {
        provider::install();
        Jwk::from_encoding_key(key, algorithm)
    }
}

/// Returns the public key for the signatures of a private key.
///
/// # Errors
///
/// The key does not fit the algorithm, or cannot be read.
pub fn verifying_key_of(
    key: &EncodingKey,
    algorithm: Algorithm,
) -> Result<DecodingKey, errors::Error> {
    match algorithm.family() {
        // The library can derive the public half from only one of the two forms of such keys.
        AlgorithmFamily::Ed => {
            provider::ed_public(key.as_bytes()).map(|public| DecodingKey::from_ed_der(&public))
        }
        _ => DecodingKey::from_jwk(&jwk::public_key_of(key, algorithm)?),
    }
}

/// Returns a signed token.
///
/// # Errors
///
/// The key does not fit the algorithm, or cannot be read; the claims have no JSON form.
pub fn encode<T: Serialize>(
    header: &Header,
    claims: &T,
    key: &EncodingKey,
) -> Result<String, errors::Error> {
    provider::install();
    jsonwebtoken::encode(header, claims, key)
}

/// Returns the content of a token, if its signature is that of `key` and its claims pass
/// `validation`.
///
/// # Errors
///
/// The token is invalid; the error names the first rule that it breaks. Refuse the token.
pub fn decode<T: DeserializeOwned>(
    token: &str,
    key: &DecodingKey,
    validation: &Validation,
) -> Result<TokenData<T>, errors::Error> {
    provider::install();
    jsonwebtoken::decode(token, key, validation)
}

/// Returns the signature of a message, as a token carries it.
///
/// # Errors
///
/// The key does not fit the algorithm, or cannot be read.
pub fn sign(
    message: &[u8],
    key: &EncodingKey,
    algorithm: Algorithm,
) -> Result<String, errors::Error> {
    provider::install();
    crypto::sign(message, key, algorithm)
}
