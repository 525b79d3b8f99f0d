//! Lease requests that only the leader can answer.

use std::sync::Arc;
use std::time::Duration;

use model::{LeaseId, LogIndex, MemberId};
use proto::quoratepb as pb;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::handle::Handle;
use crate::leader::keepalives::Keepalive;
use crate::leader::lease_source::{KeepaliveResult, LeaseSource, NotLeading, PermissionCheck};
use crate::own_task::send_to_shared;
use crate::peers::time_left;
use crate::types::{Vote, model_log_id};

/// How often to renew the leases again while we hold back the response until committed entries have
/// been applied.
const RENEW_EVERY: Duration = Duration::from_millis(500);

/// How long a keepalive waits before skipping entries that can't affect its outcome. Up to this
/// point, waiting is cheaper than inspecting the entries.
const SKIP_AFTER: Duration = Duration::from_millis(100);

impl Handle {
    /// Sets the source that answers lease requests while this member is the leader. Until it's set,
    /// peers are told that this member isn't the leader.
    ///
    /// # Panics
    ///
    /// Panics if called more than once.
    pub fn serve_leases(&self, source: Arc<dyn LeaseSource>) {
        assert!(self.lease_source.set(source).is_ok(), "one lease keeper");
    }

    /// Returns a best guess at the leader while this member's disk is stalled.
    ///
    /// A stalled member can't persist its vote for a new leader, so it doesn't follow that leader.
    /// It's still safe to forward keepalives to our best guess, because the recipient confirms its
    /// own leadership.
    #[must_use]
    pub fn leader_during_stall(&self) -> Option<MemberId> {
        let sender = *self.heartbeat_sender.lock();
        sender.filter(|_| self.is_stalled_follower())
    }

    /// Asks `leader` for the remaining time of each lease, returning `None` for any lease that
    /// doesn't exist. See [`LeaseSource`] for the meaning of `checked_at`.
    ///
    /// # Errors
    ///
    /// Returns [`NotLeading`] if the target isn't the leader or the request times out.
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

    /// Asks `leader` to renew a lease, and returns its TTL in seconds, or `None` if the lease
    /// doesn't exist.
    ///
    /// # Errors
    ///
    /// Returns [`NotLeading`] if the target isn't the leader, the request times out, or the leader
    /// doesn't accept `check`. It's safe to retry.
    pub async fn renew_lease(
        &self,
        leader: MemberId,
        id: LeaseId,
        check: PermissionCheck,
    ) -> KeepaliveResult {
        let (reply, response) = oneshot::channel();
        let keepalive = Keepalive {
            leader,
            id,
            check,
            reply,
        };
        send_to_shared(&self.keepalives, keepalive)
            .await
            .map_err(|_stopped| NotLeading)?;
        response.await.unwrap_or(Err(NotLeading))
    }

    /// Queries the local lease source, provided that this member is the leader.
    ///
    /// The answer is as fresh as a linearizable read. A quorum first confirms our leadership, and
    /// we only return an answer that was obtained after all previously committed entries had been
    /// applied. Otherwise, we could miss a lease that was just granted or revoked through a faster
    /// follower. We also query the source while those entries are being applied, so that a lease
    /// doesn't expire while the leader is waiting on a slow disk.
    ///
    /// If `request` is a keepalive, pass its lease as `renewal`. We then only wait briefly for an
    /// entry, unless it could revoke the lease, shorten it, or change permissions (see
    /// `unapplied.rs`). Pass `None` if the client's permission to use the lease depends on keys
    /// that others attach to it.
    ///
    /// If an election timeout has elapsed since we asked the quorum, we repeat both the
    /// confirmation and the query, since another member may be the leader by then. A new leader
    /// gives each lease its TTL plus one election timeout, counting from the start of the new term.
    /// If we renewed the lease any later, we'd be promising more time than that.
    ///
    /// # Errors
    ///
    /// Returns [`NotLeading`] if no quorum responds within an election timeout, and passes on any
    /// error from `request`.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, leases may have been renewed, but there are no other effects. This
    /// method sets no timeout of its own on applying entries, and waits for as long as they take.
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

    /// Works like [`Self::query_as_leader`], but also counts `follower`'s vote toward the quorum.
    /// The follower must discard the response if an election timeout or more has passed since it
    /// read its vote.
    ///
    /// If [`checked_at`](LeaseSource) is given, we only wait for entries through that index, since
    /// later entries are concurrent with the client's request. If we waited for those too, and the
    /// leader were always an election timeout behind, the follower would discard every response.
    ///
    /// The wait for an index ends early once `may_skip` returns `true` for it.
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

    /// Returns whether the leader may renew the lease before it has applied the log through the
    /// committed `index`. See `unapplied.rs` for the conditions.
    pub(crate) fn can_renew_before(&self, index: u64, id: LeaseId) -> bool {
        // Lock before reading the watermark, so that callers pass their watermarks in
        // non-decreasing order.
        let mut unapplied = self.unapplied.lock();
        // We read the lease afterward, so the lease's state will reflect at least the entries below
        // this index.
        let next = self.applied.watermark.next();
        let term_start = *self.log.term_start.lock();
        let has_applied_own_entry = term_start.is_some_and(|start| {
            start.index < next && self.is_confirmed_leader_in(model_log_id(start).term)
        });
        has_applied_own_entry
            && self.applied.reader.has_lease(id)
            && unapplied.spares(&self.log.cache, next..=index, id)
    }

    /// Returns whether authentication is enabled and its committed state is at `revision`.
    ///
    /// The applied state alone can't tell us, since a faster member may already have acknowledged a
    /// change that's still in our backlog.
    pub(crate) fn is_current_auth(&self, revision: u64) -> bool {
        let committed = self.status().committed.get();
        // Lock before reading the watermark, so that callers pass their watermarks in
        // non-decreasing order.
        let mut unapplied = self.unapplied.lock();
        let next = self.applied.watermark.next();
        let auth = self.applied.reader.auth_version();
        auth.is_enabled
            && auth.revision == revision
            && unapplied.spares_permissions(&self.log.cache, next..=committed)
    }

    /// Returns whether `id` is revoked by an entry that's committed but hasn't been applied on this
    /// member yet.
    ///
    /// If so, a faster member may already have acknowledged the revocation and granted a new lease
    /// with the same ID.
    #[must_use]
    pub fn has_unapplied_revocation(&self, id: LeaseId) -> bool {
        let committed = self.status().committed.get();
        // Lock before reading the watermark, so that callers pass their watermarks in
        // non-decreasing order.
        let mut unapplied = self.unapplied.lock();
        let next = self.applied.watermark.next();
        unapplied.revokes(&self.log.cache, next..=committed, id)
    }

    /// Asks a quorum to confirm this member's leadership. Returns the time of the request and the
    /// read index.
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
