//! Describes what the server needs to know about a REST operation before admitting a request. Also
//! defines the problem code that the REST API passes back on a response.

use std::collections::BTreeMap;

use http::header::IF_MATCH;
use http::{HeaderMap, Method, Response};

use crate::operation::{Callers, Effect, Holds};

/// A row in the REST route table.
#[derive(Clone, Debug)]
pub struct RestOperation {
    /// The HTTP method. `GET` also covers `HEAD`.
    pub method: Method,
    /// The full route in axum's notation, such as `/v1/ns/{ns}/locks/{name}`.
    pub route: String,
    /// Whether the operation exists in each namespace.
    pub is_in_namespace: bool,
    /// Who may call the operation.
    pub callers: Callers,
    /// The operation's effect on the store.
    pub effect: Effect,
    /// What the operation's requests tie up.
    pub holds: Holds,
    /// The row that applies instead if the request has `If-Match`, which makes it a renewal.
    pub renewal: Option<Box<Self>>,
}

impl RestOperation {
    /// Returns the row for a request with these headers.
    pub(crate) fn for_headers(&self, headers: &HeaderMap) -> &Self {
        let renewal = self.renewal.as_deref();
        renewal
            .filter(|_| headers.contains_key(IF_MATCH))
            .unwrap_or(self)
    }
}

/// A response extension that holds a problem code, such as `lock-held`, for the request's span and
/// the debug log.
#[derive(Clone, Copy, Debug)]
pub struct ProblemCode(pub &'static str);

/// Matches requests to REST operations, using the same rules as axum's router.
#[derive(Debug)]
pub struct RestOperations(matchit::Router<Vec<RestOperation>>);

impl ProblemCode {
    /// Returns the response's problem code, or `None` if the response isn't a problem.
    pub(crate) fn of<B>(response: &Response<B>) -> Option<&'static str> {
        response.extensions().get::<Self>().map(|code| code.0)
    }
}

impl RestOperations {
    /// Builds a matcher for the given operations.
    ///
    /// # Panics
    ///
    /// Panics if a route is invalid or conflicts with another route.
    pub fn new(operations: impl IntoIterator<Item = RestOperation>) -> Self {
        let mut by_route = BTreeMap::<String, Vec<RestOperation>>::new();
        for operation in operations {
            by_route
                .entry(operation.route.clone())
                .or_default()
                .push(operation);
        }
        let mut router = matchit::Router::new();
        for (route, operations) in by_route {
            router
                .insert(route, operations)
                .expect("the route table is valid");
        }
        Self(router)
    }

    /// Returns the operation that matches a request. `path` must be percent-encoded and must not
    /// include the query string.
    #[must_use]
    pub fn find(&self, method: &Method, path: &str) -> Option<&RestOperation> {
        let method = if method == Method::HEAD {
            &Method::GET
        } else {
            method
        };
        let operations = self.0.at(path).ok()?.value;
        operations
            .iter()
            .find(|operation| operation.method == method)
    }
}
