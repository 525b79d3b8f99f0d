//! Exposes the member internals that `coordination` builds on: applied batches, the member's own
//! writes, and access to the store without permission checks.
//!
//! You can only get to them from a [`Node`](crate::Node), never from the [`Handle`] that every
//! request handler has.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use consensus::{Leadership, LossSource};
use model::{ClusterId, Command, LeaseId, Revision, Term};
use state::{Outcome, Reader};
use tokio::sync::watch as latest;
use tokio::time::Instant;

use crate::error::Error;
use crate::handle::Handle;

pub use crate::folders::{count as count_keys, read as read_folder};
pub use crate::inbox::{ApplyEvent, ApplyEventReceiver, ApplyEventSender, apply_events};
pub use crate::kv::KEYS_AT_ONCE;
pub use crate::large_values::{LargeValues, SHARED_BYTES_MIN};
pub use crate::request_size::has_few_keys;
pub use crate::watched_keys::watched_memory;
pub use crate::writes::source::{Job, Payer, SMALL_JOBS_MAX, Source};
pub use crate::writes::wait_queues::check_wait_queues;

/// Provides access to a member without permission checks. It's cheap to clone.
#[derive(Clone, Debug)]
pub struct Privileged(pub(crate) Handle);

impl Privileged {
    /// Returns a reader for the local state.
    #[must_use]
    pub fn reader(&self) -> &Reader {
        &self.0.context().reader
    }

    /// Returns the large values that requests share.
    #[must_use]
    pub fn large_values(&self) -> &LargeValues {
        &self.0.inner().large_values
    }

    /// Returns a receiver that tracks this member's role.
    #[must_use]
    pub fn leadership(&self) -> latest::Receiver<Leadership> {
        self.0.context().consensus.leadership()
    }

    /// Returns the latest time that a majority of the voters' clocks have reached, in Unix
    /// milliseconds. Returns `None` until this member has heard from a majority.
    #[must_use]
    pub fn majority_clock_ms(&self) -> Option<u64> {
        self.0.context().majority_clock_ms()
    }

    /// Returns whether this member, as the leader, accepted a keepalive for the lease after `time`.
    pub async fn is_renewed_after(&self, id: LeaseId, time: Instant) -> bool {
        let renewed_at = self.0.inner().keeper.renewed_at(id).await;
        renewed_at.is_ok_and(|at| at > Some(time))
    }

    /// Records whether this member has live secrets that it can't decrypt, for its health reports.
    pub fn report_unreadable_secrets(&self, has_any: bool) {
        let metrics = &self.0.context().metrics;
        metrics
            .has_unreadable_secrets
            .store(has_any, Ordering::Relaxed);
    }

    /// Returns the ID of this member's cluster.
    #[must_use]
    pub fn cluster_id(&self) -> ClusterId {
        self.0.context().identity.cluster
    }

    /// Lets the other members query this member's record of lost locks. Call this only once.
    pub fn serve_losses(&self, source: Arc<dyn LossSource>) {
        self.0.context().consensus.serve_losses(source);
    }

    /// Sends `query` to the other members' records of lost locks, and returns the answers that
    /// arrive in time.
    pub async fn losses_of_others(&self, query: Bytes) -> Vec<Bytes> {
        self.0.context().consensus.losses_of_others(query).await
    }

    /// Returns a copy of `handle` whose writes use `job`'s permits and have no deadline.
    #[must_use]
    pub fn for_job(&self, handle: &Handle, job: Arc<Job>) -> Handle {
        handle.for_job(job)
    }

    /// Executes a decision that this member made based on its own clocks while it was the leader in
    /// `term`. Call this from a dedicated task.
    ///
    /// # Errors
    ///
    /// - A rejection or a limit error means that nothing was written.
    /// - [`Error::Unavailable`] means that this member is no longer the leader in that term, or
    ///   that the outcome is unknown.
    pub async fn execute_as_leader(
        &self,
        term: Term,
        job: Arc<Job>,
        command: Command,
    ) -> Result<(Revision, Outcome), Error> {
        let writer = &self.0.context().writer;
        writer.execute_as_leader(term, job, command, None).await
    }
}
