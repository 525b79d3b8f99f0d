//! Defines the flags for the client port, which cover connection limits, request limits, and HTTP
//! rules.

use std::num::NonZeroU32;

use anyhow::{Context, Result, anyhow, ensure};
use clap::{ArgAction, Args};
use model::go_duration;
use server::{Names, Options, TrustedProxies};

/// How far a message may exceed the maximum write size, to allow for overhead. etcd uses the same
/// value.
const REQUEST_OVERHEAD_BYTES: usize = 512 * 1024;

/// Flags that configure the client port.
#[derive(Clone, Debug, Args)]
pub(crate) struct PortFlags {
    /// Maximum number of concurrent HTTP/2 streams per connection. Values above 65536 are capped
    #[arg(long, env = "ETCD_MAX_CONCURRENT_STREAMS", default_value_t = u32::MAX)]
    max_concurrent_streams: u32,
    /// Maximum number of client connections. By default, and at most, it's as many as the member has
    /// memory and open files for
    #[arg(long, env = "QUORATE_MAX_CONNECTIONS")]
    max_connections: Option<usize>,
    /// Maximum number of client connections from a single IP address. Trusted proxies are exempt.
    /// Use 0 for no limit
    #[arg(long, env = "QUORATE_MAX_CONNECTIONS_PER_ADDRESS", default_value_t = 0)]
    max_connections_per_address: usize,
    /// Rate limit for each client IP address, in requests per second. Keepalives, logins, etcd
    /// watches, and requests that release a claim, message, or session are exempt. Use 0 for no limit
    #[arg(long, env = "QUORATE_MAX_REQUESTS_PER_SECOND", default_value_t = 0)]
    max_requests_per_second: u32,
    /// Rate limit for each user or access token subject, in requests per second. Keepalives and
    /// requests that release a claim, message, or session are exempt. Use 0 for no limit
    #[arg(
        long,
        env = "QUORATE_MAX_REQUESTS_PER_SECOND_PER_USER",
        default_value_t = 0
    )]
    max_requests_per_second_per_user: u32,
    /// IP addresses or CIDR ranges of trusted proxies, such as 10.0.1.0/24. For requests from these
    /// proxies, protected mode, the audit log, and per-address limits use the client address in
    /// X-Forwarded-For. The header is ignored from any other source
    #[arg(
        long,
        env = "QUORATE_TRUSTED_PROXIES",
        value_delimiter = ',',
        action = ArgAction::Set
    )]
    trusted_proxies: Vec<String>,
    /// How often to send keepalive pings on HTTP/2 client connections
    #[arg(long, env = "ETCD_GRPC_KEEPALIVE_INTERVAL", default_value = "2h")]
    grpc_keepalive_interval: String,
    /// How long to wait for a reply to a keepalive ping before closing the connection
    #[arg(long, env = "ETCD_GRPC_KEEPALIVE_TIMEOUT", default_value = "20s")]
    grpc_keepalive_timeout: String,
    /// Serve the etcd API as JSON under /v3/
    #[arg(long, env = "ETCD_ENABLE_GRPC_GATEWAY", default_value_t = true)]
    enable_grpc_gateway: bool,
    /// Origins allowed to make cross-origin requests from a browser, such as
    /// `https://shop.example`. None are allowed by default. Unlike in etcd, `*` is ignored
    #[arg(long, env = "ETCD_CORS", value_delimiter = ',', action = ArgAction::Set)]
    cors: Vec<String>,
    /// Hostnames that plain HTTP (non-TLS) clients can use to reach this member. The default is
    /// `*`. While authentication is disabled, that default only lets browsers and REST clients use
    /// localhost, IP addresses, hostnames in the advertised client URLs, and certain private
    /// network names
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
    /// Builds the client port's options from the flags. `request_bytes_max` is the maximum write
    /// size.
    ///
    /// # Errors
    ///
    /// Returns a one-sentence error that names the invalid flag and describes the problem.
    pub(super) fn options(&self, request_bytes_max: usize) -> Result<Options> {
        ensure!(
            self.max_connections != Some(0),
            "--max-connections must be greater than 0"
        );
        let defaults = Options::default();
        let mut ping_after =
            go_duration(&self.grpc_keepalive_interval).context("--grpc-keepalive-interval")?;
        let mut ping_timeout =
            go_duration(&self.grpc_keepalive_timeout).context("--grpc-keepalive-timeout")?;
        // etcd ignores both settings if either is zero.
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
            connections_max: self.max_connections.unwrap_or(defaults.connections_max),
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

    /// Returns a warning if `--cors` contains a wildcard, which has no effect.
    pub(super) fn warning(&self) -> Option<String> {
        self.cors.iter().any(|site| is_wildcard(site)).then(|| {
            "* in --cors has no effect, because it would let any website access this member \
             through a visitor's browser; list each origin explicitly"
                .to_owned()
        })
    }
}

fn is_wildcard(site: &str) -> bool {
    site.trim() == "*"
}
