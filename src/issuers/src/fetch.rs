//! Fetches a small document over HTTP: one connection, no redirects, and a limited size. The caller
//! sets the deadline.

use bytes::Bytes;
use http::header::{ACCEPT, HOST};
use http::uri::Scheme;
use http::{Request, Uri};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tls::{Connector, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// Largest document in bytes.
pub(crate) const DOCUMENT_BYTES_MAX: usize = 256 * 1024;

/// Names of this machine. A request to one of them does not leave it.
const LOCAL: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// URL of a document: `https://`, or `http://` on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Url {
    uri: Uri,
    /// Name or IP address. An IPv6 address has no brackets here.
    host: String,
}

impl std::fmt::Display for Url {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.uri.fmt(f)
    }
}

impl Url {
    /// Parses a URL.
    ///
    /// # Errors
    ///
    /// The defect of `text`.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let uri: Uri = text
            .parse()
            .map_err(|error| format!("{text:?} is no URL: {error}"))?;
        let host = uri
            .host()
            .unwrap_or_default()
            .trim_start_matches('[')
            .trim_end_matches(']')
            .to_owned();
        let is_safe = match uri.scheme() {
            Some(scheme) if *scheme == Scheme::HTTPS => !host.is_empty(),
            Some(scheme) if *scheme == Scheme::HTTP => LOCAL.contains(&host.as_str()),
            Some(_) | None => false,
        };
        if is_safe {
            Ok(Self { uri, host })
        } else {
            Err(format!("{text:?} is not an https:// URL"))
        }
    }

    fn is_tls(&self) -> bool {
        self.uri.scheme() == Some(&Scheme::HTTPS)
    }

    /// Fetches the document at this URL.
    ///
    /// # Errors
    ///
    /// The reason of the failure, as a message.
    pub(crate) async fn fetch(&self, connector: &Connector) -> Result<Bytes, String> {
        let port = self
            .uri
            .port_u16()
            .unwrap_or(if self.is_tls() { 443 } else { 80 });
        let stream = TcpStream::connect((self.host.as_str(), port))
            .await
            .map_err(|error| error.to_string())?;
        if !self.is_tls() {
            return self.ask(stream).await;
        }
        let name = ServerName::try_from(self.host.clone()).map_err(|error| error.to_string())?;
        self.ask(
            connector
                .connect(name, stream)
                .await
                .map_err(|error| error.to_string())?,
        )
        .await
    }

    async fn ask(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<Bytes, String> {
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
            .await
            .map_err(|error| error.to_string())?;
        // The task ends with this call. An error of the connection also ends the request.
        let mut connections = JoinSet::new();
        connections.spawn(connection);
        let authority = self
            .uri
            .authority()
            .map_or(self.host.as_str(), http::uri::Authority::as_str);
        let path = self
            .uri
            .path_and_query()
            .map_or("/", http::uri::PathAndQuery::as_str);
        let request = Request::get(path)
            .header(HOST, authority)
            .header(ACCEPT, "application/json");
        let request = request
            .body(Empty::<Bytes>::new())
            .map_err(|error| error.to_string())?;
        let response = sender
            .send_request(request)
            .await
            .map_err(|error| error.to_string())?;
        if response.status() != http::StatusCode::OK {
            return Err(format!(
                "{} is answered with {}",
                self.uri,
                response.status()
            ));
        }
        let body = Limited::new(response.into_body(), DOCUMENT_BYTES_MAX)
            .collect()
            .await;
        Ok(body.map_err(|error| error.to_string())?.to_bytes())
    }
}
