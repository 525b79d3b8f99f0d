//! The pause between two attempts of a request.

use std::time::Duration;

use tokio::time::sleep;

use crate::balance::random;

/// First backoff after all members have failed. It doubles up to [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(25);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Exponential backoff between attempts.
#[derive(Debug)]
pub(crate) struct Backoff(Duration);

impl Backoff {
    pub(crate) const fn new() -> Self {
        Self(BACKOFF_MIN)
    }

    pub(crate) async fn wait(&mut self) {
        // A random part is subtracted, so that clients which lost the same member do not all call
        // the next one at once.
        sleep(
            self.0
                .mul_f32(1.0 - f32::from(random().to_le_bytes()[0]) / 512.0),
        )
        .await;
        self.0 = (self.0 * 2).min(BACKOFF_MAX);
    }
}
