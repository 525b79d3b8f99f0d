//! Admission and retry of a write.
//!
//! Each attempt takes permits for its budget, and is a new proposal of the same command. The writer
//! retries only after this member has applied a refusal for the budget, which changes nothing. So a
//! write happens at most once.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use admission::{Limit, Permit, Share};
use consensus::{Committed, in_own_task};
use model::{Command, FixedBound, Identity, LeaseId, LogIndex, Rejection, Revision, Term};
use state::{Outcome, Reader};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use crate::config::Config;
use crate::error::{Error, Unavailable};
use crate::limiters::{Limiters, SMALL_WRITE_MAX};
use crate::metrics::Metrics;
use crate::proposer::Proposer;
use crate::writes::backpressure::{has_much_garbage, is_store_ready, wait_for_store};
use crate::writes::budget::{Budget, WorkLimits};
use crate::writes::estimate::Estimate;
use crate::writes::source::{Job, Payer};

/// Longest time for which a job, or a write that frees something, waits for the store. It then
/// continues anyway, because leases must end even if the store cannot flush.
const STORE_WAIT_MAX: Duration = Duration::from_secs(3);

/// The revision for the header of the response, and the outcome.
type Response = Result<(Revision, Outcome), Error>;

/// An authorised and estimated write.
pub(super) struct Write {
    pub(super) identity: Identity,
    pub(super) command: Command,
    pub(super) estimate: Estimate,
    pub(super) payer: Payer,
    /// `None` for the request of a client.
    pub(super) job: Option<Arc<Job>>,
}

/// A lease that the member has decided to end. A command names only the id, and while it waits for
/// permits, that lease can end and a client can grant a new one with the same id. The log index of
/// the grant tells the two apart, so that the new lease is not ended by mistake.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EndingLease {
    id: LeaseId,
    granted_at: Option<LogIndex>,
}

impl EndingLease {
    /// The lease that has this id now.
    pub(crate) fn new(reader: &Reader, id: LeaseId) -> Self {
        Self {
            id,
            granted_at: reader.lease_granted_at(id),
        }
    }

    /// Checks that the same lease still exists, also after the committed entries that a slow leader
    /// has not applied yet. Those come first, so that an entry that is applied meanwhile is not missed.
    fn check(self, consensus: &consensus::Handle, reader: &Reader) -> Result<(), Rejection> {
        if !consensus.has_unapplied_revocation(self.id)
            && self.granted_at.is_some()
            && reader.lease_granted_at(self.id) == self.granted_at
        {
            Ok(())
        } else {
            Err(Rejection::LeaseNotFound)
        }
    }
}

/// The state of a write between its attempts.
struct Attempts {
    write: Write,
    budget: Budget,
    /// The deadline of all attempts. A job has none.
    deadline: Option<Instant>,
    /// The term in which this member decided on the write as the leader.
    term: Option<Term>,
    ending: Option<EndingLease>,
}

/// Gives writes their budgets, and admits and proposes them.
pub(crate) struct Writer {
    proposer: Arc<Proposer>,
    reader: Reader,
    metrics: Arc<Metrics>,
    pub(crate) limiters: Limiters,
    /// Notified when a write has much garbage in its ranges.
    pub(crate) merge_wanted: Notify,
    work_limits: WorkLimits,
    recipe_work_limits: WorkLimits,
    first_budget_max: u32,
    garbage_max: i64,
}

impl Writer {
    pub(crate) fn new(
        config: &Config,
        proposer: Arc<Proposer>,
        reader: Reader,
        metrics: Arc<Metrics>,
    ) -> Self {
        let recipe_work_limits = WorkLimits::for_recipes(config);
        Self {
            proposer,
            reader,
            metrics,
            limiters: Limiters::new(recipe_work_limits.user, config.limiter_threads_max()),
            merge_wanted: Notify::new(),
            work_limits: WorkLimits::new(config),
            recipe_work_limits,
            first_budget_max: config.first_budget_max,
            garbage_max: config.tuning.garbage_max,
        }
    }

