//! Fake member that is served on the loopback.

use std::sync::Arc;

use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use super::fake::Fake;
use crate::{Dialer, Listener, Network, Peer, Timing};

/// Returns `peer` in the form that a listener serves.
pub(super) fn always(peer: Arc<dyn Peer>) -> watch::Receiver<Arc<dyn Peer>> {
    watch::channel(peer).1
}

/// A served member. It stops when this value is dropped.
pub(super) struct Served {
    pub(super) url: String,
    stop: oneshot::Sender<()>,
    serving: JoinHandle<()>,
}

impl Served {
    pub(super) async fn start(peer: Arc<Fake>) -> Self {
        Self::start_at("http://127.0.0.1:0", peer).await
    }

    pub(super) async fn start_at(url: &str, peer: Arc<Fake>) -> Self {
        let listener = Listener::bind(&[url.to_owned()], None, Timing::default())
            .await
            .expect("a free port");
        let url = format!("http://{}", listener.addresses()[0]);
        let (stop, stopped) = oneshot::channel();
        let serving =
            tokio::spawn(listener.serve(always(peer), async { stopped.await.unwrap_or(()) }));
        Self { url, stop, serving }
    }

    /// Opens a connection to the member.
    pub(super) fn dial(&self) -> Arc<dyn Peer> {
        Network::default().dial(std::slice::from_ref(&self.url))
    }

    /// Sends the stop signal.
    pub(super) fn begin_stop(self) -> JoinHandle<()> {
        self.stop.send(()).expect("it is serving");
        self.serving
    }

    /// Stops the member, and waits until it has stopped.
    pub(super) async fn stop(self) {
        self.begin_stop().await.expect("no panic");
    }
}
