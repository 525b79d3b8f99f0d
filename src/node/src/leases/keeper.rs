//! Implements the lease keeper, the task that runs the lease clocks, answers keepalives, and
//! proposes revoking expired leases.
//!
//! The keeper owns the [`LeaseTable`] and consumes apply events. Its clocks only run while this
//! member is the leader. Revocations and checkpoints are only *proposed*. They go to this member's
//! own log, and only during the term in which we decided on them. So even if a keeper doesn't know
//! that it's been deposed, it can't revoke a lease that the next keeper has renewed.
//!
//! Keepalives are served from memory, without a log entry. As with a linearizable read, a quorum
//! first confirms that we're still the leader (Raft thesis, section 6.4), and many keepalives share
//! one confirmation. A deposed leader must not acknowledge a renewal, because the new leader
//! wouldn't know about it and could expire the lease while the client is still relying on it. If a
//! checkpoint in the log gives the lease less time, the response waits until that checkpoint has
//! been voided in the log.
//!
//! No decision depends on the wall clock. Deadlines, grace periods, and pacing use the leader's
//! monotonic clock, and remaining TTLs are transmitted as durations. A proposal's timestamp is
//! purely informational, and new lease IDs only include the time to make them unique. Even if the
//! clock jumps by a day, no lease expires early or gets extended.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use consensus::{
    KeepaliveResult, Leadership, LeaseLifetime, LeaseSource, NotLeading, output_of, send_to_shared,
};
use futures::future::BoxFuture;
use model::{AppliedBatch, Command, Identity, LeaseChange, LeaseId, LogIndex, Rejection, Term};
use state::Reader;
use tokio::sync::{mpsc, oneshot, watch as latest};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep_until};

use crate::context::Context;
use crate::error::{Error, Unavailable};
use crate::inbox::{ApplyEvent, ApplyEventReceiver};
use crate::leases::checkpoints::{Checkpoints, KeepAliveResponse};
use crate::leases::table::{LeaseTable, Renewal};
use crate::tasks::Tasks;
use crate::writes::source::{Payer, Source};
use crate::writes::writer::EndingLease;

/// The capacity of the keeper's request queue.
const REQUESTS_MAX: usize = 4096;

/// How long to wait before retrying a failed revocation. etcd uses the same delay:
/// <https://github.com/etcd-io/etcd/blob/main/server/lease/lessor.go>.
const RETRY_AFTER: Duration = Duration::from_secs(3);

/// The maximum number of expiry jobs we start in one batch. Keepalives are answered between
/// batches.
const EXPIRED_AT_ONCE: usize = 128;

enum Request {
    KeepAlive {
        id: LeaseId,
        checked_at: Option<LogIndex>,
        reply: oneshot::Sender<KeepAliveResponse>,
    },
    RenewedAt {
        id: LeaseId,
        reply: oneshot::Sender<Result<Option<Instant>, Unavailable>>,
    },
    Lifetimes {
        ids: Vec<LeaseId>,
        checked_at: Option<LogIndex>,
        reply: oneshot::Sender<Result<Vec<Option<LeaseLifetime>>, Unavailable>>,
    },
}

/// Sends requests to the keeper. See [`LeaseSource`] for the meaning of `checked_at`.
#[derive(Clone, Debug)]
pub(crate) struct KeeperHandle {
    requests: mpsc::Sender<Request>,
    leading: latest::Receiver<Option<Term>>,
}

impl KeeperHandle {
    /// Renews a lease and returns its TTL in seconds, or `None` if there's no such lease.
    ///
    /// # Errors
    ///
    /// Returns [`Unavailable::NoLeader`] if this member isn't the leader, or if the lease has
    /// expired but still exists. The caller should ask again.
    pub(crate) async fn keep_alive(
        &self,
        id: LeaseId,
        checked_at: Option<LogIndex>,
    ) -> KeepAliveResponse {
        self.send_request(|reply| Request::KeepAlive {
            id,
            checked_at,
            reply,
        })
        .await
    }

