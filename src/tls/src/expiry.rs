//! The time at which the certificates in a file expire, for monitoring.

use std::path::{Path, PathBuf};

use x509_parser::parse_x509_certificate;

use crate::TlsError;
use crate::error::unusable;
use crate::files::certificates;
use crate::reloading::Reloading;

/// Follows the expiry of a certificate file through its renewals. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Expiry {
    path: PathBuf,
    not_after: Reloading<i64>,
}

impl Expiry {
    /// Follows a certificate and its intermediates. The first of them to expire breaks the chain.
    ///
    /// # Errors
    ///
    /// The file has no readable certificate. Show the error, which names it, to the operator.
    pub fn from_chain(path: &Path) -> Result<Self, TlsError> {
        Self::new(path, i64::min)
    }

    /// Follows a file of CAs. The last to expire counts, because a rotation leaves old ones behind.
    ///
    /// # Errors
    ///
    /// The file has no readable certificate. Show the error, which names it, to the operator.
    pub fn from_ca_bundle(path: &Path) -> Result<Self, TlsError> {
        Self::new(path, i64::max)
    }

    fn new(path: &Path, choose: fn(i64, i64) -> i64) -> Result<Self, TlsError> {
        let file = path.to_owned();
        let not_after = Reloading::new(vec![file.clone()], move || {
            certificates(&file)?
                .iter()
                .filter_map(|der| parse_x509_certificate(der).ok())
                .map(|(_, certificate)| certificate.validity().not_after.timestamp())
                .reduce(choose)
                .ok_or_else(|| unusable(&file, "its certificates are malformed"))
        })?;
        Ok(Self {
            path: path.to_owned(),
            not_after,
        })
    }

    /// The file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the expiry in seconds since 1970, from the file as it was at most a second ago.
    pub async fn not_after(&self) -> i64 {
        *self.not_after.current().await
    }
}
