//! Signs and verifies JWTs.
//!
//! A token carries the user's name, an expiration time, and the auth store's revision. After any
//! change to users or roles, the token no longer grants access to keys. Only the configured
//! algorithm is accepted.

use std::path::{Path, PathBuf};
use std::time::Duration;

use jwt::{Algorithm, AlgorithmFamily, DecodingKey, EncodingKey, Header, Validation};
use model::Identity;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::auth::auth_config::{JwtConfig, is_symmetric};
use crate::auth::verified_tokens::VerifiedTokens;

/// An error loading the JWT keys.
#[derive(Debug, Error)]
pub enum JwtKeyError {
    /// A key file couldn't be read.
    #[error("failed to read key file {path}", path = path.display())]
    File {
        /// The path to the key file.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// A key file doesn't contain a usable key for the configured algorithm.
    #[error(
        "key file {path} does not contain a PEM-encoded {algorithm} key (elliptic curve private \
         keys must be in PKCS #8 format)",
        path = path.display()
    )]
    Key {
        /// The path to the key file.
        path: PathBuf,
        /// The name of the configured algorithm.
        algorithm: String,
        /// The reason the key was rejected.
        source: jwt::errors::Error,
    },
    /// The public key doesn't match the private key.
    #[error("pub-key and priv-key are not a matching key pair")]
    Pair,
}

/// A JWT's claims, which have the same names as in etcd.
#[derive(Debug, Serialize, Deserialize)]
struct Claims {
    username: String,
    revision: u64,
    /// The expiration time, in seconds since the Unix epoch.
    exp: u64,
}

pub(crate) struct Jwt {
    algorithm: Algorithm,
    verifying: DecodingKey,
    /// The signing key, or `None` if this member only verifies tokens.
    signing: Option<EncodingKey>,
    validation: Validation,
    ttl: Duration,
    verified: VerifiedTokens,
}

impl Jwt {
    pub(crate) fn load(config: &JwtConfig) -> Result<Self, JwtKeyError> {
        let algorithm = config.algorithm;
        let private = config
            .private_key
            .as_deref()
            .map(|path| Ok((path, read(algorithm, path)?)))
            .transpose()?;
        let public = config
            .public_key
            .as_deref()
            .map(|path| Ok((path, read(algorithm, path)?)))
            .transpose()?;
        let signing = private
            .as_ref()
            .map(|(path, text)| signing_key(algorithm, path, text))
            .transpose()?;
        let verifying = match (&public, &private) {
            (_, Some((path, secret))) if is_symmetric(algorithm) => {
                verifying_key(algorithm, path, secret)?
            }
            (Some((path, text)), _) => verifying_key(algorithm, path, text)?,
            (None, Some((path, _))) => public_key_of(algorithm, path, signing.as_ref())?,
            (None, None) => unreachable!("the configuration was refused without its key"),
        };
        let mut validation = Validation::new(algorithm);
        validation.leeway = 0;
        validation.validate_aud = false;
        validation.set_required_spec_claims(&["exp"]);
        let jwt = Self {
            algorithm,
            verifying,
            signing,
            validation,
            ttl: config.ttl,
            verified: VerifiedTokens::default(),
        };
        jwt.check_pair()?;
        Ok(jwt)
    }

    /// Rejects a mismatched key pair up front. Otherwise, the mistake wouldn't show up until later,
    /// and only clients would see it.
    fn check_pair(&self) -> Result<(), JwtKeyError> {
        let Some(token) = self.sign("", 0, u64::from(u32::MAX)) else {
            return Ok(());
        };
        self.identity(&token).map(drop).ok_or(JwtKeyError::Pair)
    }

    /// Issues a token for `user`, or returns `None` if this member only verifies tokens. `now_ms`
    /// is in milliseconds since the Unix epoch.
    pub(crate) fn token(&self, user: &str, auth_revision: u64, now_ms: u64) -> Option<String> {
        self.sign(
            user,
            auth_revision,
            (now_ms / 1000).saturating_add(self.ttl.as_secs()),
        )
    }

    fn sign(&self, user: &str, revision: u64, exp: u64) -> Option<String> {
        let claims = Claims {
            username: user.to_owned(),
            revision,
            exp,
        };
        jwt::encode(
            &Header::new(self.algorithm),
            &claims,
            self.signing.as_ref()?,
        )
        .ok()
    }

    /// Looks up `token` in the cache, without verifying its signature.
    pub(crate) fn cached_user(&self, token: &str) -> Option<Identity> {
        self.verified.identity(token, jwt::get_current_timestamp())
    }

    /// Returns the token's identity, or `None` if the signature is invalid or the token has
    /// expired.
    pub(crate) fn identity(&self, token: &str) -> Option<Identity> {
        let now = jwt::get_current_timestamp();
        if let Some(identity) = self.verified.identity(token, now) {
            return Some(identity);
        }
        let decoded = jwt::decode::<Claims>(token, &self.verifying, &self.validation).ok()?;
        let identity = Identity::from_user(decoded.claims.username, decoded.claims.revision);
        self.verified
            .add(token, identity.clone(), decoded.claims.exp, now);
        Some(identity)
    }
}

impl std::fmt::Debug for Jwt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Jwt")
            .field("algorithm", &self.algorithm)
            .finish_non_exhaustive()
    }
}

/// Reads a key file. An HMAC key isn't text, so every byte of it counts, as in etcd.
fn read(algorithm: Algorithm, path: &Path) -> Result<Vec<u8>, JwtKeyError> {
    let content = if is_symmetric(algorithm) {
        std::fs::read(path)
    } else {
        text::pem::read_private_key(path).map(String::into_bytes)
    };
    content.map_err(|source| JwtKeyError::File {
        path: path.to_owned(),
        source,
    })
}

fn signing_key(algorithm: Algorithm, path: &Path, text: &[u8]) -> Result<EncodingKey, JwtKeyError> {
    let key = match algorithm.family() {
        AlgorithmFamily::Hmac => EncodingKey::from_secret(text),
        AlgorithmFamily::Rsa => EncodingKey::from_rsa_pem(text),
        AlgorithmFamily::Ec => EncodingKey::from_ec_pem(text),
        AlgorithmFamily::Ed => EncodingKey::from_ed_pem(text),
    };
    key.map_err(|source| unusable(algorithm, path, source))
}

fn verifying_key(
    algorithm: Algorithm,
    path: &Path,
    text: &[u8],
) -> Result<DecodingKey, JwtKeyError> {
    let key = match algorithm.family() {
        AlgorithmFamily::Hmac => DecodingKey::from_secret(text),
        AlgorithmFamily::Rsa => DecodingKey::from_rsa_pem(text),
        AlgorithmFamily::Ec => DecodingKey::from_ec_pem(text),
        AlgorithmFamily::Ed => DecodingKey::from_ed_pem(text),
    };
    key.map_err(|source| unusable(algorithm, path, source))
}

/// Derives the public key from the private key `signing`, which was read from `path`. As in etcd,
/// `pub-key` is optional if `priv-key` is given.
fn public_key_of(
    algorithm: Algorithm,
    path: &Path,
    signing: Option<&EncodingKey>,
) -> Result<DecodingKey, JwtKeyError> {
    let signing = signing.expect("a private key was read from the path");
    jwt::verifying_key_of(signing, algorithm).map_err(|source| unusable(algorithm, path, source))
}

fn unusable(algorithm: Algorithm, path: &Path, source: jwt::errors::Error) -> JwtKeyError {
    JwtKeyError::Key {
        path: path.to_owned(),
        algorithm: format!("{algorithm:?}"),
        source,
    }
}

#[cfg(test)]
mod tests;