    /// Returns the leases' remaining TTLs, with `None` for each lease that doesn't exist.
    ///
    /// # Errors
    ///
    /// Returns [`Unavailable::NoLeader`] if this member isn't the leader.
    pub(crate) async fn lifetimes(
        &self,
        ids: Vec<LeaseId>,
        checked_at: Option<LogIndex>,
    ) -> Result<Vec<Option<LeaseLifetime>>, Unavailable> {
        self.send_request(|reply| Request::Lifetimes {
            ids,
            checked_at,
            reply,
        })
        .await
    }

    /// Returns when this member last accepted a keepalive for the lease.
    pub(crate) async fn renewed_at(&self, id: LeaseId) -> Result<Option<Instant>, Unavailable> {
        self.send_request(|reply| Request::RenewedAt { id, reply })
            .await
    }

    /// Subscribes to the current term, which is only set while this member is the leader and the
    /// keeper's clocks are running.
    pub(crate) fn leading(&self) -> latest::Receiver<Option<Term>> {
        self.leading.clone()
    }

    async fn send_request<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<Result<T, Unavailable>>) -> Request,
    ) -> Result<T, Unavailable> {
        let (reply, response) = oneshot::channel();
        send_to_shared(&self.requests, request(reply))
            .await
            .map_err(|_| Unavailable::Stopped)?;
        response.await.unwrap_or(Err(Unavailable::Stopped))
    }
}

impl LeaseSource for KeeperHandle {
    fn renew(
        &self,
        leases: Vec<(LeaseId, Option<LogIndex>)>,
    ) -> BoxFuture<'static, Vec<KeepaliveResult>> {
        let keeper = self.clone();
        Box::pin(async move {
            let renewals = leases
                .into_iter()
                .map(|(id, checked_at)| keeper.keep_alive(id, checked_at));
            let renewed = futures::future::join_all(renewals).await;
            renewed
                .into_iter()
                .map(|ttl| ttl.map_err(|_unavailable| NotLeading))
                .collect()
        })
    }

    fn lifetimes(
        &self,
        ids: Vec<LeaseId>,
        checked_at: Option<LogIndex>,
    ) -> BoxFuture<'static, Result<Vec<Option<LeaseLifetime>>, NotLeading>> {
        let keeper = self.clone();
        Box::pin(async move {
            KeeperHandle::lifetimes(&keeper, ids, checked_at)
                .await
                .map_err(|_unavailable| NotLeading)
        })
    }
}

pub(crate) struct Keeper {
    table: LeaseTable,
    /// One job for each expired lease.
    revocations: JoinSet<(LeaseId, Result<(), Error>)>,
    source: Arc<Source>,
    checkpoints: Checkpoints,
    /// The log index up to which the keeper has processed entries.
    applied_index: LogIndex,
    /// The leases that `find` copied from the state into the table before the batch that granted
    /// them arrived, each with the log index of its grant. We remember them so that a later request
    /// doesn't copy them again, which would restart their clocks.
    early_grants: BTreeSet<(LogIndex, LeaseId)>,
    /// The term in which this member is the leader, as far as the keeper has seen.
    leading: latest::Sender<Option<Term>>,
    /// The last term in which this member was the leader.
    led: Option<Term>,
    grace: Duration,
    context: Context,
    apply_events: ApplyEventReceiver,
    requests: mpsc::Receiver<Request>,
    leadership: latest::Receiver<Leadership>,
}

/// Spawns a keeper that starts from the current leases and then consumes `apply_events`. A new
/// leader adds `grace` to each lease's TTL.
pub(crate) fn spawn(
    context: &Context,
    apply_events: ApplyEventReceiver,
    grace: Duration,
    tasks: &mut Tasks,
) -> KeeperHandle {
    let (sender, requests) = mpsc::channel(REQUESTS_MAX);
    let (leading, is_leading) = latest::channel(None);
    let mut keeper = Keeper {
        table: LeaseTable::default(),
        revocations: JoinSet::new(),
        source: Arc::default(),
        checkpoints: Checkpoints::default(),
        applied_index: LogIndex::default(),
        early_grants: BTreeSet::new(),
        leading,
        led: None,
        grace,
        context: context.clone(),
        apply_events,
        requests,
        leadership: context.consensus.leadership(),
    };
    keeper.resync();
    tasks.spawn("lease keeper", keeper.run());
    let handle = KeeperHandle {
        requests: sender,
        leading: is_leading,
    };
    context.consensus.serve_leases(Arc::new(handle.clone()));
    handle
}

