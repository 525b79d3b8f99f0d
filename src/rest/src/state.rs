//! Holds the state that all routes share: the member's coordinator, and the data that the API keeps
//! between requests.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use coordination::Coordinator;
use coordination::config::Settings;
use model::Revision;
use node::Handle;
use recipes::ResourceKind;
use server::{AccessTokens, Draining, QuotaUsage, Requests, RestOperations, UserRates, WakeQueues};
use tokio::time::Instant;

use crate::events::cursor::{Cursor, Epoch};
use crate::events::framing::Heartbeat;
use crate::middleware::tickets::Tickets;
use crate::problem::{Kind, Problem};
use crate::request::request_id::RequestIds;
use crate::routes::ReadFields;
use crate::suggestion::Suggestions;

/// The state that's passed to every route. It's cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Rest {
    /// The member's coordinator. Some routes replace it with one whose writes are conditional on
    /// the request's preconditions.
    pub(crate) coordinator: Coordinator,
    pub(crate) shared: Arc<RestState>,
}

/// The part of the state that doesn't depend on the request.
#[derive(Debug)]
pub(crate) struct RestState {
    pub(crate) draining: Draining,
    pub(crate) request_ids: RequestIds,
    pub(crate) requests: Requests,
    pub(crate) operations: &'static RestOperations,
    pub(crate) suggestions: Suggestions,
    pub(crate) config_settings: Settings,
    pub(crate) tickets: Tickets,
    pub(crate) user_rates: UserRates,
    pub(crate) access_tokens: AccessTokens,
    pub(crate) quota_usage: QuotaUsage,
    pub(crate) lists: BTreeMap<ResourceKind, ReadFields>,
    pub(crate) wake_queues: WakeQueues,
}

impl Deref for Rest {
    type Target = RestState;

    fn deref(&self) -> &RestState {
        &self.shared
    }
}

impl Rest {
    pub(crate) const fn handle(&self) -> &Handle {
        self.coordinator.handle()
    }

    pub(crate) fn epoch(&self) -> Epoch {
        Epoch::new(self.handle().header().cluster_id)
    }

    /// Returns a cursor that covers everything up to `revision`.
    pub(crate) fn cursor(&self, revision: Revision) -> Cursor {
        Cursor {
            epoch: self.epoch(),
            revision,
        }
    }

    /// Creates the heartbeat for a stream. `expires_at` is when the stream's access token expires.
    pub(crate) fn heartbeat(&self, expires_at: Option<Instant>) -> Heartbeat {
        let staleness = self.handle().cluster().staleness();
        Heartbeat::new(self.draining.clone(), staleness, expires_at)
    }

    /// Waits for `response`, unless the member starts shutting down first. In that case we drop
    /// `response` and tell the client that nothing happened, so `response` must not write anything.
    pub(crate) fn unless_stopping<T>(
        &self,
        response: impl Future<Output = T>,
    ) -> impl Future<Output = Result<T, Problem>> {
        // An `async fn` would hold two copies of this large future.
        let response = Box::pin(response);
        let mut draining = self.draining.clone();
        async move {
            tokio::select! {
                response = response => Ok(response),
                () = draining.begun() => Err(Problem::new(
                    Kind::NotReady,
                    "request canceled because the member is shutting down"
                )),
            }
        }
    }
}
