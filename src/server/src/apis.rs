//! What the server gives to an API, and what it gets back. The server names no API: the program
//! passes those of the crates `etcd-api` and `rest` to [`Server::new`](crate::Server::new).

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

/// The pending response to a gRPC call.
pub type GrpcFuture = BoxFuture<'static, Result<Response<tonic::body::Body>, Infallible>>;

/// Responds to all gRPC calls.
pub type GrpcHandler = Box<dyn Fn(Request<CallBody>) -> GrpcFuture + Send + Sync>;

/// What the APIs of one member share.
#[derive(Debug)]
pub struct ApiContext {
    /// The member, with its recipes.
    pub coordinator: Coordinator,
    /// The settings of the server.
    pub options: Options,
    /// The signal that ends streams and waits.
    pub draining: Draining,
    /// The request rate of each user, over all APIs.
    pub user_rates: UserRates,
    /// What namespaces use of their quotas, over all APIs.
    pub quota_usage: QuotaUsage,
    /// The order in which the streams of tenants run.
    pub wake_queues: WakeQueues,
    /// The metrics that the APIs record.
    pub metrics: ApiMetrics,
}

/// The etcd v3 API.
pub struct EtcdApi {
    /// Its gRPC services.
    pub grpc: GrpcHandler,
    /// The routes of its JSON gateway; empty if that is turned off.
    pub gateway: Router,
}

/// The REST API.
#[derive(Debug)]
pub struct RestApi {
    /// Its routes and pages.
    pub router: Router,
    /// The facts of its operations.
    pub operations: &'static RestOperations,
}

impl ApiContext {
    /// Creates a context. It needs no listener and starts no task, so a simulation can build a
    /// router with it. Requests that bypass the server count in no memory account of a connection.
    #[must_use]
    pub fn new(coordinator: Coordinator, options: Options, draining: Draining) -> Self {
        Self {
            user_rates: UserRates::new(options.requests_per_second_per_user),
            quota_usage: QuotaUsage::default(),
            wake_queues: WakeQueues::default(),
            metrics: ApiMetrics::new(coordinator.handle().traffic()),
            coordinator,
            options,
            draining,
        }
    }
}
