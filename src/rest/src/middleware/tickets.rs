//! Encrypts and decrypts stream tickets.
//!
//! A ticket is the client's access token, encrypted for a single URL with a key that all members
//! share. The URL is the AEAD's associated data.
//!
//! ```text
//! ticket = base64url(nonce:12 ChaCha20-Poly1305(expires_at_ms:u64 authorization))
//! ```
//!
//! We verify the token again on every use, so a ticket stops working when its token does, and
//! members don't keep any per-ticket state. If a ticket were just a signed identity, anyone who
//! could read a backup would be able to forge one.
//!
//! Ticket keys are derived from the key file for configuration secrets, so they don't appear in
//! backups, and they rotate along with the keys in that file. Without that file, the only secret
//! that members share is the log, so they use a key that's kept in the store.

use std::time::Duration;

use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac::{self, HMAC_SHA256};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Uri};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use node::{Handle, Unavailable};
use server::SecretKey;

use crate::problem::{Kind, Problem};

/// The maximum lifetime of a ticket.
pub(crate) const LIFETIME: Duration = Duration::from_millis(LIFETIME_MS);

const LIFETIME_MS: u64 = 12 * 60 * 60 * 1000;

/// Issues and redeems tickets.
pub(crate) struct Tickets {
    /// The keys derived from the key file. The first is used to encrypt, and any of them can
    /// decrypt.
    file_keys: Vec<Bytes>,
}

/// Creates tickets for one request's access token.
pub(crate) struct Sealer<'a> {
    key: Bytes,
    authorization: &'a [u8],
    now_ms: u64,
}

impl std::fmt::Debug for Tickets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Tickets")
            .field(&self.file_keys.len())
            .finish()
    }
}

impl Tickets {
    /// Derives the ticket keys from `file`, which holds the keys from `--config-secret-key-file`,
    /// if any.
    pub(crate) fn new(file: &[SecretKey]) -> Self {
        let derive = |key: &SecretKey| keyed_hash(key.bytes(), b"quorate stream ticket");
        Self {
            file_keys: file.iter().map(derive).collect(),
        }
    }

    /// Returns whether this member already has a key, in which case tickets don't need a quorum.
    pub(crate) fn has_key(&self, handle: &Handle) -> bool {
        !self.file_keys.is_empty() || handle.auth().ticket_key().is_some()
    }

    /// Returns a sealer for the value of an `Authorization` header, which may be empty.
    ///
    /// # Errors
    ///
    /// Fails if the member doesn't have a key and can't create one in the store. Retry with
    /// backoff.
    pub(crate) async fn sealer<'a>(
        &self,
        handle: &Handle,
        authorization: &'a [u8],
    ) -> Result<Sealer<'a>, Problem> {
        let key = match self.file_keys.first() {
            Some(key) => key.clone(),
            // We box this because the future for a proposal is large.
            None => Box::pin(handle.auth().ensure_ticket_key())
                .await
                .map_err(Problem::from_read_error)?,
        };
        Ok(Sealer {
            key,
            authorization,
            now_ms: handle.wall_clock_ms(),
        })
    }

    /// Replaces the ticket in a stream request with the access token that it contains. Returns
    /// whether there was a ticket.
    ///
    /// # Errors
    ///
    /// Fails if the ticket is invalid, or if the member has neither the key nor a leader.
    pub(crate) async fn redeem(&self, handle: &Handle, head: &mut Parts) -> Result<bool, Problem> {
        let Some((stream, ticket)) = split(&head.uri) else {
            return Ok(false);
        };
        // Another member may have just created the key.
        if !self.has_key(handle) && !handle.auth().catch_up().await {
            return Err(Problem::from_read_error(Unavailable::NoLeader));
        }
        let stored = handle
            .auth()
            .ticket_key()
            .filter(|_| self.file_keys.is_empty());
        let detail = "the ticket is invalid, has expired, or was issued for a different stream";
        let authorization = self
            .file_keys
            .iter()
            .chain(&stored)
            .find_map(|key| open(key, stream, ticket, handle.wall_clock_ms()))
            .ok_or_else(|| Problem::new(Kind::Unauthenticated, detail))?;
        head.uri = stream
            .parse()
            .map_err(|_| Problem::invalid("invalid stream URL"))?;
        if authorization.is_empty() {
            head.headers.remove(AUTHORIZATION);
        } else {
            head.headers.insert(AUTHORIZATION, authorization);
        }
        Ok(true)
    }
}

impl Sealer<'_> {
    /// Returns the `stream` URL with a ticket appended.
    pub(crate) fn url(&self, stream: &str) -> Result<String, Problem> {
        let ticket = seal(&self.key, stream, self.authorization, self.now_ms)
            .ok_or_else(|| Problem::new(Kind::Internal, "failed to encrypt the stream ticket"))?;
        let separator = if stream.contains('?') { '&' } else { '?' };
        Ok(format!("{stream}{separator}ticket={ticket}"))
    }

    /// Returns a value to include in the ETag of a response that contains a ticket.
    ///
    /// A client keeps using its old ticket after a 304, so the value must change before that ticket
    /// expires, and whenever the key or the access token changes.
    pub(crate) fn fingerprint(&self) -> Bytes {
        let period = (self.now_ms / (LIFETIME_MS / 2)).to_be_bytes();
        let key = keyed_hash(&self.key, b"quorate ticket fingerprint");
        keyed_hash(&key, &[period.as_slice(), self.authorization].concat())
    }
}

