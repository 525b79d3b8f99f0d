//! Each client reaches only one member, and holds a lock of its own for longer than a TTL. The
//! claim must stay in the store until the client's deadline, even if that member is cut off. Then
//! the claim is broken or released, and the session's stream must report the loss.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use super::claim;
use super::context::Context;
use crate::sdk::{Client, Request, Session, number};

/// Time for which a client waits for a `lost` event. During failures, the event can be later.
const LOSS_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn run(context: &Context) {
    context.add_goals(&["holds", "losses"]);
    let [operator, clients @ ..] = context.clients::<4>();
    let pinned = clients.into_iter().zip(context.cluster.nodes());
    join_all(pinned.map(|(client, node)| repeat(context, client.pinned_to(node), &operator))).await;
}

async fn repeat(context: &Context, client: Client, operator: &Client) {
    while !context.is_done() {
        let session = Session::open(&client).await;
        hold_and_lose(context, &session, operator).await;
        session.close().await;
    }
}

async fn hold_and_lose(context: &Context, session: &Session, operator: &Client) {
    let client = session.client();
    let path = format!("/locks/{0}/claims/{0}", session.id);
    let Some(claim) = claim::acquire(session, &Request::put(&path)).await else {
        return;
    };
    let work = async {
        session.granted().await;
        client.rest(500, 4000).await;
        // At a member without a majority, this keeps the client at work until its deadline.
        client.get(&path).await;
    };
    let hold = claim::hold(context, session, &claim, work).await;
    context.recording.hold(hold);
    if client.rng().once_in(2) {
        let request = Request::delete(&format!("{path}?force=true"));
        operator.send(&request, &[204]).await;
    } else {
        client.send(&Request::delete(&path), &[204]).await;
    }
    let lost = session.run(session.lost(number(&claim["token"])));
    if timeout(LOSS_TIMEOUT, lost).await == Ok(Some(())) {
        context.reach("losses");
    }
}
