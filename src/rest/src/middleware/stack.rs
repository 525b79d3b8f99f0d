//! Defines the order of the middleware and builds the router that runs requests through it.
//!
//! We don't use axum's layers, because for every layer or nested router, axum clones the route and
//! boxes several futures on each request. Instead, each operation gets a route with its full path,
//! and that route's handler runs the layers itself.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use axum::Router;
use axum::body::HttpBody;
use axum::extract::Request;
use axum::handler::Handler;
use axum::http::header::VARY;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter, any, get};
use coordination::recording_waits;
use futures::future::BoxFuture;
use node::Limit;
use server::{
    Holds, NAMESPACE, NoMemory, OTHER_ROUTE, ProblemCode, RejectedNamespace, RejectedPage,
    RouteMetrics, Untrusted,
};

use crate::events::framing::{Framing, keep_with_stream, reject_with_goaway};
use crate::lock::if_lock;
use crate::middleware::{audit, authentication, envelope, namespace_quota, rate_limit};
use crate::operation::{BASE, KEY_SEGMENT, Operation, Target};
use crate::problem::{Kind, Problem};
use crate::request::body;
use crate::request::conditions::reject_ignored;
use crate::request::idempotency::reject_useless_key;
use crate::routes::{HandlerFn, Route};
use crate::site::compression::compress;
use crate::state::Rest;

/// An endpoint wrapped in the middleware.
#[derive(Clone)]
struct Layered(Arc<Endpoint>);

struct Endpoint {
    rest: Rest,
    responder: Responder,
    operation: Option<&'static Operation>,
    /// The route's metrics, or `None` outside `/v1`. The audit log skips the same requests.
    metrics: Option<RouteMetrics>,
}

enum Responder {
    Handler(HandlerFn),
    /// A page, along with its compression layer.
    Page(Box<MethodRouter>),
}

/// Builds a router that handles every operation, `files`, and unknown paths.
pub(crate) fn router(
    rest: &Rest,
    routes: &'static [Route],
    files: Vec<(String, MethodRouter)>,
) -> Router {
    let layered = |responder, operation, label: Option<&str>| {
        Layered(Arc::new(Endpoint {
            rest: rest.clone(),
            responder,
            operation,
            metrics: label.map(|label| rest.requests.route_metrics(label.to_owned())),
        }))
    };
    let without_methods = |label: Option<&str>| {
        let reject: HandlerFn =
            |request, rest| Handler::call(envelope::method_not_allowed, request, rest);
        MethodRouter::new().fallback(layered(Responder::Handler(reject), None, label))
    };
    let mut by_path = BTreeMap::<String, MethodRouter>::new();
    for route in routes {
        let operation = &route.operation;
        let label = label_of(operation);
        let endpoint = layered(
            Responder::new(rest, route),
            Some(operation),
            label.as_deref(),
        );
        let method = MethodFilter::try_from(operation.method.clone()).expect("a standard method");
        let mut paths = operation.routes();
        // The wildcard doesn't match an empty key. We add a route for that case so that the handler
        // can reject it with an explanation.
        paths.extend(
            operation
                .path
                .strip_suffix(KEY_SEGMENT)
                .map(|path| format!("{BASE}{path}")),
        );
        for path in paths {
            let methods = by_path
                .remove(&path)
                .unwrap_or_else(|| without_methods(label.as_deref()));
            by_path.insert(path, methods.on(method, endpoint.clone()));
        }
    }
    for (path, file) in files {
        let endpoint = layered(Responder::page(file), None, None);
        by_path.insert(path, without_methods(None).get(endpoint));
    }
    let not_found: HandlerFn = |request, rest| Handler::call(envelope::not_found, request, rest);
    let outside_api = layered(Responder::Handler(not_found), None, None);
    let not_found = layered(Responder::Handler(not_found), None, Some(OTHER_ROUTE));
    for path in ["", "/", "/{*unknown}"] {
        by_path.insert(format!("{BASE}{path}"), any(not_found.clone()));
    }
    // If we didn't provide the state here, axum would convert the handler to a service on every
    // request.
    by_path
        .into_iter()
        .fold(Router::new(), |router, (path, methods)| {
            router.route(&path, methods.with_state(()))
        })
        .fallback(outside_api)
}

/// Returns the route label for metrics, which is the path in OpenAPI notation, without a namespace.
fn label_of(operation: &Operation) -> Option<String> {
    (operation.facts.target != Target::Page)
        .then(|| format!("{BASE}{}", operation.path.replace("{*", "{")))
}

impl Endpoint {
    /// Calls the handler, unless the request has a body that the handler would ignore.
    fn respond(&self, mut request: Request) -> BoxFuture<'_, Response> {
        match self.operation {
            Some(operation)
                if operation.body_fields.is_none() && !request.body().is_end_stream() =>
            {
                Box::pin(async move {
                    match body::expect_none(operation, take(request.body_mut())).await {
                        Ok(()) => self.responder.call(request, &self.rest).await,
                        Err(problem) => problem.into_response(),
                    }
                })
            }
            _ => self.responder.call(request, &self.rest),
        }
    }
}

