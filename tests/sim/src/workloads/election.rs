//! Runs four candidates that campaign, proclaim, and resign. Two of them share their sessions, and
//! one only repeats its request.
//!
//! The `claim` module checks their terms as leader. Here we check that only the leader can
//! proclaim, and that an observer always sees a leader paired with a value from that leader's own
//! session.

use futures::future::{join, join_all};
use serde_json::{Value, json};

use super::claim::{self, Demand, Grants, PERMITS};
use super::context::{Context, ensure};
use super::{repeater, silent_client};
use crate::sdk::{Client, Request, Session, number, text};

const ELECTION: &str = "/elections/e";

/// The value of the candidate that doesn't know its session's ID in advance.
const REPEATER: &str = "repeater";

pub(super) async fn run(context: &Context) {
    context.add_goals(&["holds", "events"]);
    let [observer, shared, single, plain] = context.clients::<4>();
    let grants = Grants::default();
    let candidates = [(shared, 2), (single, 1)]
        .map(|(client, callers)| campaign(context, client, callers, &grants));
    let repeats = repeater::run(context, &plain, &grants, || Demand {
        path: ELECTION,
        body: json!({"value": REPEATER}),
        permits: PERMITS,
    });
    let token_in = |event: &str, data: &Value| {
        matches!(event, "leader" | "proclaimed").then(|| {
            let is_own = text(&data["value"]).starts_with(&text(&data["session"]))
                || (data["value"] == REPEATER && text(&data["id"]).ends_with(repeater::ID_END));
            ensure!(context, is_own, "a leader has another's value: {data}");
            number(&data["token"])
        })
    };
    tokio::select! {
        _ = join(join_all(candidates), Box::pin(repeats)) => grants.check_observed(context),
        () = grants.observe(context, &observer, ELECTION, token_in) => {}
    }
}

async fn campaign(context: &Context, client: Client, callers: usize, grants: &Grants) {
    while !context.is_done() {
        let session = Session::open(&client).await;
        if silent_client::is_due(context, &client) {
            let body = json!({"value": session.id});
            Box::pin(silent_client::fail(context, session, ELECTION, body)).await;
            continue;
        }
        join_all((0..callers).map(|_| lead_once(context, &session, grants))).await;
        session.close().await;
        client.sleep_ms(20, 400).await;
    }
}

async fn lead_once(context: &Context, session: &Session, grants: &Grants) {
    let client = session.client();
    let body = json!({
        "value": session.id,
        "wait": client.rng().pick(&["100ms", "2s"]),
        "keep_position": client.rng().once_in(2),
    });
    let Some(held) = claim::acquire(context, session, ELECTION, &body).await else {
        return;
    };
    let token = held.token;
    grants.begin(context, PERMITS, token);
    let work = Box::pin(async {
        client.sleep_ms(0, 500).await;
        let is_accepted = proclaim(session, token).await;
        ensure!(context, is_accepted, "the leader {token} cannot proclaim");
    });
    let hold = claim::hold(context, session, &held, work).await;
    grants.end(token);
    context.recording.hold(hold);
    // If we don't release the candidacy here, it's either released as a stray or goes away with the
    // session.
    if client.rng().once_in(2) {
        held.claim.release().await;
        let is_accepted = proclaim(session, token).await;
        ensure!(context, !is_accepted, "the former leader {token} proclaims");
    }
}

async fn proclaim(session: &Session, token: i64) -> bool {
    let request = Request::put(&format!("{ELECTION}/value"))
        .header("if-match", format!("\"{token}\""))
        .body(format!("{} leads", session.id));
    session.client().send(&request, &[200, 412]).await.status == 200
}
