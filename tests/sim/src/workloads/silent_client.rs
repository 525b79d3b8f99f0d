//! Holders that crash, or freeze while their requests wait. They must lose their locks.
//!
//! During the failures, the clients of locks and elections [`fail`] now and then, and start again.
//! No time limit holds then, but their workload ends only if the lock passes on. After the repairs,
//! [`check`] measures the bound of `docs/concepts/guarantees.md`.

use std::time::Duration;

use model::LeaseId;
use serde_json::{Value, json};
use testkit::Rng;
use testkit::checker::history::{self, Op, Outcome};
use tokio::time::{Instant, sleep, timeout};

use super::FINISH_TIMEOUT;
use super::claim;
use super::context::{Context, ensure};
use crate::clients::send_request;
use crate::cluster::Cluster;
use crate::member::{CLOCKS, ELECTION_TIMEOUT};
use crate::network::NodeIndex;
use crate::recording::Recording;
use crate::sdk::{Client, Request, Session};

/// Longest freeze in milliseconds. No client begins to fail within this time before the repairs,
/// because the run would have to wait for it.
const FREEZE_MS_MAX: u64 = 6000;

/// What the bound adds to the TTL: the last keepalive can still be on its way to the leader, and a
/// new leader adds a grace, and rounds the remaining time up.
const MARGIN: Duration = ELECTION_TIMEOUT.saturating_mul(3);

/// Timeout of a write.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Draws whether a client fails with its next claim.
pub(super) fn is_due(context: &Context, client: &Client) -> bool {
    Instant::now() + Duration::from_millis(FREEZE_MS_MAX) < context.until && client.rng().once_in(8)
}

/// Acquires `resource`, and then crashes or freezes. Returns when the client runs again: after a
/// freeze, with the token that it still takes for valid.
pub(super) async fn fail(
    context: &Context,
    session: Session,
    resource: &str,
    body: Value,
) -> Option<i64> {
    let client = session.client().clone();
    if client.rng().once_in(2) {
        claim::acquire(context, &session, resource, &body).await?;
        session.crash();
        context.reach("crashes");
        return None;
    }
    let token = hold_and_freeze(context, session, resource, body).await?;
    context.reach("freezes");
    client.sleep_ms(0, FREEZE_MS_MAX).await;
    Some(token)
}

/// In half of the runs, checks that a frozen holder loses its session in time.
pub(crate) async fn check(seed: u64, cluster: &Cluster, recording: &Recording) {
    let context = Context::new("silent client", seed, cluster, recording, Instant::now());
    if Rng::for_part(seed, context.name).once_in(2) {
        let checked = timeout(FINISH_TIMEOUT, check_bound(&context)).await;
        ensure!(context, checked.is_ok(), "no leader stays and commits");
    }
}

async fn check_bound(context: &Context) {
    let cluster = &context.cluster;
    let [_, client] = context.clients();
    let resource = client.rng().pick(&["/locks/silent", "/elections/silent"]);
    let mut before = leader(cluster);
    let (id, ttl) = loop {
        let session = Session::open(&client).await;
        let opened = (session.id.clone(), session.ttl);
        let body = json!({"keep_position": true});
        if hold_and_freeze(context, session, resource, body)
            .await
            .is_some()
        {
            break opened;
        }
    };
    let lease = LeaseId::new(i64::from_str_radix(&id, 16).expect("the id of a session"));
    let [slowest_clock, ..] = CLOCKS;
    let bound = (ttl + MARGIN) * 1000 / slowest_clock;
    // The bound needs a leader that stays and commits, so the time starts again without one. A
    // write that begins after the expiry is applied after it, however slow links and disks are.
    loop {
        sleep(bound).await;
        if let Some((_, node)) = before
            && commits(context, node).await
            && leader(cluster) == before
            && let Some(process) = cluster.process(node)
        {
            let is_gone = !process.handle.leases().exists(lease);
            ensure!(
                context,
                is_gone,
                "{id} still has {resource} after {bound:?}"
            );
            return;
        }
        before = leader(cluster);
    }
}

/// Acquires `resource`, and freezes while a second claim of the session waits for it, with both a
/// `PUT` and a `GET`. Returns the token, or `None` if the session's deadline came first.
async fn hold_and_freeze(
    context: &Context,
    session: Session,
    resource: &str,
    mut body: Value,
) -> Option<i64> {
    let held = claim::acquire(context, &session, resource, &body).await?;
    let second = session.claim(resource);
    body["keep_position"] = json!(true);
    body["wait"] = json!("0s");
    let enqueue = second.put(&body);
    session
        .run(session.client().send(&enqueue, claim::STATUSES))
        .await?;
    body["wait"] = json!("10m");
    let poll = Request::get(&format!("{}?wait=10m", second.path));
    session.freeze(vec![second.put(&body), poll]);
    Some(held.token)
}

/// Returns the highest term in which a member takes itself for the leader, and that member.
fn leader(cluster: &Cluster) -> Option<(u64, NodeIndex)> {
    let leaders = cluster
        .processes()
        .into_iter()
        .filter_map(|(node, process)| {
            let status = process.handle.status();
            let is_leader = status.leader == Some(process.handle.header().member_id);
            is_leader.then_some((status.term.get(), node))
        });
    leaders.max()
}

/// Whether a write at `node` succeeds.
async fn commits(context: &Context, node: NodeIndex) -> bool {
    let Context {
        cluster,
        recording,
        name,
        ..
    } = context;
    let put = history::Request::one(Op::Put {
        key: "silent".to_owned(),
        value: format!("silent-{}", cluster.trace.now()),
        lease: 0,
    });
    let outcome = send_request(cluster, recording, name, node, put, TIMEOUT).await;
    matches!(outcome, Outcome::Completed(_))
}
