//! The signal that the server stops, and the expiry of access tokens. Streams and connections wait
//! for them, because they would not end otherwise.

use tokio::sync::watch as latest;
use tokio::time::{Instant, sleep_until};

/// Signals the stop. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Draining(latest::Receiver<bool>);

impl Draining {
    /// The server stops when `stop` becomes true, or its sender is dropped.
    #[must_use]
    pub fn new(stop: latest::Receiver<bool>) -> Self {
        Self(stop)
    }

    /// Returns when the server stops; at once if it is stopping already.
    ///
    /// # Cancel safety
    ///
    /// The call can be repeated after it was dropped.
    pub async fn begun(&mut self) {
        // An error means that the sender is gone, and so the server.
        let _ = self.0.wait_for(|stopping| *stopping).await;
    }
}

/// Returns at `time`; never for `None`.
pub async fn end_of(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}
