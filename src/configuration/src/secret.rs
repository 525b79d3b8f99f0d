//! Encrypts and decrypts secrets, which are items that stay encrypted wherever they're stored.
//!
//! We use envelope encryption. Each value is encrypted with its own random key, which is in turn
//! wrapped with a key from the member's key file:
//!
//! ```text
//! sealed      = "quorate-secret-1:" base64( nonce:12 wrapped_key:48 nonce:12 ciphertext+tag )
//! wrapped_key = AES-256-GCM(key from the key file, item's random key)
//! ciphertext  = AES-256-GCM(item's random key, value)
//!
//! Both encryptions use "<set prefix>secrets/<key>" as associated data, binding them to the item.
//! ```
//!
//! The prefix marks a value as encrypted, so copies of the value in releases and backups are still
//! treated as secrets. Each secret is bound to its item and can't be decrypted under another name.
//!
//! A member can only encrypt or decrypt if it was started with a key, and every member needs the
//! same keys. We only put plaintext in a response when the request asks for it, and nowhere else.
//! The member caches those responses in memory.

use std::sync::Arc;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac::{self, HMAC_SHA256};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
pub use recipes::config::is_sealed;
use recipes::config::{Item, SEALED, part};

use crate::error::Error;
use crate::set::ConfigSet;

const KEY_BYTES: usize = 32;

/// The length of the authentication tag.
const TAG_BYTES: usize = 16;

/// Encrypts and decrypts secrets, provided that the member has keys. A `Vault` is cheap to clone.
#[derive(Clone)]
pub struct Vault {
    /// The first key is used to encrypt, and any of the keys can decrypt.
    keys: Arc<[LessSafeKey]>,
    /// The key we use for keyed hashing. It's derived from the first entry in `keys`.
    digest_key: Option<hmac::Key>,
}

impl std::fmt::Debug for Vault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Vault").field(&self.keys.len()).finish()
    }
}

impl Vault {
    /// Creates a vault that encrypts with the first of `keys` and decrypts with any of them.
    pub fn new(keys: &[[u8; KEY_BYTES]]) -> Self {
        let derive = |key: &[u8; KEY_BYTES]| {
            let derived = hmac::sign(&hmac::Key::new(HMAC_SHA256, key), b"quorate digest");
            hmac::Key::new(HMAC_SHA256, derived.as_ref())
        };
        Self {
            keys: keys.iter().map(cipher).collect(),
            digest_key: keys.first().map(derive),
        }
    }

    /// Turns `hash` into a keyed hash. The hashed text might contain a secret, and a plain hash
    /// would let someone check their guesses at that secret.
    ///
    /// If the member has no key, there are no secrets, so the hash is returned unchanged.
    pub fn keyed(&self, mut hash: [u8; 16]) -> [u8; 16] {
        if let Some(key) = &self.digest_key {
            let tag = hmac::sign(key, &hash);
            hash.copy_from_slice(&tag.as_ref()[..16]);
        }
        hash
    }

    /// Re-encrypts a secret with the first key if it was encrypted with a different one. Any other
    /// item is returned unchanged.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::open`] and [`Self::seal`].
    pub fn with_first_key(&self, set: &ConfigSet, key: &str, item: Item) -> Result<Item, Error> {
        if !self.needs_other_key(set, key, &item) {
            return Ok(item);
        }
        self.seal(set, key, self.open(set, key, &item)?)
    }

    /// Returns `true` if the item is a secret that the first key can't decrypt.
    pub fn needs_other_key(&self, set: &ConfigSet, key: &str, item: &Item) -> bool {
        let opens = |first| unseal(first, &bound_to(set, key), &item.value).is_some();
        is_sealed(&item.value) && !self.keys.first().is_some_and(opens)
    }

    /// Encrypts an item's value, binding it to `set` and `key`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::SecretUnreadable`] if the member has no encryption key, in which case an
    /// operator has to supply one. Returns [`Error::Internal`] if the operating system can't
    /// provide random bytes.
    pub fn seal(&self, set: &ConfigSet, key: &str, item: Item) -> Result<Item, Error> {
        let key_of_file = self.key()?;
        let bound = bound_to(set, key);
        let data_key = random::<KEY_BYTES>()?;
        let mut sealed = encrypt(key_of_file, &bound, &data_key)?;
        sealed.extend(encrypt(&cipher(&data_key), &bound, &item.value)?);
        let value = [SEALED, STANDARD.encode(sealed).as_bytes()].concat().into();
        Ok(Item {
            value,
            content_type: item.content_type,
        })
    }

    /// Decrypts a secret. An item that isn't a secret is returned unchanged.
    ///
    /// # Errors
    ///
    /// Returns [`Error::SecretUnreadable`] if the member has no key, or if the secret was encrypted
    /// with a different key or for a different item. An operator has to supply the key or write the
    /// secret again.
    pub fn open(&self, set: &ConfigSet, key: &str, item: &Item) -> Result<Item, Error> {
        if !is_sealed(&item.value) {
            return Ok(item.clone());
        }
        self.key()?;
        let bound = bound_to(set, key);
        let opened = self
            .keys
            .iter()
            .find_map(|key| unseal(key, &bound, &item.value));
        let value = opened.ok_or_else(|| {
            let detail = format!(
                "failed to decrypt secret {key}: it was encrypted with a \
                 different key or for a different item"
            );
            Error::SecretUnreadable(detail)
        })?;
        Ok(Item {
            value: value.into(),
            content_type: item.content_type.clone(),
        })
    }

    /// Returns the key to encrypt with.
    fn key(&self) -> Result<&LessSafeKey, Error> {
        self.keys.first().ok_or_else(|| {
            Error::SecretUnreadable(
                "secrets are unavailable because this member was started without \
                 --config-secret-key-file"
                    .to_owned(),
            )
        })
    }
}

