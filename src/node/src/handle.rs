//! The handle to a running member.
//!
//! This module covers the member's accessors and watches, along with the proposals and reads that
//! the crate's other modules use. Keys and transactions are in `kv`, and the remaining methods are
//! grouped by topic in `sub_handles`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use admission::{MemoryAccount, MemoryReservation, Tenant};
use bytes::Bytes;
use consensus::{RaftMetrics, ReadIndexError, in_own_task};
use model::{ClusterId, Command, Identity, Limits, LogIndex, MemberId, Revision, Term};
use recipes::lock::Guard;
use recipes::{InUse, Invalid, Recipe};
use state::{Outcome, ReadError, Reader};
use tokio::sync::watch as latest;
use watch::{HubHandle, ReaderId, WatchStream};

use crate::auth::authentication::Authentication;
use crate::cluster_health::Surveys;
use crate::config::Config;
use crate::context::Context;
use crate::error::{Error, Unavailable};
use crate::keyed_semaphore::KeyedSemaphore;
use crate::large_values::LargeValues;
use crate::leases::keeper::KeeperHandle;
use crate::limiters::Limiters;
use crate::maintenance::defragment_requests::DefragmentRequests;
use crate::metrics::Metrics;
use crate::slow_requests::{Cause, SlowRequests};
use crate::traffic::Traffic;
use crate::watched_keys::watched_memory;
use crate::writes::idempotency::{self, RequestKey};
use crate::writes::source::Job;

/// The response header fields that identify the cluster, the member, and its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The cluster's ID.
    pub cluster_id: ClusterId,
    /// The ID of the responding member.
    pub member_id: MemberId,
    /// The responding member's Raft term.
    pub term: Term,
}

/// This member's own status, which says nothing about the state of other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    /// The leader, if it's known.
    pub leader: Option<MemberId>,
    /// The current Raft term.
    pub term: Term,
    /// The last entry that this member considers committed.
    pub committed: LogIndex,
    /// The last entry that this member has applied.
    pub applied: LogIndex,
    /// The size of the state on disk and in memory, in bytes.
    pub size: u64,
    /// The portion of `size` that's in use.
    pub size_in_use: u64,
}

/// A handle to a running member. It's cheap to clone.
#[derive(Clone)]
pub struct Handle {
    inner: Arc<Inner>,
    /// The encoded claims that must be held for this handle's proposals to succeed. This is empty
    /// if there are none.
    guards: Bytes,
    /// The client request being served, which should only take effect once.
    request: Option<Arc<RequestKey>>,
    /// The job that this handle's writes belong to, if the member initiated them.
    job: Option<Arc<Job>>,
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handle")
            .field("config", &self.inner.config)
            .finish_non_exhaustive()
    }
}

pub(crate) struct Inner {
    pub(crate) config: Config,
    pub(crate) context: Context,
    pub(crate) authentication: Authentication,
    pub(crate) hub: HubHandle,
    pub(crate) health: Surveys,
    pub(crate) is_stale: latest::Sender<bool>,
    /// When this member lost touch with the leader, or `None` if it hasn't.
    pub(crate) cut_off_since: latest::Sender<Option<tokio::time::Instant>>,
    pub(crate) keeper: KeeperHandle,
    /// One permit for each directory of stored responses. Whoever holds the permit trims that
    /// directory.
    pub(crate) response_trims: KeyedSemaphore,
    /// Each tenant's permits for [calls](crate::leases::LIFETIME_CALLS_MAX) that ask the leader for
    /// the remaining TTLs of leases.
    pub(crate) lifetime_calls: KeyedSemaphore,
    pub(crate) large_values: LargeValues,
    pub(crate) memory: MemoryAccount,
    pub(crate) defragment: Arc<DefragmentRequests>,
}

impl Handle {
    pub(crate) fn new(inner: Inner) -> Self {
        Self {
            inner: Arc::new(inner),
            guards: Bytes::new(),
            request: None,
            job: None,
        }
    }

