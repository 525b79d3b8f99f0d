//! Certificates that Go trusts and webpki refuses for their form: those with `CA:TRUE`, which `openssl req -x509` makes, and those of X.509 v1,
//! which `openssl x509 -req` makes without extensions.
//!
//! This module checks these two kinds, and the certificates that are in the trusted file themselves. rustls checks all others. Guarantees that
//! such a certificate is trusted only if it is in the trusted file, or if an authority in that file has signed it without an intermediate.
//! Time, purpose, critical extensions and revocation count as for any certificate.
//!
//! webpki ignores the dates and the extensions of a trusted certificate, and the key usage of an intermediate. It reads only one revocation
//! list of each issuer. So this module also checks each issuer of a chain that rustls has accepted.

use std::collections::BTreeSet;

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, SubjectPublicKeyInfoDer, TrustAnchor, UnixTime,
};
use tokio_rustls::rustls::{CertificateError, Error};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath, anchor_from_trusted_cert};
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA};
use x509_parser::prelude::{
    ASN1Time, CertificateRevocationList, FromDer, ParsedExtension, X509Certificate, X509Version,
};

/// Purpose for which a certificate is presented.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    Serving,
    Calling,
}

/// The authorities that are trusted, and the certificates that they have revoked.
#[derive(Debug)]
pub(crate) struct DirectTrust {
    authorities: Vec<CertificateDer<'static>>,
    /// The name and the key of each of these authorities, in the same order.
    anchors: Vec<TrustAnchor<'static>>,
    /// The issuer and the serial number of each revoked certificate.
    revoked: BTreeSet<(Vec<u8>, Vec<u8>)>,
}

fn has_form_of_authority(certificate: &X509Certificate<'_>) -> bool {
    certificate.is_ca() || certificate.version() == X509Version::V1
}

/// The public key of a certificate of X.509 v1, which rustls cannot read.
pub(crate) fn key_of_v1(certificate: &CertificateDer<'_>) -> Option<SubjectPublicKeyInfoDer<'static>> {
    let certificate = parse(certificate).ok().filter(|certificate| certificate.version() == X509Version::V1)?;
    Some(SubjectPublicKeyInfoDer::from(certificate.public_key().raw.to_vec()))
}

impl DirectTrust {
    /// Trusts the usable ones of these authorities.
    pub(crate) fn new(authorities: Vec<CertificateDer<'static>>) -> Self {
        let with_anchor = |one: CertificateDer<'static>| Some((anchor_from_trusted_cert(&one).ok()?.to_owned(), one));
        let (anchors, authorities) = authorities.into_iter().filter_map(with_anchor).unzip();
        Self { authorities, anchors, revoked: BTreeSet::new() }
    }

    /// Refuses the certificates of a revocation list from now on.
    pub(crate) fn revoke(&mut self, list: &CertificateRevocationListDer<'_>) -> Result<(), Error> {
        let (_, list) = CertificateRevocationList::from_der(list).map_err(|_| CertificateError::BadEncoding)?;
        let serials = list.iter_revoked_certificates().map(|one| one.raw_serial().to_vec());
        self.revoked.extend(serials.map(|serial| (list.issuer().as_raw().to_vec(), serial)));
        Ok(())
    }

    /// Whether a certificate is of a kind that is checked here.
    pub(crate) fn concerns(&self, certificate: &CertificateDer<'_>) -> bool {
        self.is_listed(certificate) || parse(certificate).is_ok_and(|certificate| has_form_of_authority(&certificate))
    }

    fn is_listed(&self, certificate: &CertificateDer<'_>) -> bool {
        self.authorities.iter().any(|authority| authority.as_ref() == certificate.as_ref())
    }

    /// Checks that a certificate is not revoked, and has a chain in which each issuer may sign.
    pub(crate) fn check_chain(
        &self,
        certificate: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        (purpose, now): (Purpose, UnixTime),
        provider: &CryptoProvider,
    ) -> Result<(), Error> {
        self.check_revocation(&parse(certificate)?)?;
        let may_sign = |issuer: &CertificateDer<'_>, below| {
            parse(issuer).is_ok_and(|issuer| self.may_sign(&issuer, below, purpose, now))
        };
        let check_issuers = |path: &VerifiedPath<'_>| {
            let length = path.intermediate_certificates().count();
            // A renewed authority can be in the file twice.
            let mut roots = self.anchors.iter().zip(&self.authorities).filter(|(anchor, _)| *anchor == path.anchor());
            let is_valid = path.intermediate_certificates().enumerate().all(|(below, one)| may_sign(&one.der(), below))
                && roots.any(|(_, root)| may_sign(root, length));
            if is_valid { Ok(()) } else { Err(webpki::Error::UnknownIssuer) }
        };
        let usage = match purpose {
            Purpose::Serving => KeyUsage::server_auth(),
            Purpose::Calling => KeyUsage::client_auth(),
        };
        let algorithms = provider.signature_verification_algorithms.all;
        let end = EndEntityCert::try_from(certificate).map_err(|_| CertificateError::BadEncoding)?;
        let path = end.verify_for_usage(algorithms, &self.anchors, between, now, usage, None, Some(&check_issuers));
        path.map(|_| ()).map_err(|_| CertificateError::UnknownIssuer.into())
    }

    /// Whether a certificate may sign a chain with this number of intermediates `below` it (RFC 5280, section 6.1.4).
    fn may_sign(&self, issuer: &X509Certificate<'_>, below: usize, purpose: Purpose, now: UnixTime) -> bool {
        let length_max = issuer.basic_constraints().ok().flatten().and_then(|one| one.value.path_len_constraint);
        has_form_of_authority(issuer)
            && issuer.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
            && length_max.is_none_or(|max| below <= max as usize)
            && check_time(issuer, now).is_ok()
            && check_extensions(issuer, purpose).is_ok()
            && self.check_revocation(issuer).is_ok()
    }

    /// Checks a certificate.
    ///
    /// # Errors
    ///
    /// The reason why `certificate` is not trusted.
    pub(crate) fn check(&self, certificate: &CertificateDer<'_>, purpose: Purpose, now: UnixTime) -> Result<(), Error> {
        let parsed = parse(certificate)?;
        check_time(&parsed, now)?;
        check_extensions(&parsed, purpose)?;
        let is_issuer = |one: X509Certificate<'_>| has_signed(&one, &parsed) && self.may_sign(&one, 0, purpose, now);
        if !self.is_listed(certificate) && !self.authorities.iter().flat_map(parse).any(is_issuer) {
            return Err(CertificateError::UnknownIssuer.into());
        }
        self.check_revocation(&parsed)
    }

    fn check_revocation(&self, certificate: &X509Certificate<'_>) -> Result<(), Error> {
        let id = (certificate.issuer().as_raw().to_vec(), certificate.raw_serial().to_vec());
        if self.revoked.contains(&id) { Err(CertificateError::Revoked.into()) } else { Ok(()) }
    }
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    match X509Certificate::from_der(certificate) {
        Ok(([], parsed)) => Ok(parsed),
        Ok(_) | Err(_) => Err(CertificateError::BadEncoding.into()),
    }
}

