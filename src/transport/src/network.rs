//! The real network: connections to members over gRPC.

use std::sync::Arc;

use tls::Connector;

use crate::remote_peer::RemotePeer;
use crate::{Dialer, Peer, SetupError, Tls};

/// Dials members over TCP or Unix sockets. By default it has no TLS, for peer URLs with `http://`.
#[derive(Clone, Debug, Default)]
pub struct Network {
    tls: Option<Connector>,
}

impl Network {
    /// Returns a network with TLS for peer URLs with `https://`.
    ///
    /// # Errors
    ///
    /// [`SetupError::Tls`]: a TLS file or setting cannot be used. Show the error to the operator.
    pub fn with_tls(tls: &Tls) -> Result<Self, SetupError> {
        Ok(Self {
            tls: Some(tls.connector()?),
        })
    }
}

impl Dialer for Network {
    fn dial(&self, urls: &[String]) -> Arc<dyn Peer> {
        Arc::new(RemotePeer::new(urls, self.tls.as_ref()))
    }
}
