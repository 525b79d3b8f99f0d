//! Provides barriers, which let a set of parties wait for each other.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};

use crate::client::Quorate;
use crate::error::{Error, Result};
use crate::protocol::encoding::{escape, millis};
use crate::protocol::request::Request;
use crate::remote::Remote;
use crate::wait::Wait;

impl Quorate {
    /// Returns a handle to the barrier called `name`.
    ///
    /// Use a different name for each run, because a round never closes again once it has opened.
    pub fn barrier(&self, name: &str) -> Barrier {
        Barrier {
            remote: Remote::new(self, "barriers", name),
            ttl: None,
        }
    }
}

/// A barrier that opens each round once `count` named parties have arrived.
///
/// A barrier that doesn't exist yet is considered closed, so it's safe to start waiting before the
/// first party arrives.
#[derive(Clone, Debug)]
pub struct Barrier {
    remote: Remote,
    ttl: Option<Duration>,
}

impl Barrier {
    /// Sets how long the barrier is kept before it's deleted, from 1 second to 30 days.
    ///
    /// This only takes effect if the barrier is created by an arrival or abort through this handle.
    /// By default, a barrier is kept until you delete it.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// Records that `party` has arrived in round 1, without waiting for the others.
    ///
    /// Each party name is counted only once, so keep it stable across restarts. All parties must
    /// pass the same `count`, which can range from 1 to 4,000.
    ///
    /// # Errors
    ///
    /// Besides the usual [request errors](crate::Error#request-errors), this can fail with one of
    /// the following [codes](Error::code). Retrying won't help with any of them.
    ///
    /// - `barrier-full` if `count` other parties have already arrived.
    /// - `barrier-mismatch` if the barrier has a different count, or this party is already past
    ///   round 1.
    /// - `barrier-broken` if the barrier was aborted.
    pub async fn arrive(&self, party: &str, count: u32) -> Result<()> {
        let arrival = self.arrival(party, count, 1);
        self.remote.call(arrival).await.map(drop)
    }

    /// Arrives in `round` and waits up to `wait` for the other parties. Rounds are numbered from 1.
    ///
    /// The arrival still counts after a timeout or a crash, so you should then either call this
    /// again with the same round or [abort](Self::abort) the barrier.
    ///
    /// Going back to an earlier round or skipping a round fails with `barrier-mismatch`. See
    /// [`Self::arrive`] and [`Wait`] for the other errors.
    pub fn arrive_and_wait(&self, party: &str, count: u32, round: u64, wait: Duration) -> Wait {
        let arrival = self.arrival(party, count, round);
        Wait::new(self.remote.clone(), Some(round), Some(arrival)).at_most(wait)
    }

    /// Waits for the barrier to open, and fails if it was aborted, even after it opened. The caller
    /// doesn't have to be a party.
    pub fn wait(&self) -> Wait {
        Wait::new(self.remote.clone(), None, None)
    }

    /// Waits for `round` to open. Rounds are numbered from 1, and the caller doesn't have to be a
    /// party.
    pub fn wait_for_round(&self, round: u64) -> Wait {
        Wait::new(self.remote.clone(), Some(round), None)
    }

    /// Aborts the barrier, permanently failing every round that hasn't opened yet. Waiters get an
    /// error that includes `reason`.
    ///
    /// # Errors
    ///
    /// Fails with the usual [request errors](crate::Error#request-errors).
    pub async fn abort(&self, reason: &str) -> Result<()> {
        let abort = self.request(Method::POST, "/abort", json!({ "reason": reason }));
        self.remote.call(abort).await.map(drop)
    }

    fn arrival(&self, party: &str, count: u32, round: u64) -> Request {
        let body = json!({ "count": count, "round": round });
        let mut request = self.request(Method::PUT, &format!("/parties/{}", escape(party)), body);
        if party.is_empty() {
            request.validity = Err(Error::invalid("party name must not be empty"));
        }
        request
    }

    fn request(&self, method: Method, suffix: &str, mut body: Value) -> Request {
        if let Some(ttl) = self.ttl {
            body["ttl"] = millis(ttl).into();
        }
        self.remote.request(method, suffix).json(&body)
    }
}
