//! Keeps fencing tokens from going backward when the cluster has lost some of its history.
//!
//! Members can't tell an ordinary restart from one on wiped or rolled-back disks. So before the
//! first `/v1` token after a majority of the voters have restarted together, a member raises the
//! revision to a floor that's derived from the clocks. Only running members remember that this was
//! done (see `token_floor.rs`), so it survives a rolling restart but not a cold start.
//!
//! A restore or recovery is known to lose history, so we also reject the tokens that it inherited
//! (see [`state::Reader::is_superseded`]).

use std::sync::atomic::Ordering;

use bytes::Bytes;
use consensus::revision_by_clock;
use model::{ClusterRecord, ClusterVersion, Command, KeyRange, RangeRequest, Rejection, Revision};
use recipes::lock::{Guard, decode_guards};
use tokio::time::timeout;

use crate::error::{Error, Unavailable};
use crate::handle::Handle;
use crate::peer_checks;
use crate::token_floor::Poll;

impl Handle {
    /// Rejects a command that relies on a superseded session, and raises the revision first if the
    /// command could otherwise issue an old token.
    pub(super) async fn admit_tokens(
        &self,
        command: &Command,
        recipe: Option<&recipes::Command>,
    ) -> Result<(), Error> {
        let context = self.context();
        let presented = recipe.and_then(recipes::Command::presented_token);
        let needs_floor = recipe.is_some_and(recipes::Command::issues_token)
            && !context.token_floor.is_trusted(context.now());
        let is_fenced = presented.is_some() || matches!(command, Command::Guarded { .. });
        // A member that's just joining knows neither the marks nor the cluster version.
        if (needs_floor || is_fenced) && !context.token_floor.has_caught_up.load(Ordering::Relaxed)
        {
            Box::pin(self.catch_up()).await?;
        }
        self.reject_superseded(command, recipe)?;
        if needs_floor && self.may_raise_floor() {
            let raise = timeout(self.config().request_timeout(), self.raise_floor());
            Box::pin(raise).await.map_err(not_proposed)??;
        }
        Ok(())
    }

    async fn catch_up(&self) -> Result<(), Unavailable> {
        self.confirm_reads().await.map_err(not_proposed)?;
        let floor = &self.context().token_floor;
        floor.has_caught_up.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn reject_superseded(
        &self,
        command: &Command,
        recipe: Option<&recipes::Command>,
    ) -> Result<(), Error> {
        let (lease, guards) = match command {
            Command::LeaseTtl { id, .. } => (Some(*id), Vec::new()),
            Command::Guarded { guards, .. } => {
                (None, decode_guards(guards.clone()).unwrap_or_default())
            }
            _ => (None, Vec::new()),
        };
        let lease = lease.or_else(|| recipe?.claimant());
        if lease.is_some_and(|lease| self.leases().is_superseded(lease)) {
            return Err(Rejection::LeaseNotFound.into());
        }
        let presented = recipe.and_then(recipes::Command::presented_token);
        for (guard, Guard { prefix, token }) in (0..).zip(guards.into_iter().chain(presented)) {
            if self.is_token_superseded(prefix, token)? {
                let current = None;
                return Err(Rejection::ClaimNotHeld { guard, current }.into());
            }
        }
        Ok(())
    }

    /// Returns whether `token` was issued for a key under `prefix` whose session is now superseded.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Fault`] if this member can't read its state. Ask another member instead.
    pub fn is_token_superseded(&self, prefix: Bytes, token: Revision) -> Result<bool, Error> {
        let reader = &self.context().reader;
        if token <= Revision::ZERO || Some(token) > reader.superseded_through() {
            return Ok(false);
        }
        let claim = RangeRequest {
            min_create_revision: token,
            max_create_revision: token,
            keys_only: true,
            ..RangeRequest::new(KeyRange::prefix(prefix))
        };
        let claims = reader.range(&claim)?.kvs;
        Ok(claims.iter().any(|kv| reader.is_superseded(kv.lease)))
    }

    /// Returns `false` while the cluster could still go back to 0.1, whose compaction doesn't allow
    /// for jumps.
    fn may_raise_floor(&self) -> bool {
        let context = self.context();
        let cluster_version = context.reader.cluster_version();
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("cold start without a revision floor") {
            return false;
        }
        // A new cluster has no version until its last member starts, but it may be replacing a
        // wiped one, so we can't wait for that.
        let is_new = || {
            let mut members = context.consensus.members().into_iter();
            cluster_version == ClusterVersion::default()
                && members.all(|member| member.info.max_cluster_version != ClusterVersion::OLDEST)
        };
        cluster_version >= ClusterVersion::V2 || is_new()
    }

    async fn raise_floor(&self) -> Result<(), Unavailable> {
        let context = self.context();
        let floor = &context.token_floor;
        let _raising = floor.raising.acquire().await;
        // The floor is usually fine, and then a voter that's down mustn't hold up the claim.
        let is_enough = |poll: &Poll| poll.has_majority() || poll.is_confirmed();
        if floor.is_trusted(context.now())
            || (peer_checks::poll_floor(context, is_enough).await).is_confirmed()
        {
            return Ok(());
        }
        self.catch_up().await?;
        // If we read this after the clocks, another member's jump could make them look behind.
        let from = context.reader.revision();
        let poll = peer_checks::poll_floor(context, Poll::is_confirmed).await;
        if poll.is_confirmed() {
            return Ok(());
        }
        // Otherwise, a member that only reaches the leader would jump again whenever its trust expired.
        if !poll.has_majority() {
            return Err(Unavailable::NoLeader);
        }
        if let Some(to) = self.floor_above(from)? {
            let command = Command::Cluster(ClusterRecord::RevisionFloor(to));
            let raised = context.proposer.propose_as_cluster(command).await;
            raised.map_err(not_proposed)?;
            tracing::info!(%from, %to, "raised the revision so that fencing tokens keep increasing");
        } else {
            tracing::warn!(
                "cannot derive a revision above {from} from the members' clocks, so fencing \
                 tokens will go backward if the cluster has lost data; check the clocks"
            );
        }
        floor.raise(&poll);
        Ok(())
    }

    /// Returns the revision that a majority's clocks have reached, or `None` if no voter's clock is
    /// past `revision`. In that case it's the revision that's ahead, so waiting wouldn't help.
    fn floor_above(&self, revision: Revision) -> Result<Option<Revision>, Unavailable> {
        let context = self.context();
        let above = |time_ms| revision_by_clock(time_ms).filter(|floor| *floor > revision);
        let time_ms = context.majority_clock_ms().ok_or(Unavailable::NoLeader)?;
        if let Some(floor) = above(time_ms) {
            return Ok(Some(floor));
        }
        let is_behind = |clock: Option<u64>| clock.is_some_and(|time_ms| above(time_ms).is_none());
        if context.voter_clocks_ms().into_iter().all(is_behind) {
            Ok(None)
        } else {
            Err(Unavailable::ClocksBehind)
        }
    }
}

/// Whatever happened to our preparations, the client's own command hasn't been proposed, so it gets
/// an error that's safe to retry.
fn not_proposed<E>(_: E) -> Unavailable {
    Unavailable::NoLeader
}