impl Responder {
    fn new(rest: &Rest, route: &Route) -> Self {
        let handler = route.handler;
        if route.operation.facts.target != Target::Page {
            return Self::Handler(handler);
        }
        let rest = rest.clone();
        Self::page(get(move |request: Request| handler(request, rest)))
    }

    fn page(page: MethodRouter) -> Self {
        Self::Page(Box::new(compress(page).with_state(())))
    }

    fn call(&self, request: Request, rest: &Rest) -> BoxFuture<'static, Response> {
        match self {
            Self::Handler(handler) => handler(request, rest.clone()),
            Self::Page(page) => Box::pin(Handler::call(MethodRouter::clone(page), request, ())),
        }
    }
}

impl Handler<(), ()> for Layered {
    type Future = BoxFuture<'static, Response>;

    fn call(self, request: Request, (): ()) -> Self::Future {
        Box::pin(recording_waits(async move {
            through_layers(&self.0, request).await
        }))
    }
}

async fn through_layers(endpoint: &Endpoint, mut request: Request) -> Response {
    let rest = &endpoint.rest;
    let operation = endpoint.operation;
    let id = rest.request_ids.next();
    request.extensions_mut().insert(id);
    if let Some(operation) = operation {
        request.extensions_mut().insert(operation);
    }
    let metrics = endpoint.metrics.as_ref();
    let mut record = metrics.map(|metrics| metrics.begin(request.method()));
    let entry = metrics.and_then(|_| audit::begin(operation, id, &request));

    let handler = move |request| endpoint.respond(request);
    let guard = move |request| if_lock::name_broken_guard(request, handler);
    let counted = record.as_mut();
    let quota = move |request: Request| {
        audit::record_namespace(operation, &request);
        let quotas = operation.and_then(|operation| {
            let name = operation.namespace_name(request.uri(), request.extensions().get())?;
            if let Some(record) = counted {
                record.record_namespace(rest.handle(), &name);
            }
            namespace_quota::applicable(rest, operation, &name)
        });
        namespace_quota::enforce(rest, quotas, request, guard)
    };
    let opens_stream = operation.is_some_and(|operation| {
        operation.facts.holds == Holds::Stream && operation.method == request.method()
    });
    let is_event_source =
        opens_stream && Framing::accepted(request.headers()) == Some(Framing::EventStream);
    let mut admitted = if request.extensions().get::<Untrusted>().is_some() {
        Err(Box::pin(reject_untrusted(rest)).await)
    } else {
        admit(operation, &request)
    };
    if opens_stream && admitted.is_ok() {
        admitted = rest.tickets.redeem(rest.handle(), &mut request).await;
    }
    let mut response = match admitted {
        Ok(()) => authentication::authenticate(rest, request, quota).await,
        Err(problem) => problem.into_response(),
    };

    if let Some(entry) = entry {
        audit::end(entry, &response);
    }
    let problem = response.extensions().get::<Problem>();
    let code = problem.map(|problem| problem.kind().slug());
    if let Some(code) = code {
        response.extensions_mut().insert(ProblemCode(code));
    }
    if let Some(mut record) = record {
        record.record_response(response.status(), code.unwrap_or_default());
        response = keep_with_stream(response, || record.open_stream());
    }
    // The audit log and the metrics have already seen the original problem.
    if is_event_source {
        reject_with_goaway(&mut response);
    }
    if operation.is_some_and(|operation| operation.facts.target.is_in_namespace()) {
        response.headers_mut().append(VARY, NAMESPACE.into());
    }
    envelope::complete(rest, id, &mut response);
    response
}

async fn reject_untrusted(rest: &Rest) -> Problem {
    match Untrusted::confirm(rest.handle()).await {
        Ok(()) => Problem::new(Kind::ProtectedMode, Untrusted::REASON),
        Err(unavailable) => Problem::from_read_error(unavailable),
    }
}

/// Runs the checks that come before authentication: the page's origin, available memory, the
/// per-address rate limit, the namespace header, and any headers that the operation can't honor.
fn admit(operation: Option<&Operation>, request: &Request) -> Result<(), Problem> {
    if let Some(RejectedPage(reason)) = request.extensions().get::<RejectedPage>() {
        return Err(Problem::new(Kind::OriginNotAllowed, *reason));
    }
    if request.extensions().get::<NoMemory>().is_some() {
        return Err(Problem::from_read_error(Limit::ClientMemory));
    }
    if !operation.is_some_and(|operation| operation.facts.effect.is_exempt()) {
        rate_limit::enforce(request)?;
    }
    if let Some(RejectedNamespace(reason)) = request.extensions().get::<RejectedNamespace>() {
        return Err(Problem::invalid(reason.clone()));
    }
    operation.map_or(Ok(()), |operation| {
        body::check_head(operation, request)?;
        reject_useless_key(operation, request.headers())?;
        reject_ignored(operation, request.headers())
    })
}
