//! Requests about leases that only the leader can serve.

use std::sync::Arc;
use std::time::Duration;

use model::{LeaseId, LogIndex, MemberId};
use proto::quoratepb as pb;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::handle::Handle;
use crate::leader::keepalives::Keepalive;
use crate::leader::lease_source::{KeepaliveResult, LeaseSource, NotLeading};
use crate::own_task::send_to_shared;
use crate::peers::time_left;
use crate::types::{Vote, model_log_id};

/// Interval at which leases are renewed again while the response waits for committed entries to be
/// applied.
const RENEW_EVERY: Duration = Duration::from_millis(500);

/// Time after which a keepalive stops waiting for entries that cannot change its outcome. Shorter
/// waits are cheaper than a look at the entries.
const SKIP_AFTER: Duration = Duration::from_millis(100);

impl Handle {
    /// Sets the lease source for leases when this member leads. Until then it responds to other
    /// members that it does not lead.
    ///
    /// # Panics
    ///
    /// When called twice.
    pub fn serve_leases(&self, source: Arc<dyn LeaseSource>) {
        assert!(self.lease_source.set(source).is_ok(), "one lease keeper");
    }

    /// The probable leader, for a member whose disk is stalled. Such a member cannot save its vote
    /// for a new leader, so it does not follow it. It can still forward keepalives, because the
    /// receiver confirms that it leads.
    #[must_use]
    pub fn leader_during_stall(&self) -> Option<MemberId> {
        let sender = *self.heartbeat_sender.lock();
        sender.filter(|_| self.is_stalled_follower())
    }

    /// Asks `leader` for the remaining time of leases; none for each that does not exist. For
    /// `checked_at` see [`LeaseSource`].
    ///
    /// # Errors
    ///
    /// [`NotLeading`]: the member does not lead, or did not respond in time.
    pub async fn lease_lifetimes(
        &self,
        leader: MemberId,
        ids: Vec<LeaseId>,
        checked_at: LogIndex,
        deadline: Instant,
    ) -> Result<Vec<Option<pb::LeaseLifetime>>, NotLeading> {
        use pb::lease_lifetime_response::Outcome;
        let peer = self.peers.to(leader.get()).ok_or(NotLeading)?;
        let header = Some(self.peers.header(leader.get()));
        let ids = ids.into_iter().map(LeaseId::get).collect();
        let request = pb::LeaseLifetimeRequest {
            header,
            ids,
            checked_at: Some(checked_at.get()),
        };
        let reply = peer.lease_lifetime(request, time_left(deadline)).await;
        match reply.ok().and_then(|response| response.outcome) {
            Some(Outcome::Lifetimes(pb::LeaseLifetimes { lifetimes })) => Ok(lifetimes
                .into_iter()
                .map(|lifetime| Some(lifetime).filter(|lifetime| lifetime.granted_ttl > 0))
                .collect()),
            Some(Outcome::NotLeader(_)) | None => Err(NotLeading),
        }
    }

    /// Asks `leader` to renew a lease. Returns its TTL in seconds, or none if the lease does not
    /// exist. With [`checked_at`](LeaseSource), this member has caught up, and has then checked
    /// the rights of the client.
    ///
    /// # Errors
    ///
    /// [`NotLeading`]: the member does not lead, or did not respond in time. It also refuses an
    /// unchecked keepalive while authentication is on. A retry is safe.
    pub async fn renew_lease(
        &self,
        leader: MemberId,
        id: LeaseId,
        checked_at: Option<LogIndex>,
    ) -> KeepaliveResult {
        let (reply, response) = oneshot::channel();
        let keepalive = Keepalive {
            leader,
            id,
            checked_at,
            reply,
        };
        send_to_shared(&self.keepalives, keepalive)
            .await
            .map_err(|_stopped| NotLeading)?;
        response.await.unwrap_or(Err(NotLeading))
    }

