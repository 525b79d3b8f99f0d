//! A lock, a permit or a leadership that this client has.

use std::fmt::{self, Debug};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use dial::uptime;
use tokio::time::timeout;

use crate::error::{Error, Result};
use crate::protocol::claim::{Claim, ClaimGuard, Granted, as_loss};
use crate::protocol::encoding::escape;
use crate::protocol::time::Limit;

const HELD_TOO_LONG: &str = "hold_at_most is over";

/// The guard of a lock, a permit or a leadership. A drop releases it in the background.
#[must_use = "a drop releases the lock"]
pub struct Held {
    guard: ClaimGuard,
    grant: Grant,
}

/// A view of a [`Held`] for other tasks. It does not keep the lock.
#[derive(Clone)]
pub struct Grant {
    claim: Arc<Claim>,
    token: u64,
    key: String,
    limit: Limit,
}

impl Held {
    pub(crate) fn new(guard: ClaimGuard, granted: Granted, at_most: Option<Duration>) -> Self {
        let claim = guard.0.clone();
        if let Some(at_most) = at_most {
            let state = claim.state.clone();
            tokio::spawn(async move {
                if timeout(at_most, state.ending.wait()).await.is_err() {
                    state.ending.end(Error::lost(HELD_TOO_LONG));
                }
            });
        }
        let limit = Limit::after(at_most.unwrap_or(Duration::MAX));
        Self {
            guard,
            grant: Grant {
                claim,
                token: granted.token,
                key: granted.key,
                limit,
            },
        }
    }

    /// Returns a view for other tasks.
    pub fn grant(&self) -> Grant {
        self.grant.clone()
    }

    /// Lets the next caller in. Waits up to a second for a member, and then continues in the
    /// background.
    ///
    /// # Errors
    /// [`Error::LockLost`] if the lock was lost before. Another holder may have overlapped the
    /// work.
    pub async fn release(self) -> Result<()> {
        let outcome = self.check();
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
    /// Returns the fencing token, which rises with each holder. Let your database refuse a lower
    /// one: nothing else helps if the process pauses between a check and a write.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// Returns the key of the claim, as clients of etcd see it.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Checks the lock without a request. That is right even directly after a pause of the process.
    ///
    /// # Errors
    /// [`Error::LockLost`] after a loss or the release. Stop the work.
    pub fn check(&self) -> Result<()> {
        let ending = &self.claim.state.ending;
        if let Err(cause) = self.claim.session.check() {
            ending.end(as_loss(cause));
        } else if self.limit.is_over() {
            ending.end(Error::lost(HELD_TOO_LONG));
        }
        ending.check().map_err(describe_end)
    }

    /// Waits until [`Self::check`] fails, and returns its error. That happens before another client
    /// can hold the lock, unless an operator breaks it or the disconnect grace is 0. Stop the work
    /// within [`Self::expires_in`], and only then drop the [`Held`].
    pub async fn lost(&self) -> Error {
        describe_end(self.claim.state.ending.wait().await)
    }

    /// Returns the time until the session can expire at the members, if no request reaches them.
    pub fn expires_in(&self) -> Duration {
        self.claim
            .session
            .lease
            .lock()
            .expiry()
            .saturating_sub(uptime())
    }

    /// Waits until someone asks for the release, and returns the reason. The holder may ignore it.
    pub async fn release_requested(&self) -> String {
        let mut requests = self.claim.state.release_request.subscribe();
        let reason = requests.wait_for(Option::is_some).await;
        reason
            .ok()
            .and_then(|reason| reason.clone())
            .unwrap_or_default()
    }

    /// Returns the value for the header `If-Lock`. Semaphores and read-write locks have none.
    pub fn fence(&self) -> Option<String> {
        // The access token can decide the namespace, so only the members know it.
        let namespace = self.key.split('/').nth(1)?;
        let items: Vec<_> = self
            .claim
            .target
            .exclusive
            .iter()
            .map(|resource| {
                let name = escape(&resource.name);
                let kind = if resource.is_election() {
                    r#";kind="election""#
                } else {
                    ""
                };
                format!(r#"%"{name}";ns="{namespace}";token={}{kind}"#, self.token)
            })
            .collect();
        (!items.is_empty()).then(|| items.join(", "))
    }
}

fn describe_end(cause: Error) -> Error {
    match cause {
        Error::Closed => Error::lost("it was released"),
        loss => loss,
    }
}

impl Debug for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} with token {}",
            self.claim.target.resource, self.token
        )
    }
}

impl Debug for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.grant.fmt(f)
    }
}
