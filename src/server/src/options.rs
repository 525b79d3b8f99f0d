//! Defines the options of the client-facing server, including its limits and deadlines and the
//! reasons for them.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;

use crate::access::Names;
use crate::audit::Audit;
use crate::auth::AccessTokens;
use crate::traces::Traces;
use crate::trusted_proxies::TrustedProxies;

/// etcd's maximum request size plus its allowance for message overhead, in bytes.
const MESSAGE_BYTES_MAX: usize = 1_572_864 + 512 * 1024;

/// Options for the client-facing server.
#[derive(Clone, Debug)]
pub struct Options {
    /// The maximum size of a client's gRPC message, in bytes. Larger watch responses are split into
    /// fragments.
    pub message_bytes_max: usize,
    /// The maximum number of concurrent HTTP/2 streams per connection.
    ///
    /// As in etcd, the default is `u32::MAX`, because jetcd opens a stream for each watcher. The
    /// server applies its own cap to this value, and that cap is lower when authentication is
    /// enabled.
    pub max_concurrent_streams: u32,
    /// The maximum number of connections across all listeners. It's also capped by the member's
    /// memory, and by the process's open file limit minus the files set aside for the store.
    ///
    /// At the limit, an idle connection is evicted to make room for a new one. If every connection
    /// is busy, the new one is rejected. The last eighth of the limit is reserved for addresses
    /// that don't have a connection yet. When authentication is enabled, it's reserved for new
    /// connections instead.
    pub connections_max: usize,
    /// The maximum number of connections from one address, or from one /64 network for IPv6.
    pub connections_per_address_max: usize,
    /// The request rate limit for each address, which is also the burst size. `None` means
    /// unlimited.
    ///
    /// Keepalives, releases, logins, and etcd watches are exempt.
    pub requests_per_second: Option<NonZeroU32>,
    /// The request rate limit for each user or subject.
    pub requests_per_second_per_user: Option<NonZeroU32>,
    /// The proxies that we trust to report a request's address in `X-Forwarded-For`. That address
    /// is used for limits and the audit log. These proxies are exempt from
    /// [`Self::connections_per_address_max`].
    pub trusted_proxies: TrustedProxies,
    /// How long to wait for a TLS handshake, a connection's first bytes, or an HTTP/1 request head.
    pub head_deadline: Duration,
    /// The interval between HTTP/2 pings.
    pub ping_after: Duration,
    /// How long to wait for the reply to a ping.
    pub ping_timeout: Duration,
    /// How long requests have to finish when the server shuts down.
    pub drain_deadline: Duration,
    /// Whether the JSON gateway is enabled.
    pub serves_gateway: bool,
    /// The host names allowed in HTTP requests that don't use TLS.
    pub hosts: Names,
    /// The origins that are allowed to read HTTP responses. They must be listed explicitly, so
    /// [`Names::Any`] allows none of them.
    pub origins: Names,
    /// Verifies service tokens and tokens from trusted issuers.
    pub access_tokens: AccessTokens,
    /// The keys for config secrets. The first key is used to encrypt, and any of them can decrypt.
    /// If the list is empty, the member can do neither.
    ///
    /// The keys for stream tickets are also derived from these.
    pub config_secret_keys: Vec<SecretKey>,
    /// The audit log, if it's enabled.
    pub audit: Option<Audit>,
    /// The number of lines dropped from the process's log. This is shown on the metrics page.
    pub lost_log_lines: Counter,
    /// The trace exporter, if tracing is enabled.
    pub traces: Option<Traces>,
    /// The executable that validates JSON schemas in a child process. If this is `None`, requests
    /// that need validation fail.
    pub schema_program: Option<PathBuf>,
}

/// A 256-bit key that's hidden in `Debug` output.
#[derive(Clone, Copy)]
pub struct SecretKey([u8; 32]);

impl SecretKey {
    /// Creates a key from its raw bytes.
    #[must_use]
    pub const fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the key's raw bytes.
    #[must_use]
    pub const fn bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl std::fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SecretKey(..)")
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            message_bytes_max: MESSAGE_BYTES_MAX,
            max_concurrent_streams: u32::MAX,
            connections_max: usize::MAX,
            connections_per_address_max: usize::MAX,
            requests_per_second: None,
            requests_per_second_per_user: None,
            trusted_proxies: TrustedProxies::default(),
            head_deadline: Duration::from_secs(5),
            ping_after: Duration::from_secs(2 * 3600),
            ping_timeout: Duration::from_secs(20),
            drain_deadline: Duration::from_millis(1500),
            serves_gateway: true,
            hosts: Names::Any,
            origins: Names::Any,
            access_tokens: AccessTokens::default(),
            config_secret_keys: Vec::new(),
            audit: None,
            lost_log_lines: Counter::default(),
            traces: None,
            schema_program: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_redacts_secret_key() {
        assert_eq!(format!("{:?}", SecretKey::new([7; 32])), "SecretKey(..)");
    }
}
