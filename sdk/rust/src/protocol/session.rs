//! Manages a session, which owns the client's claims and deliveries.
//!
//! The client always gives up on a session before any member can expire it.

use std::convert::Infallible;
use std::future::pending;
use std::mem::take;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use dial::{timeout_at_uptime, uptime};
use http::Method;
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::diagnostics::{State, warn_still_running};
use super::encoding::millis;
use super::lease::{Lease, Lifetime};
use super::ledger::Ledger;
use super::listing::Listing;
use super::request::{Pacing, Request, Response};
use super::socket::Socket;
use super::time::{Backoff, Ending, Limit, RELEASE_WAIT};
use super::transport::Transport;
use super::waiters::Waiters;
use crate::error::{Error, Problem, Result};

/// How long an unused session stays open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The shortest wait in `wait_until_open`, which keeps it from spinning just before the deadline.
const OPENING_WAIT_MIN: Duration = Duration::from_millis(10);
/// How long shutdown keeps trying to delete the session before leaving it to expire.
const CLEANUP_MAX: Duration = Duration::from_secs(10);
pub(super) const ENDED: &str = "the session expired or was deleted";

pub(crate) struct Session {
    pub(crate) id: String,
    pub(crate) ending: Ending,
    pub(crate) ledger: Mutex<Ledger>,
    /// The session's lease, which is only meaningful once the session has been opened.
    pub(crate) lease: Mutex<Lease>,
    /// Holds a token for each claim or delivery that the application is using.
    pub(crate) holders: TaskTracker,
    /// Holds a token for each claim's guard, which can outlive a lost or forcibly released claim.
    pub(super) guards: TaskTracker,
    /// Whether the session has a single user, and closes as soon as that user is done.
    pub(super) is_dedicated: bool,
    pub(super) transport: Arc<Transport>,
    /// The listing from the latest keepalive.
    pub(super) listing: watch::Sender<Listing>,
    pub(super) renewed: Notify,
    /// The latest keepalive failure, which is cleared by the next success.
    pub(super) failure: Mutex<Option<String>>,
    /// Notified when a claim starts waiting.
    pub(super) queued: Notify,
    /// Notified when a member queues a claim or says that a lock is held.
    pub(super) blocked: Notify,
    pub(super) waiters: Waiters,
    pub(super) take_aborted: Notify,
    pub(super) is_streaming: AtomicBool,
    /// Notified when a call that needs the session is running out of time. We then stop backing off
    /// and try to open the session.
    pub(super) skip_backoff: Arc<Notify>,
    pub(super) opened: CancellationToken,
    /// Canceled once the session is open and its predecessors have been deleted, at which point its
    /// users can send requests.
    pub(super) ready: CancellationToken,
    pub(super) closed: CancellationToken,
    /// The session's socket in the session directory.
    socket: Mutex<Option<Socket>>,
}

impl Session {
    pub(super) fn new(transport: Arc<Transport>) -> Self {
        Self {
            id: format!("{:x}", rand::random_range(1..i64::MAX)),
            ending: Ending::default(),
            ledger: Mutex::default(),
            lease: Mutex::default(),
            holders: TaskTracker::new(),
            guards: TaskTracker::new(),
            is_dedicated: false,
            waiters: Waiters::new(transport.streams_are_cut.clone()),
            transport,
            listing: watch::Sender::default(),
            failure: Mutex::default(),
            renewed: Notify::new(),
            queued: Notify::new(),
            blocked: Notify::new(),
            take_aborted: Notify::new(),
            is_streaming: AtomicBool::new(false),
            skip_backoff: Arc::default(),
            opened: CancellationToken::new(),
            ready: CancellationToken::new(),
            closed: CancellationToken::new(),
            socket: Mutex::default(),
        }
    }

    /// Sends a request that requires this session. If the session terminates first, this returns
    /// the cause.
    pub(crate) async fn send(&self, request: Request) -> Result<Response> {
        request.validity.clone()?;
        let response = self.transport.send(request);
        let when_open = async {
            self.wait_until_open().await;
            response.await
        };
        tokio::select! {
            biased;
            cause = self.ending.wait() => Err(cause),
            result = when_open => result.map_err(|error| self.note_end(error)),
        }
    }

    /// Waits until the session is ready.
    ///
    /// Each time half of the call's remaining time has passed, we skip the backoff and try to open
    /// the session. That leaves time for the request itself.
    async fn wait_until_open(&self) {
        let deadline = Limit::of_call();
        while !self.ready.is_cancelled() {
            let half = (deadline.remaining() / 2).max(OPENING_WAIT_MIN);
            if timeout(half, self.ready.cancelled()).await.is_err() {
                self.skip_backoff.notify_waiters();
            }
        }
    }

    /// Terminates the session locally if `error` shows that the cluster has already terminated it.
    pub(super) fn note_end(&self, error: Error) -> Error {
        if error.code() != Some("session-not-found") {
            return error;
        }
        self.lose(ENDED);
        Error::lost(ENDED)
    }

