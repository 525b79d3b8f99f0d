//! Implements the etcd v3 API as a set of gRPC services and a JSON gateway.
//!
//! Each method converts its request, calls into `node` or `coordination`, and converts the
//! response. Status codes and error messages match what etcd clients expect. This crate doesn't
//! spawn any tasks.
//!
//! The `server` crate handles connections, credentials, limits, and message framing. It also holds
//! the [table of methods](server::methods), which is consulted before a call reaches a service.

mod convert;
mod gateway;
mod grpc;

use std::sync::Arc;

use axum::Router;
use server::{ApiContext, EtcdApi};

use crate::grpc::{ServiceContext, Services};

/// Builds the etcd API to pass to [`server::Server::new`].
#[must_use]
pub fn api(context: &ApiContext) -> EtcdApi {
    let services = Arc::new(Services::new(ServiceContext::new(context)));
    let gateway = if context.options.serves_gateway {
        gateway::router(context, Arc::clone(&services))
    } else {
        Router::new()
    };
    EtcdApi {
        grpc: Box::new(move |request| services.call(request.into())),
        gateway,
    }
}
