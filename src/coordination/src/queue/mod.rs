//! Implements work queues, in which messages are sent, taken, and settled.
//!
//! All the consumers on this member that are waiting for the same queue share a single permit, and
//! only the one holding it watches the queue. A new message therefore causes one attempt per member
//! rather than one per consumer. If a consumer disconnects before receiving its message, the
//! message is requeued.

pub(crate) mod census;

use std::pin::pin;
use std::time::Duration;

use consensus::spawn;
use model::{
    EffectivePermissions, EventKind, Identity, KeyRange, KeyValue, PermissionKind, Revision,
};
use node::privileged::Payer;
use node::{Error, Unavailable, WatchEvents};
use recipes::queue::{Settle, Take, TakeOutcome, Verdict};
use recipes::session::{NoSession, Session};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::coordinator::Coordinator;
use crate::key_watch::resumable::{ResumableWatch, WatchUpdate};
use crate::wait::client_wait::wait_for_clients;

/// Takes the oldest available message, waiting up to `wait` for one. Returns the store revision and
/// the outcome.
///
/// # Errors
///
/// [`model::Rejection::RequestTooLarge`] means that other clients have written more messages or
/// holds than the members can track. Like any other rejection, it should be reported to the client.
///
/// On [`Error::Unavailable`], retry with backoff. If the outcome is unknown, a message may have
/// been taken, in which case it's requeued when its lease ends.
///
/// # Cancel safety
///
/// Dropping the future requeues any message it took, unless the request may be retried.
pub async fn take(
    coordinator: &Coordinator,
    identity: Identity,
    take: Take,
    wait: Duration,
) -> Result<(Revision, TakeOutcome), Error> {
    let deadline = Instant::now() + wait;
    let (mut revision, mut outcome) = take_now(coordinator, &identity, &take).await?;
    if !matches!(outcome, TakeOutcome::Empty { .. }) || wait.is_zero() {
        return Ok((revision, outcome));
    }
    let mut permission = coordinator.handle.auth().watch_permission(&identity);
    let may_take = |permissions: &EffectivePermissions| {
        permissions.may(
            PermissionKind::Read,
            &KeyRange::prefix(take.messages.clone()),
        )
    };
    let take_permits = coordinator.shared.take_permits.get(&take.messages);
    let turn = wait_for_clients(
        deadline,
        permission.during(may_take, take_permits.acquire()),
    );
    let permit = coordinator.unless_draining(pin!(turn)).await?;
    let Ok(permit) = permit else {
        return Ok((revision, unless_expired(coordinator, &take, outcome)));
    };
    let _permit = permit?.map_err(|_closed| Unavailable::Stopped)?;
    // The first attempt doesn't wait for a change, because the previous consumer may have left
    // messages behind.
    let mut seen = None;
    while matches!(outcome, TakeOutcome::Empty { .. }) {
        let something = async {
            if let Some(seen) = seen {
                something_to_take(coordinator, &identity, &take, seen).await?;
            }
            Ok(admit_woken(coordinator, &identity).await)
        };
        let woken = wait_for_clients(deadline, permission.during(may_take, something));
        let woken = match coordinator.unless_draining(pin!(woken)).await? {
            Ok(Ok(Ok(woken))) => woken,
            Ok(Ok(Err(Unavailable::Stopped))) | Err(_) => break,
            Ok(Ok(Err(error))) => return Err(error.into()),
            Ok(Err(rejection)) => return Err(rejection.into()),
        };
        (revision, outcome) = take_now(&woken, permission.identity(), &take).await?;
        seen = Some(revision);
    }
    Ok((revision, unless_expired(coordinator, &take, outcome)))
}

/// Returns `outcome`, unless the queue was empty and the session ended during the wait. In that
/// case, we report that the session has ended.
fn unless_expired(coordinator: &Coordinator, take: &Take, outcome: TakeOutcome) -> TakeOutcome {
    if let (Session::Existing(lease), TakeOutcome::Empty { .. }) = (&take.session, &outcome)
        && !coordinator.handle.leases().exists(*lease)
    {
        return TakeOutcome::NoSession(NoSession::Expired);
    }
    outcome
}