impl Keeper {
    /// Runs the keeper until the apply worker is gone.
    async fn run(mut self) {
        self.follow_leadership();
        loop {
            let wake = [
                self.table.next_deadline(),
                self.checkpoints.next(&self.table),
            ];
            let wake = wake.into_iter().flatten().min();
            tokio::select! {
                biased;
                event = self.apply_events.recv() => match event {
                    Some(event) => self.handle_event(event),
                    None => return,
                },
                changed = self.leadership.changed() => match changed {
                    Ok(()) => self.follow_leadership(),
                    Err(_) => return,
                },
                Some(ended) = self.revocations.join_next() => {
                    let (id, result) = output_of(ended).await;
                    self.revoked(id, result);
                }
                Some(request) = self.requests.recv() => self.respond(request),
                proposed = self.checkpoints.proposed() => {
                    self.checkpoints.on_response(
                        &mut self.table,
                        proposed,
                        self.applied_index,
                        Instant::now()
                    );
                }
                () = sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => {}
            }
            self.revoke_due();
            self.checkpoint_due();
        }
    }

    fn handle_event(&mut self, event: ApplyEvent) {
        match event {
            ApplyEvent::Applied(batch) => self.follow(&batch),
            ApplyEvent::Missed => self.resync(),
        }
        self.early_grants.clear();
        self.checkpoints
            .on_applied(&mut self.table, self.applied_index);
    }

    fn follow(&mut self, batch: &AppliedBatch) {
        for change in &batch.leases {
            match *change {
                LeaseChange::Granted { id, ttl } => self.table.grant(id, ttl, Instant::now()),
                LeaseChange::TtlChanged { id, ttl } => {
                    self.table.change_ttl(id, ttl, Instant::now())
                }
                LeaseChange::Checkpointed { id, remaining } => {
                    self.table.checkpoint(id, remaining, Instant::now());
                }
                LeaseChange::Revoked { id } => _ = self.table.remove(id),
            }
        }
        self.applied_index = batch.applied.index;
    }

    fn resync(&mut self) {
        let applied = self.context.reader.applied().map(|applied| applied.index);
        self.apply_events.known(applied);
        let stored = self.context.reader.leases();
        // During the batches we missed, a lease may have been removed and its ID reused. Remove the
        // old entry, or the new lease would inherit its deadline.
        for (id, ..) in &stored {
            if self
                .context
                .reader
                .lease_granted_at(*id)
                .is_some_and(|at| at > self.applied_index)
            {
                self.table.remove(*id);
            }
        }
        self.table.reconcile(&stored, Instant::now());
        self.applied_index = applied.unwrap_or_default().max(self.applied_index);
    }

    fn follow_leadership(&mut self) {
        let leadership = *self.leadership.borrow_and_update();
        if leadership == Leadership::None {
            self.table.leader_lost(Instant::now());
        } else {
            self.context
                .metrics
                .leader_changes
                .fetch_add(1, Ordering::Relaxed);
            self.table.leader_changed(Instant::now(), self.grace);
        }
        let term = match leadership {
            Leadership::Leader { term } => Some(term),
            Leadership::Follower { .. } | Leadership::None => None,
        };
        #[cfg(feature = "seeded-bugs")]
        let term = term
            .or(model::seeded_bug("expiry by a follower").then(|| self.context.consensus.term()));
        // We compare terms instead of just checking whether we're the leader, because the channel
        // only keeps the latest value. Another member may have been the leader in between and
        // renewed leases without our knowledge, which would make our old clocks wrong.
        if self.leading.send_replace(term) == term {
            return;
        }
        self.table.demote(Instant::now());
        // Cancel any pending revocations and checkpoints, since they're based on the clocks we just
        // stopped. Replacing the `JoinSet` aborts its tasks.
        self.revocations = JoinSet::new();
        self.checkpoints.abandon();
        if term.is_some() {
            // Drain the queued events first. They predate the leadership change, and the new clocks
            // have to reflect the leases and checkpoints that those events contain.
            self.catch_up();
            // If the term is the same, we only lost the quorum temporarily and nobody else has been
            // the leader, so the clocks resume. In a new term, they restart from the full TTL.
            if std::mem::replace(&mut self.led, term) == term {
                self.table
                    .resume(Instant::now(), self.grace, tenants(&self.context.reader));
            } else {
                self.context
                    .metrics
                    .leads_since_ms
                    .store(self.context.proposer.wall_clock_ms(), Ordering::Relaxed);
                self.table
                    .promote(Instant::now(), self.grace, tenants(&self.context.reader));
            }
        }
    }

