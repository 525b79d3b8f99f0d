//! Verification of certificates in a handshake: rustls decides, except for the certificates that
//! [`direct_trust`](crate::direct_trust) checks.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{WebPkiServerVerifier, verify_server_name};
use tokio_rustls::rustls::crypto::{
    CryptoProvider, verify_tls12_signature, verify_tls13_signature, verify_tls13_signature_with_raw_key,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::direct_trust::{DirectTrust, Purpose, key_of_v1};

/// Maximum number of intermediate certificates that count. The search for a path can try all their orders.
const INTERMEDIATES_MAX: usize = 5;

/// The servers that a caller trusts. Each server must have the key of its certificate.
#[derive(Debug)]
pub(crate) struct Servers {
    /// The checks of certificates, by rustls and by this crate. `None` trusts every certificate.
    pub(crate) trusted: Option<(Arc<WebPkiServerVerifier>, DirectTrust)>,
    pub(crate) provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Servers {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some((usual, direct)) = &self.trusted else { return Ok(ServerCertVerified::assertion()) };
        if !direct.concerns(server) {
            let verified = usual.verify_server_cert(server, first_of(between), name, ocsp, now)?;
            direct.check_chain(server, first_of(between), (Purpose::Serving, now), &self.provider)?;
            return Ok(verified);
        }
        direct.check(server, Purpose::Serving, now)?;
        verify_server_name(&ParsedCertificate::try_from(server)?, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        server: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, server, signature, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        server: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, server, signature, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// The intermediate certificates that count. Further ones are ignored, because some programs send their whole bundle.
fn first_of<'a, 'c>(between: &'a [CertificateDer<'c>]) -> &'a [CertificateDer<'c>] {
    &between[..between.len().min(INTERMEDIATES_MAX)]
}

/// The callers that a server trusts.
#[derive(Debug)]
pub(crate) struct Callers {
    pub(crate) usual: Arc<dyn ClientCertVerifier>,
    pub(crate) trusted: DirectTrust,
    pub(crate) provider: Arc<CryptoProvider>,
}

impl Callers {
    /// Verifies a signature with the key of an X.509 v1 certificate. Returns `None` for any other certificate.
    fn verify_v1(
        &self,
        message: &[u8],
        caller: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Option<Result<HandshakeSignatureValid, Error>> {
        let algorithms = &self.provider.signature_verification_algorithms;
        Some(verify_tls13_signature_with_raw_key(message, &key_of_v1(caller)?, signature, algorithms))
    }
}

impl ClientCertVerifier for Callers {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.usual.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        caller: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if !self.trusted.concerns(caller) {
            let verified = self.usual.verify_client_cert(caller, first_of(between), now)?;
            self.trusted.check_chain(caller, first_of(between), (Purpose::Calling, now), &self.provider)?;
            return Ok(verified);
        }
        self.trusted.check(caller, Purpose::Calling, now)?;
        Ok(ClientCertVerified::assertion())
    }

    /// TLS 1.2 also supports the signatures of TLS 1.3, and prefers them.
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        caller: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let of_v1 = self.verify_v1(message, caller, signature);
        of_v1.unwrap_or_else(|| self.usual.verify_tls12_signature(message, caller, signature))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        caller: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let of_v1 = self.verify_v1(message, caller, signature);
        of_v1.unwrap_or_else(|| self.usual.verify_tls13_signature(message, caller, signature))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.usual.supported_verify_schemes()
    }
}