    /// Returns a handle whose writes only succeed while these claims are held, and otherwise fail
    /// with [`model::Rejection::ClaimNotHeld`]. The claims are checked when the write's log entry
    /// is applied.
    ///
    /// # Errors
    ///
    /// Returns [`Invalid`] if the claims are invalid regardless of the state.
    pub fn while_held(&self, guards: &[Guard]) -> Result<Self, Invalid> {
        let guards = if guards.is_empty() {
            Bytes::new()
        } else {
            recipes::lock::encode_guards(guards)?
        };
        Ok(Self {
            guards,
            ..self.clone()
        })
    }

    /// Returns a handle for a request that may arrive more than once.
    ///
    /// Of the recipes run through this handle, the first one that changes something and isn't safe
    /// to repeat is only executed once, no matter how many times the request arrives. Every copy of
    /// the request gets the same outcome, with two exceptions:
    ///
    /// - If a message's delivery has ended, it's reported as [`recipes::queue::TakeOutcome::Over`].
    /// - If a queue position was taken with a new session, we return its current state.
    #[must_use]
    pub fn for_request(&self, request: RequestKey) -> Self {
        Self {
            request: Some(Arc::new(request)),
            ..self.clone()
        }
    }

    /// Returns the request set by [`Self::for_request`], if any.
    #[must_use]
    pub fn request(&self) -> Option<&RequestKey> {
        self.request.as_deref()
    }

    /// Returns a handle without any claims or request, for the member's own commands.
    #[must_use]
    pub fn detached(&self) -> Self {
        Self {
            guards: Bytes::new(),
            request: None,
            ..self.clone()
        }
    }

    /// Returns a handle whose writes are attributed to `job`.
    pub(crate) fn for_job(&self, job: Arc<Job>) -> Self {
        Self {
            job: Some(job),
            ..self.clone()
        }
    }

    pub(crate) const fn job(&self) -> Option<&Arc<Job>> {
        self.job.as_ref()
    }

    pub(crate) fn inner(&self) -> &Inner {
        &self.inner
    }

    pub(crate) fn context(&self) -> &Context {
        &self.inner.context
    }

