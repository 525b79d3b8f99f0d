//! Leader election.

use std::sync::Arc;

use dial::BoxError;
use futures::FutureExt;
use http::Method;

use crate::client::Quorate;
use crate::error::{Error, Result};
use crate::held::Grant;
use crate::holder::Holder;
use crate::leader_health::LeaderHealth;
use crate::lock::Acquire;
use crate::protocol::claim::Claim;
use crate::protocol::encoding::value_body;
use crate::protocol::request::parse;
use crate::protocol::stream::Updates;
use crate::protocol::time::Backoff;
use crate::remote::Remote;
use crate::worker::{Handler, Signals, Worker};

impl Quorate {
    /// Returns a handle to the election called `name`.
    pub fn election(&self, name: &str) -> Election {
        Election {
            remote: Remote::new(self, "elections", name),
            health: None,
        }
    }
}

/// An election that chooses a single leader, which any client can look up.
#[derive(Clone, Debug)]
pub struct Election {
    remote: Remote,
    health: Option<LeaderHealth>,
}

impl Election {
    /// Sets a health check for the terms that [`Self::run`] and [`Self::campaign`] win, so that
    /// another candidate can replace a leader that's stuck.
    ///
    /// The client calls `check` when a term starts, and again one second after each call returns.
    /// If the calls fail or hang for a total of 10 seconds, [`Grant::lost`] resolves and the last
    /// failure is passed to `on_error`. Each passing call takes 0.1 seconds off that total. As with
    /// [`Acquire::hold_at_most`], the client resigns once the leader has stopped, or after a third
    /// of the session TTL.
    ///
    /// This handle and its clones then wait for a new call to pass before they campaign again.
    /// Calls never overlap, so one that hangs forever keeps them out of the election. If a
    /// campaign's [`Acquire::wait`] runs out in the meantime, it fails with [`Error::WaitTimeout`].
    #[must_use = "only the returned handle has the health check"]
    pub fn health<F>(mut self, check: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.health = Some(LeaderHealth::new(Arc::new(move || check().boxed())));
        self
    }

    /// Waits to become the leader for a single term. Other clients can see `value`, so you can use
    /// it to share the leader's address, for example. To resign, release the guard.
    ///
    /// A leader's work never finishes on its own, so [`Grant::lost`] also resolves when the client
    /// starts closing. In that case, the leadership remains valid throughout the drain period, and
    /// releasing it during that time doesn't return an error.
    pub fn campaign(&self, value: impl AsRef<[u8]>) -> Acquire {
        Acquire::new(&self.remote, value_body(value.as_ref()))
            .until(&self.remote.client.context.closing)
            .checked_by(self.health.clone())
    }

    /// Campaigns in the background and calls `lead` once for each term.
    ///
    /// `lead` must return once [`Grant::lost`] resolves, which happens when leadership is lost, the
    /// [health check](Self::health) fails, the worker is stopped, or the client shuts down. After
    /// `lead` returns, the client resigns and then campaigns again, unless the worker has been
    /// stopped. If `lead` keeps running after leadership is lost, the health check fails, or the
    /// drain period ends, it's [dropped](Worker#functions-that-do-not-stop).
    ///
    /// # Errors
    ///
    /// Returns [`Error::Invalid`] if the election name is empty, or [`Error::Closed`] if the client
    /// is closed. The worker handles any later errors by reporting them and retrying.
    pub fn run<F>(
        &self,
        value: impl Into<Vec<u8>>,
        lead: impl Fn(Grant) -> F + Send + Sync + 'static,
    ) -> Result<Worker>
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.remote.resource.validate()?;
        Worker::spawn(&self.remote.client, |signals| {
            self.clone()
                .run_terms(value.into(), Handler::new(lead), signals)
        })
    }

    async fn run_terms(self, value: Vec<u8>, lead: Handler<Grant>, signals: Signals) {
        let mut backoff = Backoff::background();
        while !signals.stop.is_cancelled() {
            match self.run_term(&value, &lead, &signals).await {
                Ok(()) | Err(Error::Closed) => backoff.reset(),
                Err(error) => self
                    .remote
                    .client
                    .context
                    .report(&self.remote.resource, &error),
            }
            signals.stop.run_until_cancelled(backoff.wait()).await;
        }
    }

    async fn run_term(&self, value: &[u8], lead: &Handler<Grant>, signals: &Signals) -> Result<()> {
        let Signals { stop, drain_ended } = signals;
        let campaign = stop.run_until_cancelled(self.campaign(value).until(stop).into_future());
        let held = campaign.await.ok_or(Error::Closed)??;
        let Claim { session, state, .. } = &*held.claim;
        let end = async {
            let loss = drain_ended.run_until_cancelled(state.ending.wait()).await;
            loss.unwrap_or(Error::Closed)
        };
        let resource = &self.remote.resource;
        let outcome = lead.call(held.grant(), resource, session, end).await;
        // We can ignore the result. If leadership was lost, the client has already logged that, and
        // there's no need to back off.
        let _ = held.release().await;
        outcome
    }

    /// Returns the current leader, or `None` if there isn't one.
    ///
    /// # Errors
    ///
    /// Fails with the usual [request errors](crate::Error#request-errors).
    pub async fn leader(&self) -> Result<Option<Holder>> {
        self.remote.get().await?.field("leader")
    }

    /// Returns a stream that yields the current leader, followed by every change.
    pub fn observe(&self) -> Updates<Option<Holder>> {
        let request = self.remote.request(Method::GET, "/events");
        self.remote.client.context.watch_stream(request, |events| {
            events
                .iter()
                .filter_map(|event| match event.name.as_str() {
                    "no-leader" => Some(Ok(None)),
                    "leader" | "proclaimed" => Some(parse(&event.data)),
                    _ => None,
                })
                .collect()
        })
    }
}
