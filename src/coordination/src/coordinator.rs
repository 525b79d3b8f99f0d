//! Defines the coordinator, which combines a member's handle with the state that recipe requests
//! share.

use std::pin::Pin;
use std::sync::Arc;

use model::Identity;
use node::privileged::{Job, LargeValues, Privileged, Source};
use node::{Error, Handle, KeyedSemaphore, MemoryReservation, Node, Unavailable};
use state::Reader;

use crate::barrier::SharedNames;
use crate::cache::Cache;
use crate::census;
use crate::config::state::ConfigState;
use crate::history::recorder::{self, Recorded};
use crate::metrics::Metrics;
use crate::read_permits::ReadPermits;
use crate::timers::{self, TimerClock};
use crate::wait::draining::Draining;
use crate::wait::waiters::{self, WaitersHandle};
use crate::wait::watched_keys::WatchedKeys;
use crate::wait::withdrawals::Withdrawals;

/// How many bytes a stream can retain without reserving memory.
const UNCOUNTED_BYTES_MAX: usize = 16 * 1024;

/// The entry point to the recipes on one member. It's cheap to clone.
#[derive(Clone, Debug)]
pub struct Coordinator {
    pub(crate) handle: Handle,
    pub(crate) shared: Arc<Shared>,
    draining: Option<Draining>,
}

/// The state shared by all requests.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) member: Privileged,
    metrics: Arc<Metrics>,
    pub(crate) waiters: WaitersHandle,
    pub(crate) history: Arc<Recorded>,
    pub(crate) withdrawals: Withdrawals,
    pub(crate) watched_keys: WatchedKeys,
    pub(crate) party_names: SharedNames,
    /// One permit for each queue that has consumers waiting on this member. Whichever consumer
    /// holds the permit watches the queue.
    pub(crate) take_permits: KeyedSemaphore,
    pub(crate) woken_consumers: Source,
    pub(crate) cache: Cache,
    pub(crate) configs: ConfigState,
    /// One permit for each config set that's being published through this member.
    pub(crate) publish_permits: KeyedSemaphore,
    read_permits: ReadPermits,
}

impl Coordinator {
    /// Spawns the tasks that the recipes need. Call this once per [`Node`].
    ///
    /// The tasks stop when the member does. If one of them exits early, the member fails.
    pub fn start(node: &mut Node) -> Self {
        let handle = node.handle();
        let member = node.privileged();
        let metrics = Arc::<Metrics>::default();
        let waiters = waiters::start(node, Arc::clone(&metrics));
        let timers = TimerClock {
            member: member.clone(),
            metrics: Arc::clone(&metrics),
            apply_events: node.subscribe(timers::concerns),
        };
        node.spawn("timers", timers.run());
        node.spawn(
            "census",
            census::run(member.reader().clone(), Arc::clone(&metrics)),
        );
        let shared = Shared {
            member,
            metrics,
            waiters,
            history: recorder::start(node),
            withdrawals: Withdrawals::default(),
            watched_keys: WatchedKeys::default(),
            party_names: SharedNames::default(),
            take_permits: KeyedSemaphore::new(1),
            woken_consumers: Source::default(),
            cache: Cache::new(handle.config().release_cache_bytes_max()),
            configs: ConfigState::default(),
            publish_permits: KeyedSemaphore::new(1),
            read_permits: ReadPermits::default(),
        };
        Self {
            handle,
            shared: Arc::new(shared),
            draining: None,
        }
    }

    /// Returns the member handle that this coordinator uses.
    #[must_use]
    pub const fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Returns a coordinator for the same member that sends its writes through `handle`.
    ///
    /// The handle must belong to the same member. It might come from [`Handle::while_held`] or
    /// [`Handle::for_request`], for example.
    #[must_use]
    pub fn with_handle(&self, handle: Handle) -> Self {
        Self {
            handle,
            shared: Arc::clone(&self.shared),
            draining: self.draining.clone(),
        }
    }

    /// Returns a coordinator whose claims and takes stop waiting once `draining` begins. Their
    /// writes still run to completion, so that the client learns what happened.
    #[must_use]
    pub fn with_draining(self, draining: Draining) -> Self {
        Self {
            draining: Some(draining),
            ..self
        }
    }

    /// Awaits `wait`, or returns [`Unavailable::Draining`] if the server starts
    /// shutting down first.
    ///
    /// `wait` is pinned so that this future doesn't hold a second copy of it.
    pub(crate) async fn unless_draining<F: Future>(
        &self,
        wait: Pin<&mut F>,
    ) -> Result<F::Output, Unavailable> {
        let Some(mut draining) = self.draining.clone() else {
            return Ok(wait.await);
        };
        tokio::select! {
            biased;
            output = wait => Ok(output),
            () = draining.begun() => Err(Unavailable::Draining),
        }
    }

    /// Returns the permits that limit how many streams can read at the same time.
    #[must_use]
    pub fn read_permits(&self) -> &ReadPermits {
        &self.shared.read_permits
    }

    /// Reserves `bytes` of memory for data that a stream retains. This counts toward the user's
    /// memory limit for watched keys in `key`'s namespace.
    ///
    /// Returns `None` for small amounts, which don't need a reservation because the request's own
    /// accounting already covers them.
    ///
    /// # Errors
    ///
    /// Returns [`Error::LimitReached`] if the user was already over the limit before this call. The
    /// caller should close the stream.
    pub fn count_kept(
        &self,
        caller: &Identity,
        key: &[u8],
        bytes: usize,
    ) -> Result<Option<MemoryReservation>, Error> {
        (bytes > UNCOUNTED_BYTES_MAX)
            .then(|| {
                self.handle
                    .reserve_watched(caller, node::namespace_or_folder(key), bytes)
            })
            .transpose()
    }

    /// Returns this member's recipe metrics.
    #[must_use]
    pub fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// Returns a reader for the local state. The reader doesn't check permissions.
    pub(crate) fn reader(&self) -> &Reader {
        self.shared.member.reader()
    }

    pub(crate) fn large_values(&self) -> &LargeValues {
        self.shared.member.large_values()
    }

    /// Returns a coordinator for the member's own commands. Its handle isn't guarded by any claims
    /// or tied to a request.
    pub(crate) fn detached(&self) -> Self {
        self.with_handle(self.handle.detached())
    }

    /// Returns a coordinator whose writes are attributed to `job`.
    pub(crate) fn for_job(&self, job: Arc<Job>) -> Self {
        self.with_handle(self.shared.member.for_job(&self.handle, job))
    }
}
