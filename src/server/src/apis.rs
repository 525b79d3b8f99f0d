//! Defines the interface between the server and the APIs it serves.
//!
//! The server doesn't depend on any API. Instead, the binary passes the APIs from the `etcd-api`
//! and `rest` crates to [`Server::new`](crate::Server::new).

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::middleware::map_request;
use futures::future::{BoxFuture, ready};
use http::Response;
use http::request::Parts;

use crate::auth::client_info::ClientInfo;
use crate::call::{Call, Destination};
use crate::connection::account::Account;
use crate::context::ApiContext;
use crate::frame::CallBody;
use crate::not_admitted::NotAdmitted;
use crate::rest_operations::RestOperations;
use crate::wake_queue::Task;

/// A future that resolves to the response to a gRPC call.
pub type GrpcFuture = BoxFuture<'static, Result<Response<tonic::body::Body>, NotAdmitted>>;

/// The function that handles every gRPC call.
pub type GrpcHandler = Box<dyn Fn(GrpcRequest) -> GrpcFuture + Send + Sync>;

/// A gRPC call that hasn't been [admitted](crate::admit) yet.
pub struct GrpcRequest {
    /// What the server knows about the request.
    pub call: Call,
    /// The request's head, as the client sent it.
    pub head: Parts,
    /// The request's messages.
    pub body: CallBody,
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

impl RestApi {
    /// Returns a router that serves requests from the member's own process, for simulations. Their
    /// memory isn't limited.
    pub fn in_process(self, context: ApiContext) -> Router {
        let client = Arc::new(ClientInfo::in_process(Arc::new(context)));
        self.router.layer(map_request(move |request: Request| {
            let (mut head, body) = request.into_parts();
            let destination = Destination::resolve(&mut head, &client, self.operations);
            let client = Arc::clone(&client);
            let call = Call::new(destination, client, Account::unlimited(), Task::default());
            head.extensions.insert(call);
            ready(Request::from_parts(head, body))
        }))
    }
}
