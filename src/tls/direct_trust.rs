//! Certificates that Go trusts and webpki refuses for their form: those with `CA:TRUE`, which `openssl req -x509` makes, and those of X.509 v1,
//! which `openssl x509 -req` makes without extensions.
//!
//! This module checks these two kinds, and the certificates that are in the trusted file themselves. rustls checks all others. Guarantees that
//! such a certificate is trusted only if it is in the trusted file, or if an authority in that file has signed it without an intermediate.
//! Time, purpose, critical extensions and revocation count as for any certificate.
//!
//! webpki ignores the extensions of a trusted certificate. So this module also checks whether that certificate may sign others.

use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, SubjectPublicKeyInfoDer, UnixTime,
};
use tokio_rustls::rustls::{CertificateError, Error};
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
#[derive(Debug, Default)]
pub(crate) struct DirectTrust {
    pub(crate) authorities: Vec<CertificateDer<'static>>,
    pub(crate) revocation_lists: Vec<CertificateRevocationListDer<'static>>,
}

/// Whether a certificate may sign others, by the rules of RFC 5280, sections 4.2.1.3 and 4.2.1.9.
pub(crate) fn may_sign(certificate: &CertificateDer<'_>) -> bool {
    parse(certificate).is_ok_and(|certificate| is_signer(&certificate))
}

fn is_signer(certificate: &X509Certificate<'_>) -> bool {
    let has_usage = certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
    has_form_of_authority(certificate) && has_usage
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
    /// Whether a certificate is of a kind that is checked here.
    pub(crate) fn concerns(&self, certificate: &CertificateDer<'_>) -> bool {
        self.is_listed(certificate) || parse(certificate).is_ok_and(|certificate| has_form_of_authority(&certificate))
    }

    fn is_listed(&self, certificate: &CertificateDer<'_>) -> bool {
        self.authorities.iter().any(|authority| authority.as_ref() == certificate.as_ref())
    }

    /// Whether a certificate may be an intermediate: no trusted authority with its issuer's name has `pathlen:0`.
    pub(crate) fn permits_intermediate(&self, certificate: &CertificateDer<'_>) -> bool {
        let Ok(parsed) = parse(certificate) else { return false };
        let forbids = |authority: X509Certificate<'_>| {
            let constraints = authority.basic_constraints().ok().flatten();
            authority.subject().as_raw() == parsed.issuer().as_raw()
                && constraints.is_some_and(|constraints| constraints.value.path_len_constraint == Some(0))
        };
        !self.authorities.iter().flat_map(parse).any(forbids)
    }

    /// Checks a certificate against all revocation lists, if there are several. webpki reads only the first list of an issuer.
    pub(crate) fn check_further_lists(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        if self.revocation_lists.len() > 1 { self.check_revocation(&parse(certificate)?) } else { Ok(()) }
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
        if !self.is_listed(certificate) && !self.authorities.iter().any(|authority| has_signed(authority, &parsed, now))
        {
            return Err(CertificateError::UnknownIssuer.into());
        }
        self.check_revocation(&parsed)
    }

    fn check_revocation(&self, certificate: &X509Certificate<'_>) -> Result<(), Error> {
        for list in &self.revocation_lists {
            let (_, list) = CertificateRevocationList::from_der(list).map_err(|_| CertificateError::BadEncoding)?;
            let of_issuer = list.issuer().as_raw() == certificate.issuer().as_raw();
            if of_issuer && list.iter_revoked_certificates().any(|one| one.raw_serial() == certificate.raw_serial()) {
                return Err(CertificateError::Revoked.into());
            }
        }
        Ok(())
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

/// Whether `authority` may sign certificates now, and has signed this one. An authority with name constraints never
/// counts, because only rustls checks these.
fn has_signed(authority: &CertificateDer<'_>, certificate: &X509Certificate<'_>, now: UnixTime) -> bool {
    let Ok(authority) = parse(authority) else { return false };
    let is_constrained = !matches!(authority.name_constraints(), Ok(None));
    let algorithm = &certificate.signature_algorithm.algorithm;
    let is_weak = *algorithm == OID_PKCS1_SHA1WITHRSA || *algorithm == OID_SHA1_WITH_RSA;
    authority.subject().as_raw() == certificate.issuer().as_raw()
        && is_signer(&authority)
        && !is_constrained
        && !is_weak
        && check_time(&authority, now).is_ok()
        && certificate.verify_signature(Some(authority.public_key())).is_ok()
}