    /// Processes all queued events.
    fn catch_up(&mut self) {
        while let Some(event) = self.apply_events.try_recv() {
            self.handle_event(event);
        }
    }

    /// Returns the term in which this keeper is running its clocks and making decisions about
    /// leases.
    ///
    /// Each decision still needs to be confirmed by a quorum, since another member may already be
    /// the leader.
    fn leading_term(&self) -> Option<Term> {
        let term = (*self.leading.borrow())?;
        self.context
            .consensus
            .is_confirmed_leader_in(term)
            .then_some(term)
    }

    /// Answers a request. If sending the reply fails, the client is gone, so we ignore the error.
    fn respond(&mut self, request: Request) {
        match request {
            Request::KeepAlive {
                id,
                checked_at,
                reply,
            } => self.renew(id, checked_at, reply),
            Request::RenewedAt { id, reply } => _ = reply.send(Ok(self.table.renewed_at(id))),
            Request::Lifetimes {
                ids,
                checked_at,
                reply,
            } => {
                let _ = reply.send(self.lifetimes(&ids, checked_at));
            }
        }
    }

    fn lifetimes(
        &mut self,
        ids: &[LeaseId],
        checked_at: Option<LogIndex>,
    ) -> Result<Vec<Option<LeaseLifetime>>, Unavailable> {
        self.leading_term().ok_or(Unavailable::NoLeader)?;
        Ok(ids
            .iter()
            .map(|id| {
                if self.find(*id, checked_at) {
                    self.table.lifetime(*id, Instant::now())
                } else {
                    None
                }
            })
            .collect())
    }

    /// Returns whether a lease with this ID exists and was granted at or before `checked_at`. If
    /// so, this also makes sure that the lease is in the table.
    ///
    /// A client can see the response to a grant or revocation before the keeper receives that
    /// batch, so we read the lease from the state. We only read this one lease instead of doing a
    /// full resync, because clients can trigger this at will.
    fn find(&mut self, id: LeaseId, checked_at: Option<LogIndex>) -> bool {
        let mut granted_at = self.context.reader.lease_granted_at(id);
        if granted_at.is_some_and(|at| at > self.applied_index) {
            // Drain the queued batches before copying from the state. They're older than the state,
            // so processing them afterward would undo the copy.
            self.catch_up();
            granted_at = self.context.reader.lease_granted_at(id);
        }
        let Some(at) =
            granted_at.filter(|at| checked_at.is_none_or(|checked_at| *at <= checked_at))
        else {
            return false;
        };
        let is_early = at > self.applied_index && self.early_grants.insert((at, id));
        if is_early || !self.table.contains(id) {
            let reader = &self.context.reader;
            let Some(lease) = reader
                .lease(id)
                .filter(|_| reader.lease_granted_at(id) == Some(at))
            else {
                return false;
            };
            self.table.grant(id, lease.ttl, Instant::now());
            self.table.checkpoint(id, lease.remaining, Instant::now());
        }
        true
    }

