//! The real network: connections to members over gRPC.

use std::sync::Arc;

use net::dns::Cache;
use tls::Connector;

use crate::endpoint::Settings;
use crate::remote_peer::RemotePeer;
use crate::{Dialer, Peer, SetupError, Timing, Tls};

/// Dials members over TCP or Unix sockets. By default it has no TLS, for peer URLs with `http://`.
#[derive(Clone, Debug, Default)]
pub struct Network {
    pub(crate) settings: Settings,
}

impl Network {
    /// Returns a network whose deadlines derive from `timing`. URLs with `https://` need `tls`.
    ///
    /// # Errors
    ///
    /// [`SetupError::Tls`]: a TLS file or setting cannot be used. Show the error to the operator.
    pub fn new(tls: Option<&Tls>, timing: Timing) -> Result<Self, SetupError> {
        let settings = Settings {
            tls: tls.map(Tls::connector).transpose()?,
            timing,
            dns: Cache::default(),
        };
        Ok(Self { settings })
    }

    /// The TLS of its connections, if it has any.
    #[must_use]
    pub fn tls(&self) -> Option<Connector> {
        self.settings.tls.clone()
    }
}

impl Dialer for Network {
    fn dial(&self, urls: &[String]) -> Arc<dyn Peer> {
        Arc::new(RemotePeer::new(urls, &self.settings))
    }

    fn timing(&self) -> Timing {
        self.settings.timing
    }
}
