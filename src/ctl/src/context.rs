//! Provides everything that a command needs besides its own flags.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use client::{Builder, Quorate};
use etcd_client::{Client, Config, Error};

use crate::cluster::snapshot::SnapshotSink;
use crate::exit::Exit;
use crate::flags::ClaimFlags;
use crate::namespace::Namespace;
use crate::show::Printer;

/// The client, output format, and lock settings that a command runs with.
pub(crate) struct Context {
    pub(crate) config: Config,
    /// The `--dial-timeout` that the user gave. Without one, the SDK adapts to slow members.
    pub(crate) dial_timeout: Option<Duration>,
    /// Whether REST clients try the endpoints in the order listed, instead of shuffling them.
    pub(crate) endpoints_in_order: bool,
    pub(crate) out: Printer,
    /// Whether the binary was invoked as `etcdctl`.
    pub(crate) is_etcdctl: bool,
    /// The namespace for locks and elections, or `None` when we're running as etcdctl.
    pub(crate) namespace: Option<Namespace>,
    pub(crate) claim_flags: ClaimFlags,
    /// When the command started.
    pub(crate) began: Instant,
    pub(crate) snapshot_sink: SnapshotSink,
    /// The two clients are created on first use, since most commands only need one of them.
    pub(crate) client: OnceLock<Client>,
    pub(crate) sdk: OnceLock<Quorate>,
}

impl Context {
    /// Returns the client for the etcd API, creating it if necessary.
    pub(crate) fn client(&self) -> Result<&Client, Error> {
        if let Some(client) = self.client.get() {
            return Ok(client);
        }
        let client = Client::new(self.config.clone())?;
        Ok(self.client.get_or_init(|| client))
    }

    /// Returns the client for recipes, creating it if necessary.
    pub(crate) fn sdk(&self) -> Result<&Quorate, Exit> {
        if let Some(client) = self.sdk.get() {
            return Ok(client);
        }
        let client = build(self.sdk_builder())?;
        Ok(self.sdk.get_or_init(|| client))
    }

    /// Returns an SDK builder configured from the global flags.
    pub(crate) fn sdk_builder(&self) -> Builder {
        self.sdk_builder_for(&self.config)
    }

    /// Returns a REST client that talks to a single member.
    pub(crate) fn sdk_at(&self, endpoint: &str) -> Result<Quorate, Exit> {
        let mut config = self.config.clone();
        config.endpoints = vec![endpoint.to_owned()];
        // etcdctl ignores the TLS flags for an `http://` endpoint, but the SDK would reject them.
        if endpoint.starts_with("http://") {
            config.tls = None;
        }
        build(self.sdk_builder_for(&config))
    }

    /// Returns an SDK builder that's equivalent to the given etcd client configuration.
    pub(crate) fn sdk_builder_for(&self, config: &Config) -> Builder {
        // etcdctl defaults to plaintext even with credentials, whereas the SDK would use HTTPS.
        let is_plain = self.is_etcdctl && config.tls.is_none();
        let endpoints = config.endpoints.iter().map(|endpoint| {
            if is_plain && !endpoint.contains("://") {
                format!("http://{endpoint}")
            } else {
                endpoint.clone()
            }
        });
        let mut builder = builder_for(config)
            .endpoints(endpoints)
            .endpoints_in_order(self.endpoints_in_order);
        if let Some(timeout) = self.dial_timeout {
            builder = builder.connect_timeout(timeout);
        }
        if let Some(name) = self.namespace.as_ref().and_then(Namespace::chosen) {
            builder = builder.namespace(name);
        }
        builder
    }
}

/// Returns an SDK builder with only the settings in `config`.
///
/// The builder ignores the environment. In particular, `QUORATE_SESSION_DIR` must never apply to a
/// wrapper, whose program can outlive it.
pub(crate) fn builder_for(config: &Config) -> Builder {
    let mut builder = Builder::default()
        .endpoints(&config.endpoints)
        .timeout(config.request_timeout);
    if let Some(token) = &config.token {
        builder = builder.token(token.clone());
    }
    if let Some(user) = &config.user {
        builder = builder.user(&user.name, &user.password);
    }
    if let Some(tls) = &config.tls {
        builder = builder.tls(tls.clone());
    }
    builder
}

/// Builds an SDK client. An unusable TLS file has the same exit code as it does for the etcd API.
pub(crate) fn build(builder: Builder) -> Result<Quorate, Exit> {
    builder
        .build()
        .map_err(|error| Exit::bad_connection(error.to_string()))
}