    /// Terminates the session and marks it as lost. An unused session has nothing to lose, so we
    /// close it as if it had been idle.
    pub(super) fn lose(&self, reason: &str) {
        match self.ledger.lock().users {
            0 => self.ending.end(Error::Closed),
            _ => self.ending.end(Error::lost(reason)),
        }
    }

    pub(super) fn has_ended_at_members(&self) -> bool {
        matches!(self.ending.check(), Err(Error::LockLost(reason)) if reason == ENDED)
    }

    /// Retries a release until it's acknowledged.
    async fn send_until_confirmed(&self, request: Request) {
        let request = request.paced(Pacing::Never);
        let mut backoff = Backoff::background();
        while let Err(error) = self.transport.send(request.clone()).await
            && !is_absent(&error)
        {
            self.report(&error);
            backoff.wait().await;
        }
    }

    /// Retries a release or an ack until a member acknowledges it. Returns `false` if the session
    /// is lost, is deleted, or expires first.
    pub(crate) async fn settle(&self, request: Request) -> bool {
        let gone = async {
            // After shutdown, another holder may be blocking the session's deletion.
            if let Error::Closed = self.ending.wait().await {
                let expiry = self.lease.lock().expiry();
                timeout_at_uptime(expiry, self.closed.cancelled()).await;
            }
        };
        tokio::select! {
            biased;
            () = gone => false,
            () = Box::pin(self.send_until_confirmed(request)) => true,
        }
    }

    /// Returns how long a holder is given to stop. This is a third of the TTL, the same as after a
    /// missed deadline.
    pub(crate) fn time_to_stop(&self) -> Duration {
        self.lease.lock().interval()
    }

    /// Closes the session and gives its holders one last second to stop. It then waits for the
    /// session to be deleted, unless a holder is blocking that.
    pub(super) async fn close(&self) {
        self.ending.end(Error::Closed);
        if timeout(RELEASE_WAIT, self.holders.wait()).await.is_ok() {
            let has_failed = timeout(CLEANUP_MAX, self.closed.cancelled()).await.is_err()
                || !self.transport.overdue_deletions.lock().is_empty();
            // If the session was lost, we've already reported that.
            if has_failed && matches!(self.ending.check(), Err(Error::Closed)) {
                tracing::warn!(
                    target: "quorate::unreleased",
                    "failed to confirm the release; claims may remain held until the session \
                     expires"
                );
            }
        }
        self.ledger.lock().held().for_each(warn_still_running);
    }

    pub(super) fn report(&self, error: &Error) {
        self.transport.options.diagnostics.report(&"session", error);
    }

    pub(super) fn request(&self, method: Method, suffix: &str) -> Request {
        session_request(&self.id, method, suffix)
    }

    /// Opens the session, keeps it alive until it terminates or the client finishes draining, and
    /// then deletes it.
    pub(super) async fn run(self: Arc<Self>, drain_ended: CancellationToken) {
        let _closed = self.closed.drop_guard_ref();
        tokio::select! {
            biased;
            _ = self.ending.wait() => {}
            () = drain_ended.cancelled() => self.ending.end(Error::Closed),
            () = self.end_when_unused() => {}
            Err(error) = Box::pin(self.open_and_maintain()) => self.ending.end(error),
        }
        self.holders.close();
        if !self.opened.is_cancelled() {
            return;
        }
        if let Err(Error::LockLost(reason)) = self.ending.check() {
            tracing::warn!(session = self.id, reason, "session lost");
            self.transport.options.diagnostics.set_state(State::Lost);
        }
        // Deleting the session would immediately let the next holders in, even though our own
        // holders may still be working. If one of them never finishes, the session will expire
        // instead.
        self.holders.wait().await;
        let ttl = self.transport.options.ttl;
        if timeout(ttl, Box::pin(self.delete())).await.is_err() {
            let deletion = self.deletion();
            self.transport.overdue_deletions.lock().push(deletion);
        }
        self.remove_socket().await;
    }

    /// Removes the session's socket once the last guard is gone. If that never happens, or the
    /// runtime shuts down first, the socket stays open until the process exits.
    async fn remove_socket(&self) {
        let Some(socket) = self.socket.lock().take() else {
            return;
        };
        self.guards.close();
        if !self.guards.is_empty() {
            // Shutdown mustn't wait for a holder whose claim is already gone.
            self.closed.cancel();
            self.guards.wait().await;
        }
        socket.remove();
    }

