//! Renews the session that a request opened, while the request is blocked and when it's retried.
//!
//! The client only learns the session ID from the response, so it can't send keepalives of its own
//! yet. The same goes for a retry with an idempotency key, which picks up the session from the
//! first attempt.
//!
//! No other request renews its session while it's blocked, because an open connection doesn't prove
//! that the client is alive. If every request did, a frozen client would keep all its locks for as
//! long as any of its requests was blocked.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use model::{Identity, LeaseId};
use node::Error;
use tokio::time::{Instant, sleep, timeout};

use crate::coordinator::Coordinator;

/// The delay before the first renewal. Requests that wait less than this never renew, which saves
/// one renewal per handoff on a contended lock.
const FIRST_AFTER: Duration = Duration::from_millis(200);

/// A request that waits at least this long renews once more just before responding, so that the
/// client receives a session with its full TTL.
const LONG_WAIT: Duration = Duration::from_secs(1);

/// Renewing three times per TTL lets us tolerate two lost renewals.
pub(crate) const RENEWALS_PER_TTL: u32 = 3;

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Renews the session that an earlier attempt of this request opened, so that the timings in the
/// response count from this attempt. Returns `false` if the session has ended.
///
/// # Errors
///
/// Returns [`Error::Unavailable`] if no leader answered in time, or a rejection if the client may no
/// longer renew the session. The client must not be told that the request succeeded.
pub async fn renew_for_retry(
    coordinator: &Coordinator,
    identity: &Identity,
    lease: LeaseId,
) -> Result<bool, Error> {
    let leases = coordinator.handle.leases();
    if leases.is_superseded(lease) || leases.is_foreign(identity, lease) {
        return Ok(false);
    }
    let renewed = Box::pin(leases.keep_alive_for(identity, lease)).await;
    Ok(renewed.map_err(Error::after_write)?.is_some())
}

/// Awaits `wait`. If the request opened a session (`opened`), this keeps renewing it in the
/// meantime, for as long as the caller has permission to do so.
///
/// # Cancel safety
///
/// This function is cancel safe if `wait` is.
pub async fn while_renewing<T>(
    coordinator: &Coordinator,
    identity: &Identity,
    opened: Option<LeaseId>,
    wait: impl Future<Output = T>,
) -> T {
    let may_renew = |lease: &LeaseId| {
        let auth = coordinator.handle.auth();
        auth.permit_renewal(identity, *lease).is_ok()
    };
    let Some(lease) = opened.filter(may_renew) else {
        return wait.await;
    };
    let begun = Instant::now();
    let reply = tokio::select! {
        biased;
        reply = wait => reply,
        never = keep_renewing(coordinator, identity, lease) => match never {},
    };
    if begun.elapsed() >= LONG_WAIT {
        // The client needs its response either way, so we ignore a failure here. The session is
        // then left with whatever TTL remains from the previous renewal.
        let _ = timeout(
            LONG_WAIT,
            Box::pin(coordinator.handle.leases().keep_alive_for(identity, lease)),
        )
        .await;
    }
    reply
}

async fn keep_renewing(
    coordinator: &Coordinator,
    identity: &Identity,
    lease: LeaseId,
) -> Infallible {
    let mut backoff = FIRST_AFTER;
    loop {
        sleep(backoff).await;
        // Many requests can be blocked at once, each holding one of these futures, so we box the
        // call to keep the future small while it sleeps.
        backoff = match Box::pin(coordinator.handle.leases().keep_alive_for(identity, lease)).await
        {
            Ok(Some(ttl)) => {
                Duration::from_secs(u64::try_from(ttl).unwrap_or(1).max(1)) / RENEWALS_PER_TTL
            }
            // The session is gone, or the client is no longer allowed to renew it. We stop renewing
            // and let `wait` report the problem.
            Ok(None) | Err(Error::Rejected(_)) => break,
            Err(_unavailable) => RETRY_INTERVAL,
        };
    }
    pending().await
}