    /// Renews a lease, replying either immediately or once its checkpoint has been voided in the
    /// log.
    fn renew(
        &mut self,
        id: LeaseId,
        checked_at: Option<LogIndex>,
        reply: oneshot::Sender<KeepAliveResponse>,
    ) {
        if self.leading_term().is_none() {
            let _ = reply.send(Err(Unavailable::NoLeader));
            return;
        }
        let renewal = if self.find(id, checked_at) && !self.context.reader.is_superseded(id) {
            self.table.renew(id, Instant::now())
        } else {
            Renewal::Unknown
        };
        match renewal {
            Renewal::Unknown => drop(reply.send(Ok(None))),
            Renewal::Renewed { ttl } => {
                self.context
                    .metrics
                    .leases_renewed
                    .fetch_add(1, Ordering::Relaxed);
                let _ = reply.send(Ok(Some(ttl)));
            }
            Renewal::Checkpointed { ttl } => self.checkpoints.void(id, ttl, reply),
            // The lease has expired but its revocation hasn't been applied, so we can't safely
            // answer either "renewed" or "not found". A revocation can be delayed for minutes, and
            // parking this keepalive would block all the others that a follower sent in the same
            // call. Make the caller retry instead.
            Renewal::EndCommand => drop(reply.send(Err(Unavailable::NoLeader))),
        }
    }

    fn revoke_due(&mut self) {
        let Some(term) = *self.leading.borrow() else {
            return;
        };
        for _ in 0..EXPIRED_AT_ONCE {
            let Some(id) = self.table.take_due(Instant::now()) else {
                return;
            };
            self.revoke(term, id);
        }
    }

    fn revoke(&mut self, term: Term, id: LeaseId) {
        let reader = &self.context.reader;
        let ending = EndingLease::new(reader, id);
        let owner = reader
            .lease(id)
            .map(|lease| lease.owner)
            .unwrap_or_default();
        // The state may be ahead of the table and already have a new lease with this ID. A
        // revocation would hit the new lease, so don't propose anything. When the batch with the
        // new grant arrives, it will replace the expired lease in the table.
        if reader
            .lease_granted_at(id)
            .is_some_and(|at| at > self.applied_index)
        {
            return self.table.retry_at(id, Instant::now() + RETRY_AFTER);
        }
        let writer = Arc::clone(&self.context.writer);
        let source = Arc::clone(&self.source);
        self.revocations
            .spawn(consensus::in_sim_process(async move {
                let job = source.begin(Payer::from_lease_owner(&owner)).await;
                // Estimating the work for a large lease takes a millisecond. Yield first, so that
                // keepalives still get served when there are many of these jobs.
                yield_now().await;
                let expire = Command::LeaseExpire { id, owner };
                // Box the future to keep waiting jobs small.
                let ended =
                    Box::pin(writer.execute_as_leader(term, job, expire, Some(ending))).await;
                (id, ended.map(drop))
            }));
    }

    fn revoked(&mut self, id: LeaseId, result: Result<(), Error>) {
        match result {
            // The lease is removed from the table when the revocation's batch arrives.
            Ok(()) => drop(
                self.context
                    .metrics
                    .leases_expired
                    .fetch_add(1, Ordering::Relaxed),
            ),
            // The revocation was rejected in the log. Either the lease's owner doesn't match the
            // one in the command (because the owner was deleted or a new lease reused the ID), or
            // another revocation hasn't been applied yet. Retry with the current owner. If this is
            // a new lease, `retry_at` does nothing.
            Err(Error::Rejected(Rejection::LeaseNotFound)) if self.context.reader.has_lease(id) => {
                self.table.retry_at(id, Instant::now() + RETRY_AFTER);
            }
            Err(Error::Rejected(Rejection::LeaseNotFound)) => _ = self.table.remove(id),
            Err(error) => {
                tracing::warn!(
                    lease = id.get(),
                    %error,
                    "failed to revoke expired lease; will retry"
                );
                self.table.retry_at(id, Instant::now() + RETRY_AFTER);
            }
        }
    }

    fn checkpoint_due(&mut self) {
        let Some(term) = *self.leading.borrow() else {
            return;
        };
        let proposer = Arc::clone(&self.context.proposer);
        self.checkpoints
            .propose_due(&mut self.table, Instant::now(), move |checkpoints| {
                let command = Command::LeaseCheckpoint(checkpoints);
                Box::pin(async move {
                    proposer
                        .propose_as_leader(term, command)
                        .await
                        .map(|(index, _)| index)
                })
            });
    }
}

fn tenants(reader: &Reader) -> impl Fn(LeaseId) -> String {
    move |id| {
        reader
            .lease(id)
            .map(|lease| Identity::tenant_in(&lease.owner).to_owned())
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