    async fn open_and_maintain(&self) -> Result<()> {
        tokio::select! {
            () = self.transport.wait_to_reopen() => {}
            () = self.skip_backoff.notified() => {}
        }
        let first_attempt = uptime();
        let response = self.put(Pacing::Opening(self.skip_backoff.clone())).await?;
        let lifetime: Lifetime = response.json()?;
        let scope = response
            .field::<Option<String>>("scope")?
            .unwrap_or_default();
        let mut lease = Lease::new(lifetime, first_attempt);
        // Any of the attempts may have opened the session, so we measure the lease from the first
        // attempt. If opening was slow, there isn't much time left, so renew the lease before
        // anyone relies on it.
        if uptime() > lease.keepalive_due() {
            lease = Lease::new(lifetime, self.renew().await?);
        }
        *self.lease.lock() = lease;
        self.transport.endpoints.reconnects.note_open_session();
        self.opened.cancel();
        if let Some(dir) = self.transport.session_dir() {
            *self.socket.lock() = dir.listen(&self.id, &scope)?;
        }
        tokio::select! {
            biased;
            result = self.keep_alive() => result,
            never = Box::pin(self.delete_predecessors(&scope)) => match never {},
            never = Box::pin(self.watch_events()) => match never {},
            never = Box::pin(self.release_strays_when_due()) => match never {},
        }
    }

    /// Retries any session deletions that didn't get through during an outage, and then closes the
    /// sessions of dead processes. This session's users wait for both.
    ///
    /// Sessions don't expire while there's no quorum, and a new leader resets each of them to its
    /// full TTL. If we didn't delete the old sessions, the client would end up waiting for its own
    /// locks.
    async fn delete_predecessors(&self, scope: &str) -> Infallible {
        let deletions = take(&mut *self.transport.overdue_deletions.lock());
        for deletion in deletions {
            // If the deletion is rejected, the old session will simply expire.
            let _ = self.transport.send(deletion).await;
        }
        match self.transport.session_dir() {
            Some(dir) => self.close_dead_sessions(dir, scope).await,
            None => {
                self.ready.cancel();
                pending().await
            }
        }
    }

    async fn put(&self, pacing: Pacing) -> Result<Response> {
        let options = &self.transport.options;
        let body = json!({ "name": options.name, "ttl": millis(options.ttl) });
        let request = self.request(Method::PUT, "").json(&body);
        self.transport.send(request.paced(pacing)).await
    }

    /// Waits until the listing includes every aborted take. Writes commit in order, so it's enough
    /// to send another one.
    pub(super) async fn wait_for_aborted_takes(&self) {
        let _ = self.put(Pacing::Never).await;
    }

    async fn end_when_unused(&self) {
        let mut idle = Duration::ZERO;
        loop {
            sleep(IDLE_TIMEOUT - idle).await;
            let ledger = self.ledger.lock();
            idle = match ledger.users {
                0 => uptime().saturating_sub(ledger.last_use),
                _ => Duration::ZERO,
            };
            if idle >= IDLE_TIMEOUT {
                return self.ending.end(Error::Closed);
            }
        }
    }

    /// Deletes the session so that other clients don't have to wait for it to expire.
    async fn delete(&self) {
        let has_taken_messages = !self.ledger.lock().takes.is_empty();
        // An aborted take may have received a message that no handler saw. Deleting the session
        // would count that as a failed attempt, so first try to return the message as unhandled.
        if has_taken_messages {
            if matches!(self.ending.check(), Err(Error::Closed)) {
                self.wait_for_aborted_takes().await;
            }
            if let Ok(listing) = self.read_listing().await {
                self.return_stray_deliveries(listing).await;
            }
        }
        self.send_until_confirmed(self.deletion()).await;
    }

    fn deletion(&self) -> Request {
        let request = self.request(Method::DELETE, "");
        if self.has_missed_deadline() {
            request.query("lost", "true")
        } else {
            request
        }
    }
}

pub(super) fn session_request(id: &str, method: Method, suffix: &str) -> Request {
    Request {
        is_urgent: true,
        pacing: Pacing::Never,
        ..Request::new(method, format!("sessions/{id}{suffix}"))
    }
}

/// Returns whether a member has told us that there's nothing to release. A proxy's response, which
/// has no problem code, doesn't count.
pub(super) fn is_absent(error: &Error) -> bool {
    matches!(
        error,
        Error::Problem(Problem {
            status: 404 | 412,
            code: Some(_),
            ..
        })
    )
}

/// A guard that keeps a session open.
pub(crate) struct SessionUse {
    session: Arc<Session>,
    /// Whether a take is in flight. If so, dropping the guard may turn the message being taken into
    /// a stray.
    pub(crate) is_taking: bool,
}

impl SessionUse {
    pub(super) fn new(session: &Arc<Session>, ledger: &mut Ledger) -> Self {
        ledger.users += 1;
        Self {
            session: session.clone(),
            is_taking: false,
        }
    }

    /// Closes a dedicated session and waits briefly for it to be deleted.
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
        let mut ledger = self.ledger.lock();
        ledger.users -= 1;
        ledger.last_use = uptime();
        drop(ledger);
        if self.is_taking {
            self.take_aborted.notify_one();
        }
        if self.is_dedicated {
            self.ending.end(Error::Closed);
        }
    }
}
