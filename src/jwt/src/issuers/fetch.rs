//! Fetches a small document over HTTP.
//!
//! Redirects aren't followed, and the caller is responsible for applying a timeout. HTTPS requests
//! honor `HTTPS_PROXY` and `NO_PROXY`. Plain HTTP requests never go through a proxy, because the
//! proxy could forge keys.

use std::error::Error;

use bytes::Bytes;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{Client, StatusCode, redirect};
use tls::Connector;

pub(crate) const DOCUMENT_BYTES_MAX: usize = 256 * 1024;

/// Requests to these hosts never leave the machine.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];

/// An `https://` URL, or an `http://` URL with a loopback host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Url(reqwest::Url);

impl std::fmt::Display for Url {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl Url {
    /// Parses a URL and checks its scheme.
    ///
    /// # Errors
    ///
    /// Returns a message for the operator if `text` isn't a URL or refers to a remote host without
    /// TLS.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let url = Self(
            text.parse()
                .map_err(|error| format!("invalid URL {text:?}: {error}"))?,
        );
        match url.0.scheme() {
            "https" => Ok(url),
            "http" if url.is_loopback() => Ok(url),
            _ => Err(format!("URL {text:?} must use https://")),
        }
    }

    /// Downloads the document at this URL.
    ///
    /// # Errors
    ///
    /// Returns a message for the log if the request fails, the status isn't 200, or the document is
    /// too large. The caller should keep the previous document and retry later.
    pub(crate) async fn fetch(&self, connector: &Connector) -> Result<Bytes, String> {
        let client = self.client(connector).await.map_err(with_causes)?;
        // We accept any media type, because Kubernetes only serves its keys as
        // `application/jwk-set+json` and other issuers only as `application/json`.
        let request = client.get(self.0.clone());
        let mut response = request.send().await.map_err(with_causes)?;
        if response.status() != StatusCode::OK {
            return Err(format!("{self} returned {}", response.status()));
        }
        let mut document = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(with_causes)? {
            if document.len() + chunk.len() > DOCUMENT_BYTES_MAX {
                return Err(format!(
                    "response from {self} exceeds {DOCUMENT_BYTES_MAX} bytes"
                ));
            }
            document.extend_from_slice(&chunk);
        }
        Ok(document.into())
    }

    /// Builds an HTTP client. We use a new client for each request because the CA file may have
    /// changed.
    async fn client(&self, connector: &Connector) -> reqwest::Result<Client> {
        let builder = Client::builder()
            .tls_backend_preconfigured(connector.config().await)
            .dns_resolver(CachedDns)
            .user_agent(concat!("quorate/", env!("CARGO_PKG_VERSION")))
            .redirect(redirect::Policy::none());
        if self.is_loopback() {
            builder.no_proxy().build()
        } else {
            builder.build()
        }
    }

    fn is_loopback(&self) -> bool {
        self.0
            .host_str()
            .is_some_and(|host| LOOPBACK.contains(&host))
    }
}

/// A resolver that uses the process-wide DNS cache. By default, reqwest would use tokio's blocking
/// pool and discard any lookup that outlasts the request.
struct CachedDns;

impl Resolve for CachedDns {
    fn resolve(&self, host: Name) -> Resolving {
        let name = net::dns::Cache::default().name(host.as_str());
        Box::pin(async move { Ok(Box::new(name.fresh_addresses().await?.into_iter()) as Addrs) })
    }
}

/// Formats an error along with its causes, since reqwest's own message gives only the URL.
fn with_causes(error: reqwest::Error) -> String {
    let chain = std::iter::successors(Some(&error as &dyn Error), |&error| error.source());
    chain
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ")
}
