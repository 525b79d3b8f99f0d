//! Runs a client that holds a lock or leads an election just by repeating one request.
//!
//! Until the deadline that follows from its last response, the client must keep its place in line,
//! and then its lock. That's true even if a proxy hangs up on one of its earlier requests.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::claim::{Demand, Grants, STATUSES, hold_of};
use super::context::{Context, ensure};
use crate::sdk::{Client, Request, millis, number, path_of, session_ttl};

/// The end of every ID that this client chooses.
pub(super) const ID_END: &str = "-repeated-claim";

/// A response that confirmed the claim.
struct Confirmed {
    sent: Instant,
    document: Value,
}

impl Confirmed {
    fn deadline(&self) -> Instant {
        self.sent + millis(&self.document["client_deadline_ms"])
    }

    fn is_valid(&self) -> bool {
        Instant::now() < self.deadline()
    }

    fn next_repeat(&self) -> Instant {
        self.sent + millis(&self.document["keepalive_interval_ms"])
    }
}

pub(super) async fn run(
    context: &Context,
    client: &Client,
    grants: &Grants,
    draw: impl Fn() -> Demand,
) {
    context.add_goals(&["repeated holds"]);
    while !context.is_done() {
        let Demand {
            path,
            mut body,
            permits,
        } = draw();
        let wait = client.rng().pick(&["0s", "100ms", "100ms", "10s", "10s"]);
        body["ttl"] = json!(session_ttl(client));
        body["wait"] = json!(wait);
        body["keep_position"] = Value::Null;
        let id = format!("{:020x}{ID_END}", client.rng().next_u64());
        let url = path_of(path, &id);
        let request = Request::put(&url).json(&body);
        if let Some(held) = acquire(context, client, &request, wait != "0s").await {
            let token = number(&held.document["token"]);
            let (document, from) = (held.document.clone(), context.cluster.trace.now());
            let request = request.clone().header("if-match", format!("\"{token}\""));
            grants.begin(context, permits, token);
            work(context, client, &request, held).await;
            grants.end(token);
            context.reach("repeated holds");
            // The checker only understands recipes in which the oldest claim is the holder.
            if path.starts_with("/locks/") || path.starts_with("/elections/") {
                let until = context.cluster.trace.now();
                context.recording.hold(hold_of(&document, from, until));
            }
            client.send_late(4, request);
        }
        let crashes = Instant::now() < context.until && client.rng().once_in(10);
        if !crashes {
            client.send(&Request::delete(&url), &[204]).await;
        }
        client.send_late(12, request);
        client.sleep_ms(20, 600).await;
    }
}

/// Repeats `request` until the claim is held, or returns `None` if it's rejected.
async fn acquire(
    context: &Context,
    client: &Client,
    request: &Request,
    stays_in_line: bool,
) -> Option<Confirmed> {
    // The client gave up on this attempt, but a proxy keeps it open until we return.
    let mut abandoned = JoinSet::new();
    if Instant::now() < context.until && client.rng().once_in(2) {
        let (proxy, request) = (client.elsewhere(), request.clone());
        abandoned.spawn(async move { proxy.send_unchecked(&request).await });
        client.sleep_ms(0, 60).await;
    }
    let mut last: Option<Confirmed> = None;
    loop {
        let time_limit = client.time_to_disconnect(8, 300);
        let now = repeat(
            client,
            request,
            time_limit.unwrap_or(Duration::from_secs(6)),
        )
        .await;
        let Some(now) = now else { continue };
        if let Some(last) = last.filter(|last| stays_in_line && last.is_valid()) {
            let (before, after) = (last.document, &now.document);
            let is_same = before["create_revision"] == after["create_revision"];
            ensure!(context, is_same, "a waiter's {before} becomes {after}");
        }
        if now.document["state"].is_null() {
            return None;
        }
        if now.document["token"].is_i64() && now.is_valid() {
            return Some(now);
        }
        last = Some(now);
        if !stays_in_line {
            client.sleep_ms(50, 200).await;
        }
    }
}

/// Holds the claim until the work is done or the deadline passes. Some work outlasts the TTL.
async fn work(context: &Context, client: &Client, request: &Request, mut held: Confirmed) {
    let long = Instant::now() + millis(&held.document["client_deadline_ms"]) * 2;
    let end = if long < context.until && client.rng().once_in(4) {
        long
    } else {
        Instant::now() + Duration::from_millis(client.rng().between(0, 600))
    };
    loop {
        let time_limit = millis(&held.document["keepalive_interval_ms"]) / 2;
        let renewal = async {
            sleep_until(held.next_repeat()).await;
            repeat(client, request, time_limit).await
        };
        let Ok(now) = timeout_at(end.min(held.deadline()), renewal).await else {
            return;
        };
        let Some(now) = now.filter(|_| held.is_valid()) else {
            continue;
        };
        let (before, after) = (&held.document, &now.document);
        if before["token"] != after["token"] {
            return ensure!(
                context,
                false,
                "a working holder's {before} becomes {after}"
            );
        }
        context.reach("repeated renewals");
        held = now;
    }
}

/// Sends the request once. The document is either a claim or a 409's problem.
async fn repeat(client: &Client, request: &Request, time_limit: Duration) -> Option<Confirmed> {
    let sent = Instant::now();
    let document = client.attempt(request, STATUSES, time_limit).await?.body;
    Some(Confirmed { sent, document })
}
