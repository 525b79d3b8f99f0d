//! Describes the client behind a connection, and passes that information on in request extensions.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use opentelemetry::TraceId;

use crate::audit::{Audit, SharedOrigin};
use crate::auth::logins::LoginFrom;
use crate::connection::account::ConnectionAccounts;
use crate::connection::activity::Activity;
use crate::connection::admission::{AddressRate, network};
use crate::methods::Method;
use crate::request_ids::ClientIds;
use crate::trusted_proxies::TrustedProxies;

/// A verified client certificate. It's added to the extensions of each gRPC and HTTP request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The common name of the certificate's subject.
    pub common_name: String,
}

/// An extension that marks a request as having arrived over TLS. It isn't set on gRPC calls.
#[derive(Clone, Copy, Debug)]
pub struct Secured;

/// The properties of a connection that are attached to all of its requests.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientInfo {
    pub(crate) address: Option<IpAddr>,
    /// The full list of trusted proxies. This is only set if the peer is one of them.
    pub(crate) proxies: Option<TrustedProxies>,
    pub(crate) secured: Option<Secured>,
    pub(crate) certificate: Option<ClientCertificate>,
    /// Whether the peer presented a verified certificate, even one that doesn't name a user.
    pub(crate) is_certified: bool,
    pub(crate) address_rate: Option<AddressRate>,
    pub(crate) activity: Activity,
    pub(crate) accounts: Arc<ConnectionAccounts>,
    /// The audit log, along with the address to record for this connection.
    pub(crate) audit: Option<(Audit, SocketAddr)>,
}

impl ClientInfo {
    /// Marks the connection as using TLS. `user` is the user named in the client's certificate, if
    /// any.
    pub(crate) fn over_tls(self, user: Option<String>) -> Self {
        Self {
            secured: Some(Secured),
            certificate: user.map(|common_name| ClientCertificate { common_name }),
            ..self
        }
    }

    /// Returns the client that a trusted proxy named, or `None` if the peer itself is the client.
    pub(crate) fn forwarded_for(&self, headers: &http::HeaderMap) -> Option<IpAddr> {
        self.proxies.as_ref()?.client_in(headers)
    }

    /// Returns whether protected mode serves this client while authentication is disabled.
    pub(crate) fn is_trusted(&self, headers: &http::HeaderMap) -> bool {
        let Some(address) = self.address else {
            return false;
        };
        match &self.proxies {
            Some(proxies) => proxies.is_from_loopback(address, headers),
            None => self.is_certified || address.to_canonical().is_loopback(),
        }
    }

    /// Adds only the extensions that the request needs. Each extension costs an allocation, and
    /// most gRPC calls don't need any.
    pub(crate) fn mark<B>(
        &self,
        request: &mut http::Request<B>,
        called: Option<Method>,
        speaks_grpc: bool,
        forwarded_for: Option<IpAddr>,
    ) {
        if let Some(address) = forwarded_for
            .or(self.address)
            .filter(|_| called == Some(Method::Authenticate))
        {
            request.extensions_mut().insert(LoginFrom(address));
        }
        let extensions = request.extensions_mut();
        if let Some(secured) = self.secured.filter(|_| !speaks_grpc) {
            extensions.insert(secured);
        }
        if let Some(certificate) = &self.certificate {
            extensions.insert(certificate.clone());
        }
        if let Some(rate) = &self.address_rate {
            extensions.insert(match forwarded_for {
                Some(client) => rate.of_client(client),
                None => rate.clone(),
            });
        }
    }

    /// Attaches the request's origin if the audit log is enabled.
    pub(crate) fn mark_for_audit<B>(
        &self,
        request: &mut http::Request<B>,
        forwarded_for: Option<IpAddr>,
        trace_of_span: Option<TraceId>,
        needs_authentication: bool,
    ) {
        let Some((audit, peer)) = &self.audit else {
            return;
        };
        let certificate = self
            .certificate
            .as_ref()
            .map(|certificate| certificate.common_name.clone());
        let origin = SharedOrigin::new(
            audit.clone(),
            *peer,
            forwarded_for,
            network(forwarded_for.unwrap_or(peer.ip())),
            certificate,
            ClientIds::new(request.headers(), trace_of_span),
            needs_authentication,
        );
        request.extensions_mut().insert(origin);
    }
}
