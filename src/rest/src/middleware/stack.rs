//! Defines the order of the middleware and builds the router that runs requests through it.
//!
//! We don't use axum's layers, because for every layer or nested router, axum clones the route and
//! boxes several futures on each request. Instead, each operation gets a route with its full path,
//! and that route's handler runs the layers itself.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::handler::Handler;
use axum::http::header::{LOCATION, VARY};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter, any, get};
use axum::{Extension, Router};
use coordination::recording_waits;
use futures::future::BoxFuture;
use server::{Call, NAMESPACE, OTHER_ROUTE, ProblemCode, RouteMetrics, admit};

use crate::events::framing::{keep_with_stream, reject_with_goaway};
use crate::middleware::checks::Checks;
use crate::middleware::{audit, denial, envelope};
use crate::operation::{BASE, Operation, Target, with_explicit_namespace};
use crate::problem::Problem;
use crate::request::body;
use crate::request::resolved::Resolved;
use crate::routes::{HandlerFn, Route};
use crate::site::compression::compress;
use crate::state::{Rest, RestState};

/// An endpoint wrapped in the middleware.
#[derive(Clone)]
struct Layered(Arc<Endpoint>);

struct Endpoint {
    state: Arc<RestState>,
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
    state: &Arc<RestState>,
    routes: &'static [Route],
    files: Vec<(String, MethodRouter)>,
) -> Router {
    let layered = |responder, operation, label: Option<&str>| {
        Layered(Arc::new(Endpoint {
            state: Arc::clone(state),
            responder,
            operation,
            metrics: label.map(|label| state.requests.route_metrics(label.to_owned())),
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
        let endpoint = layered(Responder::new(route), Some(operation), label.as_deref());
        let method = MethodFilter::try_from(operation.method.clone()).expect("a standard method");
        for path in operation.matched_routes() {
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

impl Responder {
    fn new(route: &Route) -> Self {
        let handler = route.handler;
        if route.operation.facts.target != Target::Page {
            return Self::Handler(handler);
        }
        Self::page(get(move |Extension(rest), request: Request| {
            handler(request, rest)
        }))
    }

    fn page(page: MethodRouter) -> Self {
        Self::Page(Box::new(compress(page).with_state(())))
    }

    /// Calls the handler, unless the request has a body that the handler would ignore.
    async fn call(&self, rest: &Rest, mut head: Parts, mut body: Body) -> Response {
        if let Some(Resolved { operation, .. }) = rest.find_resolved()
            && operation.body_fields.is_none()
            && !body.is_end_stream()
            && let Err(problem) = Box::pin(body::expect_none(rest, take(&mut body))).await
        {
            return problem.into_response();
        }
        let response = match self {
            Self::Handler(handler) => handler(Request::from_parts(head, body), rest.clone()),
            Self::Page(page) => {
                head.extensions.insert(rest.clone());
                let request = Request::from_parts(head, body);
                Box::pin(Handler::call(MethodRouter::clone(page), request, ()))
            }
        };
        response.await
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

async fn through_layers(endpoint: &Endpoint, request: Request) -> Response {
    let (mut head, body) = request.into_parts();
    let mut call = Call::take_from(&mut head);
    let id = endpoint.state.request_ids.next();
    let resolved = match endpoint.operation {
        Some(operation) => Some(Resolved::new(operation, &mut head).await),
        None => None,
    };
    let metrics = endpoint.metrics.as_ref();
    let entry = metrics.and_then(|_| audit::begin(&call, id, &head, resolved.as_ref()));
    let mut checks = Checks {
        state: &endpoint.state,
        record: metrics.map(|metrics| metrics.begin(&head.method)),
        head,
        body,
        resolved,
        charge: None,
    };
    let admitted = admit(&mut call, &mut checks).await;
    let admitted = admitted.map_err(|rejected| checks.render(&call, rejected));
    let is_event_source = checks.is_event_source();

    let rest = Rest::new(&endpoint.state, id, call, checks.resolved);
    let mut response = match admitted {
        Ok(()) => {
            endpoint
                .responder
                .call(&rest, checks.head, checks.body)
                .await
        }
        Err(response) => response,
    };

    if let Some(charge) = checks.charge {
        response = charge.settle(response);
    }
    if let Some(resolved) = rest.find_resolved() {
        response = denial::explain(&rest, resolved, response);
        describe_namespace(rest.call(), resolved, &mut response);
    }
    if let Some(entry) = entry {
        audit::end(entry, &response);
    }
    let problem = response.extensions_mut().get_mut::<Problem>();
    let code = problem.map(|problem| {
        problem.report_limit(rest.call().account());
        if let Some(paths) = rest
            .find_resolved()
            .and_then(|found| found.guard_paths.get())
        {
            problem.name_broken_guard(paths);
        }
        problem.kind().slug()
    });
    if let Some(code) = code {
        response.extensions_mut().insert(ProblemCode(code));
    }
    if let Some(mut record) = checks.record {
        record.record_response(response.status(), code.unwrap_or_default());
        response = keep_with_stream(response, || record.open_stream());
    }
    // The audit log and the metrics have already seen the original problem.
    if is_event_source {
        reject_with_goaway(&mut response);
    }
    envelope::complete(&rest, &mut response);
    response
}

/// Says that the response depends on the namespace header. If the caller has no default namespace,
/// this also makes `Location` name one.
fn describe_namespace(call: &Call, resolved: &Resolved, response: &mut Response) {
    if !resolved.facts.target.is_in_namespace() {
        return;
    }
    response.headers_mut().append(VARY, NAMESPACE.into());
    if call.token_grant().is_some_and(|grant| grant.home.is_none())
        && let Some(location) = response.headers_mut().get_mut(LOCATION)
        && let Ok(Ok(explicit)) = location
            .to_str()
            .map(|url| with_explicit_namespace(url).parse())
    {
        *location = explicit;
    }
}
