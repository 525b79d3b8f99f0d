//! Forwards keepalives from a follower's clients to the leader.
//!
//! Keepalives are batched into shared RPCs (see `pipeline.rs`), so the leader receives only a few
//! RPCs for thousands of clients.
//!
//! Renewing a lease requires a quorum to confirm the leader. Each RPC carries this member's vote,
//! which counts toward that quorum (see `confirm_leader.rs`). With three voters, the leader and
//! this member are already a quorum, so the leader doesn't need an extra round trip.

use std::sync::Arc;

use model::{LeaseId, LogIndex, MemberId};
use proto::quoratepb as pb;
use proto::quoratepb::renew_leases_response::Outcome;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::leader::lease_source::{KeepaliveResult, NotLeading, PermissionCheck};
use crate::log::log_reader::LogView;
use crate::peers::pipeline::Pipeline;
use crate::peers::{Peers, frames};

/// The capacity of the keepalive queue. Callers wait while it's full.
pub(crate) const KEEPALIVE_INBOX: usize = 8_192;

/// The maximum number of keepalives per RPC.
const BATCH_MAX: usize = 4_096;

/// How many concurrent RPCs can start immediately. Any additional RPCs wait briefly so that they
/// can collect larger batches.
const PROMPT_CALLS: usize = 4;

/// The special TTL that the leader returns when the follower should retry a lease's keepalive.
pub(crate) const UNCONFIRMED_TTL: i64 = -1;

pub(crate) struct Keepalive {
    pub(super) leader: MemberId,
    pub(super) id: LeaseId,
    pub(super) check: PermissionCheck,
    pub(super) reply: oneshot::Sender<KeepaliveResult>,
}

pub(crate) struct KeepaliveTask {
    pub(crate) peers: Peers,
    pub(crate) log: Arc<LogView>,
    pub(crate) inbox: mpsc::Receiver<Keepalive>,
}

impl KeepaliveTask {
    /// Forwards keepalives until the future is dropped, at which point any waiting callers get a
    /// no-leader error.
    pub(crate) async fn run(mut self) {
        let mut calls = Pipeline::new(PROMPT_CALLS);
        let mut queue: Vec<Keepalive> = Vec::new();
        // Each RPC goes to a single leader, and all of its keepalives must have been checked in the
        // same way.
        let kind = |Keepalive { leader, check, .. }: &Keepalive| {
            (*leader, check.checked_at().is_some(), check.auth_revision())
        };
        loop {
            calls.ready(&mut self.inbox, &mut queue, BATCH_MAX).await;
            if let Some(first @ (leader, ..)) = queue.first().map(kind) {
                let batch = queue.extract_if(.., |renewal| kind(renewal) == first);
                calls.start(call(&self.peers, &self.log, leader, batch.collect()));
            }
        }
    }
}

async fn call(peers: &Peers, log: &LogView, leader: MemberId, batch: Vec<Keepalive>) {
    let renewed = renew(peers, log, leader, &batch).await;
    let ttls = renewed.ok().filter(|ttls| ttls.len() == batch.len());
    let mut ttls = ttls.into_iter().flatten();
    for renewal in batch {
        let renewed = ttls
            .next()
            .filter(|ttl| *ttl != UNCONFIRMED_TTL)
            .map(|ttl| (ttl > 0).then_some(ttl))
            .ok_or(NotLeading);
        // The caller may have stopped waiting.
        let _ = renewal.reply.send(renewed);
    }
}

async fn renew(
    peers: &Peers,
    log: &LogView,
    leader: MemberId,
    batch: &[Keepalive],
) -> Result<Vec<i64>, NotLeading> {
    let peer = peers.to(leader.get()).ok_or(NotLeading)?;
    let header = Some(peers.header(leader.get()));
    let checked_at: Vec<u64> = batch
        .iter()
        .filter_map(|renewal| renewal.check.checked_at().map(LogIndex::get))
        .collect();
    let voted_at = Instant::now();
    let request = pb::RenewLeasesRequest {
        header,
        ids: batch.iter().map(|renewal| renewal.id.get()).collect(),
        is_checked: !checked_at.is_empty(),
        checked_at,
        vote: log.vote().as_ref().map(frames::vote),
        auth_revision: batch.first().and_then(|first| first.check.auth_revision()),
    };
    let grace = peers.timing().lease_grace();
    let reply = peer.renew_leases(request, grace).await.ok();
    // The vote in our request only confirms the leader as of `voted_at`. If a new leader has been
    // elected since then, it only extends each lease by `grace`, so a response that arrives any
    // later than that would promise more time than the lease has. The RPC timeout isn't enough to
    // prevent this: after a process pause, the response can be ready even though the deadline has
    // passed.
    let reply = reply.filter(|_| voted_at.elapsed() < grace);
    match reply.and_then(|response| response.outcome) {
        Some(Outcome::Renewed(renewed)) => Ok(renewed.ttls),
        Some(Outcome::NotLeader(_)) | None => Err(NotLeading),
    }
}