/// Waits in line behind any of the tenant's consumers that woke up earlier, and returns the
/// coordinator to use for the next take.
///
/// This is necessary because a single write can wake the consumers of thousands of queues.
async fn admit_woken(coordinator: &Coordinator, identity: &Identity) -> Coordinator {
    match coordinator.handle.payer(identity) {
        Payer::Trusted => coordinator.clone(),
        payer => {
            let job = coordinator.shared.woken_consumers.begin(payer).await;
            coordinator.for_job(job)
        }
    }
}

/// Takes a message if one is available, even if it's behind some dead letters.
async fn take_now(
    coordinator: &Coordinator,
    identity: &Identity,
    take: &Take,
) -> Result<(Revision, TakeOutcome), Error> {
    let reader = coordinator.reader();
    loop {
        let (reply, response) = oneshot::channel();
        let coordinator = coordinator.clone();
        let identity = identity.clone();
        let take = take.clone();
        spawn(async move {
            let outcome = coordinator.handle.run(identity.clone(), take.clone()).await;
            let unheard = reply
                .send(outcome)
                .err()
                .filter(|_| coordinator.handle.request().is_none());
            if let Some(Ok((_, TakeOutcome::Taken { message, hold, .. }))) = unheard {
                requeue(&coordinator, identity, &take, message, hold).await;
            }
        });
        match response.await.map_err(|_stopped| Unavailable::Stopped)?? {
            (_, TakeOutcome::Empty { try_again: true }) => {}
            // A retry with an idempotency key can return a delivery from before a restore.
            (revision, TakeOutcome::Taken { hold, .. }) if reader.is_superseded(hold.lease) => {
                return Ok((revision, TakeOutcome::Over));
            }
            taken => return Ok(taken),
        }
    }
}

/// Requeues a message whose consumer has disconnected. If that fails too, the message comes back
/// when its lease ends.
async fn requeue(
    coordinator: &Coordinator,
    identity: Identity,
    take: &Take,
    message: KeyValue,
    hold: KeyValue,
) {
    let token = hold.create_revision;
    let id = &message.key[take.messages.len()..];
    let mark = [&take.unhandled[..], id].concat().into();
    let settle = Settle {
        message: message.key,
        hold: hold.key,
        token,
        verdict: Verdict::Unhandled { mark },
    };
    if let Err(error) = coordinator.handle.run(identity, settle).await {
        tracing::debug!(%error, "failed to requeue a message after its consumer disconnected");
    }
}

/// Waits for any event after `seen` that could have made a message available: a new message, the
/// end of a hold, or a compaction.
async fn something_to_take(
    coordinator: &Coordinator,
    caller: &Identity,
    take: &Take,
    seen: Revision,
) -> Result<(), Unavailable> {
    let messages = KeyRange::prefix(take.messages.clone());
    let watch = ResumableWatch::after(coordinator, caller, messages, seen).await;
    watch.add_range(KeyRange::prefix(take.holds.clone())).await;
    loop {
        match watch.next_update().await.ok_or(Unavailable::Stopped)? {
            WatchUpdate::Events(events) if frees_something(&events, take) => return Ok(()),
            WatchUpdate::Compacted(_) => return Ok(()),
            WatchUpdate::Events(_) | WatchUpdate::Started | WatchUpdate::Progress { .. } => {}
        }
    }
}

