//! The JSON gateway: etcd's methods as `POST /v3/...`, for clients that use JSON over plain HTTP.
//!
//! It translates each request to gRPC, and calls the same services in this process. So all their
//! rules, limits and counters apply. The JSON is that of Protocol Buffers, translated by the
//! descriptors of the API. Streams and errors have the format of grpc-gateway, which etcd's clients
//! know. The size of bodies is limited, and so is the time for them to arrive.

mod deadline;
mod error;
mod json;
mod messages;
mod requests;
mod response;
mod routes;
#[cfg(test)]
mod tests;
mod text;

pub(crate) use error::refusal;
pub(crate) use requests::Messages;
pub(crate) use text::JsonLines;

use std::sync::Arc;

use admission::Limit;
use axum::Router;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use http_body_util::Either;
use tokio::time::{Instant, timeout_at};
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use crate::audit::SharedOrigin;
use crate::auth::caller::ClientCertificate;
use crate::auth::logins::is_login;
use crate::connection::account::Account;
use crate::connection::admission::exceeds_call_limit;
use crate::encoding_limiter::share_of;
use crate::error::status;
use crate::frame::{Inbound, Outbound, bytes_max_of};
use crate::gateway::deadline::Until;
use crate::gateway::routes::{Responses, Route, Routes};
use crate::grpc::{ServiceContext, Services};
use crate::traffic::Traffic;

/// State of the routes.
struct Gateway {
    context: ServiceContext,
    routes: Routes,
    services: Arc<Services>,
    traffic: Traffic,
    message_bytes_max: usize,
}

/// The routes, under the present prefix and that of etcd 3.3. `message_bytes_max` limits messages
/// in their Protocol Buffers form. `traffic` counts the same bytes as for other clients.
pub(crate) fn router(
    context: ServiceContext,
    services: Arc<Services>,
    traffic: Traffic,
    message_bytes_max: usize,
) -> Router {
    let gateway = Gateway {
        context,
        routes: Routes::new(),
        services,
        traffic,
        message_bytes_max,
    };
    Router::new()
        .route("/v3/{*method}", any(call))
        .route("/v3beta/{*method}", any(call))
        .with_state(Arc::new(gateway))
}

async fn call(
    State(gateway): State<Arc<Gateway>>,
    Path(path): Path<String>,
    request: Request,
) -> Response {
    if gateway.context.handle().auth().is_enabled() && has_only_certificate(&request) {
        return named_by_certificate();
    }
    let Some(route) = gateway.routes.find(&path) else {
        return error::no_route(http::StatusCode::NOT_FOUND, Code::NotFound);
    };
    if request.method() != http::Method::POST {
        return error::no_route(http::StatusCode::METHOD_NOT_ALLOWED, Code::Unimplemented);
    }
    let response = match deadline::parse(request.headers()) {
        Ok(Some(deadline)) => {
            let response =
                timeout_at(deadline, gateway.forward(route, request, Some(deadline))).await;
            response.unwrap_or_else(|_| Err(deadline::exceeded()))
        }
        Ok(None) => gateway.forward(route, request, None).await,
        Err(status) => Err(status),
    };
    response.unwrap_or_else(|status| error::refusal(&status))
}

/// Whether the name in a client certificate is the request's only credential.
fn has_only_certificate(request: &Request) -> bool {
    request.extensions().get::<ClientCertificate>().is_some()
        && !request.headers().contains_key(http::header::AUTHORIZATION)
        && !is_login(request.uri().path())
}

/// etcd's response to a client certificate with a name. It does not identify the caller here,
/// because it may belong to a proxy.
fn named_by_certificate() -> Response {
    let text = "The JSON API does not authenticate by the name in a client certificate: send a \
        token too, or use gRPC.\n";
    (http::StatusCode::BAD_REQUEST, text).into_response()
}

impl Gateway {
    async fn forward(
        &self,
        route: &Route,
        request: Request,
        deadline: Option<Instant>,
    ) -> Result<Response, Status> {
        let Self {
            context,
            services,
            traffic,
            message_bytes_max,
            ..
        } = self;
        let (mut parts, body) = request.into_parts();
        if exceeds_call_limit(route.grpc_path.path(), &mut parts.extensions) {
            return Err(status(Limit::AddressRate));
        }
        SharedOrigin::translate(&mut parts.extensions);
        if route.responses == Responses::Stream {
            parts.extensions.insert(JsonLines {
                output: route.output.clone(),
                sent: traffic.sent.clone(),
            });
        }
        let share = Account::current().share();
        let metadata = MetadataMap::from_headers(requests::metadata(&parts.headers));
        let account = share.account().clone();
        let encoding = || share_of(context.handle(), &account);
        let bytes_max = bytes_max_of(route.grpc_path.path(), *message_bytes_max);
        let messages =
            Either::Right(requests::translate(route, body, bytes_max, share, &encoding()).await?);
        let mut request = http::Request::new(Inbound::new(
            messages,
            route.grpc_path.path(),
            *message_bytes_max,
            traffic.received.clone(),
            None,
        ));
        *request.method_mut() = http::Method::POST;
        *request.version_mut() = http::Version::HTTP_2;
        *request.uri_mut() = route.grpc_path.clone();
        *request.headers_mut() = metadata.into_headers();
        *request.extensions_mut() = parts.extensions;
        let response = match services.call(request).await {
            Ok(response) => {
                Outbound::wrap(response, traffic.sent.clone()).map(|body| Until::new(body, deadline))
            }
            Err(never) => match never {},
        };
        response::translate(route, response, &encoding()).await
    }
}
