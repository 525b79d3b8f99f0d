//! The etcd v3 API: its gRPC services, and the JSON gateway to them.
//!
//! A method converts its request, calls `node` or `coordination`, and converts the response. Codes
//! and error texts are those that etcd's clients know. This crate starts no task.
//!
//! The crate `server` owns connections, credentials, limits and the framing of messages. It also
//! has the [table of methods](server::methods), which it reads before a service gets the call.

mod convert;
mod gateway;
mod grpc;

use std::sync::Arc;

use axum::Router;
use server::{ApiContext, EtcdApi};

use crate::grpc::{ServiceContext, Services};

/// Builds this API for [`server::Server::new`].
#[must_use]
pub fn api(context: &ApiContext) -> EtcdApi {
    let services = Arc::new(Services::new(ServiceContext::new(context)));
    let gateway = if context.options.serves_gateway {
        gateway::router(context, Arc::clone(&services))
    } else {
        Router::new()
    };
    EtcdApi {
        grpc: Box::new(move |request| services.call(request)),
        gateway,
    }
}
