//! Names of the SRV records.

/// Kind of a service of the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceKind {
    /// Service for clients: `_etcd-client`.
    Client,
    /// Service for other members: `_etcd-server`.
    Peer,
}

/// URL scheme of the members. Each scheme has its own records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// With TLS: the records with `-ssl`.
    Https,
    /// Without TLS.
    Http,
}

/// The service to look up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// Kind of the service.
    pub kind: ServiceKind,
    /// Name of the cluster, if the domain has several. Otherwise empty.
    pub name: String,
    /// The domain that has the records.
    pub domain: String,
}

impl Scheme {
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::Https => "https",
            Self::Http => "http",
        }
    }
}

impl Service {
    /// Returns the name of the records for one scheme.
    pub(crate) fn record(&self, scheme: Scheme) -> String {
        let service = match self.kind {
            ServiceKind::Client => "_etcd-client",
            ServiceKind::Peer => "_etcd-server",
        };
        let ssl = match scheme {
            Scheme::Https => "-ssl",
            Scheme::Http => "",
        };
        let dash = if self.name.is_empty() { "" } else { "-" };
        format!("{service}{ssl}{dash}{}._tcp.{}", self.name, self.domain)
    }
}
