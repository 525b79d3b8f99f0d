//! Tracks the locks, permits, and leaderships that this client holds.

use std::collections::BTreeMap;
use std::fmt::{self, Debug};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use dial::{sleep_until_uptime, timeout_at_uptime, uptime};
use futures::future::{join_all, select_all};
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::error::{Error, Result};
use crate::protocol::claim::{Claim, ClaimGuard, Granted};
use crate::protocol::diagnostics::warn_still_running;
use crate::protocol::encoding::escape;

const HELD_TOO_LONG: &str = "the `hold_at_most` limit was reached";
const STOPPING: &str = "the client or worker is shutting down";

/// A guard for a lock, permit, or leadership. Dropping the guard releases the claim in the
/// background.
///
/// The guard is the claim's sole owner, and can be moved between tasks and threads.
#[must_use = "dropping this releases the lock"]
pub struct Held {
    guard: ClaimGuard,
    grant: Grant,
}

/// A non-owning view of a [`Held`] guard, for other tasks to use. It can also represent a single
/// term in [`Election::run`](crate::Election::run).
///
/// Keeping a `Grant` doesn't keep the lock held.
#[derive(Clone)]
pub struct Grant {
    pub(crate) claim: Arc<Claim>,
    token: u64,
    key: String,
    /// The uptime at which `hold_at_most` expires. A failed health check brings it forward.
    end: Arc<Mutex<Duration>>,
    /// Signals the holder to stop during shutdown. This doesn't mean that the claim has been lost.
    stop: CancellationToken,
}

/// A guard for the locks acquired by [`Quorate::locks`](crate::Quorate::locks). Dropping the guard
/// releases them in the background.
#[derive(Debug)]
#[must_use = "dropping this releases the locks"]
pub struct HeldLocks(
    /// The guard for each lock. This is never empty.
    pub(crate) Vec<Held>,
);

impl Held {
    pub(crate) fn new(granted: Granted, at_most: Duration, stop: CancellationToken) -> Self {
        let Granted { guard, token, key } = granted;
        let grant = Grant {
            claim: guard.0.clone(),
            token,
            key,
            end: Arc::new(Mutex::new(uptime().saturating_add(at_most))),
            stop,
        };
        // Plain locks don't need a timer, and skipping it keeps short holds cheap.
        if at_most < Duration::MAX || guard.0.state.resource.is_election() {
            let unused = guard.0.state.unused.clone();
            tokio::spawn(unused.run_until_cancelled_owned(grant.clone().supervise()));
        }
        Self { guard, grant }
    }

    /// Returns a view of this guard that other tasks can use.
    pub fn grant(&self) -> Grant {
        self.grant.clone()
    }

    /// Releases the lock, permit, or leadership. This waits up to one second for a member to
    /// respond, and then finishes in the background.
    ///
    /// # Errors
    ///
    /// Returns [`Error::LockLost`] if the claim had already been lost, in which case your work may
    /// have overlapped with another holder's.
    pub async fn release(self) -> Result<()> {
        let outcome = self.check_claim();
        self.guard.release().await;
        outcome
    }
}

impl Deref for Held {
    type Target = Grant;

    fn deref(&self) -> &Grant {
        &self.grant
    }
}

impl Grant {
    /// Returns the fencing token, which increases with each new holder.
    ///
    /// Have your database reject writes whose token is lower than one it has already seen. That's
    /// the only protection against your process pausing between checking the lock and writing.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// Returns the claim's key as etcd clients see it.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the ID of the session that owns the claim.
    pub fn session_id(&self) -> &str {
        &self.claim.session.id
    }

    /// Checks that the claim is still held.
    ///
    /// The check is local and doesn't send a request, but it's accurate even right after the
    /// process has been paused.
    ///
    /// # Errors
    ///
    /// Returns [`Error::LockLost`] if the claim has been lost or released. A leader also gets this
    /// error once shutdown has started. Either way, you must stop working.
    pub fn check(&self) -> Result<()> {
        self.check_claim()?;
        if self.stop.is_cancelled() {
            return Err(Error::lost(STOPPING));
        }
        Ok(())
    }

    /// Waits until [`Self::check`] would fail, and returns the error.
    ///
    /// This resolves before any other client can acquire the lock, unless an operator forcibly
    /// releases it. You must then stop your work within [`Self::expires_in`], and only drop the
    /// [`Held`] guard once the work has stopped.
    pub async fn lost(&self) -> Error {
        let loss = self
            .stop
            .run_until_cancelled(self.claim.state.ending.wait());
        loss.await.unwrap_or_else(|| Error::lost(STOPPING))
    }

