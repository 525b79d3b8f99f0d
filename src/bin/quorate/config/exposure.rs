//! Decides what a member exposes to the network without authentication.

use anyhow::{Result, ensure};
use node::Protection;

use super::ServerFlags;

impl ServerFlags {
    /// Returns which APIs reject remote clients while authentication is disabled.
    pub(super) const fn protection(&self) -> Protection {
        if self.auth.allow_unauthenticated {
            Protection::Off
        } else if self.is_etcd {
            Protection::RestApi
        } else {
            Protection::Everything
        }
    }

    /// Checks that other machines can't pose as members, unless the operator has allowed that.
    pub(super) fn check_peer_port(&self, config: &node::Config) -> Result<()> {
        ensure!(
            self.protection() != Protection::Everything || !config.is_open_to_non_members(),
            "--listen-peer-urls {} would let anyone on the network act as a member and read or \
             change all data; use https:// peer URLs with --cluster-secret-file (or with \
             certificates and --peer-trusted-ca-file), or, if you trust everyone on the network, \
             set QUORATE_ALLOW_UNAUTHENTICATED=true or add `allow-unauthenticated: true` to the \
             config file (0.1 ignores both, but won't start with --allow-unauthenticated)",
            self.listen_peer_urls.join(",")
        );
        Ok(())
    }

    /// Rejects TLS flags that nothing would use, since the operator believes that they're
    /// protecting something. etcd accepts such flags, so in etcd mode they only produce warnings.
    pub(super) fn check_unused_tls_flags(&self, serves_clients: bool) -> Result<Vec<String>> {
        let dials_peers = self.initial_cluster.iter().any(|member| {
            let url = member.split_once('=').map_or("", |(_, url)| url);
            super::is_peer_url_secured(url).unwrap_or_default()
        });
        let unused = self.tls.unused(super::certificates::TlsUse {
            serves_clients,
            serves_peers: self.serves_peers_with_tls(),
            dials_peers,
        });
        ensure!(self.is_etcd || unused.is_empty(), "{}", unused.join("\n"));
        Ok(unused)
    }
}
