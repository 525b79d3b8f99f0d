//! A session owns claims and deliveries. It ends in the client before any member can end it.

use std::convert::Infallible;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use dial::{timeout_at_uptime, uptime};
use http::Method;
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::diagnostics::State;
use super::encoding::millis;
use super::lease::Lease;
use super::ledger::Ledger;
use super::request::{Request, Resource, Response};
use super::time::{Backoff, Ending, RELEASE_WAIT};
use super::transport::Transport;
use crate::error::{Error, Problem, Result};

/// How long an unused session waits for the next call.
const LINGER: Duration = Duration::from_secs(1);
pub(super) const ENDED: &str = "the members have ended the session";

pub(crate) struct Session {
    pub(crate) id: String,
    pub(crate) ending: Ending,
    pub(crate) ledger: Mutex<Ledger>,
    pub(crate) lease: Mutex<Lease>,
    pub(crate) reconcile_soon: Notify,
    /// Has a token for each claim and each delivery that the program uses.
    pub(crate) holders: TaskTracker,
    pub(super) transport: Arc<Transport>,
    unused: Notify,
    opened: CancellationToken,
    /// Cancelled when the session has ended, and no longer waits for its holders.
    pub(super) drained: CancellationToken,
    pub(super) closed: CancellationToken,
}

impl Session {
    pub(super) fn new(transport: Arc<Transport>) -> Arc<Self> {
        let options = &transport.options;
        Arc::new(Self {
            id: format!("{:x}", rand::random_range(1..i64::MAX)),
            ending: Ending::default(),
            ledger: Mutex::default(),
            lease: Mutex::new(Lease::new(options.ttl, options.disconnect_grace, uptime())),
            reconcile_soon: Notify::new(),
            holders: TaskTracker::new(),
            transport,
            unused: Notify::new(),
            opened: CancellationToken::new(),
            drained: CancellationToken::new(),
            closed: CancellationToken::new(),
        })
    }

    /// Sends a request that needs the session. Returns the cause if the session ends.
    pub(crate) async fn send(&self, request: Request) -> Result<Response> {
        request.validity.clone()?;
        let response = self.transport.send(request);
        let when_open = async {
            self.opened.cancelled().await;
            response.await
        };
        self.ending
            .bound(when_open)
            .await
            .map_err(|error| self.note_end(error))
    }

    /// Ends the session if the error says that the members have done so.
    pub(super) fn note_end(&self, error: Error) -> Error {
        if error.code() != Some("session-not-found") {
            return error;
        }
        self.ending.end(Error::lost(ENDED));
        Error::lost(ENDED)
    }

    /// Repeats a release until a member confirms it. Returns whether one attempt was enough, so
    /// that no other can arrive late.
    pub(super) async fn confirm(&self, request: Request) -> bool {
        let mut backoff = Backoff::background();
        let mut is_first = true;
        loop {
            match self.transport.send(request.clone()).await {
                Ok(response) => return is_first && !response.is_retried,
                Err(Error::Problem(Problem {
                    status: 404 | 412,
                    code: Some(_),
                    ..
                })) => return false,
                Err(error) => self.report(&error),
            }
            is_first = false;
            backoff.wait().await;
        }
    }

    /// The same as [`Self::confirm`], until the session ends.
    pub(crate) async fn settle(&self, request: Request) -> Result<bool> {
        self.ending
            .bound(Box::pin(async { Ok(self.confirm(request).await) }))
            .await
    }

    pub(super) fn report(&self, error: &Error) {
        self.transport.options.diagnostics.report(&"session", error);
    }

    /// Returns a request about the session itself.
    pub(super) fn request(&self, method: Method, suffix: &str) -> Request {
        Request {
            is_urgent: true,
            ..Request::new(method, format!("sessions/{}{suffix}", self.id))
        }
    }

    pub(super) fn claim_request(&self, method: Method, resource: &Resource) -> Request {
        let collection = if resource.is_election() {
            "candidates"
        } else {
            "claims"
        };
        resource.request(method, &format!("/{collection}/{}", self.id))
    }