    /// Returns the member's settings.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.inner.config
    }

    /// Returns the transaction limits, so that the API layer can validate requests.
    #[must_use]
    pub fn limits(&self) -> Limits {
        self.inner.config.limits
    }

    /// Returns the member's limiters.
    #[must_use]
    pub fn limiters(&self) -> &Limiters {
        &self.context().writer.limiters
    }

    /// Returns the tenant whose permits the client uses for scans and encoding.
    #[must_use]
    pub fn tenant<'a>(&self, identity: &'a Identity) -> Tenant<'a> {
        if self.is_root(identity) {
            Tenant::Trusted
        } else {
            Tenant::Named(identity.tenant())
        }
    }

    /// Returns a header with the cluster's ID, this member's ID, and the current term.
    #[must_use]
    pub fn header(&self) -> Header {
        Header {
            cluster_id: self.context().identity.cluster,
            member_id: self.context().identity.member,
            term: self.context().consensus.term(),
        }
    }

    /// Returns the time on this member's wall clock, in Unix milliseconds.
    ///
    /// We use it to timestamp records, expire tokens, and tell whether a scheduled time has passed.
    /// It can jump, so we don't use it for leases.
    #[must_use]
    pub fn wall_clock_ms(&self) -> u64 {
        self.context().proposer.wall_clock_ms()
    }

    /// Returns the time that a majority of the clocks have reached, in Unix milliseconds. This
    /// falls back to the member's own clock until it has heard from a majority.
    #[must_use]
    pub fn cluster_clock_ms(&self) -> u64 {
        self.context()
            .majority_clock_ms()
            .unwrap_or_else(|| self.wall_clock_ms())
    }

    /// Returns the local store's revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.context().reader.revision()
    }

    /// Returns the oldest readable revision, or zero if the store has never been compacted.
    #[must_use]
    pub fn compact_revision(&self) -> Revision {
        self.context().reader.compact_revision()
    }

    /// Returns this member's Raft status and the size of its state.
    #[must_use]
    pub fn status(&self) -> Status {
        let raft = self.context().consensus.status();
        let sizes = self.context().reader.size();
        Status {
            leader: raft.leader,
            term: raft.term,
            committed: raft.committed,
            applied: raft.applied,
            size: sizes.total,
            size_in_use: sizes.in_use,
        }
    }

    /// Returns the member's metrics.
    #[must_use]
    pub fn metrics(&self) -> &Metrics {
        &self.context().metrics
    }

    /// Returns the watch hub's counters.
    #[must_use]
    pub fn watch_counters(&self) -> &watch::Counters {
        self.inner.hub.counters()
    }

    /// Returns the number of sessions, locks, and elections in the whole cluster.
    #[must_use]
    pub fn in_use(&self) -> InUse {
        self.context().reader.in_use()
    }

    /// Returns how many superseded key versions have been removed from the store as a result of
    /// compaction.
    #[must_use]
    pub fn reclaimed_versions(&self) -> u64 {
        self.context().reader.reclaimed_versions()
    }

    /// Returns how many keys and events this member has read since it opened its store.
    #[must_use]
    pub fn keys_read(&self) -> u64 {
        self.context().reader.keys_read()
    }

    /// Returns the counters for client requests on this member.
    #[must_use]
    pub fn traffic(&self) -> &Arc<Traffic> {
        &self.context().metrics.traffic
    }

    /// Returns the reason this member isn't making progress, if it's stalled.
    #[must_use]
    pub fn stall(&self) -> Option<consensus::Stall> {
        self.context().consensus.stall()
    }

    /// Returns whether this member has been stalled or paused in the last few seconds.
    #[must_use]
    pub fn has_just_stalled(&self) -> bool {
        self.context().consensus.has_just_stalled()
    }

    /// Returns how long a storage stage has had work to do without making progress.
    #[must_use]
    pub fn storage_wait(&self, stage: consensus::Stage) -> Duration {
        self.context().consensus.waited(stage)
    }

    /// Returns this member's Raft metrics.
    #[must_use]
    pub fn raft_metrics(&self) -> RaftMetrics {
        self.context().consensus.measured()
    }

    /// Reserves memory that a stream or request holds for a user. It's charged to the same budget
    /// as the keys that the user watches in `namespace`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::LimitReached`] if the user was already over the limit.
    pub fn reserve_watched(
        &self,
        caller: &Identity,
        namespace: &[u8],
        bytes: usize,
    ) -> Result<MemoryReservation, Error> {
        let mut memory = watched_memory(self.memory(), caller.tenant(), namespace);
        memory.grow(bytes)?;
        Ok(memory)
    }

    /// Returns the root of the clients' memory accounts.
    #[must_use]
    pub fn memory(&self) -> &MemoryAccount {
        &self.inner.memory
    }

    /// Opens a watch stream for a client, with a queue of `capacity` messages. Events read from
    /// history are charged to the client's tenant.
    #[must_use]
    pub fn watch_for(&self, caller: &Identity, capacity: usize) -> WatchStream {
        let stream = self.watch(capacity);
        let tenant = caller.tenant();
        stream.set_reader(ReaderId::from_user(tenant), self.memory().tenant(tenant));
        stream
    }

    /// Opens a watch stream with a queue of `capacity` messages.
    #[must_use]
    pub fn watch(&self, capacity: usize) -> WatchStream {
        self.inner.hub.open_stream(capacity)
    }

    pub(crate) fn propose(
        &self,
        identity: Identity,
        command: Command,
    ) -> impl Future<Output = Result<(Revision, Outcome), Error>> {
        self.write(identity, command, None)
    }

    /// Wraps a command with the claims from [`Self::while_held`].
    pub(crate) fn with_guards(&self, command: Command) -> Command {
        if self.guards.is_empty() {
            return command;
        }
        Command::Guarded {
            guards: self.guards.clone(),
            command: Box::new(command),
        }
    }

    /// Returns whether the client is trusted, which means that it's root or authentication is
    /// disabled.
    pub fn is_root(&self, identity: &Identity) -> bool {
        let auth = self.auth().current();
        !auth.is_enabled() || auth.permit_root(identity).is_ok()
    }

    /// Runs a recipe, and returns the store's revision afterward along with the outcome.
    ///
    /// # Errors
    ///
    /// - [`Error::Invalid`] means that the recipe is invalid regardless of the state and has to be
    ///   fixed.
    /// - [`Error::KeyReused`] means that the request needs a new idempotency key.
    /// - A rejection, such as a missing permission, means that nothing was written.
    /// - [`Error::Unavailable`] can be retried with backoff, but the write may still commit if
    ///   `outcome_unknown()` is true.
    /// - The write may also still commit after [`Error::Fault`].
    pub async fn run<R: Recipe>(
        &self,
        identity: Identity,
        recipe: R,
    ) -> Result<(Revision, R::Outcome), Error> {
        let (revision, outcome) = self.recipe(identity, recipe.into()).await?;
        Ok((
            revision,
            R::outcome(outcome).expect("each recipe has an outcome of its own"),
        ))
    }

    async fn recipe(
        &self,
        identity: Identity,
        command: recipes::Command,
    ) -> Result<(Revision, recipes::Outcome), Error> {
        let command = match &self.request {
            Some(request) if recipes::Idempotent::is_for(&command) => {
                self.admit_response(&identity, request).await?;
                request.once(&identity, self.lease_for_response(), Some(command))
            }
            Some(_) | None => command,
        };
        command.check()?;
        match self
            .write(identity, Command::Recipe(command.encode()), Some(&command))
            .await?
        {
            (_, Outcome::Recipe(recipes::Outcome::Invalid(invalid))) => Err(invalid.into()),
            (revision, Outcome::Recipe(recipes::Outcome::Idempotent(outcome))) => {
                idempotency::respond(revision, *outcome)
            }
            (revision, Outcome::Recipe(outcome)) => Ok((revision, outcome)),
            (_, other) => unreachable!("a recipe had the outcome {other:?}"),
        }
    }

    /// Waits until local reads reflect every write that was acknowledged before this call.
    ///
    /// # Errors
    ///
    /// Returns [`Unavailable`] if a quorum doesn't confirm the read in time.
    pub fn confirm_reads(&self) -> impl Future<Output = Result<(), Unavailable>> {
        self.confirm_reads_within(self.inner.config.request_timeout())
    }

    pub(crate) fn slow_requests(&self) -> &SlowRequests {
        &self.context().proposer.slow_requests
    }

    pub(crate) async fn confirm_reads_within(&self, timeout: Duration) -> Result<(), Unavailable> {
        let phase = self
            .slow_requests()
            .begin(Cause::ReadIndex, || "linearizable read".to_owned());
        let deadline = phase.begun() + timeout;
        self.context()
            .consensus
            .read_index(deadline)
            .await
            .map_err(|error| {
                let metrics = &self.context().metrics;
                let is_late = matches!(error, ReadIndexError::Timeout);
                let counter = if is_late {
                    &metrics.read_indexes_slow
                } else {
                    &metrics.read_indexes_failed
                };
                counter.fetch_add(1, Ordering::Relaxed);
                match error {
                    ReadIndexError::NoLeader => Unavailable::NoLeader,
                    ReadIndexError::Timeout => Unavailable::Timeout,
                    ReadIndexError::Stopped => Unavailable::Stopped,
                }
            })
    }

    /// Runs a long read on a separate thread while holding a scan permit. Dropping the future
    /// aborts the read.
    pub(crate) async fn read_blocking<T: Send + 'static>(
        &self,
        identity: &Identity,
        read: impl FnOnce(&Reader) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, Error> {
        let inner = Arc::clone(&self.inner);
        let scans = self.limiters().scans.share(self.tenant(identity));
        let (reader, _caller) = self.context().reader.for_caller();
        in_own_task(Box::pin(async move {
            let permit = scans.acquire(1).await;
            let read = move || {
                let _permit = permit;
                read(&reader)
            };
            let reply = inner.context.execution.blocking(read).await;
            reply
                .map_err(|_| Unavailable::Stopped)?
                .map_err(Error::from)
        }))
        .await
    }
}
