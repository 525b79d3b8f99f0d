//! Manages the peer port. We bind it before touching the data directory, and close it after
//! everything else.

use std::net::IpAddr;
use std::sync::Arc;

use consensus::Serve;
use tokio::sync::watch as latest;
use tokio::task::JoinHandle;
use transport::{Absent, Listener, Peer};

use crate::config::{Config, PeerListen};
use crate::lifecycle::failure::Failure;

pub(crate) struct PeerPort {
    pub(crate) tls: Option<tls::Acceptor>,
    peer: latest::Sender<Arc<dyn Peer>>,
    stop: latest::Sender<bool>,
    task: JoinHandle<()>,
}

impl PeerPort {
    /// Binds the port and starts accepting connections. Requests wait until a peer has been set
    /// through [`Self::serve`].
    ///
    /// Returns `None` if the port is in use and the settings allow running without it.
    pub(crate) async fn open(config: &Config) -> Result<Option<Self>, Failure> {
        let (PeerListen::At(urls) | PeerListen::IfFree(urls)) = &config.peer_listen;
        match (
            Listener::bind(urls, config.peer_tls.as_ref(), config.timing()).await,
            &config.peer_listen,
        ) {
            (Ok(listener), _) => Ok(Some(Self::begin(listener))),
            (Err(error), PeerListen::At(_)) => Err(error.into()),
            (Err(error), PeerListen::IfFree(_)) => {
                tracing::warn!(
                    %error,
                    "failed to open the peer port; continuing without it. Set --listen-peer-urls \
                     before adding members"
                );
                Ok(None)
            }
        }
    }

    fn begin(listener: Listener) -> Self {
        for address in listener.addresses() {
            tracing::info!(%address, "serving peer traffic");
        }
        let (stop, mut stopping) = latest::channel(false);
        let (peer, served) = latest::channel::<Arc<dyn Peer>>(Arc::new(Absent));
        let stopped = async move { drop(stopping.wait_for(|stop| *stop).await) };
        Self {
            tls: listener.tls(),
            peer,
            stop,
            task: consensus::spawn(listener.serve(served, stopped)),
        }
    }

    /// Returns a callback that sets which peer handles the requests on this port.
    pub(crate) fn serve(&self) -> Serve {
        let served = self.peer.clone();
        Arc::new(move |peer| drop(served.send_replace(peer)))
    }

    /// Closes the port and waits until it's closed.
    pub(crate) async fn close(self) {
        let _ = self.stop.send(true);
        let _ = self.task.await;
    }
}

impl Config {
    /// Returns whether a process on another machine could pose as a member.
    #[must_use]
    pub fn is_open_to_non_members(&self) -> bool {
        let (PeerListen::At(urls) | PeerListen::IfFree(urls)) = &self.peer_listen;
        let checks_callers = self
            .peer_tls
            .as_ref()
            .is_some_and(|tls| tls.checks_callers());
        !urls
            .iter()
            .all(|url| is_closed_to_non_members(url, checks_callers))
    }
}

/// Returns whether only members and local processes can connect to `url`. Certificates are only
/// checked over TLS.
fn is_closed_to_non_members(url: &str, checks_callers: bool) -> bool {
    is_local(url) || checks_callers && url.starts_with("https://")
}

/// Returns whether `url` is only reachable from this machine.
pub(super) fn is_local(url: &str) -> bool {
    let authority = url.split_once("://").map_or("", |(_, rest)| rest);
    let host = authority.rsplit_once(':').map_or("", |(host, _)| host);
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_loopback =
        host == "localhost" || address.is_ok_and(|address| address.to_canonical().is_loopback());
    is_loopback || transport::unix_path(url).is_some()
}

#[cfg(test)]
mod tests {
    use super::is_closed_to_non_members;

    #[test]
    fn requiring_client_certificates_keeps_non_members_out_only_when_tls_is_on() {
        for (url, checks_callers, is_closed) in [
            ("https://0.0.0.0:2380", true, true),
            ("https://0.0.0.0:2380", false, false),
            ("http://0.0.0.0:2380", true, false),
            ("http://localhost:2380", false, true),
            ("http://[::ffff:127.0.0.1]:2380", false, true),
            ("http://127.example.com:2380", false, false),
            ("unix:///run/peers", false, true),
        ] {
            assert_eq!(
                is_closed_to_non_members(url, checks_callers),
                is_closed,
                "{url}, {checks_callers}"
            );
        }
    }
}
