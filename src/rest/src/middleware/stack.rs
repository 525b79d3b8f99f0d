//! The order of the layers, and the router that sends each request through them.
//!
//! For each of its layers and nested routers, axum copies the route and boxes several futures in
//! every request. So an operation has a route with its full path, and its handler runs the layers.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::{RefusedPage, Requests, RouteMetrics};
use axum::Router;
use axum::extract::{MatchedPath, Request, State};
use axum::handler::Handler;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use futures::future::BoxFuture;
use node::recording_waits;

use crate::events::framing::keep_with_stream;
use crate::lock::if_lock;
use crate::middleware::{audit, authentication, envelope, namespace_quota, rate_limit};
use crate::problem::{Kind, Problem};
use crate::routes::{HandlerFn, Operation, Operations, Routes, Rules, method_filter};
use crate::state::Rest;

/// A handler inside the layers.
#[derive(Clone)]
struct Layered {
    route: Arc<Route>,
    handler: HandlerFn,
    /// `None` for the methods that the route does not have.
    rules: Option<Rules>,
}

/// What the handlers of one path share.
struct Route {
    rest: Rest,
    metrics: RouteMetrics,
}

/// The router of `operations` and of `others`, whose speed matters less.
pub(crate) fn router(rest: Rest, operations: Operations, others: Routes) -> Router {
    let state = Arc::new((rest.clone(), others.operations));
    let mut router = others
        .router
        .method_not_allowed_fallback(envelope::method_not_allowed)
        .layer(from_fn_with_state(state, serve_other))
        .with_state(rest.clone());
    let mut by_path = BTreeMap::<String, Vec<Operation>>::new();
    for operation in operations.0 {
        by_path
            .entry(operation.path.clone())
            .or_default()
            .push(operation);
    }
    for (path, operations) in by_path {
        let route = Route {
            rest: rest.clone(),
            metrics: metrics_of(&rest.requests, &path),
        };
        router = router.route(&path, methods(&Arc::new(route), operations));
    }
    router
}

/// The router for the operations of one path.
fn methods(route: &Arc<Route>, operations: Vec<Operation>) -> MethodRouter {
    let layered = |handler, rules| Layered {
        route: Arc::clone(route),
        handler,
        rules,
    };
    let not_allowed: HandlerFn =
        |request, rest| Handler::call(envelope::method_not_allowed, request, rest);
    let mut methods = MethodRouter::new().fallback(layered(not_allowed, None));
    for operation in operations {
        let method = method_filter(&operation.method);
        methods = methods.on(method, layered(operation.handler, Some(operation.rules)));
    }
    // Otherwise axum would convert the handler into a service for each request.
    methods.with_state(())
}

impl Handler<(), ()> for Layered {
    type Future = BoxFuture<'static, Response>;

    fn call(self, mut request: Request, (): ()) -> Self::Future {
        if let Some(rules) = self.rules {
            request.extensions_mut().insert(rules);
        }
        Box::pin(recording_waits(async move {
            let Route { rest, metrics } = &*self.route;
            let handler = |request| (self.handler)(request, rest.clone());
            through_layers(rest, Some(metrics), request, handler).await
        }))
    }
}

/// Serves a page or an unknown path. The metrics count only requests to `/v1`.
async fn serve_other(
    State(state): State<Arc<(Rest, Operations)>>,
    mut request: Request,
    next: Next,
) -> Response {
    let (rest, operations) = &*state;
    let route = request.extensions().get::<MatchedPath>();
    let rules = route.and_then(|route| operations.rules(request.method(), route.as_str()));
    let path = match route {
        Some(route) => Some(route.as_str()).filter(|route| route.starts_with("/v1")),
        None => request
            .uri()
            .path()
            .starts_with("/v1/")
            .then_some(api::OTHER_ROUTE),
    };
    let metrics = path.map(|path| metrics_of(&rest.requests, path));
    if let Some(rules) = rules {
        request.extensions_mut().insert(rules);
    }
    through_layers(rest, metrics.as_ref(), request, |request| next.run(request)).await
}

/// The metrics of a route. Its label has no namespace, and parameters in the notation of OpenAPI.
fn metrics_of(requests: &Requests, path: &str) -> RouteMetrics {
    requests.of_route(path.replacen("/ns/{ns}", "", 1).replace("{*", "{"))
}

/// Sends a request through all layers to its handler.
async fn through_layers<F: Future<Output = Response>>(
    rest: &Rest,
    metrics: Option<&RouteMetrics>,
    mut request: Request,
    handler: impl FnOnce(Request) -> F,
) -> Response {
    let id = rest.request_ids.next();
    request.extensions_mut().insert(id);
    let record = metrics.map(|metrics| metrics.begin(request.method()));
    let entry = audit::begin(&request);

    let guard = move |request| if_lock::refuse_unchecked(request, handler);
    let quota = move |request| namespace_quota::enforce(rest, request, guard);
    let mut response = match admit(rest, &mut request) {
        Ok(()) => authentication::authenticate(rest, request, quota).await,
        Err(problem) => problem.into_response(),
    };

    if let Some(entry) = entry {
        audit::end(entry, &response);
    }
    if let Some(mut record) = record {
        let problem = response.extensions().get::<Problem>();
        let problem = problem.map_or("", |problem| problem.kind().slug());
        record.record_response(response.status(), problem);
        response = keep_with_stream(response, || record.open_stream());
    }
    envelope::complete(rest, id, &mut response);
    response
}

/// The checks before authentication: the origin of a page, the rate of the address, and a ticket.
fn admit(rest: &Rest, request: &mut Request) -> Result<(), Problem> {
    if let Some(RefusedPage(reason)) = request.extensions().get::<RefusedPage>() {
        return Err(Problem::new(Kind::OriginNotAllowed, *reason));
    }
    rate_limit::enforce(request)?;
    rest.tickets.redeem(request)
}
