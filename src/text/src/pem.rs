//! Reads PEM files, so that they're ready for a PEM parser.
//!
//! Parsers skip any text that they don't recognize as the start of a section. Left to themselves,
//! they would silently drop a certificate or a revocation list from a bundle.

use std::path::Path;
use std::{fs, io};

use crate::encoding::invalid_after;

const BEGIN: &str = "-----BEGIN ";

/// The signs of an encrypted key in PKCS #8 and in OpenSSL's traditional format.
const ENCRYPTED: [&str; 2] = [
    "-----BEGIN ENCRYPTED PRIVATE KEY-----",
    "Proc-Type: 4,ENCRYPTED",
];

/// Reads a PEM file.
///
/// # Errors
///
/// Fails if the file can't be read, or if [`decode`] rejects it.
pub fn read(path: &Path) -> io::Result<String> {
    decode(&fs::read(path)?)
}

/// Reads a PEM file that should contain a private key.
///
/// # Errors
///
/// Fails if [`read`] does, or if the key is encrypted.
pub fn read_private_key(path: &Path) -> io::Result<String> {
    let text = read(path)?;
    if text
        .lines()
        .any(|line| ENCRYPTED.contains(&line.trim_end()))
    {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the private key is encrypted; remove its passphrase with \
             `openssl pkey -in FILE -out NEW_FILE`",
        ));
    }
    Ok(text)
}

/// Decodes the contents of a PEM file.
///
/// # Errors
///
/// Fails if the bytes aren't valid text, or if a section is indented or starts on the line where
/// the previous one ends.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let not_pem = |error: io::Error| io::Error::new(error.kind(), format!("invalid PEM: {error}"));
    // A bundle that was made with `cat` has a byte order mark from each of its files.
    let text = crate::decode(bytes)
        .map_err(not_pem)?
        .replace('\u{feff}', "");
    for (offset, _) in text.match_indices(BEGIN) {
        let before = &text[..offset];
        let prefix = before.rsplit(['\n', '\r']).next().unwrap_or_default();
        let is_indented = !prefix.is_empty() && prefix.trim().is_empty();
        if is_indented || prefix.starts_with("-----END ") {
            let problem = "has text or spaces before -----BEGIN, which must start a line";
            return Err(not_pem(invalid_after(before, problem)));
        }
    }
    Ok(text)
}