    /// Asks the lease source of this member, if it leads. The response is as fresh as a
    /// linearizable read: a quorum confirms the leadership first. Then the response counts only if
    /// the lease source gives it after this member has applied all entries committed before.
    /// Otherwise it could miss a lease that was just granted or revoked through a faster follower.
    ///
    /// The lease source is also asked before that, because a lease must not expire while its leader
    /// waits for a slow disk.
    ///
    /// If `request` is a keepalive, pass its lease as `renewal`. The response then does not wait
    /// long for entries that cannot end that lease, shorten it or change rights (`unapplied.rs`).
    /// Pass none if the client's right to the lease depends on keys that others attach to it.
    ///
    /// If an election timeout passes after the quorum's response, this method asks both again,
    /// because another member may lead by then. A new leader gives each lease its TTL and an
    /// election timeout, counted from the beginning of its term; a later renewal here would promise
    /// more.
    ///
    /// # Errors
    ///
    /// [`NotLeading`] when no quorum responds within an election timeout; errors of `request`.
    ///
    /// # Cancel safety
    ///
    /// A dropped future may have renewed leases, and nothing else. It waits as long as the state
    /// needs to apply the entries.
    pub async fn query_as_leader<T, E: From<NotLeading>, F>(
        &self,
        renewal: Option<LeaseId>,
        request: impl Fn() -> F,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        let may_skip = |index| renewal.is_some_and(|id| self.can_renew_before(index, id));
        self.query_with_vote(None, None, may_skip, request).await
    }

    /// Like [`Self::query_as_leader`], but the vote of a `follower` counts towards the quorum. That
    /// member must discard a response that comes an election timeout after it read its vote.
    ///
    /// With [`checked_at`](LeaseSource), the response waits only for the entries up to that index.
    /// Later ones are concurrent with the client's request. If a leader that is always an election
    /// timeout behind waited for them, each of its responses would be discarded.
    ///
    /// The wait for the entries up to an index ends early when `may_skip` returns true for it.
    pub(crate) async fn query_with_vote<T, E: From<NotLeading>, F>(
        &self,
        follower: Option<(u64, Vote)>,
        checked_at: Option<LogIndex>,
        mut may_skip: impl FnMut(u64) -> bool,
        request: impl Fn() -> F,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("renewal on a stale leader") {
            return request().await;
        }
        let (mut requested_at, committed) = self.confirm_leadership(follower).await?;
        let index = checked_at.map_or(committed, |at| committed.min(at.get()));
        let mut interval = SKIP_AFTER;
        while timeout(interval, self.applied.watermark.reached(index))
            .await
            .is_err()
            && !may_skip(index)
        {
            request().await?;
            interval = RENEW_EVERY;
        }
        loop {
            let reply = request().await?;
            if requested_at.elapsed() < self.config.timing.lease_grace() {
                return Ok(reply);
            }
            (requested_at, _) = self.confirm_leadership(None).await?;
        }
    }

    /// Whether this leader can renew a lease before it has applied the log up to the committed
    /// `index`. `unapplied.rs` has the conditions.
    pub(crate) fn can_renew_before(&self, index: u64, id: LeaseId) -> bool {
        // The lock comes first, so that callers pass their watermarks in rising order.
        let mut unapplied = self.unapplied.lock();
        // The lease is read later, so its state has at least the entries before this index.
        let next = self.applied.watermark.next();
        let term_start = *self.log.term_start.lock();
        let has_applied_own_entry = term_start.is_some_and(|start| {
            start.index < next && self.is_confirmed_leader_in(model_log_id(start).term)
        });
        has_applied_own_entry
            && self.applied.reader.has_lease(id)
            && unapplied.spares(&self.log.cache, next..=index, id)
    }

    /// Whether a committed entry that this member has not applied yet revokes the lease `id`. A
    /// faster member may have confirmed that already, and granted a new lease with the same id.
    #[must_use]
    pub fn has_unapplied_revocation(&self, id: LeaseId) -> bool {
        let committed = self.status().committed.get();
        // The lock comes first, so that callers pass their watermarks in rising order.
        let mut unapplied = self.unapplied.lock();
        let next = self.applied.watermark.next();
        unapplied.revokes(&self.log.cache, next..=committed, id)
    }

    /// Lets a quorum confirm that this member leads. Returns the time of the request, and the
    /// index for which reads must wait.
    async fn confirm_leadership(
        &self,
        follower: Option<(u64, Vote)>,
    ) -> Result<(Instant, u64), NotLeading> {
        let requested_at = Instant::now();
        let deadline = requested_at + self.config.timing.lease_grace();
        let index = match follower {
            Some((member, vote)) => self.index_for(member, vote, deadline).await,
            None => self.confirmed_index(deadline).await.ok(),
        };
        Ok((requested_at, index.ok_or(NotLeading)?))
    }
}
