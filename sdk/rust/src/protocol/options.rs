//! The settings of a client, and their defaults.

use std::time::Duration;

use etcd_client::{Config, Tls, Token, host_name};

use super::diagnostics::Diagnostics;

pub(crate) struct Options {
    /// Endpoints, TLS and credentials.
    pub(crate) connection: Config,
    pub(crate) namespace: Option<String>,
    pub(crate) name: String,
    pub(crate) ttl: Duration,
    pub(crate) disconnect_grace: Option<Duration>,
    pub(crate) timeout: Duration,
    pub(crate) diagnostics: Diagnostics,
}

impl Options {
    pub(crate) fn new(variable: fn(&str) -> Option<String>) -> Self {
        let endpoints = variable("QUORATE").unwrap_or_else(|| "127.0.0.1:2379".to_owned());
        Self {
            connection: Config {
                token: variable("QUORATE_TOKEN").map(Token::from),
                tls: variable("QUORATE_CA_FILE").map(|file| Tls {
                    trusted_ca: Some(file.into()),
                    ..Tls::default()
                }),
                // The timeout of the attempt covers the connection.
                connect_timeout: Duration::MAX,
                ..Config::at([endpoints])
            },
            namespace: variable("QUORATE_NAMESPACE"),
            name: host_name(),
            ttl: Duration::from_secs(10),
            disconnect_grace: Some(Duration::from_secs(5)),
            timeout: Duration::from_secs(30),
            diagnostics: Diagnostics::default(),
        }
    }
}
