//! Origin and user of a request, carried through all layers.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use http::Extensions;
use recipes::names::Namespace;

use super::log::Audit;

/// The origin of a request. It is in the extensions of each request if there is an audit log.
#[derive(Clone, Debug)]
pub struct SharedOrigin {
    pub(super) origin: Arc<Origin>,
    /// Whether the JSON gateway has translated the request to gRPC.
    pub(super) is_translated: bool,
}

/// The part that all steps of a request share.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) audit: Audit,
    pub(super) address: SocketAddr,
    /// The common name in the client certificate of the connection.
    pub(super) certificate: Option<String>,
    pub(super) user: OnceLock<String>,
    pub(super) namespace: OnceLock<Namespace>,
}

impl SharedOrigin {
    /// The trail of a request from `address`.
    pub(crate) fn new(audit: Audit, address: SocketAddr, certificate: Option<String>) -> Self {
        let origin = Origin {
            audit,
            address,
            certificate,
            user: OnceLock::new(),
            namespace: OnceLock::new(),
        };
        Self {
            origin: Arc::new(origin),
            is_translated: false,
        }
    }

    /// The trail of the request with these extensions.
    pub fn from_extensions(extensions: &Extensions) -> Option<Self> {
        extensions.get::<Self>().cloned()
    }

    /// Records the user of the request, if it has one.
    pub fn is_of(&self, user: &str) {
        if !user.is_empty() {
            self.origin.user.get_or_init(|| user.to_owned());
        }
    }

    /// Records the user of the request with these extensions.
    pub fn identify(extensions: &Extensions, user: &str) {
        if let Some(trail) = extensions.get::<Self>() {
            trail.is_of(user);
        }
    }

    /// Records the namespace of the request, which its path need not name.
    pub fn set_namespace(&self, namespace: Namespace) {
        self.origin.namespace.get_or_init(|| namespace);
    }

    /// Records that the request continues as a gRPC call.
    pub fn translate(extensions: &mut Extensions) {
        if let Some(trail) = extensions.get_mut::<Self>() {
            trail.is_translated = true;
        }
    }
}
