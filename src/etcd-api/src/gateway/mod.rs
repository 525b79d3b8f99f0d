//! Implements the JSON gateway, which exposes etcd's methods as `POST /v3/...` for clients that use
//! JSON over HTTP.
//!
//! The gateway translates each request to gRPC and calls the same services in-process, so the same
//! rules, limits, and metrics apply. Messages follow the protobuf JSON mapping, driven by the API's
//! descriptors. Streams and errors use the grpc-gateway format that etcd clients expect.
//!
//! We limit both the size of a request body and how long it may take to arrive.

mod deadline;
mod json;
mod messages;
mod requests;
mod response;
mod routes;
#[cfg(test)]
mod tests;
mod text;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use node::Handle;
use server::encoding_limiter::share_of;
use server::frame::{CallBody, Outbound, bytes_max_of};
use server::methods::{GATEWAY_PREFIXES, Method};
use server::{ApiContext, Call, GrpcRequest, NotAdmitted, Traffic, admit, json_errors};
use tokio::time::{Instant, timeout_at};
use tonic::Code;

use crate::gateway::deadline::Until;
use crate::gateway::routes::{Responses, Route, Routes};
use crate::grpc::{Incoming, Services};

struct Gateway {
    handle: Handle,
    routes: Routes,
    services: Arc<Services>,
    traffic: Traffic,
    message_bytes_max: usize,
}

/// Builds the gateway's router. Its limits and metrics measure messages in their protobuf form.
pub(crate) fn router(context: &ApiContext, services: Arc<Services>) -> Router {
    let gateway = Gateway {
        handle: context.coordinator.handle().clone(),
        routes: Routes::new(),
        services,
        traffic: context.metrics.traffic.clone(),
        message_bytes_max: context.options.message_bytes_max,
    };
    let mut router = Router::new();
    for prefix in GATEWAY_PREFIXES {
        router = router.route(&format!("{prefix}{{*method}}"), any(call));
    }
    router.with_state(Arc::new(gateway))
}

async fn call(
    State(gateway): State<Arc<Gateway>>,
    path: Result<Path<String>, PathRejection>,
    request: Request,
) -> Response {
    let (mut head, body) = request.into_parts();
    let mut call = Call::take_from(&mut head);
    let account = call.account().clone();
    let route = path.ok().and_then(|path| gateway.routes.find(&path));
    let response = match gateway.check(&call, route, &head) {
        Ok((route, deadline)) => {
            let forwarded = gateway.forward(route, call, head, body, deadline);
            match deadline {
                Some(deadline) => {
                    let response = timeout_at(deadline, forwarded).await;
                    response.unwrap_or_else(|_| Err(deadline::exceeded().into()))
                }
                None => forwarded.await,
            }
        }
        // Only a client that would be admitted gets to learn what's wrong with its request.
        Err(response) => admit(&mut call, &mut head).await.map(|()| *response),
    };
    response.unwrap_or_else(|rejection| rejection.into_response(&account))
}

/// Returns the response that etcd sends when a client certificate contains a name. The gateway
/// doesn't use that name as an identity, because the certificate may belong to a proxy.
fn named_by_certificate() -> Response {
    let text = "the JSON API doesn't support authentication by client certificate name; also \
         send an access token, or use gRPC\n";
    (http::StatusCode::BAD_REQUEST, text).into_response()
}

impl Gateway {
    /// Returns the route and the deadline, or the response for a request that can't be translated.
    fn check<'a>(
        &self,
        call: &Call,
        route: Option<&'a Route>,
        head: &Parts,
    ) -> Result<(&'a Route, Option<Instant>), Box<Response>> {
        let is_login = route.is_some_and(|route| route.method == Method::Authenticate);
        let has_only_certificate =
            call.has_named_certificate() && !head.headers.contains_key(http::header::AUTHORIZATION);
        if self.handle.auth().is_enabled() && !is_login && has_only_certificate {
            return Err(named_by_certificate().into());
        }
        let not_found = || json_errors::no_route(http::StatusCode::NOT_FOUND, Code::NotFound);
        let route = route.ok_or_else(not_found)?;
        if head.method != http::Method::POST {
            let status = http::StatusCode::METHOD_NOT_ALLOWED;
            return Err(json_errors::no_route(status, Code::Unimplemented).into());
        }
        let deadline = deadline::parse(&head.headers);
        Ok((
            route,
            deadline.map_err(|status| json_errors::refusal(&status))?,
        ))
    }

    async fn forward(
        &self,
        route: &Route,
        call: Call,
        head: Parts,
        body: Body,
        deadline: Option<Instant>,
    ) -> Result<Response, NotAdmitted> {
        let Traffic { received, sent } = &self.traffic;
        let account = call.account().clone();
        let encoding = || share_of(&self.handle, &account);
        let path = route.grpc_path.path();
        let bytes_max = bytes_max_of(path, self.message_bytes_max);
        let messages = requests::translate(route, &call, body, bytes_max, encoding());
        let body = CallBody::translated(messages, path, self.message_bytes_max, received.clone());
        let incoming = Incoming {
            translated_metadata: Some(requests::metadata(&head.headers)),
            json: (route.responses == Responses::Stream)
                .then(|| text::lines(route.output.clone(), sent.clone())),
            request: GrpcRequest { call, head, body },
        };
        let response = Outbound::wrap(self.services.call(incoming).await?, sent.clone());
        let response = response.map(|body| Until::new(body, deadline));
        Ok(response::translate(route, response, &encoding()).await?)
    }
}
