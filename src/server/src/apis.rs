//! Defines the interface between the server and the APIs it serves.
//!
//! The server doesn't depend on any API. Instead, the binary passes the APIs from the `etcd-api`
//! and `rest` crates to [`Server::new`](crate::Server::new).

use std::convert::Infallible;

use axum::Router;
use coordination::Coordinator;
use futures::future::BoxFuture;
use http::{Request, Response};

use crate::draining::Draining;
use crate::frame::CallBody;
use crate::metrics::ApiMetrics;
use crate::options::Options;
use crate::rates::{QuotaUsage, UserRates};
use crate::rest_operations::RestOperations;
use crate::wake_queue::WakeQueues;

/// A future that resolves to the response to a gRPC call.
pub type GrpcFuture = BoxFuture<'static, Result<Response<tonic::body::Body>, Infallible>>;

/// The function that handles every gRPC call.
pub type GrpcHandler = Box<dyn Fn(Request<CallBody>) -> GrpcFuture + Send + Sync>;

/// The state that a member's APIs share.
#[derive(Debug)]
pub struct ApiContext {
    /// Provides access to the member and its recipes.
    pub coordinator: Coordinator,
    /// The server's options.
    pub options: Options,
    /// The shutdown signal, which terminates streams and waiting requests.
    pub draining: Draining,
    /// Each user's request rate, across all APIs.
    pub user_rates: UserRates,
    /// Each namespace's quota usage, across all APIs.
    pub quota_usage: QuotaUsage,
    /// The queues that schedule each tenant's streams.
    pub wake_queues: WakeQueues,
    /// The metrics that the APIs record.
    pub metrics: ApiMetrics,
}

/// The etcd v3 API.
pub struct EtcdApi {
    /// The handler for gRPC calls.
    pub grpc: GrpcHandler,
    /// The JSON gateway's routes. The router is empty if the gateway is disabled.
    pub gateway: Router,
}

/// The REST API.
#[derive(Debug)]
pub struct RestApi {
    /// The API's routes and browser pages.
    pub router: Router,
    /// The facts that each operation declares about itself.
    pub operations: &'static RestOperations,
}

impl ApiContext {
    /// Creates the shared state for a member's APIs.
    ///
    /// This doesn't need a listener or spawn any tasks, so simulations can use it to build a
    /// router. Requests that bypass the server in this way aren't charged to any connection's
    /// memory account.
    #[must_use]
    pub fn new(coordinator: Coordinator, options: Options, draining: Draining) -> Self {
        Self {
            user_rates: UserRates::new(options.requests_per_second_per_user),
            quota_usage: QuotaUsage::default(),
            wake_queues: WakeQueues::default(),
            metrics: ApiMetrics::new(coordinator.handle().traffic()),
            coordinator: coordinator.with_draining(draining.clone()),
            options,
            draining,
        }
    }
}
