//! Looks up SRV records, which the operating system's host lookup doesn't support.
//!
//! hickory reads the system's DNS settings and talks to the name servers. We decide which name and
//! which server to try next, because its own order differs from etcd's in ways that can hide a
//! cluster (see WORKAROUNDS.md).

use std::net::SocketAddr;
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{
    NameServerConfig, ProtocolConfig, ResolveHosts, ResolverConfig, ResolverOpts,
};
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::rdata::SRV;
use hickory_resolver::proto::rr::{Name, RData};
use hickory_resolver::system_conf::read_system_conf;
use thiserror::Error;

use crate::race::first_success;
use crate::srv::{Scheme, Service};

/// An error from an SRV lookup.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LookupError {
    /// The system's DNS settings can't be read, or they list no name server.
    #[error(
        "failed to read the system's DNS settings: {0}; /etc/resolv.conf must list a server, such \
         as `nameserver 127.0.0.1`"
    )]
    Settings(String),
    /// There are no records, or no name server gave an answer.
    #[error("lookup {name}: {reason}")]
    Lookup {
        /// The name we were looking up.
        name: String,
        /// Why the lookup failed.
        reason: String,
    },
}

/// The name servers, search domains, and timeouts to use for SRV lookups.
///
/// Lookups must run within a tokio runtime.
#[derive(Clone, Debug)]
pub struct Resolver {
    /// The servers in the order we ask them. Each one appears a second time with TCP only.
    servers: Vec<NameServerConfig>,
    search: Vec<Name>,
    options: ResolverOpts,
}

impl Resolver {
    /// Creates a resolver that uses the system's name servers.
    ///
    /// # Errors
    ///
    /// Fails if the system's DNS settings can't be read or list no name server.
    pub fn from_system() -> Result<Self, LookupError> {
        let (config, options) =
            read_system_conf().map_err(|error| LookupError::Settings(error.to_string()))?;
        Ok(Self::new(config, options))
    }

    /// Creates a resolver that uses only the name server at `address`.
    #[must_use]
    pub fn at(address: SocketAddr) -> Self {
        let config = ResolverConfig::from_name_servers(vec![server_at(address)]);
        Self::new(config, ResolverOpts::default())
    }

    pub(super) fn new(config: ResolverConfig, mut options: ResolverOpts) -> Self {
        let (_, search, mut servers) = config.into_parts();
        // hickory drops a UDP response that's truncated in the middle of a record, so silence may
        // also mean that we need TCP.
        for mut server in servers.clone() {
            let connections = &mut server.connections;
            connections.retain(|connection| matches!(connection.protocol, ProtocolConfig::Tcp));
            servers.push(server);
        }
        // resolv.conf counts the first attempt, but hickory only counts the retries.
        options.attempts = options.attempts.saturating_sub(1);
        options.timeout = options.timeout.max(Duration::from_secs(1));
        options.use_hosts_file = ResolveHosts::Never;
        Self {
            servers,
            search,
            options,
        }
    }

    /// Returns the members' URLs in priority order. The list is empty if the domain declares that
    /// it doesn't offer the service.
    ///
    /// # Errors
    ///
    /// Fails if there are no records or if no name server responds.
    pub async fn urls(
        &self,
        service: &Service,
        scheme: Scheme,
    ) -> Result<Vec<String>, LookupError> {
        let name = service.record(scheme);
        let records = self.records(&name).await;
        let mut records = records.map_err(|reason| LookupError::Lookup { name, reason })?;
        records.retain(|record| !record.target.is_root());
        let mut targets: Vec<_> = records
            .iter()
            .map(|record| {
                let host = record.target.to_lowercase().to_ascii();
                let host = host.trim_end_matches('.').to_owned();
                (record.priority, host, record.port)
            })
            .collect();
        targets.sort();
        let url = |(_, host, port)| format!("{}://{host}:{port}", scheme.text());
        Ok(targets.into_iter().map(url).collect())
    }

    /// Returns the records of the first candidate name that has any. Like etcd, we keep searching
    /// after an error.
    async fn records(&self, name: &str) -> Result<Vec<SRV>, String> {
        let name = Name::from_ascii(name).map_err(|error| format!("invalid DNS name: {error}"))?;
        let mut failure = None;
        for name in self.candidates(name) {
            let attempts = self.servers.iter().map(|server| self.ask(server, &name));
            match first_success(attempts.collect(), self.options.timeout).await {
                Ok(records) if records.is_empty() => {}
                Ok(records) => return Ok(records),
                Err(reasons) => failure = failure.or(reasons.into_iter().next()),
            }
        }
        Err(failure.unwrap_or_else(|| "no such host".to_owned()))
    }

    /// Returns the fully qualified names to try, in the order that resolv.conf(5) describes.
    fn candidates(&self, mut name: Name) -> Vec<Name> {
        if name.is_fqdn() {
            return vec![name];
        }
        let within = |domain| name.clone().append_domain(domain).ok();
        let mut names: Vec<_> = self.search.iter().filter_map(within).collect();
        let has_enough_dots = usize::from(name.num_labels()) > self.options.ndots;
        name.set_fqdn(true);
        names.insert(if has_enough_dots { 0 } else { names.len() }, name);
        names
    }

    /// Asks one server. The list is empty if the server says that there are no such records.
    async fn ask(&self, server: &NameServerConfig, name: &Name) -> Result<Vec<SRV>, String> {
        let failed = |error: NetError| format!("{}: {error}", server.ip);
        let config = ResolverConfig::from_name_servers(vec![server.clone()]);
        let resolver = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
            .with_options(self.options.clone())
            .build()
            .map_err(failed)?;
        let lookup = match Box::pin(resolver.srv_lookup(name.clone())).await {
            Err(error) if error.is_no_records_found() => return Ok(Vec::new()),
            lookup => lookup.map_err(failed)?,
        };
        let answers = lookup.answers().iter();
        let records = answers.filter_map(|record| match &record.data {
            RData::SRV(record) => Some(record.clone()),
            _ => None,
        });
        Ok(records.collect())
    }
}

pub(super) fn server_at(address: SocketAddr) -> NameServerConfig {
    let mut server = NameServerConfig::udp_and_tcp(address.ip());
    for connection in &mut server.connections {
        connection.port = address.port();
    }
    server
}
