//! Countdown latches.

use std::time::Duration;

use http::Method;
use serde_json::json;

use super::Parties;
use crate::client::Quorate;
use crate::error::Result;
use crate::wait::Wait;

impl Quorate {
    /// Returns the latch of this name. Give each run its own name, because a latch stays open.
    pub fn latch(&self, name: &str) -> Latch {
        Latch(Parties::new(self, "latches", name))
    }
}

/// A latch opens when a number of parties are done, and then stays open.
#[derive(Clone, Debug)]
pub struct Latch(Parties);

impl Latch {
    /// Lets the members delete the latch this long after the count-down or the abort that creates it.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.0.ttl = Some(ttl);
        self
    }

    /// Records that `party` is done, and does not wait. Each name counts once. The latch opens at
    /// `count` names, from 1 to 4,000.
    ///
    /// # Errors
    /// The code `barrier-mismatch` if the latch has another count, `barrier-broken` after an abort,
    /// and the [errors of each request](crate::Error#request-errors).
    pub async fn count_down(&self, count: u32, party: &str) -> Result<()> {
        let request = self.0.arrival(party, json!({ "count": count }));
        self.0.remote.write(request).await
    }

    /// Waits until the latch is open. One that does not exist yet is closed.
    pub fn wait(&self) -> Wait {
        let remote = &self.0.remote;
        Wait::new(&remote.client, remote.request(Method::GET, ""))
    }

    /// Breaks the latch for good, unless it is open. Each wait then fails with the reason.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn abort(&self, reason: &str) -> Result<()> {
        self.0.abort(reason).await
    }
}
