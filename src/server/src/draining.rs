//! Lets streams and connections wait for the server to shut down or for an access token to expire.
//! Without these signals, they would never close.

pub use coordination::Draining;
use tokio::time::{Instant, sleep_until};

/// Sleeps until `time`, or forever if it's `None`.
pub async fn end_of(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}