    /// Executes a write of a trusted client that is estimated to be small, without permits. It has
    /// a budget all the same, because its ranges can have grown when it is applied.
    ///
    /// # Errors
    ///
    /// [`Limit::WriteWork`]: the budget was too small. Or the error of its proposal.
    pub(super) async fn execute_small(&self, identity: Identity, command: Command) -> Response {
        let budget = Budget::trusted(&identity, &command, self.limits_of(&command).trusted);
        let proposer = &self.proposer;
        let payload = proposer.encode(identity, command, budget.units())?;
        respond(proposer.commit(payload, proposer.deadline(), None).await?)
    }

    /// Executes a write through any leader.
    ///
    /// # Errors
    ///
    /// [`Limit::WriteWork`]: even the last budget was too small.
    /// [`Unavailable::TooManyRequests`]: it got no permits in time. Or the error of its proposal.
    pub(super) async fn execute(self: &Arc<Self>, write: Write) -> Response {
        let mut attempts = self.begin(write);
        if let Some(permit) = self.try_admit(&attempts)
            && let ControlFlow::Break(response) = self.attempt(&mut attempts, permit).await
        {
            return response;
        }
        // The write has to wait for permits. It does so in a separate task, because the caller may
        // be a stream that is no longer polled, which would get the permits and keep them.
        let writer = Arc::clone(self);
        in_own_task(Box::pin(async move { writer.run(attempts).await })).await
    }

    /// Executes a decision that this member made by its own clocks as the leader in `term`. No
    /// attempt goes to another leader or into another term. The caller needs its own task.
    ///
    /// # Errors
    ///
    /// [`Rejection::LeaseNotFound`]: the `ending` lease is gone. Or an error of
    /// [`Proposer::propose_as_leader`].
    pub(crate) async fn execute_as_leader(
        &self,
        term: Term,
        job: Arc<Job>,
        command: Command,
        ending: Option<EndingLease>,
    ) -> Response {
        let identity = Identity::cluster();
        let recipe = match &command {
            Command::Recipe(encoded) => recipes::Command::decode(encoded.clone()).ok(),
            _ => None,
        };
        let write = Write {
            estimate: Estimate::new(&self.reader, &identity, false, &command, recipe.as_ref()),
            identity,
            command,
            payer: job.payer().clone(),
            job: Some(job),
        };
        let attempts = Attempts {
            term: Some(term),
            ending,
            ..self.begin(write)
        };
        self.run(attempts).await
    }

    fn limits_of(&self, command: &Command) -> WorkLimits {
        match command {
            Command::Guarded { command, .. } => self.limits_of(command),
            Command::Recipe(_) => self.recipe_work_limits,
            _ => self.work_limits,
        }
    }

    fn begin(&self, write: Write) -> Attempts {
        if write.estimate.garbage >= self.garbage_max.unsigned_abs() / 4 {
            // `notify_waiters` stores no permit, unlike `notify_one`. So a write that arrives
            // during a merge does not start another one right after it.
            self.merge_wanted.notify_waiters();
        }
        let wanted = write.estimate.units().min(self.first_budget_max);
        let limits = self.limits_of(&write.command);
        let budget = match write.payer {
            Payer::Trusted => Budget::trusted(&write.identity, &write.command, limits.trusted),
            Payer::Tenant(_) => Budget::first(&write.command, wanted, limits.user),
        };
        Attempts {
            budget,
            deadline: write.job.is_none().then(|| self.proposer.deadline()),
            term: None,
            ending: None,
            write,
        }
    }

    /// Makes all remaining attempts. Each returns its permits before the next one waits for more,
    /// because writes that held permits while they waited for more could deadlock.
    async fn run(&self, mut attempts: Attempts) -> Response {
        loop {
            let weight = self.weight(&attempts);
            let _of_source = match &attempts.write.job {
                Some(job) if weight > SMALL_WRITE_MAX => Some(job.become_large(weight).await),
                Some(_) | None => None,
            };
            let admitted = self.admit(&attempts.write, weight);
            let permit = match attempts.deadline {
                Some(deadline) => timeout_at(deadline, admitted)
                    .await
                    .map_err(|_elapsed| Unavailable::TooManyRequests)?,
                None => admitted.await,
            };
            if let ControlFlow::Break(response) = self.attempt(&mut attempts, permit).await {
                return response;
            }
        }
    }

