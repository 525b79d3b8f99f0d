//! Parses the URLs in flags, and describes the sockets that a member listens on.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use node::unix_path;
use server::ServedApis;
use tls::Callers;

/// A URL of the form `http://HOST:PORT` or `https://HOST:PORT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Url<'a> {
    /// A host name or IP address. IPv6 addresses are in brackets.
    pub(crate) host: &'a str,
    pub(crate) port: u16,
    pub(crate) is_tls: bool,
}

impl<'a> Url<'a> {
    /// Parses a URL.
    ///
    /// # Errors
    ///
    /// Returns an error that says what's wrong with `text`.
    pub(crate) fn parse(text: &'a str) -> Result<Self> {
        let (rest, is_tls) = match (text.strip_prefix("http://"), text.strip_prefix("https://")) {
            (Some(rest), _) => (rest, false),
            (None, Some(rest)) => (rest, true),
            (None, None) => anyhow::bail!("URL must start with http:// or https://"),
        };
        let (host, port) = rest
            .trim_end_matches('/')
            .rsplit_once(':')
            .context("missing port")?;
        ensure!(!host.is_empty(), "missing host");
        Ok(Self {
            host,
            port: port
                .parse()
                .context("port must be a number from 0 to 65535")?,
            is_tls,
        })
    }

    /// Returns the host without the brackets around an IPv6 address.
    pub(crate) fn bare_host(&self) -> &'a str {
        self.host.trim_matches(['[', ']'])
    }
}

/// Returns whether a peer URL uses TLS.
///
/// # Errors
///
/// Returns an error if `url` is invalid.
pub(crate) fn is_peer_url_secured(url: &str) -> Result<bool> {
    let is_tls = match unix_path(url) {
        Some(("", _)) => Err(anyhow::anyhow!("missing socket path")),
        Some((_, is_tls)) => Ok(is_tls),
        None => Url::parse(url).map(|url| url.is_tls),
    };
    is_tls.with_context(|| format!("invalid peer URL {url:?}"))
}

/// Returns the flag that lists the sockets for these APIs.
pub(crate) const fn flag_of(apis: ServedApis) -> &'static str {
    match apis {
        ServedApis::Everything | ServedApis::Grpc => "--listen-client-urls",
        ServedApis::Http => "--listen-client-http-urls",
        ServedApis::Monitoring => "--listen-metrics-urls",
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ListenAddress {
    Address(SocketAddr),
    /// The path of a Unix socket.
    Path(PathBuf),
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Path(path) => path.display().fmt(f),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Listen {
    pub(crate) address: ListenAddress,
    pub(crate) is_tls: bool,
    pub(crate) apis: ServedApis,
}

impl Listen {
    /// Parses a listen URL. The host must be an IP address or `localhost`. For a Unix socket, the
    /// path follows `unix://` or `unixs://`.
    ///
    /// # Errors
    ///
    /// Returns an error if `url` is invalid.
    pub(crate) fn parse(url: &str, apis: ServedApis) -> Result<Self> {
        if let Some((path, is_tls)) = unix_path(url) {
            ensure!(!path.is_empty(), "missing socket path");
            return Ok(Self {
                address: ListenAddress::Path(path.into()),
                is_tls,
                apis,
            });
        }
        let parsed = Url::parse(url)?;
        let ip: IpAddr = match parsed.bare_host() {
            "localhost" => IpAddr::from([127, 0, 0, 1]),
            other => other
                .parse()
                .context("host must be an IP address or localhost")?,
        };
        Ok(Self {
            address: ListenAddress::Address(SocketAddr::new(ip, parsed.port)),
            is_tls: parsed.is_tls,
            apis,
        })
    }

    /// Returns whether other machines can reach the data through this socket without a certificate.
    pub(crate) fn is_open(&self, tls: Option<&tls::Server>) -> bool {
        let is_remote = match self.address {
            ListenAddress::Address(at) => !at.ip().to_canonical().is_loopback(),
            ListenAddress::Path(_) => false,
        };
        let needs_certificate =
            self.is_tls && tls.is_some_and(|tls| tls.callers != Callers::Anyone);
        is_remote && !needs_certificate && self.apis != ServedApis::Monitoring
    }

    /// Returns the socket's URL once it's been bound to `address`.
    pub(crate) fn url(&self, address: &ListenAddress) -> String {
        let scheme = match (address, self.is_tls) {
            (ListenAddress::Address(_), false) => "http",
            (ListenAddress::Address(_), true) => "https",
            (ListenAddress::Path(_), false) => "unix",
            (ListenAddress::Path(_), true) => "unixs",
        };
        format!("{scheme}://{address}")
    }
}