fn keyed_hash(key: &[u8], text: &[u8]) -> Bytes {
    Bytes::copy_from_slice(hmac::sign(&hmac::Key::new(HMAC_SHA256, key), text).as_ref())
}

/// Splits a URI into the stream's URL and the ticket at the end.
fn split(uri: &Uri) -> Option<(&str, &str)> {
    // Return early, since most requests don't have a query string.
    uri.query()?;
    let (stream, ticket) = uri.path_and_query()?.as_str().rsplit_once("ticket=")?;
    Some((stream.strip_suffix(['?', '&'])?, ticket))
}

fn seal(key: &[u8], stream: &str, authorization: &[u8], now_ms: u64) -> Option<String> {
    let mut random = [0; NONCE_LEN];
    SystemRandom::new().fill(&mut random).ok()?;
    let expiry = now_ms.saturating_add(LIFETIME_MS).to_be_bytes();
    let mut content = [expiry.as_slice(), authorization].concat();
    let nonce = Nonce::assume_unique_for_key(random);
    cipher(key)?
        .seal_in_place_append_tag(nonce, Aad::from(stream), &mut content)
        .ok()?;
    Some(URL_SAFE_NO_PAD.encode([random.as_slice(), &content].concat()))
}

/// Returns the `Authorization` header inside a ticket, if the ticket is valid for `stream` at
/// `now_ms`.
fn open(key: &[u8], stream: &str, ticket: &str, now_ms: u64) -> Option<HeaderValue> {
    let mut bytes = URL_SAFE_NO_PAD.decode(ticket).ok()?;
    let (random, sealed) = bytes.split_first_chunk_mut()?;
    let nonce = Nonce::assume_unique_for_key(*random);
    let content = cipher(key)?
        .open_in_place(nonce, Aad::from(stream), sealed)
        .ok()?;
    let (expiry, authorization) = content.split_first_chunk()?;
    if u64::from_be_bytes(*expiry) <= now_ms {
        return None;
    }
    HeaderValue::from_bytes(authorization).ok()
}

fn cipher(key: &[u8]) -> Option<LessSafeKey> {
    let key = UnboundKey::new(&CHACHA20_POLY1305, key).ok()?;
    Some(LessSafeKey::new(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &[u8] = &[7; 32];
    const STREAM: &str = "/v1/watch?prefix=ab";
    const TOKEN: &str = "Bearer secret";

    #[test]
    fn ticket_is_bound_to_its_stream_and_cluster_and_expires_after_twelve_hours() {
        let ticket = seal(KEY, STREAM, TOKEN.as_bytes(), 1).unwrap();
        assert_eq!(open(KEY, STREAM, &ticket, 43_200_000).unwrap(), TOKEN);
        assert_eq!(open(KEY, STREAM, &ticket, 43_200_001), None);
        assert_eq!(open(KEY, "/v1/watch?prefix=a", &ticket, 1), None);
        assert_eq!(open(&[8; 32], STREAM, &ticket, 1), None);
    }

    /// During an upgrade, one release issues a ticket and another redeems it.
    #[test]
    fn ticket_from_release_0_1_opens() {
        let ticket =
            "1HGLAzHTMDPfw6UTDeFj0sYFgPu9qHz7Qb8bgkhFpklm3Z8tZDeJhgHnCvoECqghjEokdj-GVeiW010kLQ";
        let issued_at_ms = 1_799_160_230_000;
        let tickets = Tickets::new(&[SecretKey::new([0x5e; 32])]);
        assert_eq!(
            open(&tickets.file_keys[0], STREAM, ticket, issued_at_ms).unwrap(),
            "Bearer OehTDhSpCDHeoHaP.6"
        );
    }

    /// Members of different releases have to return the same ETag.
    #[test]
    fn fingerprint_matches_release_0_1() {
        let sealer = Sealer {
            key: Bytes::from_static(KEY),
            authorization: TOKEN.as_bytes(),
            now_ms: LIFETIME_MS / 2,
        };
        assert_eq!(
            format!("{:x}", sealer.fingerprint()),
            "4a62b75fbc3b6413a20011f6966720d76d896c89dade9cf096aa0e7d1d918a61"
        );
    }

    #[test]
    fn fingerprint_rotates_before_ticket_expires() {
        let fingerprint = |key: &'static [u8], token: &str, now_ms: u64| {
            let sealer = Sealer {
                key: Bytes::from_static(key),
                authorization: token.as_bytes(),
                now_ms,
            };
            sealer.fingerprint()
        };
        let first = fingerprint(KEY, TOKEN, 0);
        assert_eq!(first, fingerprint(KEY, TOKEN, 60_000));
        assert_ne!(first, fingerprint(KEY, TOKEN, LIFETIME_MS - 60_000));
        assert_ne!(first, fingerprint(KEY, "Bearer other", 0));
        assert_ne!(first, fingerprint(&[8; 32], TOKEN, 0));
    }

    #[test]
    fn ticket_hides_access_token_and_detects_tampering() {
        let ticket = seal(KEY, STREAM, TOKEN.as_bytes(), 1).unwrap();
        let bytes = URL_SAFE_NO_PAD.decode(ticket).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains("secret"));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            for forged in [&changed[..], &bytes[..at]] {
                assert_eq!(open(KEY, STREAM, &URL_SAFE_NO_PAD.encode(forged), 1), None);
            }
        }
    }
}
