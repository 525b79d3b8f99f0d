//! Runs four callers that contend for one kind of lock. Two of them share their sessions, and one
//! only repeats its request.
//!
//! The `claim` module checks when each caller holds the lock. Mutex holders also write to a key
//! using `If-Lock`, sometimes after they've released the lock or been frozen. The fencing tokens
//! written to that key must increase.

use futures::future::{join, join_all};
use serde_json::{Value, json};

use super::claim::{self, Demand, Grants, PERMITS};
use super::context::{Context, ensure};
use super::{repeater, silent_client};
use crate::sdk::{Client, Request, Session, number};

/// A key that only the lock holder writes to.
const GUARDED: &str = "/default/kv/guarded";

const SEMAPHORE_LIMIT: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Mutex,
    ReadWrite,
    Semaphore,
}

pub(super) async fn run(context: &Context, kind: Kind) {
    context.add_goals(&["holds"]);
    let [other, shared, single, plain] = context.clients::<4>();
    if kind == Kind::Semaphore {
        let request = Request::put("/semaphores/a").json(&json!({"limit": SEMAPHORE_LIMIT}));
        other.send(&request, &[200, 201]).await;
    }
    if kind == Kind::Mutex {
        context.add_goals(&["events"]);
        context.recording.guarded(GUARDED);
    }
    let grants = Grants::default();
    let contenders = [(shared, 2), (single, 1)]
        .map(|(client, callers)| contend(context, client, callers, kind, &grants));
    let repeats = repeater::run(context, &plain, &grants, || Demand::draw(&plain, kind));
    let token_in =
        |event: &str, data: &Value| (event == "held").then(|| number(&data["holder"]["token"]));
    tokio::select! {
        _ = join(join_all(contenders), Box::pin(repeats)) => grants.check_observed(context),
        () = grants.observe(context, &other, "/locks/a", token_in), if kind == Kind::Mutex => {}
    }
}

async fn contend(context: &Context, client: Client, callers: usize, kind: Kind, grants: &Grants) {
    while !context.is_done() {
        let session = Session::open(&client).await;
        if silent_client::is_due(context, &client) {
            let Demand { path, body, .. } = Demand::draw(&client, kind);
            let token = Box::pin(silent_client::fail(context, session, path, body)).await;
            // This write may succeed, but never after a later holder's write.
            if let Some(token) = token.filter(|_| kind == Kind::Mutex) {
                write_guarded(&client, token).await;
            }
            continue;
        }
        let holds = (0..callers).map(|_| hold_once(context, &session, kind, grants));
        let tokens = join_all(holds).await;
        session.close().await;
        if let Some(token) = tokens[0].filter(|_| kind == Kind::Mutex && client.rng().once_in(4)) {
            let status = write_guarded(&client, token).await;
            ensure!(context, status == 412, "the stale token {token} can write");
        }
        client.sleep_ms(20, 600).await;
    }
}

/// Acquires the lock, does some work, and returns the fencing token.
async fn hold_once(
    context: &Context,
    session: &Session,
    kind: Kind,
    grants: &Grants,
) -> Option<i64> {
    let client = session.client();
    let demand = Demand::draw(client, kind);
    let held = claim::acquire(context, session, demand.path, &demand.body).await?;
    let token = held.token;
    grants.begin(context, demand.permits, token);
    let work = Box::pin(async {
        client.sleep_ms(0, 600).await;
        if kind == Kind::Mutex {
            let status = write_guarded(client, token).await;
            ensure!(context, status != 412, "the holder {token} cannot write");
        } else {
            let now = client.get(&held.claim.path).await;
            ensure!(context, now["token"] == token, "{token} becomes {now}");
        }
    });
    let hold = claim::hold(context, session, &held, work).await;
    grants.end(token);
    if kind == Kind::Mutex {
        context.recording.hold(hold);
    }
    // If we don't release the claim here, it's either released as a stray or goes away with the
    // session.
    if client.rng().percent(70) {
        held.claim.release().await;
    }
    Some(token)
}

async fn write_guarded(client: &Client, token: i64) -> u16 {
    let request = Request::put(&format!("/kv/{}", GUARDED.replace('/', "%2F")))
        .header("if-lock", format!("\"a\";token={token}"))
        .body(format!("{token}:{}", client.name));
    client.send(&request, &[200, 201, 412]).await.status
}

impl Demand {
    fn draw(client: &Client, kind: Kind) -> Self {
        let mut rng = client.rng();
        let mut demand = Self {
            path: "/locks/a",
            body: json!({"wait": rng.pick(&["100ms", "2s"]), "keep_position": rng.once_in(2)}),
            permits: PERMITS,
        };
        match kind {
            Kind::ReadWrite => {
                let (mode, permits) = rng.pick(&[("shared", 1), ("exclusive", PERMITS)]);
                demand.path = "/rw-locks/a";
                demand.permits = permits;
                demand.body["mode"] = json!(mode);
            }
            Kind::Semaphore => {
                demand.path = "/semaphores/a";
                let permits = rng.between(1, 2);
                demand.permits = permits * PERMITS / SEMAPHORE_LIMIT;
                demand.body["permits"] = json!(permits);
            }
            Kind::Mutex => {}
        }
        demand
    }
}
