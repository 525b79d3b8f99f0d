//! Manages claims. A claim represents one caller's place in a resource's wait queue, and later its
//! hold on that resource.
//!
//! Each claim gets a fresh ID, which is only reused for retries of that claim, so a delayed request
//! can't affect another claim. A background task releases each claim once it's no longer needed.
//! This makes acquiring cancel safe, and the caller can drop the future at any time.

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use futures::future::join_all;
use http::Method;
use opentelemetry::trace::FutureExt;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::{sleep, timeout};
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::context::Context;
use super::encoding::random_id;
use super::ledger::ClaimState;
use super::request::Resource;
use super::session::{Session, SessionUse};
use super::time::{Limit, RELEASE_WAIT};
use super::waiters::Waiter;
use crate::error::{Error, Result};

const RELEASED: &str = "already released";

tokio::task_local! {
    /// Set while the client is dropping an application callback that didn't return.
    pub(crate) static CANCELLING: ();
}

#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) resource: Resource,
    pub(crate) body: Value,
}

pub(crate) struct Claim {
    id: String,
    pub(crate) session: Arc<Session>,
    pub(crate) state: Arc<ClaimState>,
    /// The number of attempts that may have created the claim. If it's nonzero, we need to release
    /// the claim.
    ///
    /// A flag wouldn't be enough, because an attempt may have succeeded even though its retry was
    /// rejected.
    effects: Arc<AtomicI32>,
}

#[derive(Deserialize)]
struct ClaimResponse {
    create_revision: u64,
    /// The fencing token, or `None` while the claim is still waiting.
    token: Option<u64>,
    etcd_key: String,
}

/// A claim that has been granted.
pub(crate) struct Granted {
    pub(crate) guard: ClaimGuard,
    pub(crate) token: u64,
    pub(crate) key: String,
}

/// The sole owner of a claim. Dropping the guard terminates the claim.
pub(crate) struct ClaimGuard(pub(crate) Arc<Claim>, TaskTrackerToken);

impl ClaimGuard {
    /// Terminates the claim and waits briefly for it to be released.
    pub(crate) async fn release(self) {
        let state = self.0.state.clone();
        drop(self);
        let _ = timeout(RELEASE_WAIT, state.released.cancelled()).await;
    }
}

impl Drop for ClaimGuard {
    fn drop(&mut self) {
        let state = self.0.state.clone();
        if CANCELLING.try_with(|()| ()).is_err() || state.held_since().is_none() {
            return state.give_up(Error::lost(RELEASED));
        }
        // The canceled callback may have spawned a thread that's still working under this claim.
        state
            .ending
            .end(Error::lost("the task holding it was canceled"));
        let time_to_stop = self.0.session.time_to_stop();
        let guard_token = self.1.clone();
        tokio::spawn(async move {
            sleep(time_to_stop).await;
            drop(guard_token);
            state.unused.cancel();
        });
    }
}

/// Waits for a lock, permit, or leadership to be granted. If the claim is lost while it's waiting,
/// we rejoin the queue with a new one.
pub(crate) async fn acquire(context: &Context, target: &Target, limit: Limit) -> Result<Granted> {
    target.resource.validate()?;
    let _pass = if limit.is_over() {
        wait_for_releases(context, &target.resource).await;
        None
    } else {
        context.gates.enter(&target.resource, limit).await
    };
    let mut previous = None;
    loop {
        let guard = Claim::begin(context, &target.resource);
        let mut waiter = guard.0.session.waiters.enter(previous.take());
        match guard.0.wait(&target.body, limit, &mut waiter).await {
            Ok(response) => {
                return Ok(Granted {
                    guard,
                    token: response.create_revision,
                    key: response.etcd_key,
                });
            }
            Err(Error::LockLost(_)) => {
                let Claim { session, state, .. } = &*guard.0;
                if state.create_revision().is_some() && session.check().is_ok() {
                    session.waiters.displace(&mut waiter);
                }
                previous = Some(waiter);
                guard.release().await;
            }
            Err(error) => {
                guard.release().await;
                return Err(error);
            }
        }
    }
}

/// Waits briefly for this client's in-flight releases of `resource`.
///
/// A dropped guard releases its lock in the background, so a `try_lock` immediately afterward would
/// otherwise find the lock still held.
async fn wait_for_releases(context: &Context, resource: &Resource) {
    let releases = context.shared_session().ledger.lock().releases(resource);
    let all = join_all(releases.iter().map(|release| release.cancelled()));
    let _ = timeout(RELEASE_WAIT, all).await;
}

