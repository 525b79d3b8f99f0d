//! Keeps a session alive with keepalives, notices its deadline, and follows its stream.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use dial::{sleep_until_uptime, uptime};
use http::Method;
use tokio::time::sleep;

use super::endpoints::Route;
use super::renewal::Renewal;
use super::session::Session;
use super::stream::Lines;
use super::time::Backoff;
use super::transport::Failure;
use crate::error::{Error, Result};

const RECONNECT_BACKOFF_MAX: Duration = Duration::from_millis(500);
const GRANT_POLL_INTERVAL: Duration = Duration::from_secs(1);
const MISSED: &str = "no member renewed the session in time";

impl Session {
    /// Returns why an opened session has ended. Reads the clock, because timers are late after a
    /// pause of the process.
    pub(crate) fn check(&self) -> Result<()> {
        if !self.lease.lock().holds(uptime()) {
            self.ending.end(Error::lost(MISSED));
        }
        self.ending.check()
    }

    /// Whether the client has given the session up, although the members may still have it.
    pub(super) fn has_missed_deadline(&self) -> bool {
        matches!(self.ending.check(), Err(Error::LockLost(reason)) if reason == MISSED)
    }

    /// Sends keepalives until the session ends, and returns the cause.
    pub(super) async fn keep_alive(&self) -> Result<()> {
        loop {
            let due = self.lease.lock().renewal();
            sleep_until_uptime(due).await;
            self.check()?;
            Renewal::run(self).await;
        }
    }

    /// Renews a session that has no deadline yet. Returns the uptime at which the confirmed attempt
    /// was sent.
    pub(super) async fn renew(&self) -> Result<Duration> {
        let request = self.request(Method::POST, "/keepalive");
        let response = self
            .transport
            .send(request)
            .await
            .map_err(|error| self.note_end(error))?;
        Ok(response.sent_at)
    }

    /// Keeps the stream open.
    pub(super) async fn follow_events(self: &Arc<Self>) -> Infallible {
        let mut backoff = Backoff::up_to(RECONNECT_BACKOFF_MAX);
        loop {
            let route = self.transport.endpoints.current();
            tokio::select! {
                ended = self.read_events(&mut backoff) => {
                    if let Err(Failure::Final(error)) = ended {
                        self.report(&self.note_end(error));
                    }
                }
                () = self.follow_failover(&route) => {}
            }
            backoff.wait().await;
            // Without a stream, a disconnect grace runs, and a waiter misses its grant.
            let has_grace = self.transport.options.disconnect_grace.is_some();
            let is_urgent = || has_grace || self.ledger.lock().has_waiters();
            self.transport.reconnects.wait(is_urgent).await;
        }
    }

    /// Returns when the stream must move to another endpoint. With a disconnect grace it never
    /// moves, because its end would start the grace. Waiters then also poll for their grants.
    async fn follow_failover(&self, route: &Route) {
        route.left.cancelled().await;
        if self.transport.options.disconnect_grace.is_none() {
            return;
        }
        loop {
            if self.ledger.lock().has_waiters() {
                self.reconcile_soon.notify_one();
            }
            sleep(GRANT_POLL_INTERVAL).await;
        }
    }

    async fn read_events(self: &Arc<Self>, backoff: &mut Backoff) -> Result<Infallible, Failure> {
        let silence_max = self.lease.lock().silence_max();
        let request = self.request(Method::GET, "/events");
        let mut lines = Lines::open(&self.transport, request, silence_max).await?;
        loop {
            let event = lines.next(&self.transport).await?;
            backoff.reset();
            if let Err(error) = self.handle_event(&event) {
                self.report(&error);
            }
        }
    }
}
