//! Parses an entry in the configured endpoint list, and groups the addresses that its host resolves
//! to.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dial::{Dial, Tls};
use futures::future::BoxFuture;
use http::HeaderValue;
use rand::seq::SliceRandom;

use crate::error::{Error, Result};

const PROTOCOLS: &[&str] = &["http/1.1"];

/// A function that resolves `HOST:PORT` to socket addresses.
pub(super) type Resolver =
    Arc<dyn Fn(String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> + Send + Sync>;

pub(super) struct Name {
    pub(super) url: String,
    pub(super) host: HeaderValue,
    pub(super) prefix: String,
    /// The `HOST:PORT` to resolve, or `None` for an IP address or a Unix socket.
    pub(super) query: Option<String>,
    /// The TLS settings for dialing an individual address. The server's certificate still has to
    /// match the hostname.
    pub(super) tls: Option<Tls>,
    pub(super) dial: Dial,
    connect_timeout: Duration,
}

pub(super) struct Address {
    pub(super) socket: SocketAddr,
    dial: OnceLock<Dial>,
}

impl Name {
    pub(super) fn parse(text: &str, tls: Option<&Tls>, connect_timeout: Duration) -> Result<Self> {
        let dial = Dial::to(text, tls, PROTOCOLS).map_err(Error::invalid)?;
        let url = dial.url().clone();
        let is_socket = url.socket.is_some();
        if tls.is_some() && !url.is_tls && !is_socket {
            return Err(Error::Invalid(format!(
                "endpoint {text} is unencrypted, but TLS is configured; use https:// or remove \
                 the TLS settings"
            )));
        }
        let is_name =
            !is_socket && !url.authority.starts_with('[') && url.host.parse::<IpAddr>().is_err();
        Ok(Self {
            dial: dial.with_timeout(connect_timeout),
            url: if is_socket {
                text.to_owned()
            } else {
                url.origin()
            },
            host: url.authority.parse().map_err(Error::invalid)?,
            query: is_name.then(|| url.address()),
            prefix: url.prefix,
            tls: url.is_tls.then(|| {
                let mut tls = tls.cloned().unwrap_or_default();
                tls.server_name.get_or_insert(url.host);
                tls
            }),
            connect_timeout,
        })
    }

    pub(super) fn dial_at(&self, address: &Address) -> Dial {
        if let Some(dial) = address.dial.get() {
            return dial.clone();
        }
        match Dial::to(&address.socket.to_string(), self.tls.as_ref(), PROTOCOLS) {
            Ok(dial) => {
                let dial = dial.with_timeout(self.connect_timeout);
                address.dial.get_or_init(|| dial).clone()
            }
            // A TLS file has become unreadable, but the name's own connector loaded the file
            // earlier and still has the contents.
            Err(_) => self.dial.clone(),
        }
    }
}

impl Address {
    pub(super) fn new(socket: SocketAddr) -> Arc<Self> {
        Arc::new(Self {
            socket,
            dial: OnceLock::new(),
        })
    }
}

/// Splits a lookup result into one group of addresses per endpoint, in random order.
///
/// IPv4 and IPv6 addresses usually lead to the same members, and a member may listen on only one of
/// the two. We therefore use an IPv6 address only as the fallback for an IPv4 address, unless the
/// name has no IPv4 addresses at all.
pub(super) fn group_by_member(mut found: Vec<SocketAddr>) -> Vec<Vec<SocketAddr>> {
    // Sorting keeps the pairings stable when the resolver rotates its records.
    found.sort_unstable();
    found.dedup();
    let (v4, v6): (Vec<_>, Vec<_>) = found.into_iter().partition(SocketAddr::is_ipv4);
    let (first, fallbacks) = if v4.is_empty() { (v6, v4) } else { (v4, v6) };
    let mut fallbacks = fallbacks.into_iter().cycle();
    let mut groups: Vec<Vec<_>> = first
        .into_iter()
        .map(|socket| std::iter::once(socket).chain(fallbacks.next()).collect())
        .collect();
    groups.shuffle(&mut rand::rng());
    groups
}

pub(super) fn system_resolver() -> Resolver {
    Arc::new(|query| Box::pin(async { Ok(tokio::net::lookup_host(query).await?.collect()) }))
}