impl Claim {
    fn begin(context: &Context, resource: &Resource) -> ClaimGuard {
        let session = context.shared_session();
        let claim = Arc::new(Self {
            id: format!("{}.{}", session.id, random_id()),
            session: Arc::clone(&session),
            state: Arc::new(ClaimState::new(resource.clone())),
            effects: Arc::default(),
        });
        // Add the claim to the ledger before sending the first request. Otherwise, a keepalive
        // could list the claim first, and we'd delete it as a stray.
        session
            .ledger
            .lock()
            .claims
            .insert(claim.id.clone(), claim.state.clone());
        let in_use = session.holders.token();
        let release = claim.clone().release_at_end(session, in_use);
        context.tasks.spawn(release.with_current_context());
        let guard_token = claim.session.guards.token();
        ClaimGuard(claim, guard_token)
    }

    /// If the claim has been terminated, returns an error explaining why. We read the clock here
    /// because timers fire late after the process has been paused.
    pub(crate) fn check(&self) -> Result<()> {
        if let Err(cause) = self.session.check() {
            self.state.ending.end(as_loss(cause));
        }
        self.state.ending.check()
    }

    /// Waits for the claim to be granted and returns the latest response.
    async fn wait(&self, body: &Value, limit: Limit, waiter: &mut Waiter) -> Result<ClaimResponse> {
        let mut has_warned = false;
        loop {
            let response = self.put(body, limit.is_over()).await?;
            // If the claim was withdrawn while the stream was down, this request recreated it.
            let earlier = self.state.create_revision();
            if earlier.is_some_and(|created| created != response.create_revision) {
                self.session.waiters.displace(waiter);
            }
            self.state
                .note_response(response.create_revision, response.token);
            if !self.state.accept_grant() {
                self.session.queued.notify_one();
                self.session.blocked.notify_one();
                if !self.wait_for_event(limit, &mut has_warned).await? {
                    continue;
                }
            }
            // This check has to come after `accept_grant`. That way, if the session is terminating,
            // either this check fails or the session sees that it has a holder and waits for the
            // holder to stop.
            self.check()?;
            return Ok(response);
        }
    }

    /// Waits for the grant to arrive on the session's stream, which avoids opening another
    /// connection.
    ///
    /// Returns `false` if the caller needs to poll a member instead. That happens at the deadline,
    /// and after each keepalive interval while the stream is down.
    async fn wait_for_event(&self, limit: Limit, has_warned: &mut bool) -> Result<bool> {
        let interval = self.session.lease.lock().interval();
        loop {
            tokio::select! {
                _ = timeout(limit.remaining().min(interval), self.state.granted.notified()) => {}
                cause = self.state.ending.wait() => return Err(cause),
            }
            if self.state.accept_grant() {
                return Ok(true);
            }
            if limit.is_over() {
                return Ok(false);
            }
            let resource = &self.state.resource;
            if !*has_warned && self.session.ledger.lock().held().any(|it| it == resource) {
                *has_warned = true;
                tracing::warn!(
                    "still waiting for lock {:?} after {}; it is held in this process",
                    resource.name,
                    humantime::format_duration(interval)
                );
            }
            if !self.session.is_streaming.load(Ordering::Relaxed) {
                return Ok(false);
            }
        }
    }

    async fn put(&self, body: &Value, is_last_try: bool) -> Result<ClaimResponse> {
        let resource = &self.state.resource;
        let mut body = body.clone();
        body["keep_position"] = (!is_last_try).into();
        let mut request = resource.claim_request(Method::PUT, &self.id).json(&body);
        request.effects = Arc::clone(&self.effects);
        match self.session.send(request).await {
            Ok(response) => response.json(),
            Err(error) if error.code() == Some("claim-lost") => Err(Error::lost(error)),
            Err(error @ Error::LockHeld(_)) => {
                self.session.blocked.notify_one();
                Err(error)
            }
            Err(error) => Err(error),
        }
    }

    async fn release_at_end(self: Arc<Self>, session: SessionUse, in_use: TaskTrackerToken) {
        let state = &self.state;
        let cause = tokio::select! {
            biased;
            cause = state.ending.wait() => cause,
            cause = session.ending.wait() => as_loss(cause),
        };
        state.ending.end(cause.clone());
        if state.held_since().is_some() {
            if let Error::LockLost(reason) = &cause
                && reason != RELEASED
            {
                tracing::warn!("lost {}: {reason}", state.resource);
            }
            // The holder may still be working, and releasing the claim now would let the next
            // holder in.
            if !session.has_ended_at_members() {
                state.unused.cancelled().await;
            }
        }
        drop(in_use);
        if self.effects.load(Ordering::SeqCst) > 0 {
            let request = state.resource.claim_request(Method::DELETE, &self.id);
            if !session.settle(request).await {
                // Deleting the session will release the claim.
                let _ = timeout(RELEASE_WAIT, session.closed.cancelled()).await;
            }
        }
        session.ledger.lock().claims.remove(&self.id);
        state.released.cancel();
    }
}

/// Converts the error that terminated a session into a lost-lock error. From a holder's point of
/// view, it has lost its claim no matter why the session ended.
fn as_loss(cause: Error) -> Error {
    match cause {
        Error::LockLost(_) => cause,
        other => Error::lost(other),
    }
}
