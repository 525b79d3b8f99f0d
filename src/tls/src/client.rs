//! The client side of TLS.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{self, ClientConfig, InconsistentKeys, InvalidMessage};

use crate::TlsError;
use crate::error::unusable_pair;
use crate::expiry::{Expiry, Loaded};
use crate::files::{certificates, private_key, roots, system_ca_certificates, usable_roots};
use crate::policy::Policy;
use crate::reloading::Reloading;
use crate::trust_store::key_of_v1;
use crate::verifiers::Servers;

/// Which servers a client trusts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trust {
    /// Trust certificates issued by the CAs in this PEM file. The certificate must contain the name
    /// that the client dialed.
    CaCertificates(PathBuf),
    /// Trust certificates issued by a CA that the system trusts. The certificate must contain the
    /// name that the client dialed.
    Machine,
    /// Trust any server. This prevents eavesdropping but not man-in-the-middle attacks, and it's
    /// meant for members' self-signed certificates.
    AnyServer,
}

/// The TLS settings for a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    /// The PEM files with the certificate to present and its private key, in that order.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// Which servers to trust.
    pub trust: Trust,
    /// The allowed TLS versions and cipher suites.
    pub policy: Policy,
    /// The ALPN protocols to offer, in order of preference.
    pub protocols: &'static [&'static str],
}

/// Performs the client side of TLS handshakes. It's cheap to clone.
#[derive(Clone, Debug)]
pub struct Connector {
    loaded: Reloading<Loaded<ClientConfig>>,
}

impl Connector {
    /// Creates a connector and loads its files.
    ///
    /// # Errors
    ///
    /// Fails if a file or a setting is unusable. The error says which one and should be shown to
    /// the operator.
    pub fn new(client: Client) -> Result<Self, TlsError> {
        let mut files = Vec::new();
        if let Some((cert, key)) = &client.identity {
            files.extend([cert.clone(), key.clone()]);
        }
        match &client.trust {
            Trust::CaCertificates(path) => files.push(path.clone()),
            Trust::Machine => files.push(system_ca_certificates()?),
            Trust::AnyServer => {}
        }
        Ok(Self {
            loaded: Reloading::new(files, Loaded::check_renewal, move || client.load())?,
        })
    }

    /// Returns a rustls configuration built from the current files, for libraries that open their
    /// own connections.
    pub async fn config(&self) -> ClientConfig {
        ClientConfig::clone(&self.loaded.current().await.config)
    }

    /// Returns the expiry times of the certificate and CAs that the next handshake would use.
    pub async fn expiries(&self) -> Vec<Expiry> {
        self.loaded.current().await.expiries.clone()
    }

    /// Returns whether the last reload failed, in which case we're still using the older files.
    #[must_use]
    pub fn has_unusable_files(&self) -> bool {
        self.loaded.has_unusable_files()
    }

    /// Performs a handshake with the server called `name` over `stream`.
    ///
    /// # Errors
    ///
    /// Fails if the connection is lost, or if the server isn't trusted, in which case the error
    /// says why.
    pub async fn connect<S>(&self, name: ServerName<'static>, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let config = Arc::clone(&self.loaded.current().await.config);
        let connected = TlsConnector::from(config).connect(name, stream).await;
        connected.map_err(explain_plaintext)
    }
}

/// Replaces rustls's "corrupt message" error, which is what a plain HTTP response looks like.
fn explain_plaintext(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => io::Error::new(
            error.kind(),
            "the server doesn't use TLS; if you really want an unencrypted connection, start the \
             address with http://",
        ),
        _ => error,
    }
}

impl Client {
    fn load(&self) -> Result<Loaded<ClientConfig>, TlsError> {
        let provider = self.policy.provider();
        let algorithms = provider.signature_verification_algorithms;
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&self.policy.versions())
            .map_err(|error| TlsError::Policy(error.to_string()))?;
        let mut expiries = Vec::new();
        let trusted = match &self.trust {
            Trust::CaCertificates(path) => {
                let trusted = roots(path)?;
                expiries.extend(Expiry::of_ca_bundle(path, trusted.ca_certificates()));
                Some(trusted)
            }
            Trust::Machine => Some(usable_roots(&system_ca_certificates()?)?),
            Trust::AnyServer => None,
        };
        let builder = builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Servers {
                trusted,
                algorithms,
            }));
        let mut config = match &self.identity {
            Some((cert, key)) => {
                let chain = certificates(cert)?;
                expiries.extend(Expiry::of_chain(cert, &chain));
                let identity = certified_key(chain, private_key(key)?, &provider);
                let identity = identity.map_err(|error| unusable_pair(cert, key, error))?;
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
            }
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = self
            .protocols
            .iter()
            .map(|name| name.as_bytes().to_vec())
            .collect();
        Ok(Loaded {
            config: Arc::new(config),
            expiries,
        })
    }
}

/// Pairs a certificate chain with its key. Unlike rustls, this accepts X.509 v1 certificates, as
/// etcd clients do.
fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, rustls::Error> {
    let Some(public_key) = chain.first().and_then(key_of_v1) else {
        return CertifiedKey::from_der(chain, key, provider);
    };
    let key = provider.key_provider.load_private_key(key)?;
    if key.public_key().is_some_and(|of_key| of_key != public_key) {
        return Err(InconsistentKeys::KeyMismatch.into());
    }
    Ok(CertifiedKey::new(chain, key))
}
