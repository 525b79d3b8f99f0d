//! Describes the client behind a connection.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use http::HeaderMap;

use crate::connection::account::ConnectionAccounts;
use crate::connection::activity::Activity;
use crate::context::ApiContext;
use crate::served_apis::ServedApis;

/// What all of a connection's requests have in common.
#[derive(Debug)]
pub(crate) struct ClientInfo {
    pub(crate) context: Arc<ApiContext>,
    /// The APIs that the connection's port serves.
    pub(crate) apis: ServedApis,
    pub(crate) peer: SocketAddr,
    /// The peer's address, in the form that the limits use.
    pub(crate) network: IpAddr,
    /// Whether the peer is a trusted proxy.
    pub(crate) is_proxy: bool,
    /// Whether the connection uses TLS.
    pub(crate) is_secured: bool,
    /// Whether the peer presented a verified certificate, even one that doesn't name a user.
    pub(crate) is_certified: bool,
    /// The user named in the peer's certificate.
    pub(crate) common_name: Option<String>,
    pub(crate) accounts: Arc<ConnectionAccounts>,
}

impl ClientInfo {
    /// Describes a client in the member's own process, whose memory isn't limited.
    pub(crate) fn in_process(context: Arc<ApiContext>) -> Self {
        let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        Self {
            context,
            apis: ServedApis::Http,
            peer,
            network: peer.ip(),
            is_proxy: false,
            is_secured: true,
            is_certified: false,
            common_name: None,
            accounts: Arc::default(),
        }
    }

    pub(crate) fn activity(&self) -> &Activity {
        &self.accounts.activity
    }

    /// Returns the client that a trusted proxy named, or `None` if the peer itself is the client.
    pub(crate) fn forwarded_for(&self, headers: &HeaderMap) -> Option<IpAddr> {
        let proxies = &self.context.options.trusted_proxies;
        self.is_proxy.then(|| proxies.client_in(headers))?
    }

    /// Returns whether protected mode serves this client while authentication is disabled.
    pub(crate) fn is_trusted(&self, headers: &HeaderMap) -> bool {
        if self.is_proxy {
            let proxies = &self.context.options.trusted_proxies;
            return proxies.is_from_loopback(self.peer.ip(), headers);
        }
        self.is_certified || self.peer.ip().to_canonical().is_loopback()
    }
}
