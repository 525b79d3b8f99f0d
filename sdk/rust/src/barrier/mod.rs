//! Barriers, double barriers and cyclic barriers.

pub(crate) mod latch;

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
    /// Returns the barrier of this name. A new barrier is open.
    pub fn barrier(&self, name: &str) -> Barrier {
        Barrier(Remote::new(self, "barriers", name))
    }

    /// Returns a party's view of a double barrier. The arguments are as for
    /// [`Self::cyclic_barrier`].
    pub fn double_barrier(&self, name: &str, count: u32, party: &str) -> DoubleBarrier {
        DoubleBarrier(self.cyclic_barrier(name, count, party))
    }

    /// Returns a party's view of a cyclic barrier. Give each run its own `name`. All parties pass
    /// the same `count`, from 1 to 4,000. `party` must differ between them and stay the same after a
    /// restart, so that each counts once.
    pub fn cyclic_barrier(&self, name: &str, count: u32, party: &str) -> CyclicBarrier {
        CyclicBarrier {
            parties: Parties::new(self, "cyclic-barriers", name),
            count,
            party: party.to_owned(),
        }
    }
}

/// A barrier blocks its waiters while it is held.
#[derive(Clone, Debug)]
pub struct Barrier(Remote);

impl Barrier {
    /// Closes the barrier until any client releases it, even if this one dies.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn hold(&self) -> Result<()> {
        self.0.write(self.0.request(Method::PUT, "")).await
    }

    /// Opens the barrier.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn release(&self) -> Result<()> {
        self.0.write(self.0.request(Method::DELETE, "")).await
    }

    /// Waits until the barrier is open.
    pub fn wait(&self) -> Wait {
        Wait::new(&self.0.client, self.0.request(Method::GET, ""))
    }
}

/// A double barrier lets parties begin together and end together. It is rounds 1 and 2 of a
/// [`CyclicBarrier`], and has its errors.
#[derive(Clone, Debug)]
pub struct DoubleBarrier(CyclicBarrier);

impl DoubleBarrier {
    /// Lets the members delete the barrier this long after its creation.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        Self(self.0.ttl(ttl))
    }

    /// Enters, and waits up to `wait` until all parties have entered.
    pub fn enter(&self, wait: Duration) -> Wait {
        self.0.arrive(1, wait)
    }

    /// Leaves, and waits up to `wait` until all parties have left. The others take that for a
    /// success, so do not call it after your work has failed.
    pub fn leave(&self, wait: Duration) -> Wait {
        self.0.arrive(2, wait)
    }

    /// Breaks the barrier, as [`CyclicBarrier::abort`] does.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn abort(&self, reason: &str) -> Result<()> {
        self.0.abort(reason).await
    }
}

/// A cyclic barrier lets a number of parties meet in each round.
#[derive(Clone, Debug)]
pub struct CyclicBarrier {
    parties: Parties,
    count: u32,
    party: String,
}

impl CyclicBarrier {
    /// Lets the members delete the barrier this long after its creation.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.parties.ttl = Some(ttl);
        self
    }

    /// Arrives in a round, from 1, and waits up to `wait` for all other parties. The arrival still
    /// counts after a timeout or a crash, so a party can repeat it, or else [abort](Self::abort).
    ///
    /// A surplus party fails with the [code](Error::code) `barrier-full`. Another count, or a round
    /// that is neither the current one nor this party's latest, gives `barrier-mismatch`.
    pub fn arrive(&self, round: u64, wait: Duration) -> Wait {
        let body = json!({ "count": self.count, "round": round });
        let request = self.parties.arrival(&self.party, body);
        Wait::new(&self.parties.remote.client, request).at_most(wait)
    }

    /// Breaks the barrier for good. Each wait for an unfinished round fails with the reason.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn abort(&self, reason: &str) -> Result<()> {
        self.parties.abort(reason).await
    }
}

/// What cyclic barriers and latches share.
#[derive(Clone, Debug)]
struct Parties {
    remote: Remote,
    ttl: Option<Duration>,
}

impl Parties {
    fn new(client: &Quorate, kind: &str, name: &str) -> Self {
        let remote = Remote::new(client, kind, name);
        Self { remote, ttl: None }
    }

    fn arrival(&self, party: &str, body: Value) -> Request {
        let mut request = self.request(Method::PUT, &format!("/parties/{}", escape(party)), body);
        if party.is_empty() {
            request.validity = Err(Error::invalid("the party's name is empty"));
        }
        request
    }

    async fn abort(&self, reason: &str) -> Result<()> {
        let request = self.request(Method::POST, "/abort", json!({ "reason": reason }));
        self.remote.write(request).await
    }

    fn request(&self, method: Method, suffix: &str, mut body: Value) -> Request {
        if let Some(ttl) = self.ttl {
            body["ttl"] = millis(ttl).into();
        }
        self.remote.request(method, suffix).json(&body)
    }
}
