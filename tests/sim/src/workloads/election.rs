//! Candidates campaign, proclaim a value and resign. `claim` checks their terms. Only the leader
//! can proclaim, and an observer gets each leader with a value of that leader.

use futures::future::join_all;
use serde_json::{Value, json};

use super::claim::{self, Grants, PERMITS};
use super::context::{Context, ensure};
use crate::sdk::{Client, Request, Session, number, text};

const ELECTION: &str = "/elections/e";

pub(super) async fn run(context: &Context) {
    context.add_goals(&["holds", "events"]);
    let [observer, clients @ ..] = context.clients::<3>();
    let grants = Grants::default();
    let candidates = clients.map(|client| campaign(context, client, &grants));
    let token_in = |event: &str, data: &Value| {
        matches!(event, "leader" | "proclaimed").then(|| {
            let is_own = text(&data["value"]).starts_with(&text(&data["session"]));
            ensure!(context, is_own, "a leader has another's value: {data}");
            number(&data["token"])
        })
    };
    tokio::select! {
        _ = join_all(candidates) => grants.check_observed(context),
        () = grants.observe(context, &observer, ELECTION, token_in) => {}
    }
}

async fn campaign(context: &Context, client: Client, grants: &Grants) {
    while !context.is_done() {
        let session = Session::open(&client).await;
        let path = format!("{ELECTION}/candidates/{}", session.id);
        let body = json!({"value": session.id, "wait": client.rng().pick(&["100ms", "2s"])});
        if let Some(candidacy) = claim::acquire(&session, &Request::put(&path).json(&body)).await {
            let token = number(&candidacy["token"]);
            grants.begin(context, ELECTION, PERMITS, token);
            let work = async {
                client.rest(0, 500).await;
                let is_accepted = proclaim(&session, token).await;
                ensure!(context, is_accepted, "the leader {token} cannot proclaim");
            };
            let hold = claim::hold(context, &session, &candidacy, work).await;
            grants.end(token);
            context.recording.hold(hold);
            if client.rng().once_in(3) {
                client.send(&Request::delete(&path), &[204]).await;
                let is_accepted = proclaim(&session, token).await;
                ensure!(context, !is_accepted, "the former leader {token} proclaims");
            }
        }
        session.close().await;
        client.rest(20, 400).await;
    }
}

async fn proclaim(session: &Session, token: i64) -> bool {
    let request = Request::put(&format!("{ELECTION}/value"))
        .header("if-match", format!("\"{token}\""))
        .body(format!("{} leads", session.id));
    session.client().send(&request, &[200, 412]).await.status == 200
}
