//! Reads certificates, keys, and certificate revocation lists (CRLs) from PEM files. CRLs may also
//! be in DER format.

use std::path::{Path, PathBuf};

use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer,
};
use webpki::anchor_from_trusted_cert;

use crate::TlsError;
use crate::error::unusable;
use crate::trust_store::TrustStore;

/// The first byte of a CRL in DER format.
const DER_SEQUENCE: u8 = 0x30;

pub(crate) fn roots(path: &Path) -> Result<TrustStore, TlsError> {
    let certificates = certificates(path)?;
    for (number, certificate) in (1..).zip(&certificates) {
        let malformed =
            |error| unusable(path, format!("certificate {number} is malformed: {error}"));
        anchor_from_trusted_cert(certificate).map_err(malformed)?;
    }
    Ok(TrustStore::new(certificates))
}

/// Where various distributions keep the system's CA bundle.
const CA_CERTIFICATES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Returns the path in `SSL_CERT_FILE` if that's set, and otherwise the path to the distribution's
/// CA bundle.
pub(crate) fn system_ca_certificates() -> Result<PathBuf, TlsError> {
    if let Some(path) = std::env::var_os("SSL_CERT_FILE") {
        return Ok(path.into());
    }
    let found = CA_CERTIFICATES
        .into_iter()
        .map(Path::new)
        .find(|path| path.exists());
    let missing = || {
        unusable(
            Path::new(CA_CERTIFICATES[0]),
            "no system CA certificates found; install the ca-certificates package",
        )
    };
    found.map(Path::to_owned).ok_or_else(missing)
}

/// Loads the usable CAs from the system's bundle, which may include some that we don't support.
pub(crate) fn usable_roots(path: &Path) -> Result<TrustStore, TlsError> {
    let roots = TrustStore::new(certificates(path)?);
    if roots.names().is_empty() {
        Err(unusable(path, "no CA certificates found"))
    } else {
        Ok(roots)
    }
}

/// Reads the certificates in a PEM file. The result is never empty.
pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let pem = text::pem::read(path).map_err(|error| unusable(path, error))?;
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    let certificates = read.map_err(|error| unusable(path, error))?;
    if certificates.is_empty() {
        return Err(unusable(path, "no certificates found"));
    }
    Ok(certificates)
}

pub(crate) fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let pem = text::pem::read_private_key(path).map_err(|error| unusable(path, error))?;
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|error| unusable(path, error))
}

/// Reads the CRLs in a file. A file in DER format holds a single CRL.
pub(crate) fn revocation_lists(
    path: &Path,
) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
    let content = std::fs::read(path).map_err(|error| unusable(path, error))?;
    let pem = match text::pem::decode(&content) {
        Ok(pem) => pem,
        Err(_) if content.first() == Some(&DER_SEQUENCE) => return Ok(vec![content.into()]),
        Err(error) => return Err(unusable(path, error)),
    };
    let read: Result<Vec<_>, _> =
        CertificateRevocationListDer::pem_slice_iter(pem.as_bytes()).collect();
    let lists = read.map_err(|error| unusable(path, error))?;
    if lists.is_empty() {
        return Err(unusable(path, "no certificate revocation lists found"));
    }
    Ok(lists)
}
