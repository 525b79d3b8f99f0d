//! Flags of the port for clients: limits for connections and requests, and rules for HTTP.

use std::num::NonZeroU32;

use anyhow::{Context, Result, anyhow, ensure};
use clap::{ArgAction, Args};
use model::go_duration;
use server::{Names, Options, TrustedProxies};

/// Maximum overhead of a message above the maximum size of a write, in bytes. The value is etcd's.
const REQUEST_OVERHEAD_BYTES: usize = 512 * 1024;

/// Flags of the port for clients.
#[derive(Clone, Debug, Args)]
pub(crate) struct PortFlags {
    /// Maximum number of HTTP/2 streams per connection, at most 65536
    #[arg(long, env = "ETCD_MAX_CONCURRENT_STREAMS", default_value_t = u32::MAX)]
    max_concurrent_streams: u32,
    /// Maximum number of client connections; the limit of open files and the memory can lower it
    #[arg(long, env = "QUORATE_MAX_CONNECTIONS", default_value_t = 65_536)]
    max_connections: usize,
    /// Maximum number of client connections per address, except for those of trusted proxies. 0:
    /// unlimited
    #[arg(long, env = "QUORATE_MAX_CONNECTIONS_PER_ADDRESS", default_value_t = 0)]
    max_connections_per_address: usize,
    /// Maximum number of requests per second from one address; keepalives, releases, logins and
    /// etcd's watches do not count. 0: unlimited
    #[arg(long, env = "QUORATE_MAX_REQUESTS_PER_SECOND", default_value_t = 0)]
    max_requests_per_second: u32,
    /// Maximum number of requests per second of one user or subject of a token; keepalives
    /// and releases do not count. 0: unlimited
    #[arg(
        long,
        env = "QUORATE_MAX_REQUESTS_PER_SECOND_PER_USER",
        default_value_t = 0
    )]
    max_requests_per_second_per_user: u32,
    /// Addresses or networks of proxies, such as 10.0.1.0/24, whose X-Forwarded-For names the
    /// client for the audit log and the limits of addresses. From all others, the header is ignored
    #[arg(
        long,
        env = "QUORATE_TRUSTED_PROXIES",
        value_delimiter = ',',
        action = ArgAction::Set
    )]
    trusted_proxies: Vec<String>,
    /// Time between two pings of a client's HTTP/2 connection
    #[arg(long, env = "ETCD_GRPC_KEEPALIVE_INTERVAL", default_value = "2h")]
    grpc_keepalive_interval: String,
    /// Time after which a connection that does not respond to a ping is closed
    #[arg(long, env = "ETCD_GRPC_KEEPALIVE_TIMEOUT", default_value = "20s")]
    grpc_keepalive_timeout: String,
    /// Serves etcd's API as JSON below /v3/
    #[arg(long, env = "ETCD_ENABLE_GRPC_GATEWAY", default_value_t = true)]
    enable_grpc_gateway: bool,
    /// Sites whose web pages may send HTTP requests, such as `https://shop.example`. By default, no
    /// other site may. etcd's `*` has no effect
    #[arg(long, env = "ETCD_CORS", value_delimiter = ',', action = ArgAction::Set)]
    cors: Vec<String>,
    /// Host names that HTTP clients without TLS may use for this member. While authentication is
    /// off, the default `*` lets browsers and clients of the REST API use only localhost, IP
    /// addresses, names in the advertised client URLs, and some names of private networks
    #[arg(
        long,
        env = "ETCD_HOST_WHITELIST",
        value_delimiter = ',',
        action = ArgAction::Set,
        default_value = "*"
    )]
    host_whitelist: Vec<String>,
}

impl PortFlags {
    /// Returns the options of the port, for writes of at most `request_bytes_max` bytes.
    ///
    /// # Errors
    ///
    /// One sentence with the flag and its defect.
    pub(super) fn options(&self, request_bytes_max: usize) -> Result<Options> {
        ensure!(
            self.max_connections > 0,
            "--max-connections must be above 0"
        );
        let defaults = Options::default();
        let mut ping_after =
            go_duration(&self.grpc_keepalive_interval).context("--grpc-keepalive-interval")?;
        let mut ping_timeout =
            go_duration(&self.grpc_keepalive_timeout).context("--grpc-keepalive-timeout")?;
        // If one of them is 0, etcd ignores both.
        if ping_after.is_zero() || ping_timeout.is_zero() {
            ping_after = defaults.ping_after;
            ping_timeout = defaults.ping_timeout;
        }
        let mut sites = self.cors.clone();
        sites.retain(|site| !is_wildcard(site));
        Ok(Options {
            message_bytes_max: request_bytes_max.saturating_add(REQUEST_OVERHEAD_BYTES),
            max_concurrent_streams: match self.max_concurrent_streams {
                0 => defaults.max_concurrent_streams,
                streams => streams,
            },
            connections_max: self.max_connections,
            connections_per_address_max: match self.max_connections_per_address {
                0 => usize::MAX,
                some => some,
            },
            requests_per_second: NonZeroU32::new(self.max_requests_per_second),
            requests_per_second_per_user: NonZeroU32::new(self.max_requests_per_second_per_user),
            trusted_proxies: TrustedProxies::parse(&self.trusted_proxies)
                .map_err(|reason| anyhow!("--trusted-proxies: {reason}"))?,
            ping_after,
            ping_timeout,
            serves_gateway: self.enable_grpc_gateway,
            hosts: Names::new(&self.host_whitelist),
            origins: Names::new(&sites),
            ..defaults
        })
    }

    /// Returns the warning for a setting without effect.
    pub(super) fn warning(&self) -> Option<String> {
        self.cors.iter().any(|site| is_wildcard(site)).then(|| {
            "* in --cors has no effect: any web page could then use this member through the \
             browser of its visitor; list each site"
                .to_owned()
        })
    }
}

fn is_wildcard(site: &str) -> bool {
    site.trim() == "*"
}
