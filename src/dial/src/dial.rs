//! Connects to members over TCP or a Unix socket, optionally using TLS.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use tls::{Client, Connector, Policy, ServerName, Trust};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::ConfigError;
use crate::url::Url;

/// A client's TLS settings. All files are in PEM format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// The CA certificates used to verify members, or `None` to use the system roots.
    pub trusted_ca: Option<PathBuf>,
    /// The client's certificate and key, in that order, for servers that require client
    /// certificates.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// The name to expect in members' certificates, instead of the endpoint's host.
    pub server_name: Option<String>,
    /// Whether to accept any certificate. This lets an attacker on the network read and modify all
    /// traffic.
    pub skip_verify: bool,
}

/// A connection's byte stream, which may be TLS or plaintext.
pub trait Pipe: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Pipe for T {}

/// A connector for a single endpoint.
#[derive(Clone, Debug)]
pub struct Dial {
    url: Url,
    /// The TLS connector, or `None` for plaintext.
    tls: Option<Connector>,
    server_name: Option<String>,
    timeout: Duration,
}

impl Dial {
    /// Creates a connector for `endpoint` without connecting yet. `protocols` lists the ALPN
    /// protocol names.
    ///
    /// If `settings` are given, an endpoint without a scheme defaults to `https`.
    ///
    /// # Errors
    ///
    /// Fails if the endpoint or one of the TLS files is invalid.
    pub fn to(
        endpoint: &str,
        settings: Option<&Tls>,
        protocols: &'static [&'static str],
    ) -> Result<Self, ConfigError> {
        let url = Url::parse(endpoint, settings)?;
        let settings = settings.cloned().unwrap_or_default();
        let tls = url
            .is_tls
            .then(|| connector(&settings, protocols))
            .transpose()?;
        Ok(Self {
            url,
            tls,
            server_name: settings.server_name,
            timeout: Duration::MAX,
        })
    }

    /// Sets the timeout for each connection attempt. By default, there's no limit.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Returns the parsed endpoint.
    #[must_use]
    pub const fn url(&self) -> &Url {
        &self.url
    }

    /// Connects to the endpoint, giving up after the timeout.
    ///
    /// # Errors
    ///
    /// Fails if the endpoint is unreachable. If TLS rejects the endpoint, the error is
    /// [`io::ErrorKind::InvalidData`].
    pub async fn connect(self) -> io::Result<Box<dyn Pipe>> {
        let waited = self.timeout;
        let late = || {
            io::Error::new(
                io::ErrorKind::TimedOut,
                format!("connection timed out after {waited:?}"),
            )
        };
        timeout(waited, self.connect_in_time())
            .await
            .map_err(|_elapsed| late())?
    }

    async fn connect_in_time(self) -> io::Result<Box<dyn Pipe>> {
        let stream: Box<dyn Pipe> = match &self.url.socket {
            #[cfg(unix)]
            Some(path) => Box::new(tokio::net::UnixStream::connect(path).await?),
            #[cfg(not(unix))]
            Some(_) => {
                return Err(io::Error::other(
                    "Unix sockets aren't supported on this platform",
                ));
            }
            None => {
                let stream = TcpStream::connect((self.url.host.as_str(), self.url.port)).await?;
                stream.set_nodelay(true)?;
                Box::new(stream)
            }
        };
        let Some(tls) = self.tls else {
            return Ok(stream);
        };
        let name = self.server_name.unwrap_or(self.url.host);
        let name = ServerName::try_from(name).map_err(io::Error::other)?;
        Ok(Box::new(tls.connect(name, stream).await?))
    }
}

fn connector(settings: &Tls, protocols: &'static [&'static str]) -> Result<Connector, ConfigError> {
    let trust = match &settings.trusted_ca {
        _ if settings.skip_verify => Trust::AnyServer,
        Some(path) => Trust::CaCertificates(path.clone()),
        None => Trust::Machine,
    };
    let client = Client {
        identity: settings.identity.clone(),
        trust,
        policy: Policy::default(),
        protocols,
    };
    Connector::new(client).map_err(|error| ConfigError(error.to_string()))
}