    /// Takes the permits of a write that need not wait.
    fn try_admit(&self, attempts: &Attempts) -> Option<Permit> {
        let write = &attempts.write;
        let weight = self.weight(attempts);
        let may_wait = weight > SMALL_WRITE_MAX
            && (write.job.is_some()
                || !is_store_ready(&self.reader, &write.identity, self.garbage_max));
        if may_wait {
            return None;
        }
        self.share(write, weight).try_acquire(weight)
    }

    /// Waits for permits. The large writes of a tenant also wait for the store.
    async fn admit(&self, write: &Write, weight: u32) -> Permit {
        let store_ready = async {
            if weight <= SMALL_WRITE_MAX || write.payer == Payer::Trusted {
                return;
            }
            let ready = wait_for_store(&self.reader, &write.identity, self.garbage_max);
            if state::frees(&write.command) || write.job.is_some() {
                let _late = timeout(STORE_WAIT_MAX, ready).await;
            } else {
                ready.await;
            }
        };
        self.share(write, weight)
            .acquire_after(weight, store_ready)
            .await
    }

    /// The number of permits for the next attempt.
    fn weight(&self, attempts: &Attempts) -> u32 {
        let write = &attempts.write;
        if write.payer == Payer::Trusted {
            return write.estimate.units();
        }
        // A client with much garbage has to wait for a merge. Its writes count as large, whatever
        // their size, so that they wait in the limiter for large writes. The small one stays free
        // for the tenant's writes that free something.
        if !state::frees(&write.command)
            && has_much_garbage(&self.reader, &write.identity, self.garbage_max)
        {
            return u32::MAX;
        }
        let of_garbage = u32::try_from(write.estimate.garbage / 2).unwrap_or(u32::MAX);
        attempts.budget.units().saturating_add(of_garbage)
    }

    fn share(&self, write: &Write, weight: u32) -> Share {
        let limiter = if weight <= SMALL_WRITE_MAX {
            &self.limiters.small_writes
        } else {
            &self.limiters.large_writes
        };
        limiter.share(write.payer.tenant())
    }

    /// Proposes the write once. Continues if it needs a larger budget, and may have one.
    async fn attempt(&self, attempts: &mut Attempts, permit: Permit) -> ControlFlow<Response> {
        let committed = match self.propose(attempts, permit).await {
            Ok(committed) => committed,
            Err(error) => return ControlFlow::Break(Err(error)),
        };
        let needs_more = match committed.reply.result {
            Err(Rejection::OverBudget) => true,
            // The client may have become trusted since its budget was estimated, for example
            // because authentication was disabled. Then that small budget has limited its lease.
            Err(Rejection::TooLarge(FixedBound::LeaseKeys)) => {
                let auth = self.reader.auth();
                auth.permit_root(&attempts.write.identity).is_ok()
            }
            _ => false,
        };
        let Some(budget) = attempts.budget.next().filter(|_| needs_more) else {
            return ControlFlow::Break(respond(committed));
        };
        self.metrics.write_retries.fetch_add(1, Ordering::Relaxed);
        attempts.budget = budget;
        ControlFlow::Continue(())
    }

    async fn propose(&self, attempts: &Attempts, permit: Permit) -> Result<Committed, Error> {
        if let Some(lease) = attempts.ending {
            lease.check(&self.proposer.consensus, &self.reader)?;
        }
        let proposer = &self.proposer;
        let payload = proposer.encode(
            attempts.write.identity.clone(),
            attempts.write.command.clone(),
            attempts.budget.units(),
        )?;
        let deadline = attempts.deadline.unwrap_or_else(|| proposer.deadline());
        let committed = match attempts.term {
            Some(term) => proposer.commit_in(term, payload, Some(permit)).await?,
            None => proposer.commit(payload, deadline, Some(permit)).await?,
        };
        Ok(committed)
    }
}

/// The response to the last attempt of a write.
fn respond(Committed { reply, .. }: Committed) -> Response {
    match reply.result {
        Ok(outcome) => Ok((reply.revision, outcome)),
        Err(Rejection::OverBudget) => Err(Limit::WriteWork.into()),
        Err(rejection) => Err(rejection.into()),
    }
}
