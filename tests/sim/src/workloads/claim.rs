//! Waits for grants and checks holders, for both the lock and election workloads.
//!
//! A caller assumes it holds a lock from the time it gets the response until it finishes its work,
//! which happens no later than its deadline. For conflicting claims, these intervals must never
//! overlap, even within one session, and the fencing tokens must increase. In addition, a claim
//! must not be reported as lost while it still exists, and a rejected claim must not persist.
//!
//! Waiters' streams break at random and at the moment of the grant. That may cost a waiter its
//! place, but never its lock.

use std::time::Duration;

use parking_lot::Mutex;
use serde_json::Value;
use testkit::checker::history::Hold;
use tokio::time::{Instant, timeout};

use super::context::{Context, ensure};
use crate::sdk::{Claim, Client, Event, Events, Request, Session, number, text};

/// The number of permits per lock. An exclusive holder takes all of them, while a reader takes one,
/// so there must be at least as many as there are callers.
pub(super) const PERMITS: u64 = 6;

/// The statuses that a claim's `PUT` can return while the session is alive.
pub(super) const STATUSES: &[u16] = &[200, 201, 202, 409];

/// What a client asks for when it claims a lock.
pub(super) struct Demand {
    pub(super) path: &'static str,
    pub(super) body: Value,
    pub(super) permits: u64,
}

pub(super) struct Held {
    pub(super) claim: Claim,
    pub(super) token: i64,
    /// The response that granted the claim.
    pub(super) document: Value,
}

/// Acquires `resource`, retrying with a new claim ID each time until a claim is held. Returns
/// `None` if the session's deadline passes first.
pub(super) async fn acquire(
    context: &Context,
    session: &Session,
    resource: &str,
    body: &Value,
) -> Option<Held> {
    let client = session.client();
    let granted = async {
        loop {
            let claim = session.claim(resource);
            let time_limit = client.time_to_disconnect(10, 300).unwrap_or(Duration::MAX);
            let attempt = Box::pin(wait_for_grant(context, session, &claim, body));
            let outcome = timeout(time_limit, attempt).await;
            match outcome {
                Ok(Some(document)) => {
                    let token = number(&document["token"]);
                    return Held {
                        claim,
                        token,
                        document,
                    };
                }
                Ok(None) => drop(claim),
                // The caller was interrupted. Its release may overtake its `PUT`.
                Err(_) => claim.release().await,
            }
            client.sleep_ms(1, 50).await;
        }
    };
    session.run(Box::pin(granted)).await
}

/// Sends a claim and returns its document once the claim is held, or `None` if it was rejected or
/// lost.
async fn wait_for_grant(
    context: &Context,
    session: &Session,
    claim: &Claim,
    body: &Value,
) -> Option<Value> {
    let client = session.client();
    let is_copied = Instant::now() < context.until && client.rng().once_in(8);
    if is_copied {
        send_late_copy(context, client, claim, body);
    }
    let response = client.send(&claim.put(body), STATUSES).await;
    if response.status == 409 {
        // Another attempt could recreate the claim, but only as a stray, so nobody would do any
        // work under it.
        if !is_copied && !response.is_retry {
            let now = read(client, claim).await;
            ensure!(context, now.is_none(), "a refused claim stays: {now:?}");
        }
        return None;
    }
    claim.confirm(&response.body);
    if response.status != 202 {
        return Some(response.body);
    }
    let disconnects = Instant::now() < context.until && client.rng().once_in(2);
    let is_lost = tokio::select! {
        biased;
        () = claim.lost() => true,
        () = claim.granted() => false,
        never = Box::pin(session.listen_elsewhere()), if disconnects => never,
    };
    if is_lost {
        context.reach("lost places");
    }
    // The event alone would be enough, but the checks need a revision at which the claim is held.
    let now = read(client, claim).await?;
    if now["create_revision"] != response.body["create_revision"] {
        return None;
    }
    let is_held = now["token"].is_i64();
    ensure!(context, !is_lost, "a claim is reported as lost: {now}");
    ensure!(context, is_lost || is_held, "a granted claim waits: {now}");
    is_held.then_some(now)
}

/// Returns the claim's current document, if the claim exists.
async fn read(client: &Client, claim: &Claim) -> Option<Value> {
    let response = client.send(&Request::get(&claim.path), &[200, 404]).await;
    (response.status == 200).then_some(response.body)
}

