//! Keepalives of a follower's clients, sent to the leader. Those that arrive during a call share
//! the next one, so that thousands of clients cost the leader few calls.

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use model::{LeaseId, LogIndex, MemberId};
use proto::quoratepb as pb;
use proto::quoratepb::renew_leases_response::Outcome;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::leader::lease_source::{KeepaliveResult, NotLeading};
use crate::peers::{Peers, time_left};
use crate::propose::batch::drain;

/// Maximum number of waiting keepalives; beyond it the caller waits.
pub(crate) const KEEPALIVE_INBOX: usize = 8_192;

/// Maximum number of keepalives in one call.
const BATCH_MAX: usize = 4_096;

/// Maximum number of concurrent calls. Few, so that keepalives gather meanwhile; more than one,
/// because a call ends with the slowest of its leases, and a lease with a checkpoint waits for a
/// commit.
const CALLS_MAX: usize = 4;

/// The TTL in the leader's response for a lease that the follower must ask about again.
pub(crate) const RETRY_BACKOFF: i64 = -1;

/// A keepalive to send.
pub(crate) struct Keepalive {
    pub(super) leader: MemberId,
    pub(super) id: LeaseId,
    /// The applied index before this member checked the rights of the client; `None` without a
    /// check.
    pub(super) checked_at: Option<LogIndex>,
    pub(super) deadline: Instant,
    pub(super) reply: oneshot::Sender<KeepaliveResult>,
}

/// Sends keepalives.
pub(crate) struct KeepaliveTask {
    pub(crate) peers: Peers,
    pub(crate) inbox: mpsc::Receiver<Keepalive>,
}

impl KeepaliveTask {
    /// Runs until it is dropped. Waiting callers then get the error that no member leads.
    pub(crate) async fn run(mut self) {
        let mut calls: FuturesUnordered<BoxFuture<'static, ()>> = FuturesUnordered::new();
        let mut queue: Vec<Keepalive> = Vec::new();
        loop {
            let kind = |renewal: &Keepalive| (renewal.leader, renewal.checked_at.is_some());
            while calls.len() < CALLS_MAX
                && let Some(first @ (leader, _)) = queue.first().map(kind)
            {
                let batch = queue.extract_if(.., |renewal| kind(renewal) == first);
                calls.push(Box::pin(call(self.peers.clone(), leader, batch.collect())));
            }
            tokio::select! {
                biased;
                Some(()) = calls.next() => {}
                more = drain(&mut self.inbox, &mut queue, BATCH_MAX),
                    if calls.len() < CALLS_MAX => if !more { break },
            }
        }
        // All handles are gone, so there is nothing to do, but the task must not end before the
        // others.
        std::future::pending().await
    }
}

/// Sends one batch and distributes the responses.
async fn call(peers: Peers, leader: MemberId, batch: Vec<Keepalive>) {
    let ids = batch.iter().map(|renewal| renewal.id.get()).collect();
    let checked_at = batch
        .iter()
        .filter_map(|renewal| renewal.checked_at.map(LogIndex::get))
        .collect();
    let renewed = match batch.iter().map(|renewal| renewal.deadline).max() {
        Some(deadline) => renew(&peers, leader, ids, checked_at, deadline).await,
        None => Err(NotLeading),
    };
    let ttls = renewed.ok().filter(|ttls| ttls.len() == batch.len());
    let mut ttls = ttls.into_iter().flatten();
    for renewal in batch {
        let renewed = ttls
            .next()
            .filter(|ttl| *ttl != RETRY_BACKOFF)
            .map(|ttl| (ttl > 0).then_some(ttl))
            .ok_or(NotLeading);
        // The caller may have given up.
        let _ = renewal.reply.send(renewed);
    }
}

async fn renew(
    peers: &Peers,
    leader: MemberId,
    ids: Vec<i64>,
    checked_at: Vec<u64>,
    deadline: Instant,
) -> Result<Vec<i64>, NotLeading> {
    let peer = peers.to(leader.get()).ok_or(NotLeading)?;
    let header = Some(peers.header(leader.get()));
    let request = pb::RenewLeasesRequest {
        header,
        ids,
        is_checked: !checked_at.is_empty(),
        checked_at,
    };
    let reply = peer.renew_leases(request, time_left(deadline)).await;
    match reply.ok().and_then(|response| response.outcome) {
        Some(Outcome::Renewed(renewed)) => Ok(renewed.ttls),
        Some(Outcome::NotLeader(_)) | None => Err(NotLeading),
    }
}
