//! A private CA that issues server certificates.
//!
//! The caller is responsible for storing all keys and certificates.
//!
//! We include the extensions that RFC 5280 requires, because strict clients such as Python 3.13
//! reject certificates without them. Keys use P-256, since browsers don't accept Ed25519.

use std::path::Path;

use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use time::{Duration, OffsetDateTime};
use x509_parser::parse_x509_certificate;

use crate::TlsError;
use crate::error::unusable;
use crate::files::certificates;
use crate::self_signed::{LEEWAY, generate_key};

/// We make the CA valid for a long time because replacing it means distributing the new one to
/// every client.
const CA_DAYS: i64 = 20 * 365;

/// A certificate authority that can issue server certificates.
#[derive(Debug)]
pub struct Ca(Issuer<'static, KeyPair>);

/// The private key of a CA or a server.
#[derive(Debug)]
pub struct PrivateKey(KeyPair);

impl Ca {
    /// How many days a server certificate is valid for. Apple's platforms reject anything over 825
    /// days.
    pub const SERVER_DAYS: i64 = 2 * 365;

    /// Creates the certificate for a new CA that uses `key`, and returns it in PEM format.
    ///
    /// # Errors
    ///
    /// Fails if the system can't provide random numbers. The error should be shown to the operator.
    pub fn new_certificate(key: &PrivateKey) -> Result<String, TlsError> {
        // The name has to be unique, because a client that trusts several clusters looks up the CA
        // by name.
        let name = format!("Quorate CA {:08x}", u32::from_be_bytes(random()?));
        let mut params = params(&name, &[], CA_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(params.self_signed(&key.0).map_err(failed)?.pem())
    }

    /// Loads a CA from the PEM files that hold its certificate and its key.
    ///
    /// # Errors
    ///
    /// Fails if either file is unusable, or if the key doesn't match any certificate in `cert`. The
    /// error names the file and should be shown to the operator.
    pub fn read(cert: &Path, key: &Path) -> Result<Self, TlsError> {
        let PrivateKey(pair) = PrivateKey::read(key)?;
        let own = certificates(cert)?.into_iter().find(|der| {
            parse_x509_certificate(der).is_ok_and(|(_, parsed)| {
                *parsed.public_key().subject_public_key.data == *pair.public_key_raw()
            })
        });
        let own = own.ok_or_else(|| {
            unusable(
                key,
                format!(
                    "private key doesn't match the CA certificate in {}",
                    cert.display()
                ),
            )
        })?;
        let issuer = Issuer::from_ca_cert_der(&own, pair).map_err(|error| unusable(cert, error))?;
        Ok(Self(issuer))
    }

    /// Issues a server certificate for `hosts`, which may be DNS names or IP addresses, and returns
    /// it in PEM format.
    ///
    /// The certificate isn't valid for client authentication, so it can never be used to
    /// authenticate as a user called `name`.
    ///
    /// # Errors
    ///
    /// Fails if a host isn't ASCII or the system can't provide random numbers. The error should be
    /// shown to the operator.
    pub fn issue(
        &self,
        name: &str,
        hosts: &[String],
        key: &PrivateKey,
    ) -> Result<String, TlsError> {
        let mut params = params(name, hosts, Self::SERVER_DAYS)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(&key.0, &self.0).map_err(failed)?.pem())
    }
}

impl PrivateKey {
    /// Generates a new private key.
    ///
    /// # Errors
    ///
    /// Fails if the system can't provide random numbers. The error should be shown to the operator.
    pub fn generate() -> Result<Self, TlsError> {
        generate_key().map(Self).map_err(failed)
    }

    /// Reads a PKCS #8 private key from a PEM file.
    ///
    /// # Errors
    ///
    /// Fails if no such key can be read from the file. The error names the file and should be shown
    /// to the operator.
    pub fn read(path: &Path) -> Result<Self, TlsError> {
        let pem = text::pem::read_private_key(path).map_err(|error| unusable(path, error))?;
        let pair = KeyPair::from_pem(&pem).map_err(|error| unusable(path, error))?;
        Ok(Self(pair))
    }

    /// Returns the key in the PEM format that [`Self::read`] accepts.
    #[must_use]
    pub fn pem(&self) -> String {
        self.0.serialize_pem()
    }
}

fn params(name: &str, hosts: &[String], days: i64) -> Result<CertificateParams, TlsError> {
    let mut params = CertificateParams::new(hosts).map_err(failed)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    // The default serial number is derived from the key, so a renewed certificate would end up with
    // the same number.
    params.serial_number = Some(random::<16>()?.to_vec().into());
    let now = OffsetDateTime::now_utc();
    params.not_before = now - LEEWAY;
    params.not_after = now + Duration::days(days);
    Ok(params)
}

fn random<const BYTES: usize>() -> Result<[u8; BYTES], TlsError> {
    let mut bytes = [0; BYTES];
    SystemRandom::new().fill(&mut bytes).map_err(failed)?;
    Ok(bytes)
}

fn failed(error: impl std::fmt::Display) -> TlsError {
    TlsError::Policy(format!("failed to generate a certificate: {error}"))
}
