//! Proposals: from a command to a committed and applied outcome, with admission and a deadline.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use consensus::{Committed, ProposeError, in_own_task};
use model::{Command, Identity, KeyRange, LogIndex, Proposal, Rejection, Revision, Term};
use state::{Outcome, Reader};
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::time::{Instant, timeout};

use crate::config::Config;
use crate::error::{Error, Unavailable};
use crate::ids::{IdSource, WallClock};
use crate::long_requests::{LongRequests, wait_for_merge};
use crate::metrics::Metrics;
use crate::slow_requests::{Cause, SlowRequests};

/// Proposes commands on behalf of this member and its clients.
pub(crate) struct Proposer {
    consensus: consensus::Handle,
    reader: Reader,
    ids: IdSource,
    clock: WallClock,
    metrics: Arc<Metrics>,
    pub(crate) long_writes: LongRequests,
    /// Notified while a long write waits for the removal of the garbage in its ranges.
    pub(crate) merge_wanted: Notify,
    pub(crate) slow_requests: SlowRequests,
    request_bytes_max: usize,
    request_timeout: Duration,
}

impl Proposer {
    pub(crate) fn new(
        config: &Config,
        consensus: consensus::Handle,
        reader: Reader,
        ids: IdSource,
        clock: WallClock,
        metrics: Arc<Metrics>,
    ) -> Self {
        let request_bytes_max = config.request_bytes_max;
        let request_timeout = config.request_timeout();
        let long_writes = LongRequests::writes();
        let merge_wanted = Notify::new();
        Self {
            consensus,
            reader,
            ids,
            clock,
            metrics,
            long_writes,
            merge_wanted,
            slow_requests: SlowRequests::new(config.slow_request_threshold),
            request_bytes_max,
            request_timeout,
        }
    }

    pub(crate) fn ids(&self) -> &IdSource {
        &self.ids
    }

    /// Milliseconds since 1970.
    pub(crate) fn wall_clock_ms(&self) -> u64 {
        (self.clock)()
    }

    /// Proposes a decision that this member made by its own clocks as the leader in `term`, on
    /// behalf of the cluster. The proposal goes to this member's own log while that term lasts, and
    /// never to another leader. Returns its log index and the outcome. The caller paces its long
    /// commands.
    ///
    /// # Errors
    ///
    /// A rejection: nothing was written. [`Unavailable::NoLeader`]: the term is over; leave the
    /// work to the next leader. If [`Unavailable::outcome_unknown`], the command may still commit.
    pub(crate) async fn propose_as_leader(
        &self,
        term: Term,
        command: Command,
    ) -> Result<(LogIndex, Outcome), Error> {
        self.propose_in_term(term, command, true).await
    }

    /// As [`Proposer::propose_as_leader`], but the command may lack a [turn](Proposal::has_turn).
    pub(crate) async fn propose_in_term(
        &self,
        term: Term,
        command: Command,
        has_turn: bool,
    ) -> Result<(LogIndex, Outcome), Error> {
        let (payload, deadline, _) = self.prepare(Identity::cluster(), command, has_turn)?;
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("expiry by a follower") {
            let committed = self
                .pending()
                .end(self.consensus.propose(payload, deadline).await)?;
            return Ok((committed.log_id.index, committed.reply.result?));
        }
        let committed = self.pending().end(
            self.consensus
                .propose_as_leader(term, payload, deadline)
                .await,
        )?;
        Ok((committed.log_id.index, committed.reply.result?))
    }

    /// Proposes a command on behalf of the cluster, after the caller has checked the rights of the
    /// client. Returns its log index, and the revision for the header of the response.
    ///
    /// # Errors
    ///
    /// A rejection: nothing was written. [`Error::Unavailable`]: retry with backoff, but if
    /// `outcome_unknown()` is true, the write may still commit. It may also commit after
    /// [`Error::Fault`].
    pub(crate) async fn propose_as_cluster(
        &self,
        command: Command,
    ) -> Result<(LogIndex, Revision), Error> {
        let (payload, deadline, _) = self.prepare(Identity::cluster(), command, false)?;
        let committed = self
            .pending()
            .end(self.consensus.propose(payload, deadline).await)?;
        committed.reply.result?;
        Ok((committed.log_id.index, committed.reply.revision))
    }

    /// Proposes `command` and waits until it is applied here. Returns the revision for the header
    /// of the response, and the outcome. If the command needs a turn, this method proposes it again
    /// as a long write.
    ///
    /// # Errors
    ///
    /// A rejection means that nothing happened. For other errors, [`Unavailable::outcome_unknown`]
    /// returns whether the command may be applied.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future does not withdraw the proposal: it may still be committed. So it keeps
    /// the `permits` of its user.
    pub(crate) async fn propose(
        self: &Arc<Self>,
        identity: Identity,
        command: Command,
        permits: Option<OwnedSemaphorePermit>,
    ) -> Result<(Revision, Outcome), Error> {
        let (payload, deadline, identity) = self.prepare(identity, command, false)?;
        let permits = permits.map(Arc::new);
        match self
            .commit(payload.clone(), deadline, permits.as_ref())
            .await
        {
            Err(Error::Rejected(Rejection::NeedsTurn)) => {}
            reply => return reply,
        }
        let command = Proposal::decode(payload)
            .expect("the state machine has decoded it")
            .command;
        // Only root has no permits.
        let ranges = permits.is_some().then(Vec::new);
        in_own_task(Box::pin(
            Arc::clone(self).propose_long(identity, command, ranges),
        ))
        .await
    }

