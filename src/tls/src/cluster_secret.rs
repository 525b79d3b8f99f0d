//! Derives certificates from a secret that the whole cluster shares.
//!
//! The secret acts as a CA, and each member issues its own certificate. Anyone who has the secret
//! can issue a certificate for any host at any time, so the certificates never expire. The only way
//! to invalidate them is to change the secret.

use std::fs;
#[cfg(unix)]
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};

use crate::TlsError;
use crate::error::unusable;
use crate::self_signed::{make_pair, pair_in, write};

/// The minimum length of a secret. Anyone who connects to a member can see its certificate and use
/// that to test guesses at the secret.
const SECRET_BYTES_MIN: usize = 32;

/// The `info` input to HKDF. Changing this would change the derived key.
const PURPOSE: &[u8] = b"quorate peer authority";

/// The start of an Ed25519 key in PKCS #8 (RFC 8410). The seed follows these bytes.
const ED25519_PKCS8: [u8; 16] = [
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
];

/// The mode bit that makes a file world-readable.
#[cfg(unix)]
const READABLE_BY_ALL: u32 = 0o004;

/// A certificate that a member issues to itself using the cluster secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterCertificate {
    /// The file that holds the secret. If the file has two lines, we issue the certificate with the
    /// first secret but trust both.
    pub secret: PathBuf,
    /// The directory that the certificate, the key, and the CA certificates are written to.
    pub dir: PathBuf,
    /// The host names and IP addresses from this member's peer URLs.
    pub hosts: Vec<String>,
}

impl ClusterCertificate {
    /// Returns the paths to the PEM files for the certificate and its key, in that order.
    #[must_use]
    pub fn pair(&self) -> (PathBuf, PathBuf) {
        pair_in(&self.dir)
    }

    /// Returns the path to the PEM file with the trusted CAs.
    #[must_use]
    pub fn ca_certificates(&self) -> PathBuf {
        self.dir.join("ca.pem")
    }

    /// Issues the certificate and writes it out along with its key and the trusted CAs. Logs a
    /// warning if the secret file is world-readable.
    ///
    /// # Errors
    ///
    /// Fails if a file can't be read or written, if the secret is missing or too short, or if a
    /// host is neither a name nor an IP address.
    pub fn issue(&self) -> Result<(), TlsError> {
        let trusted = ca_certificates_of(&self.secret)?;
        make_pair(&self.dir, &self.hosts, |params, key| {
            params.signed_by(key, &trusted[0].issuer)
        })?;
        let certificates: String = trusted.iter().map(|ca| ca.certificate.pem()).collect();
        write(&self.ca_certificates(), certificates.as_bytes(), 0o644)
    }
}

/// A CA derived from a secret.
struct Ca {
    certificate: Certificate,
    issuer: Issuer<'static, KeyPair>,
}

/// Derives a CA from each of the one or two secrets in the file.
fn ca_certificates_of(path: &Path) -> Result<Vec<Ca>, TlsError> {
    let failed = |error: std::io::Error| unusable(path, error);
    #[cfg(unix)]
    if fs::metadata(path).map_err(failed)?.permissions().mode() & READABLE_BY_ALL != 0 {
        tracing::warn!(
            file = %path.display(),
            "the cluster secret file is world-readable; restrict it with chmod o-r"
        );
    }
    let text = read_secrets(path).map_err(failed)?;
    let secrets: Vec<&str> = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .collect();
    if !matches!(secrets.len(), 1 | 2)
        || secrets.iter().any(|secret| secret.len() < SECRET_BYTES_MIN)
    {
        let needed = format!(
            "file must contain one or two secrets, one per line, each at least \
             {SECRET_BYTES_MIN} characters long; generate one with `openssl rand -base64 32`"
        );
        return Err(unusable(path, needed));
    }
    let ca_certificates: Result<_, rcgen::Error> = secrets.into_iter().map(ca).collect();
    ca_certificates.map_err(|error| unusable(path, error))
}

/// Reads a secret file, keeping every byte if it's in UTF-8.
///
/// Even a byte order mark or a NUL is part of the secret. Members that run different versions have
/// to derive the same key from the same file, so that can never change.
fn read_secrets(path: &Path) -> std::io::Result<String> {
    let text =
        String::from_utf8(fs::read(path)?).or_else(|other| text::decode(other.as_bytes()))?;
    if text.contains('\u{feff}') {
        tracing::warn!(
            file = %path.display(),
            "the cluster secret includes a byte order mark, so every member's file needs one too"
        );
    }
    Ok(text)
}

/// Derives a CA from a secret. This is deterministic, so every member gets the same key and name.
fn ca(secret: &str) -> Result<Ca, rcgen::Error> {
    let key = ca_key(secret)?;
    // The name depends on the key so that members with different secrets get an error about an
    // unknown CA rather than a bad signature.
    let name: String = key
        .public_key_raw()
        .iter()
        .take(8)
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let mut params = CertificateParams::new(Vec::new())?;
    params
        .distinguished_name
        .push(DnType::CommonName, format!("quorate cluster {name}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    Ok(Ca {
        certificate: params.self_signed(&key)?,
        issuer: Issuer::new(params, key),
    })
}

fn ca_key(secret: &str) -> Result<KeyPair, rcgen::Error> {
    let extracted = Salt::new(HKDF_SHA256, &[]).extract(secret.as_bytes());
    let mut seed = [0; 32];
    let expanded = extracted
        .expand(&[PURPOSE], HKDF_SHA256)
        .and_then(|output| output.fill(&mut seed));
    expanded.expect("HKDF-SHA-256 gives 32 bytes at a time");
    KeyPair::try_from([&ED25519_PKCS8[..], &seed].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members running different versions have to derive the same key.
    #[test]
    fn ca_derivation_from_secret_is_deterministic() {
        let secret = "the secret of a cluster in tests";
        let expected = [
            0x01, 0x58, 0xbb, 0x7b, 0x6e, 0xa9, 0x53, 0x00, 0xf8, 0xd7, 0xfe, 0xb5, 0x0c, 0x12,
            0x33, 0xc2, 0x1b, 0x42, 0x69, 0x13, 0x9f, 0x47, 0x8d, 0x23, 0x5b, 0x58, 0x95, 0xcc,
            0x36, 0x9d, 0xd2, 0xcc,
        ];
        assert_eq!(ca_key(secret).unwrap().public_key_raw(), expected);
        let [one, another] = [secret, secret].map(|secret| ca(secret).unwrap().certificate);
        assert_eq!(one, another);
    }

    #[test]
    fn every_byte_of_a_utf8_secret_is_key_material() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("secret");
        let derived = |content: &[u8]| {
            fs::write(&path, content).unwrap();
            ca_certificates_of(&path).map(|mut all| all.remove(0).certificate)
        };
        let plain = "the secret of a cluster in tests";
        for secret in [plain, &format!("\u{feff}{plain}"), &format!("{plain}\0ü")] {
            let found = derived(format!("{secret} \r\n").as_bytes()).unwrap();
            assert_eq!(found, ca(secret).unwrap().certificate, "{secret:?}");
        }
        let marked = format!("\u{feff}{plain}\r\n");
        let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(derived(&utf16).unwrap(), ca(plain).unwrap().certificate);
        let error = derived(&[plain.as_bytes(), b"\n\xe9"].concat()).unwrap_err();
        assert!(error.to_string().contains("line 2 is not valid"), "{error}");
    }
}
