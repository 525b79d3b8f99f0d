//! The signal that ends waits, streams, and connections when the server shuts down.

use tokio::sync::watch as latest;

/// The signal that the server is shutting down. It's cheap to clone.
#[derive(Clone, Debug)]
pub struct Draining(latest::Receiver<bool>);

impl Draining {
    /// Creates a signal that fires when `stop` becomes true or its sender is dropped.
    #[must_use]
    pub fn new(stop: latest::Receiver<bool>) -> Self {
        Self(stop)
    }

    /// Waits for shutdown to begin, returning immediately if it's already underway.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe. If the future is dropped, you can simply call it again.
    pub async fn begun(&mut self) {
        // An error means that the sender was dropped, so the server is already gone.
        let _ = self.0.wait_for(|stopping| *stopping).await;
    }
}
