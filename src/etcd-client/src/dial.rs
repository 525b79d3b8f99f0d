//! Opens connections to members: over TCP or a Unix socket, with or without TLS.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use tls::{Client, Connector, Policy, ServerName, Trust};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tower_service::Service;

use crate::url::{Scheme, Url};
use crate::{Config, Error, Tls};

/// Byte stream of a connection, with or without TLS.
pub trait Pipe: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Pipe for T {}

/// Connector for one endpoint. It ignores the address that tonic passes to it.
#[derive(Clone, Debug)]
pub struct Dial {
    pub(crate) url: Url,
    /// None if the endpoint has no TLS.
    tls: Option<Connector>,
    server_name: Option<String>,
    timeout: Duration,
}

impl Dial {
    /// Prepares connections to `endpoint`. `protocols` are the names of the application protocols
    /// in TLS (ALPN).
    ///
    /// # Errors
    ///
    /// [`Error::Config`]: the endpoint or a file for TLS is invalid.
    pub fn to(
        endpoint: &str,
        config: &Config,
        protocols: &'static [&'static str],
    ) -> Result<Self, Error> {
        let default = if config.tls.is_some() {
            Scheme::Https
        } else {
            Scheme::Http
        };
        let url = Url::parse(endpoint, default)?;
        let settings = config.tls.clone().unwrap_or_default();
        let tls = url
            .is_tls
            .then(|| connector(&settings, protocols))
            .transpose()?;
        Ok(Self {
            url,
            tls,
            server_name: settings.server_name,
            timeout: config.connect_timeout,
        })
    }

    /// Connects within the timeout. tonic's own connect timeout is not used, because its error
    /// looks like the loss of an open connection.
    ///
    /// # Errors
    ///
    /// The endpoint is unreachable, or TLS refuses it ([`io::ErrorKind::InvalidData`]).
    pub async fn connect(self) -> io::Result<Box<dyn Pipe>> {
        let waited = self.timeout;
        let late = || {
            io::Error::new(
                io::ErrorKind::TimedOut,
                format!("no connection within {waited:?}"),
            )
        };
        timeout(waited, self.connect_in_time())
            .await
            .map_err(|_elapsed| late())?
    }

    async fn connect_in_time(self) -> io::Result<Box<dyn Pipe>> {
        let stream: Box<dyn Pipe> = match &self.url.path {
            #[cfg(unix)]
            Some(path) => Box::new(tokio::net::UnixStream::connect(path).await?),
            #[cfg(not(unix))]
            Some(_) => return Err(io::Error::other("this system has no Unix sockets")),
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

/// Makes the client side of TLS from the settings.
fn connector(settings: &Tls, protocols: &'static [&'static str]) -> Result<Connector, Error> {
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
    Connector::new(client).map_err(|error| Error::Config(error.to_string()))
}

impl Service<Uri> for Dial {
    type Response = TokioIo<Box<dyn Pipe>>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let dial = self.clone();
        Box::pin(async move { dial.connect().await.map(TokioIo::new) })
    }
}