    async fn commit(
        &self,
        payload: Bytes,
        deadline: Instant,
        permits: Option<&Arc<OwnedSemaphorePermit>>,
    ) -> Result<(Revision, Outcome), Error> {
        let bytes = payload.len();
        let _phase = self.slow_requests.begin(Cause::Commit, || {
            let pending = self.metrics.proposals_pending.load(Ordering::Relaxed);
            format!("write of {bytes} bytes, with {pending} other writes pending")
        });
        let committed = self.pending().end(
            self.consensus
                .propose_with_permit(payload, deadline, permits)
                .await,
        )?;
        Ok((committed.reply.revision, committed.reply.result?))
    }

    /// Proposes a long write when it is the turn of its user, and when the store is ready for a
    /// scan of `ranges`, if given. It waits for a shared permit, so it needs [its own
    /// task](consensus::in_own_task).
    ///
    /// # Errors
    ///
    /// A rejection: nothing was written. [`Unavailable::TooManyRequests`]: the turn did not come in
    /// time; retry with backoff. If [`Unavailable::outcome_unknown`], the command may still commit.
    pub(crate) async fn propose_long(
        self: Arc<Self>,
        identity: Identity,
        command: Command,
        ranges: Option<Vec<KeyRange>>,
    ) -> Result<(Revision, Outcome), Error> {
        let permit = async {
            let merged = || async {
                if let Some(ranges) = &ranges {
                    wait_for_merge(&self.reader, &identity, ranges, &self.merge_wanted).await;
                }
            };
            let permit = self
                .long_writes
                .acquire_after(identity.tenant(), merged())
                .await;
            // Another user can have deleted keys of the same ranges meanwhile.
            merged().await;
            permit
        };
        let permit = timeout(self.request_timeout, permit)
            .await
            .map_err(|_elapsed| Unavailable::TooManyRequests)??;
        // The command continues after its client has hung up, and keeps its permit until the end.
        let proposed = tokio::spawn(async move {
            let _permit = permit;
            let (payload, deadline, _) = self.prepare(identity, command, true)?;
            self.commit(payload, deadline, None).await
        });
        proposed.await.unwrap_or(Err(Unavailable::Stopped.into()))
    }

    /// Encodes a proposal. Returns its bytes, its deadline, and the identity, whose tenant is not
    /// in the bytes.
    fn prepare(
        &self,
        identity: Identity,
        command: Command,
        has_turn: bool,
    ) -> Result<(Bytes, Instant, Identity), Error> {
        let proposal = Proposal {
            id: self.ids.proposal(),
            proposed_at_ms: (self.clock)(),
            identity,
            command,
            has_turn,
        };
        let payload = proposal.encode();
        if payload.len() > self.request_bytes_max {
            return Err(Rejection::RequestTooLarge.into());
        }
        Ok((
            payload,
            Instant::now() + self.request_timeout,
            proposal.identity,
        ))
    }

    fn pending(&self) -> Pending<'_> {
        self.metrics
            .proposals_pending
            .fetch_add(1, Ordering::Relaxed);
        Pending(&self.metrics)
    }
}

/// Counts a proposal while its caller waits.
struct Pending<'a>(&'a Metrics);

impl Pending<'_> {
    /// Ends the wait, and counts a failure.
    fn end(self, result: Result<Committed, ProposeError>) -> Result<Committed, Unavailable> {
        result.map_err(|error| {
            self.0.proposals_failed.fetch_add(1, Ordering::Relaxed);
            unavailable(error)
        })
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.0.proposals_pending.fetch_sub(1, Ordering::Relaxed);
    }
}

fn unavailable(error: ProposeError) -> Unavailable {
    #[cfg(feature = "seeded-bugs")]
    if model::seeded_bug("unknown outcome called a refusal") {
        return Unavailable::NoLeader;
    }
    match error {
        ProposeError::NoLeader | ProposeError::NotLeader(_) => Unavailable::NoLeader,
        ProposeError::TooManyRequests | ProposeError::NotProposed => Unavailable::TooManyRequests,
        ProposeError::LeaderChanged => Unavailable::LeaderChanged,
        ProposeError::Timeout | ProposeError::Overtaken => Unavailable::Timeout,
        ProposeError::Stopped | ProposeError::Interrupted => Unavailable::Stopped,
    }
}
