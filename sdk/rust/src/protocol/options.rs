//! Defines the client's settings and their defaults.

use std::path::PathBuf;
use std::time::Duration;

use dial::{Credentials, Tls, Token, host_name};

use super::diagnostics::Diagnostics;
use super::name::{Resolver, system_resolver};
use crate::error::{Error, Result};

pub(crate) struct Options {
    pub(crate) endpoints: Vec<String>,
    pub(crate) endpoints_in_order: bool,
    pub(super) resolver: Resolver,
    /// The error from an invalid environment variable, which we defer until the client is built.
    pub(crate) validity: Result<()>,
    pub(crate) tls: Option<Tls>,
    pub(crate) user: Option<Credentials>,
    pub(crate) token: Option<Token>,
    pub(crate) namespace: Option<String>,
    pub(crate) name: String,
    pub(crate) ttl: Duration,
    pub(crate) timeout: Duration,
    pub(crate) connect_timeout: Duration,
    /// The session directory, which is empty if there isn't one.
    pub(crate) session_dir: PathBuf,
    pub(crate) diagnostics: Diagnostics,
}

impl Options {
    pub(crate) fn new(variable: fn(&str) -> Option<String>) -> Self {
        let non_empty = |name| variable(name).filter(|value| !value.is_empty());
        let endpoints = non_empty("QUORATE").unwrap_or_else(|| "127.0.0.1:2379".to_owned());
        let in_order = non_empty("QUORATE_ENDPOINTS_IN_ORDER")
            .map_or(Ok(false), |value| value.parse())
            .map_err(|_| Error::invalid("QUORATE_ENDPOINTS_IN_ORDER must be true or false"));
        Self {
            endpoints: vec![endpoints],
            endpoints_in_order: matches!(in_order, Ok(true)),
            resolver: system_resolver(),
            validity: in_order.map(drop),
            tls: non_empty("QUORATE_CA_FILE").map(|file| Tls {
                trusted_ca: Some(file.into()),
                ..Tls::default()
            }),
            user: None,
            // An empty token has to cause an error rather than an unauthenticated request.
            token: variable("QUORATE_TOKEN").map(Token::from),
            namespace: non_empty("QUORATE_NAMESPACE"),
            name: host_name(),
            ttl: Duration::from_secs(30),
            timeout: Duration::from_secs(30),
            connect_timeout: Duration::MAX,
            session_dir: variable("QUORATE_SESSION_DIR").unwrap_or_default().into(),
            diagnostics: Diagnostics::default(),
        }
    }

    /// Returns the individual endpoints, splitting up any comma-separated lists.
    pub(crate) fn each_endpoint(&self) -> impl Iterator<Item = &str> {
        let lists = self.endpoints.iter();
        lists.flat_map(|list| list.split(',')).map(str::trim)
    }

    /// Makes a remote endpoint without a scheme use HTTPS if there are credentials to send.
    pub(super) fn secured(&self, endpoint: &str) -> String {
        if self.token.is_some() || self.user.is_some() {
            dial::for_credentials(endpoint)
        } else {
            endpoint.to_owned()
        }
    }
}