    /// Opens the session, keeps it until it ends or `life` is cancelled, and deletes it.
    pub(super) async fn run(self: Arc<Self>, life: CancellationToken) {
        let _closed = self.closed.drop_guard_ref();
        let drained = self.drained.drop_guard_ref();
        // The stream stays open for the holders, because its end would start the disconnect grace.
        let mut events = Box::pin(self.follow_events());
        tokio::select! {
            biased;
            _ = self.ending.wait() => {}
            () = life.cancelled() => self.ending.end(Error::Closed),
            () = self.end_when_unused() => {}
            Err(error) = Box::pin(self.keep(&mut events)) => self.ending.end(error),
        }
        if !self.opened.is_cancelled() {
            return;
        }
        if let Err(Error::LockLost(reason)) = self.ending.check() {
            tracing::warn!(session = self.id, reason, "session lost");
            self.transport.options.diagnostics.set_state(State::Lost);
        }
        if self.has_missed_deadline() {
            life.run_until_cancelled(self.wait_for_holders()).await;
        }
        drop(events);
        drop(drained);
        let _ = timeout(self.transport.options.ttl, Box::pin(self.delete())).await;
    }

    async fn keep(self: &Arc<Self>, events: impl Future<Output = Infallible>) -> Result<()> {
        self.put().await?;
        // The lease counts from the first attempt, so a slow opening has used it up.
        if uptime() > self.lease.lock().renewal() {
            let sent = self.renew().await?;
            let options = &self.transport.options;
            *self.lease.lock() = Lease::new(options.ttl, options.disconnect_grace, sent);
        }
        self.opened.cancel();
        tokio::select! {
            biased;
            result = self.keep_alive() => result,
            never = events => match never {},
            never = self.reconcile_when_due() => match never {},
        }
    }

    /// Gives holders the rest of the TTL to stop. A deletion would let their successors in at once.
    async fn wait_for_holders(&self) {
        self.holders.close();
        let end = self.lease.lock().end_of_ttl();
        timeout_at_uptime(end, self.holders.wait()).await;
    }

    async fn put(&self) -> Result<()> {
        let options = &self.transport.options;
        let mut body = json!({ "name": options.name, "ttl": millis(options.ttl) });
        if let Some(grace) = options.disconnect_grace {
            body["disconnect_grace"] = millis(grace).into();
        }
        let response = self
            .transport
            .send(self.request(Method::PUT, "").json(&body))
            .await?;
        response.field::<String>("id").map(drop)
    }

    async fn end_when_unused(&self) {
        self.unused.notified().await;
        loop {
            sleep(LINGER).await;
            if timeout(Duration::ZERO, self.unused.notified())
                .await
                .is_ok()
            {
                continue; // A call has used the session meanwhile.
            }
            let ledger = self.ledger.lock();
            if ledger.users == 0 {
                return self.ending.end(Error::Closed);
            }
        }
    }

    /// Deletes the session, so that other clients need not wait until it expires.
    async fn delete(self: &Arc<Self>) {
        let has_worked = !self.ledger.lock().takes.is_empty();
        // If this fails, a message that no handler saw loses one attempt.
        if has_worked {
            if matches!(self.ending.check(), Err(Error::Closed)) {
                // An aborted take commits before this write.
                let _ = self.put().await;
            }
            let _ = self.reconcile().await;
        }
        let mut request = self.request(Method::DELETE, "");
        if self.has_missed_deadline() {
            request = request.query("lost", "true");
        }
        self.confirm(request).await;
    }
}

/// Keeps a session open.
pub(crate) struct SessionUse {
    session: Arc<Session>,
    /// The session has no other user, and ends with this value.
    pub(super) is_dedicated: bool,
    /// A request has an unknown outcome, so the drop triggers a reconcile.
    pub(crate) needs_reconcile: bool,
}

impl SessionUse {
    pub(super) fn new(session: &Arc<Session>, ledger: &mut Ledger) -> Self {
        ledger.users += 1;
        Self {
            session: session.clone(),
            is_dedicated: false,
            needs_reconcile: false,
        }
    }

    /// Ends a dedicated session, and waits briefly for its deletion.
    pub(crate) async fn discard(self) {
        let closed = self.closed.clone();
        drop(self);
        let _ = timeout(RELEASE_WAIT, closed.cancelled()).await;
    }
}

impl Deref for SessionUse {
    type Target = Arc<Session>;

    fn deref(&self) -> &Arc<Session> {
        &self.session
    }
}

impl Drop for SessionUse {
    fn drop(&mut self) {
        self.unused.notify_one();
        self.ledger.lock().users -= 1;
        if self.needs_reconcile {
            self.reconcile_soon.notify_one();
        }
        if self.is_dedicated {
            self.ending.end(Error::Closed);
        }
    }
}