fn check_time(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let now = i64::try_from(now.as_secs()).ok().and_then(|secs| ASN1Time::from_timestamp(secs).ok());
    let now = now.ok_or(CertificateError::BadEncoding)?;
    if now < certificate.validity().not_before {
        Err(CertificateError::NotValidYet.into())
    } else if now > certificate.validity().not_after {
        Err(CertificateError::Expired.into())
    } else {
        Ok(())
    }
}

fn check_extensions(certificate: &X509Certificate<'_>, purpose: Purpose) -> Result<(), Error> {
    for extension in certificate.extensions() {
        let is_understood = matches!(
            extension.parsed_extension(),
            ParsedExtension::BasicConstraints(_)
                | ParsedExtension::KeyUsage(_)
                | ParsedExtension::ExtendedKeyUsage(_)
                | ParsedExtension::SubjectAlternativeName(_)
                | ParsedExtension::NameConstraints(_)
                | ParsedExtension::CertificatePolicies(_)
        );
        if extension.critical && !is_understood {
            return Err(CertificateError::UnhandledCriticalExtension.into());
        }
    }
    let purposes = certificate.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    let serves = purposes.is_none_or(|purposes| {
        let named = match purpose {
            Purpose::Serving => purposes.value.server_auth,
            Purpose::Calling => purposes.value.client_auth,
        };
        named || purposes.value.any
    });
    if serves { Ok(()) } else { Err(CertificateError::InvalidPurpose.into()) }
}

/// Whether `authority` has signed this certificate. An authority with name constraints never counts, because only rustls checks these.
fn has_signed(authority: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    let is_constrained = !matches!(authority.name_constraints(), Ok(None));
    let algorithm = &certificate.signature_algorithm.algorithm;
    let is_weak = *algorithm == OID_PKCS1_SHA1WITHRSA || *algorithm == OID_SHA1_WITH_RSA;
    authority.subject().as_raw() == certificate.issuer().as_raw()
        && !is_constrained
        && !is_weak
        && certificate.verify_signature(Some(authority.public_key())).is_ok()
}
