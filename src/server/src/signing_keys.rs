//! Keys that sign fencing tokens, so that a resource behind a lock can verify a token without
//! contacting the cluster.
//!
//! Signatures are ES256 in a compact JWS (RFC 7515). The first key signs. All keys are published as
//! a JSON Web Key Set (RFC 7517), so that tokens of an earlier key remain valid after a change of
//! keys. A key is identified by its thumbprint (RFC 7638), which is the same on every member.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde::Serialize;
use sha2::{Digest, Sha256};
use thiserror::Error;

/// The type in the header of a token. It distinguishes fencing tokens from access tokens.
const TYPE: &str = "fencing+jwt";

/// The algorithm of all signatures.
pub const ALGORITHM: &str = "ES256";

/// The prefix of every public key on this curve in DER form: algorithm and length.
const PUBLIC_KEY_HEAD: [u8; 26] = [
    0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a,
    0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
];

/// Length of a coordinate in bytes.
const COORDINATE_BYTES: usize = 32;

/// An unusable key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FencingKeyError {
    /// The first key is not private, and so cannot sign.
    #[error("the first key must be private: P-256, PKCS #8, in PEM form")]
    NotPrivate,
    /// The text is not a key of this kind.
    #[error("not a key on the curve P-256 in PEM form, private as PKCS #8 or public")]
    NoKey,
}

/// The keys of a member. Cheap to clone. Its debug output has no secrets.
#[derive(Clone)]
pub struct FencingKeys(Arc<Keys>);

struct Keys {
    signing: EcdsaKeyPair,
    random: SystemRandom,
    /// The encoded header of all tokens.
    header: String,
    published: Vec<PublicKey>,
}

/// A public key: a point on the curve P-256.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicKey {
    /// The first coordinate in base64url.
    pub x: String,
    /// The second coordinate in base64url.
    pub y: String,
    /// The thumbprint, which identifies the key in the header of a token.
    pub id: String,
}

impl FencingKeys {
    /// Reads keys in PEM form. The first signs; all are published.
    ///
    /// # Errors
    ///
    /// The error, and the index of the invalid key.
    pub fn from_pem(first: &str, others: &[String]) -> Result<Self, (usize, FencingKeyError)> {
        let signing = private_key(first).ok_or((0, FencingKeyError::NotPrivate))?;
        let own =
            PublicKey::from_point(signing.public_key().as_ref()).ok_or((0, FencingKeyError::NoKey))?;
        let header = encoded(&serde_json::json!({"alg": ALGORITHM, "typ": TYPE, "kid": own.id}));
        let mut published = vec![own];
        for (at, text) in (1..).zip(others) {
            let point = private_key(text)
                .map(|key| key.public_key().as_ref().to_vec())
                .or_else(|| public_point(text));
            let key = point
                .as_deref()
                .and_then(PublicKey::from_point)
                .ok_or((at, FencingKeyError::NoKey))?;
            if !published.contains(&key) {
                published.push(key);
            }
        }
        Ok(Self(Arc::new(Keys {
            signing,
            random: SystemRandom::new(),
            header,
            published,
        })))
    }

    /// Signs `claims`. `None` if the system has no random numbers.
    #[must_use]
    pub fn sign(&self, claims: &impl Serialize) -> Option<String> {
        let Keys {
            signing,
            random,
            header,
            ..
        } = &*self.0;
        let mut token = format!("{header}.{}", encoded(claims));
        let signature = signing.sign(random, token.as_bytes()).ok()?;
        token.push('.');
        URL_SAFE_NO_PAD.encode_string(signature, &mut token);
        Some(token)
    }

    /// All public keys.
    #[must_use]
    pub fn published(&self) -> &[PublicKey] {
        &self.0.published
    }
}

impl std::fmt::Debug for FencingKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("FencingKeys")
            .field(&self.0.published)
            .finish()
    }
}

impl PublicKey {
    /// The key for an uncompressed point.
    fn from_point(point: &[u8]) -> Option<Self> {
        let (x, y) = point
            .strip_prefix(&[4])?
            .split_at_checked(COORDINATE_BYTES)?;
        if y.len() != COORDINATE_BYTES {
            return None;
        }
        let x = URL_SAFE_NO_PAD.encode(x);
        let y = URL_SAFE_NO_PAD.encode(y);
        // The thumbprint requires exactly these members in this order.
        let named = format!(r#"{{"crv":"P-256","kty":"EC","x":"{x}","y":"{y}"}}"#);
        let id = URL_SAFE_NO_PAD.encode(Sha256::digest(named));
        Some(Self { x, y, id })
    }
}

fn encoded(document: &impl Serialize) -> String {
    URL_SAFE_NO_PAD.encode(serde_json::to_vec(document).expect("texts and numbers are always JSON"))
}

fn private_key(text: &str) -> Option<EcdsaKeyPair> {
    let der = pem(text, "PRIVATE KEY")?;
    EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &der, &SystemRandom::new()).ok()
}