/// Returns the associated data that binds a secret to its item.
fn bound_to(set: &ConfigSet, key: &str) -> Bytes {
    set.key(&part::secret(key))
}

/// Decrypts a sealed value, or returns `None` if it wasn't sealed with this key for this item.
fn unseal(key_of_file: &LessSafeKey, bound: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    let sealed = STANDARD.decode(value.strip_prefix(SEALED)?).ok()?;
    let (wrapped, cipher_text) = sealed.split_at_checked(NONCE_LEN + KEY_BYTES + TAG_BYTES)?;
    let data_key: [u8; KEY_BYTES] = decrypt(key_of_file, bound, wrapped)?.try_into().ok()?;
    decrypt(&cipher(&data_key), bound, cipher_text)
}

fn cipher(key: &[u8; KEY_BYTES]) -> LessSafeKey {
    LessSafeKey::new(
        UnboundKey::new(&AES_256_GCM, key).expect("the key has the length that the cipher takes"),
    )
}

fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    let failure =
        |_| Error::Internal("failed to get random bytes from the operating system".to_owned());
    SystemRandom::new().fill(&mut bytes).map_err(failure)?;
    Ok(bytes)
}

/// Encrypts `text` and returns the nonce, ciphertext, and tag, concatenated in that order.
fn encrypt(key: &LessSafeKey, bound: &[u8], text: &[u8]) -> Result<Vec<u8>, Error> {
    let nonce = random::<NONCE_LEN>()?;
    let mut sealed = text.to_vec();
    let failure = |_| Error::ValueTooLarge("value is too large to encrypt".to_owned());
    key.seal_in_place_append_tag(
        Nonce::assume_unique_for_key(nonce),
        Aad::from(bound),
        &mut sealed,
    )
    .map_err(failure)?;
    Ok([&nonce[..], &sealed].concat())
}

fn decrypt(key: &LessSafeKey, bound: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let (nonce, cipher_text) = sealed.split_at_checked(NONCE_LEN)?;
    let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
    let mut buffer = cipher_text.to_vec();
    let text = key
        .open_in_place(nonce, Aad::from(bound), &mut buffer)
        .ok()?;
    Some(text.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use recipes::names::Namespace;

    fn vault(byte: u8) -> Vault {
        Vault::new(&[[byte; 32]])
    }

    fn set(env: &str) -> ConfigSet {
        ConfigSet::parse(Namespace::default(), "shop", env).unwrap()
    }

    #[test]
    fn ciphertext_is_bound_to_key_and_item() {
        let item = Item {
            value: "hunter2".into(),
            content_type: Some("text/plain".into()),
        };
        let sealed = vault(1)
            .seal(&set("prod"), "db.password", item.clone())
            .unwrap();
        assert!(
            is_sealed(&sealed.value) && !sealed.value.windows(7).any(|window| window == b"hunter2")
        );
        assert_ne!(
            vault(1)
                .seal(&set("prod"), "db.password", item.clone())
                .unwrap()
                .value,
            sealed.value
        );
        assert_eq!(
            vault(1).open(&set("prod"), "db.password", &sealed).unwrap(),
            item
        );
        assert_eq!(
            vault(1).open(&set("prod"), "db.password", &item).unwrap(),
            item,
            "an item that is not a secret remains as it is"
        );
        for (vault, env, key) in [
            (vault(2), "prod", "db.password"),
            (vault(1), "test", "db.password"),
            (vault(1), "prod", "other"),
            (Vault::new(&[]), "prod", "db.password"),
        ] {
            let opened = vault.open(&set(env), key, &sealed);
            assert!(
                matches!(opened, Err(Error::SecretUnreadable(_))),
                "{env} {key}"
            );
        }
        let mut tampered = sealed.value.to_vec();
        *tampered.last_mut().unwrap() = b'A';
        for value in [tampered, sealed.value[..40].to_vec(), SEALED.to_vec()] {
            let tampered = Item {
                value: value.into(),
                content_type: None,
            };
            assert!(
                vault(1)
                    .open(&set("prod"), "db.password", &tampered)
                    .is_err()
            );
        }
    }

    #[test]
    fn first_key_encrypts_and_any_key_decrypts() {
        let set = set("prod");
        let item = Item {
            value: "hunter2".into(),
            content_type: None,
        };
        let both = Vault::new(&[[2; 32], [1; 32]]);
        let old = vault(1).seal(&set, "a", item.clone()).unwrap();
        assert_eq!(both.open(&set, "a", &old).unwrap(), item);
        assert!(vault(2).with_first_key(&set, "a", old.clone()).is_err());
        let new = both.with_first_key(&set, "a", old).unwrap();
        assert_eq!(vault(2).open(&set, "a", &new).unwrap(), item);
        assert_eq!(both.with_first_key(&set, "a", new.clone()).unwrap(), new);
    }

    #[test]
    fn keyed_hash_depends_on_key_and_input() {
        let hash = vault(1).keyed([1; 16]);
        assert_eq!(hash, vault(1).keyed([1; 16]));
        assert_ne!(hash, vault(2).keyed([1; 16]));
        assert_ne!(hash, vault(1).keyed([2; 16]));
    }

    /// Stored responses contain this hash, so a retry would be rejected if the hash changed.
    #[test]
    fn keyed_hash_matches_release_0_1() {
        assert_eq!(
            u128::from_be_bytes(vault(1).keyed([1; 16])),
            0x32cf_fb5d_b893_a15a_1bbe_2aaf_bcce_12b9
        );
    }

    #[test]
    fn debug_output_redacts_key() {
        assert_eq!(format!("{:?}", vault(7)), "Vault(1)");
    }
}
