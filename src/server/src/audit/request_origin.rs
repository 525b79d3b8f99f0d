//! Carries a request's origin and user through all layers of the server.

use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};

use model::ServiceTokenId;
use parking_lot::Mutex;
use recipes::names::Namespace;

use super::log::Audit;
use crate::auth::service_tokens::digest_of;
use crate::connection::admission::network;
use crate::request_ids::ClientIds;

/// Where a request came from and who sent it. It only exists if the audit log is enabled.
#[derive(Clone, Debug)]
pub struct SharedOrigin {
    pub(super) origin: Arc<Origin>,
}

/// The origin data that all stages of a request share.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) audit: Audit,
    /// The remote end of the connection.
    pub(super) peer: SocketAddr,
    /// The client's address, if the peer is a trusted proxy that supplied one.
    pub(super) forwarded_for: Option<IpAddr>,
    /// The client's address, in the form that's used for enforcing limits.
    pub(super) network: IpAddr,
    /// The common name in the client's certificate.
    pub(super) certificate: Option<String>,
    /// Whether the JSON gateway translates the request to gRPC.
    pub(super) is_translated: bool,
    pub(super) ids: ClientIds,
    /// Whether authentication was enabled when the request arrived.
    pub(super) needs_authentication: bool,
    pub(super) user: OnceLock<String>,
    pub(super) token_id: OnceLock<ServiceTokenId>,
    /// Why the most recent check rejected the token. Streams check their token repeatedly.
    pub(super) token_refusal: Mutex<Option<String>>,
    pub(super) namespace: OnceLock<Namespace>,
}

impl SharedOrigin {
    pub(crate) fn new(
        audit: Audit,
        peer: SocketAddr,
        forwarded_for: Option<IpAddr>,
        certificate: Option<String>,
        is_translated: bool,
        ids: ClientIds,
        needs_authentication: bool,
    ) -> Self {
        let origin = Origin {
            audit,
            peer,
            forwarded_for,
            network: network(forwarded_for.unwrap_or(peer.ip())),
            certificate,
            is_translated,
            ids,
            needs_authentication,
            user: OnceLock::new(),
            token_id: OnceLock::new(),
            token_refusal: Mutex::new(None),
            namespace: OnceLock::new(),
        };
        Self {
            origin: Arc::new(origin),
        }
    }

    /// Records the authenticated user.
    pub(crate) fn set_user(&self, user: &str) {
        self.origin.user.get_or_init(|| user.to_owned());
        *self.origin.token_refusal.lock() = None;
    }

    /// Records the ID of an access token, whether or not the token is valid.
    ///
    /// Never pass any other kind of credential. A client may have sent a password by mistake. The
    /// ID is a hash, so anyone who reads the log could use it to guess that password.
    pub(crate) fn set_access_token(&self, token: &str) {
        let id = || ServiceTokenId::from_digest(&digest_of(token));
        self.origin.token_id.get_or_init(id);
    }

    /// Records why the token was rejected.
    pub(crate) fn set_token_refusal(&self, cause: impl Display) {
        *self.origin.token_refusal.lock() = Some(cause.to_string());
    }

    /// Records the request's namespace, since the path may not contain it.
    pub fn set_namespace(&self, namespace: Namespace) {
        self.origin.namespace.get_or_init(|| namespace);
    }
}