/// Delivers a late copy of a claim's `PUT` to an arbitrary member, as a proxy might. By then, the
/// claim may have been released or broken, or the caller may have disconnected. Only the checker
/// sees the response.
fn send_late_copy(context: &Context, client: &Client, claim: &Claim, body: &Value) {
    let context = context.clone();
    let proxy = client.elsewhere();
    let request = claim.put(body);
    // The checker only understands recipes in which the oldest claim is the holder.
    let is_checked = claim.path.starts_with("/locks/") || claim.path.starts_with("/elections/");
    tokio::spawn(async move {
        proxy.sleep_ms(0, 1500).await;
        if let Some(document) = proxy.send_unchecked(&request).await
            && is_checked
            && document["token"].is_i64()
        {
            let now = context.cluster.trace.now();
            context.recording.unused_grant(hold_of(&document, now, now));
        }
    });
}

/// Runs `work` as the holder. While it runs, neither the stream nor a keepalive may report the
/// claim as lost. Returns the interval during which the claim was held, for comparison with the
/// store's log.
pub(super) async fn hold(
    context: &Context,
    session: &Session,
    held: &Held,
    work: impl Future<Output = ()>,
) -> Hold {
    let from = context.cluster.trace.now();
    let is_lost = tokio::select! {
        biased;
        _ = session.run(work) => false,
        () = held.claim.lost() => true,
    };
    let document = &held.document;
    ensure!(context, !is_lost, "a working holder loses {document}");
    context.reach("holds");
    hold_of(document, from, context.cluster.trace.now())
}

pub(super) fn hold_of(document: &Value, from: u64, until: u64) -> Hold {
    let key = text(&document["etcd_key"]);
    let (folder, _) = key.rsplit_once('/').expect("a key in a folder");
    Hold {
        prefix: format!("{folder}/"),
        key,
        token: number(&document["token"]),
        from,
        revision: number(&document["revision"]),
        until,
    }
}

/// The grants of one lock or election, as the clients saw them.
#[derive(Default)]
pub(super) struct Grants {
    all: Mutex<Vec<Grant>>,
    /// Pairs of fencing tokens that an observer saw back to back.
    successions: Mutex<Vec<(i64, i64)>>,
}

#[derive(Debug)]
struct Grant {
    permits: u64,
    token: i64,
    is_held: bool,
}

impl Grants {
    /// Records a new grant and checks it against the current and earlier holders.
    pub(super) fn begin(&self, context: &Context, permits: u64, token: i64) {
        let mut all = self.all.lock();
        let mut used = permits;
        for other in all.iter() {
            ensure!(
                context,
                other.permits + permits <= PERMITS || other.token < token,
                "token {token} comes after {other:?}"
            );
            if other.is_held {
                used += other.permits;
            }
        }
        ensure!(
            context,
            used <= PERMITS,
            "token {token} gets a lock that other callers count as theirs"
        );
        all.push(Grant {
            permits,
            token,
            is_held: true,
        });
    }

    pub(super) fn end(&self, token: i64) {
        for grant in self.all.lock().iter_mut() {
            grant.is_held &= grant.token != token;
        }
    }

    /// Watches the holders at `path`, and never returns. `token_in` extracts the holder's fencing
    /// token from an event.
    pub(super) async fn observe(
        &self,
        context: &Context,
        client: &Client,
        path: &str,
        token_in: impl Fn(&str, &Value) -> Option<i64>,
    ) {
        let mut events = Events::new(client, path);
        let mut last = None;
        loop {
            match events.next().await {
                Event::Start => last = None,
                Event::Named(name, _) if name == "reset" => last = None,
                Event::Named(name, data) => {
                    if let Some(token) = token_in(&name, &data)
                        && let Some(last) = last.replace(token)
                    {
                        self.successions.lock().push((last, token));
                        context.reach("events");
                    }
                }
                Event::Heartbeat | Event::NotFound => {}
            }
        }
    }

    /// Checks that the observer saw the holders in order, and didn't miss any unless it got a
    /// `reset`.
    pub(super) fn check_observed(&self, context: &Context) {
        let all = self.all.lock();
        for &(last, next) in self.successions.lock().iter() {
            let is_missed = |grant: &Grant| last < grant.token && grant.token < next;
            ensure!(
                context,
                last <= next && !all.iter().any(is_missed),
                "the stream goes from token {last} to {next}"
            );
        }
    }
}
