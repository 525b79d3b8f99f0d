//! Client side of TLS.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{self, ClientConfig, InconsistentKeys};

use crate::TlsError;
use crate::error::unusable_pair;
use crate::expiry::{Expiry, Loaded};
use crate::files::{certificates, private_key, roots, system_ca_certificates, usable_roots};
use crate::policy::Policy;
use crate::reloading::Reloading;
use crate::trust_store::key_of_v1;
use crate::verifiers::Servers;

/// Servers that a client trusts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trust {
    /// Servers with a certificate of the CAs in a file (PEM). The certificate must contain
    /// the called name.
    CaCertificates(PathBuf),
    /// Servers with a certificate of a CA that this machine trusts. The certificate must
    /// contain the called name.
    Machine,
    /// All servers. This protects against eavesdroppers, but not against a man in the middle. It is
    /// for certificates that members have made themselves.
    AnyServer,
}

/// Settings of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    /// The certificate to show, and its private key, PEM.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// Trusted servers.
    pub trust: Trust,
    /// Accepted versions and suites.
    pub policy: Policy,
    /// Protocols above TLS, the preferred one first (ALPN).
    pub protocols: &'static [&'static str],
}

/// Opens TLS connections. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Connector {
    loaded: Reloading<Loaded<ClientConfig>>,
}

impl Connector {
    /// Reads the files.
    ///
    /// # Errors
    ///
    /// A file or a setting cannot be used. Show the error, which names it, to the operator.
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

    /// Returns the rustls settings from the current files, for a library that connects by itself.
    pub async fn config(&self) -> ClientConfig {
        ClientConfig::clone(&self.loaded.current().await.config)
    }

    /// The expiries of the certificate and the CAs that the next handshake uses.
    pub async fn expiries(&self) -> Vec<Expiry> {
        self.loaded.current().await.expiries.clone()
    }

    /// Whether the files could not be used when they were last read, so earlier ones stay in use.
    #[must_use]
    pub fn has_unusable_files(&self) -> bool {
        self.loaded.has_unusable_files()
    }

    /// Performs the client's part of a handshake with `name`.
    ///
    /// # Errors
    ///
    /// The reason why the server is not trusted, or the loss of the connection.
    pub async fn connect<S>(&self, name: ServerName<'static>, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let config = Arc::clone(&self.loaded.current().await.config);
        TlsConnector::from(config).connect(name, stream).await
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

/// A chain with its private key. Unlike rustls, this function also accepts a certificate of X.509
/// v1, as etcd's clients do.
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