    /// Returns how long it will be before another client could acquire the lock, assuming that no
    /// more keepalives reach the cluster. An operator can forcibly release the lock sooner.
    pub fn expires_in(&self) -> Duration {
        let expiry = self.claim.session.lease.lock().expiry();
        expiry.min(self.forced_release()).saturating_sub(uptime())
    }

    /// Returns the value for an `If-Lock` header, or `None` for semaphores and read-write locks.
    pub fn fence(&self) -> Option<String> {
        let resource = &self.claim.state.resource;
        let kind = match resource.kind.as_str() {
            "locks" => "",
            "elections" => r#";kind="election""#,
            _ => return None,
        };
        // The client may not know its own namespace, since that can come from the access token. We
        // read it from the claim's key, which starts with `/NAMESPACE/`.
        let namespace = self.key.split('/').nth(1)?;
        let name = escape(&resource.name);
        Some(format!(
            r#"%"{name}";ns="{namespace}";token={}{kind}"#,
            self.token
        ))
    }

    /// Treats the holder as if it had just reached `hold_at_most`.
    pub(crate) fn end_now(&self, cause: Error) {
        let mut end = self.end.lock();
        *end = uptime().min(*end);
        // We still have the lock, so `check_claim` can't get in first with its own cause.
        self.claim.state.ending.end(cause);
    }

    fn end(&self) -> Duration {
        *self.end.lock()
    }

    fn check_claim(&self) -> Result<()> {
        if uptime() >= self.end() {
            self.claim.state.ending.end(Error::lost(HELD_TOO_LONG));
        }
        self.claim.check()
    }

    /// Supervises the holder until it stops.
    ///
    /// This signals the holder when `hold_at_most` expires, and logs a warning if the holder
    /// ignores any signal to stop. If the holder ignores the `hold_at_most` limit, we also forcibly
    /// release its claim.
    async fn supervise(self) {
        let Claim { session, state, .. } = &*self.claim;
        if timeout_at_uptime(self.end(), self.lost()).await.is_none() {
            state.ending.end(Error::lost(HELD_TOO_LONG));
        }
        sleep(session.time_to_stop()).await;
        warn_still_running(&state.resource);
        sleep_until_uptime(self.forced_release()).await;
        state.give_up(Error::lost(HELD_TOO_LONG));
    }

    /// Returns the uptime at which the client will forcibly release the claim. This only happens if
    /// the holder keeps running after `hold_at_most` expires.
    fn forced_release(&self) -> Duration {
        self.end().saturating_add(self.claim.session.time_to_stop())
    }

    fn name(&self) -> &str {
        &self.claim.state.resource.name
    }
}

impl HeldLocks {
    /// Returns the fencing token of each lock, keyed by lock name.
    pub fn tokens(&self) -> BTreeMap<&str, u64> {
        self.0
            .iter()
            .map(|held| (held.name(), held.token()))
            .collect()
    }

    /// Returns the grant for the lock called `name`, which you can pass to
    /// [`Write::fence`](crate::Write::fence), for example.
    pub fn get(&self, name: &str) -> Option<&Grant> {
        self.0
            .iter()
            .map(Deref::deref)
            .find(|grant| grant.name() == name)
    }

    /// Calls [`Grant::check`] on every lock.
    ///
    /// # Errors
    ///
    /// Returns [`Error::LockLost`] if any of the locks has been lost. The others remain held until
    /// you release them.
    pub fn check(&self) -> Result<()> {
        self.0.iter().try_for_each(|held| held.check())
    }

    /// Waits until any of the locks is lost. See [`Grant::lost`].
    pub async fn lost(&self) -> Error {
        let losses = self.0.iter().map(|held| Box::pin(held.lost()));
        select_all(losses).await.0
    }

    /// Releases all the locks. See [`Held::release`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::LockLost`] if any of the locks had already been lost.
    pub async fn release(self) -> Result<()> {
        join_all(self.0.into_iter().map(Held::release))
            .await
            .into_iter()
            .collect()
    }
}

impl Debug for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with token {}", self.claim.state.resource, self.token)
    }
}

impl Debug for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.grant.fmt(f)
    }
}
