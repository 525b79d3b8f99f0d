//! Keeps a session alive with keepalives and its stream, and notices its deadline.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::uptime;
use http::Method;
use tokio::time::{sleep, timeout};

use super::request::{ATTEMPT_TIMEOUT, Request};
use super::session::Session;
use super::stream::Lines;
use super::time::Backoff;
use super::transport::Failure;
use crate::error::{Error, Result};

const RECONNECT_BACKOFF_MAX: Duration = Duration::from_millis(500);
/// Timers stand still while the machine is suspended, and a new stream can shorten the lease.
const SLEEP_MAX: Duration = Duration::from_millis(400);

impl Session {
    /// Returns why an opened session has ended. Reads the clock, because timers are late after a
    /// pause of the process.
    pub(crate) fn check(&self) -> Result<()> {
        if self.until_deadline().is_zero() {
            self.ending
                .end(Error::lost("no member renewed the session in time"));
        }
        self.ending.check()
    }

    fn until_deadline(&self) -> Duration {
        self.lease.lock().deadline().saturating_sub(uptime())
    }

    pub(super) async fn watch_deadline(&self) -> Result<()> {
        loop {
            self.check()?;
            self.lease.lock().note_running(uptime());
            sleep(self.until_deadline().min(SLEEP_MAX)).await;
        }
    }

    pub(super) async fn renew_when_due(&self) -> Infallible {
        let mut backoff = Backoff::background();
        loop {
            let wait = self.lease.lock().renewal().saturating_sub(uptime());
            if !wait.is_zero()
                && timeout(wait.min(SLEEP_MAX), self.renew_now.notified())
                    .await
                    .is_err()
            {
                continue; // Heartbeats may have moved the time.
            }
            // The other half of the time is for another member.
            match self
                .renew(ATTEMPT_TIMEOUT.min(self.until_deadline() / 2))
                .await
            {
                Ok(()) => backoff.reset(),
                Err(error) => {
                    self.report(&error);
                    backoff.wait().await;
                }
            }
        }
    }

    pub(super) async fn renew(&self, attempt_timeout: Duration) -> Result<()> {
        let request = Request {
            attempt_timeout,
            ..self.request(Method::POST, "/keepalive")
        };
        let response = self
            .transport
            .send(request)
            .await
            .map_err(|error| self.note_end(error))?;
        self.lease.lock().last_keepalive = response.sent_at;
        Ok(())
    }

    /// Keeps the stream open. A failover does not abort it: that would start the disconnect grace.
    pub(super) async fn follow_events(self: &Arc<Self>) -> Infallible {
        let mut backoff = Backoff::up_to(RECONNECT_BACKOFF_MAX);
        loop {
            if let Err(Failure::Final(error)) = self.read_events(&mut backoff).await {
                self.report(&self.note_end(error));
            }
            // The grace may have begun some time ago.
            self.renew_now.notify_one();
            backoff.wait().await;
        }
    }

    async fn read_events(self: &Arc<Self>, backoff: &mut Backoff) -> Result<Infallible, Failure> {
        let silence_max = self.lease.lock().silence_max();
        // The grace counts again, since a member may now open a stream that breaks unnoticed.
        let attach = || {
            self.lease.lock().last_heartbeat.get_or_insert_with(uptime);
        };
        let request = self.request(Method::GET, "/events");
        let mut lines = Lines::open(&self.transport, request, silence_max, attach).await?;
        loop {
            let event = lines.next(&self.transport).await?;
            // After a pause of the process, the line may be old.
            self.check()?;
            backoff.reset();
            if event.is_farewell() {
                self.lease.lock().last_heartbeat = None;
            } else {
                self.lease.lock().note_line(uptime());
            }
            if let Err(error) = self.handle_event(&event) {
                self.report(&error);
            }
        }
    }
}
