//! Context of a command: all that it needs besides its flags.

use std::sync::OnceLock;
use std::time::Instant;

use client::{Builder, Quorate};
use etcd_client::{Client, Config};

use crate::cluster::snapshot::SnapshotSink;
use crate::exit::Exit;
use crate::flags::ClaimFlags;
use crate::namespace::Namespace;
use crate::show::Printer;

/// Client, output format, and settings of locks for a command.
pub(crate) struct Context {
    pub(crate) client: Client,
    pub(crate) config: Config,
    pub(crate) out: Printer,
    /// Whether the program runs under the name `etcdctl`.
    pub(crate) is_etcdctl: bool,
    /// Namespace of locks and elections. None for etcdctl.
    pub(crate) namespace: Option<Namespace>,
    pub(crate) claim_flags: ClaimFlags,
    /// When the command began.
    pub(crate) began: Instant,
    pub(crate) snapshot_sink: SnapshotSink,
    /// Only commands for the recipes need it.
    pub(crate) sdk: OnceLock<Quorate>,
}

impl Context {
    /// Returns the client for the recipes.
    pub(crate) fn sdk(&self) -> Result<&Quorate, Exit> {
        if let Some(client) = self.sdk.get() {
            return Ok(client);
        }
        let client = self.sdk_builder().build()?;
        Ok(self.sdk.get_or_init(|| client))
    }

    /// Returns the settings of the SDK that follow from the global flags.
    pub(crate) fn sdk_builder(&self) -> Builder {
        self.sdk_builder_for(&self.config)
    }

    /// Returns a client of the REST API of one member.
    pub(crate) fn sdk_at(&self, endpoint: &str) -> Result<Quorate, Exit> {
        let mut config = self.config.clone();
        config.endpoints = vec![endpoint.to_owned()];
        // etcdctl ignores its TLS flags for such an endpoint, while the SDK would refuse them.
        if endpoint.starts_with("http://") {
            config.tls = None;
        }
        Ok(self.sdk_builder_for(&config).build()?)
    }

    /// Returns the settings of the SDK that match these settings of the etcd client.
    pub(crate) fn sdk_builder_for(&self, config: &Config) -> Builder {
        let mut builder = Builder::default()
            .endpoints(&config.endpoints)
            .timeout(config.request_timeout);
        if let Some(name) = self.namespace.as_ref().and_then(Namespace::chosen) {
            builder = builder.namespace(name);
        }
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
}
