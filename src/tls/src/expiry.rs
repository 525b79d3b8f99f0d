//! The time at which the certificates in use expire, for monitoring.
//!
//! An expiry is made from the same bytes as the settings of rustls, and is replaced together with
//! them. The file can differ, because a renewal that cannot be used leaves the old one in use.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio_rustls::rustls::pki_types::CertificateDer;
use x509_parser::parse_x509_certificate;

/// The validity of the certificates that were loaded from one file. The earliest end sorts first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    /// End of the validity, in milliseconds since 1970.
    pub not_after_ms: u64,
    /// Start of the validity, in milliseconds since 1970.
    pub not_before_ms: u64,
    /// The file.
    pub file: PathBuf,
}

/// Settings of rustls, and the expiries of the certificates in them.
#[derive(Debug)]
pub(crate) struct Loaded<T> {
    pub(crate) config: Arc<T>,
    pub(crate) expiries: Vec<Expiry>,
}

impl Expiry {
    /// Of a certificate and its intermediates. The first of them to expire breaks the chain.
    pub(crate) fn of_chain(file: &Path, chain: &[CertificateDer<'_>]) -> Option<Self> {
        chain.iter().filter_map(|der| Self::of(file, der)).min()
    }

    /// Of trusted CAs. The last to expire counts, because a rotation leaves old ones behind.
    pub(crate) fn of_ca_bundle(file: &Path, bundle: &[CertificateDer<'_>]) -> Option<Self> {
        bundle.iter().filter_map(|der| Self::of(file, der)).max()
    }

    fn of(file: &Path, der: &CertificateDer<'_>) -> Option<Self> {
        let (_, certificate) = parse_x509_certificate(der).ok()?;
        let validity = certificate.validity();
        let ms = |seconds: i64| u64::try_from(seconds).unwrap_or(0).saturating_mul(1000);
        Some(Self {
            not_after_ms: ms(validity.not_after.timestamp()),
            not_before_ms: ms(validity.not_before.timestamp()),
            file: file.to_owned(),
        })
    }
}