fn public_point(text: &str) -> Option<Vec<u8>> {
    pem(text, "PUBLIC KEY")?
        .strip_prefix(&PUBLIC_KEY_HEAD)
        .map(<[u8]>::to_vec)
}

/// The first section with this name.
fn pem(text: &str, name: &str) -> Option<Vec<u8>> {
    let (_, rest) = text.split_once(&format!("-----BEGIN {name}-----"))?;
    let (body, _) = rest.split_once(&format!("-----END {name}-----"))?;
    STANDARD
        .decode(body.split_whitespace().collect::<String>())
        .ok()
}

#[cfg(test)]
mod tests {
    use ring::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};

    use super::*;

    /// A new private key and its public key.
    fn pair() -> (String, String) {
        let document =
            EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new())
                .unwrap();
        let section = |name, der: &[u8]| {
            format!(
                "-----BEGIN {name}-----\n{}\n-----END {name}-----\n",
                STANDARD.encode(der)
            )
        };
        let private = section("PRIVATE KEY", document.as_ref());
        let key = private_key(&private).unwrap();
        let public = section(
            "PUBLIC KEY",
            &[&PUBLIC_KEY_HEAD, key.public_key().as_ref()].concat(),
        );
        (private, public)
    }

    #[test]
    fn a_token_is_verified_by_the_published_key_that_it_names() {
        let (new, _) = pair();
        let (old, old_public) = pair();
        let keys = FencingKeys::from_pem(&new, &[old_public.clone(), old.clone()]).unwrap();
        assert_eq!(
            keys.published().len(),
            2,
            "both halves of a key are one key"
        );
        let token = keys.sign(&serde_json::json!({"token": 7})).unwrap();
        let (signed, signature) = token.rsplit_once('.').unwrap();
        let header = URL_SAFE_NO_PAD
            .decode(signed.split_once('.').unwrap().0)
            .unwrap();
        let header: serde_json::Value = serde_json::from_slice(&header).unwrap();
        assert_eq!(
            (&header["alg"], &header["typ"]),
            (&"ES256".into(), &TYPE.into())
        );
        let key = keys
            .published()
            .iter()
            .find(|key| header["kid"] == key.id.as_str())
            .unwrap();
        let part = |text: &String| URL_SAFE_NO_PAD.decode(text).unwrap();
        let point = [vec![4], part(&key.x), part(&key.y)].concat();
        let verify = |signed: &str| {
            let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, &point);
            key.verify(
                signed.as_bytes(),
                &URL_SAFE_NO_PAD.decode(signature).unwrap(),
            )
        };
        assert!(verify(signed).is_ok());
        assert!(verify(&format!("{signed}x")).is_err());
        assert_eq!(
            FencingKeys::from_pem(&old, &[]).unwrap().published(),
            &keys.published()[1..]
        );
    }

    /// The key of RFC 7515's example A.3, named by another implementation.
    #[test]
    fn a_key_is_named_by_its_thumbprint() {
        let x = "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU";
        let y = "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0";
        let point = [
            vec![4],
            URL_SAFE_NO_PAD.decode(x).unwrap(),
            URL_SAFE_NO_PAD.decode(y).unwrap(),
        ]
        .concat();
        assert_eq!(
            PublicKey::from_point(&point).unwrap().id,
            "oKIywvGUpTVTyxMQ3bwIIeQUudfr_CkLMjCE19ECD-U"
        );
    }

    #[test]
    fn what_cannot_sign_or_is_no_key_is_refused() {
        let (private, public) = pair();
        assert_eq!(
            FencingKeys::from_pem(&public, &[]).unwrap_err(),
            (0, FencingKeyError::NotPrivate)
        );
        let text = "-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----".to_owned();
        for other in [String::new(), text] {
            assert_eq!(
                FencingKeys::from_pem(&private, &[other]).unwrap_err(),
                (1, FencingKeyError::NoKey)
            );
        }
        assert!(
            !format!("{:?}", FencingKeys::from_pem(&private, &[]).unwrap()).contains("signing")
        );
    }
}
