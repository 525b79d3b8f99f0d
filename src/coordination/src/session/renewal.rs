//! Renewal of a session while the request that has opened it waits. Its client cannot send
//! keepalives, because it learns the id of the session only from the response. The same holds for a
//! retry with an idempotency key, which finds the session of its first attempt.
//!
//! No other request renews a session. An open connection does not show that its client still runs,
//! so a frozen client would keep all its locks for as long as one of its requests waits.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use model::{Identity, LeaseId};
use node::Error;
use tokio::time::{Instant, sleep, timeout};

use crate::coordinator::Coordinator;

/// Time after which a wait begins to renew its session. Shorter waits renew nothing, because
/// otherwise each hand-over of a busy lock would cost a renewal.
const FIRST_AFTER: Duration = Duration::from_millis(200);

/// Duration after which a wait renews the session once more before the response, so that the client
/// gets it with its full TTL.
const LONG_WAIT: Duration = Duration::from_secs(1);

/// Number of renewals within the TTL of a session: two may be lost.
const RENEWALS_PER_TTL: u32 = 3;

/// Time after which a renewal that failed is tried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Waits for `wait`, and meanwhile renews the session that the request has `opened`, if any, as
/// long as the caller has the right to do so.
///
/// # Cancel safety
///
/// That of `wait`.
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
        // A failure is ignored, because the client must still get its response. The session then
        // has only what is left of its TTL since the last renewal.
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
        // Many requests wait, and each holds this future. Boxing the renewal keeps it small while
        // it sleeps.
        backoff = match Box::pin(coordinator.handle.leases().keep_alive_for(identity, lease)).await
        {
            Ok(Some(ttl)) => {
                Duration::from_secs(u64::try_from(ttl).unwrap_or(1).max(1)) / RENEWALS_PER_TTL
            }
            // The session has ended, or the client may no longer renew it. Stop renewing, and leave
            // it to the wait itself to report that.
            Ok(None) | Err(Error::Rejected(_)) => return pending().await,
            Err(_unavailable) => RETRY_INTERVAL,
        };
    }
}