fn frees_something(events: &WatchEvents, take: &Take) -> bool {
    events.iter().any(|event| match event.kind {
        EventKind::Put => event.is_create() && event.kv.key.starts_with(&take.messages),
        EventKind::Delete => event.kv.key.starts_with(&take.holds),
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::{LeaseId, PutRequest, RangeRequest};
    use node::privileged::SMALL_JOBS_MAX;
    use node::testing;

    use super::*;

    async fn send_one(coordinator: &Coordinator) {
        let message = PutRequest {
            key: "q/1".into(),
            ..PutRequest::default()
        };
        let sent = coordinator.handle.put(Identity::default(), message);
        sent.await.unwrap();
    }

    async fn take_one(coordinator: &Coordinator) -> Result<(Revision, TakeOutcome), Error> {
        let take = Take {
            messages: "q/".into(),
            holds: "h/".into(),
            dead: "d/".into(),
            unhandled: "u/".into(),
            attempts_max: "max".into(),
            consumer_attempts_max: None,
            session: Session::New(coordinator.handle.leases().new_lease(600).unwrap()),
        };
        super::take(coordinator, Identity::default(), take, testkit::TIMEOUT).await
    }

    #[tokio::test]
    async fn consumer_disconnect_does_not_count_as_delivery_attempt() {
        let directory = tempfile::tempdir().unwrap();
        let mut node = testing::start(directory.path().join("a")).await;
        let coordinator = Coordinator::start(&mut node);
        send_one(&coordinator).await;
        assert!(futures::poll!(Box::pin(take_one(&coordinator))).is_pending());
        let (_, taken) = take_one(&coordinator).await.unwrap();
        assert!(
            matches!(taken, TakeOutcome::Taken { attempt: 1, .. }),
            "{taken:?}"
        );
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn draining_delivers_available_message_but_does_not_wait() {
        let directory = tempfile::tempdir().unwrap();
        let mut node = testing::start(directory.path().join("a")).await;
        let draining = crate::Draining::new(tokio::sync::watch::channel(true).1);
        let coordinator = Coordinator::start(&mut node).with_draining(draining);
        send_one(&coordinator).await;
        let taken = take_one(&coordinator).await;
        assert!(
            matches!(taken, Ok((_, TakeOutcome::Taken { .. }))),
            "{taken:?}"
        );
        let interrupted = take_one(&coordinator).await.unwrap_err();
        assert_eq!(interrupted, Unavailable::Draining.into());
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn woken_consumer_waits_behind_earlier_consumers_of_same_tenant() {
        let directory = tempfile::tempdir().unwrap();
        let mut node = testing::start(directory.path().join("a")).await;
        let coordinator = Coordinator::start(&mut node);
        let handle = node.handle();
        let eve = testing::enable_auth(&handle).await;
        let session = Session::Existing(
            handle
                .leases()
                .grant(eve.clone(), LeaseId::NONE, 600)
                .await
                .unwrap()
                .1,
        );
        let [messages, holds, dead, attempts_max] = ["messages/", "holds/", "dead/", "max"]
            .map(|name| Bytes::from(format!("/eve/queues/q/{name}")));
        let take = Take {
            messages: messages.clone(),
            holds: holds.clone(),
            dead,
            unhandled: [&attempts_max[..], b"-unhandled/"].concat().into(),
            attempts_max,
            consumer_attempts_max: None,
            session,
        };
        let earlier = (0..SMALL_JOBS_MAX).map(|_| admit_woken(&coordinator, &eve));
        let earlier = futures::future::join_all(earlier).await;
        let producer = async {
            while coordinator
                .shared
                .take_permits
                .get(&messages)
                .available_permits()
                > 0
            {
                tokio::task::yield_now().await;
            }
            for number in 0..20 {
                let key = format!("/eve/queues/q/messages/{number}").into();
                handle
                    .put(
                        eve.clone(),
                        PutRequest {
                            key,
                            ..PutRequest::default()
                        },
                    )
                    .await
                    .unwrap();
            }
            let deliveries = handle
                .range(&eve, RangeRequest::new(KeyRange::prefix(holds)))
                .await
                .unwrap();
            drop(earlier);
            deliveries.count
        };
        let (taken, deliveries) = tokio::join!(
            super::take(&coordinator, eve.clone(), take, Duration::from_secs(60)),
            producer
        );
        assert_eq!(deliveries, 0);
        assert!(
            matches!(taken, Ok((_, TakeOutcome::Taken { .. }))),
            "{taken:?}"
        );
        drop(handle);
        node.stop().await.unwrap();
    }
}
