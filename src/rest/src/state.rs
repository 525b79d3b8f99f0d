//! Holds the state that all routes share: the member's coordinator, and the data that the API keeps
//! between requests. Handlers get it together with their request's [`Call`].

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use coordination::config::Settings;
use coordination::{Coordinator, ReadAt};
use futures::future::BoxFuture;
use model::Revision;
use node::Handle;
use recipes::{Resource, ResourceKind};
use serde_json::{Map, Value};
use server::{AccessTokens, Call, Draining, QuotaUsage, RequestId, Requests, RestOperations};

use crate::events::cursor::{Cursor, Epoch};
use crate::events::framing::Frame;
use crate::middleware::tickets::Tickets;
use crate::problem::{Kind, Problem};
use crate::request::request_id::RequestIds;
use crate::request::resolved::Resolved;
use crate::suggestion::Suggestions;

/// Reads the fields that a resource shows when its kind is listed. Yields `None` if the list
/// doesn't include the resource.
pub(crate) type ReadFields =
    for<'a> fn(
        ReadAt<'a>,
        &'a Rest,
        Resource,
    ) -> BoxFuture<'a, Result<Option<Map<String, Value>>, node::Error>>;

/// The state that's passed to a request's handler. It's cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Rest {
    /// The member's coordinator. Some routes replace it with one whose writes are conditional on
    /// the request's preconditions.
    pub(crate) coordinator: Coordinator,
    shared: Arc<RestState>,
    request: Arc<RequestState>,
}

#[derive(Debug)]
struct RequestState {
    id: RequestId,
    call: Call,
    resolved: Option<Resolved>,
}

/// The part of the state that doesn't depend on the request.
#[derive(Debug)]
pub(crate) struct RestState {
    pub(crate) coordinator: Coordinator,
    pub(crate) draining: Draining,
    pub(crate) request_ids: RequestIds,
    pub(crate) requests: Requests,
    pub(crate) operations: &'static RestOperations,
    pub(crate) suggestions: Suggestions,
    pub(crate) config_settings: Settings,
    pub(crate) tickets: Tickets,
    pub(crate) access_tokens: AccessTokens,
    pub(crate) quota_usage: QuotaUsage,
    pub(crate) lists: BTreeMap<ResourceKind, ReadFields>,
}

impl Deref for Rest {
    type Target = RestState;

    fn deref(&self) -> &RestState {
        &self.shared
    }
}

impl RestState {
    pub(crate) const fn handle(&self) -> &Handle {
        self.coordinator.handle()
    }
}

impl Rest {
    pub(crate) fn new(
        shared: &Arc<RestState>,
        id: RequestId,
        call: Call,
        resolved: Option<Resolved>,
    ) -> Self {
        Self {
            coordinator: shared.coordinator.clone(),
            shared: Arc::clone(shared),
            request: Arc::new(RequestState { id, call, resolved }),
        }
    }

    pub(crate) fn request_id(&self) -> RequestId {
        self.request.id
    }

    pub(crate) fn call(&self) -> &Call {
        &self.request.call
    }

    /// Returns the request's operation and parameters, or `None` if the request is for a file or has
    /// an unknown path or method.
    pub(crate) fn find_resolved(&self) -> Option<&Resolved> {
        self.request.resolved.as_ref()
    }

    /// Works like [`Self::find_resolved`], for use by an operation's handler.
    pub(crate) fn resolved(&self) -> &Resolved {
        self.find_resolved().expect("a handler has its operation")
    }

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

    /// Creates the final frame for a stream that has failed. If the cause persists, the client will
    /// get a regular HTTP error when it reconnects.
    pub(crate) fn problem_event(&self, mut problem: Problem) -> Frame {
        problem.report_limit(self.call().account());
        let id = self.request_id().to_string();
        Frame::event(
            "problem",
            &problem.into_document(id, self.handle().revision()),
        )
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
