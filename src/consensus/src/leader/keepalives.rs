//! Keepalives of a follower's clients, sent to the leader. They share calls (`pipeline.rs`), so
//! that thousands of clients cost the leader few.
//!
//! Before the leader renews a lease, a quorum must confirm that it still leads. Each call carries
//! this member's vote, which counts towards that quorum (`confirm_leader.rs`). Among three voters,
//! the leader and this member are a quorum, so the leader needs no round trip of its own.

use std::sync::Arc;

use model::{LeaseId, LogIndex, MemberId};
use proto::quoratepb as pb;
use proto::quoratepb::renew_leases_response::Outcome;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::leader::lease_source::{KeepaliveResult, NotLeading};
use crate::log::log_reader::LogView;
use crate::peers::pipeline::Pipeline;
use crate::peers::{Peers, frames};

/// Maximum number of waiting keepalives; beyond it the caller waits.
pub(crate) const KEEPALIVE_INBOX: usize = 8_192;

/// Maximum number of keepalives in one call.
const BATCH_MAX: usize = 4_096;

/// Number of concurrent calls that start at once. Further calls first wait briefly, so that more
/// keepalives share them.
const PROMPT_CALLS: usize = 4;

/// The TTL in the leader's response for a lease that the follower must ask about again.
pub(crate) const UNCONFIRMED_TTL: i64 = -1;

/// A keepalive to send.
pub(crate) struct Keepalive {
    pub(super) leader: MemberId,
    pub(super) id: LeaseId,
    /// The applied index before this member checked the rights of the client; `None` without a
    /// check.
    pub(super) checked_at: Option<LogIndex>,
    pub(super) reply: oneshot::Sender<KeepaliveResult>,
}

/// Sends keepalives.
pub(crate) struct KeepaliveTask {
    pub(crate) peers: Peers,
    pub(crate) log: Arc<LogView>,
    pub(crate) inbox: mpsc::Receiver<Keepalive>,
}

impl KeepaliveTask {
    /// Runs until it is dropped. Waiting callers then get the error that no member leads.
    pub(crate) async fn run(mut self) {
        let mut calls = Pipeline::new(PROMPT_CALLS);
        let mut queue: Vec<Keepalive> = Vec::new();
        // A call goes to one leader, and its `checked_at` lists an index for all of its leases or
        // for none. So only keepalives that agree in both can share a call.
        let kind = |renewal: &Keepalive| (renewal.leader, renewal.checked_at.is_some());
        loop {
            calls.ready(&mut self.inbox, &mut queue, BATCH_MAX).await;
            if let Some(first @ (leader, _)) = queue.first().map(kind) {
                let batch = queue.extract_if(.., |renewal| kind(renewal) == first);
                calls.start(call(&self.peers, &self.log, leader, batch.collect()));
            }
        }
    }
}

/// Sends one batch and distributes the responses.
async fn call(peers: &Peers, log: &LogView, leader: MemberId, batch: Vec<Keepalive>) {
    let ids = batch.iter().map(|renewal| renewal.id.get()).collect();
    let checked_at = batch
        .iter()
        .filter_map(|renewal| renewal.checked_at.map(LogIndex::get))
        .collect();
    let renewed = renew(peers, log, leader, ids, checked_at).await;
    let ttls = renewed.ok().filter(|ttls| ttls.len() == batch.len());
    let mut ttls = ttls.into_iter().flatten();
    for renewal in batch {
        let renewed = ttls
            .next()
            .filter(|ttl| *ttl != UNCONFIRMED_TTL)
            .map(|ttl| (ttl > 0).then_some(ttl))
            .ok_or(NotLeading);
        // The caller may have given up.
        let _ = renewal.reply.send(renewed);
    }
}

async fn renew(
    peers: &Peers,
    log: &LogView,
    leader: MemberId,
    ids: Vec<i64>,
    checked_at: Vec<u64>,
) -> Result<Vec<i64>, NotLeading> {
    let peer = peers.to(leader.get()).ok_or(NotLeading)?;
    let header = Some(peers.header(leader.get()));
    let voted_at = Instant::now();
    let request = pb::RenewLeasesRequest {
        header,
        ids,
        is_checked: !checked_at.is_empty(),
        checked_at,
        vote: log.vote().as_ref().map(frames::vote),
    };
    let grace = peers.timing().lease_grace();
    let reply = peer.renew_leases(request, grace).await.ok();
    // The vote in the request confirmed the leader only as of `voted_at`. A new leader may have
    // been elected since, and it adds just `grace` to each lease, so a later response would promise
    // more time than the lease has. The call's timeout does not ensure this, because after a pause
    // of this process a response can be ready although its deadline has passed.
    let reply = reply.filter(|_| voted_at.elapsed() < grace);
    match reply.and_then(|response| response.outcome) {
        Some(Outcome::Renewed(renewed)) => Ok(renewed.ttls),
        Some(Outcome::NotLeader(_)) | None => Err(NotLeading),
    }
}
