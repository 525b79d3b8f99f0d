//! Routes with their callers. A handler's `#[utoipa::path]` gives its path, its method and its
//! entry in the OpenAPI document.

use std::collections::BTreeMap;

use api::Callers;
use axum::http::Method;
use futures::future::BoxFuture;
use recipes::ResourceKind;
use serde_json::{Map, Value};
use utoipa::openapi::RefOr;
use utoipa::openapi::path::{self, PathItem};
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};

use crate::request::resource::Resource;
use crate::state::{ReadAt, Rest};

/// A router that also collects the OpenAPI document.
pub(crate) type Router = OpenApiRouter<Rest>;

/// The result of [`routes!`]: handlers, each with its callers.
type Handlers = Vec<(UtoipaMethodRouter<Rest>, Callers)>;

/// Reads the fields of a resource in the list of its kind. `None` if the list does not have the
/// resource.
pub(crate) type ReadFields =
    fn(ReadAt<'_>, Resource) -> BoxFuture<'_, Result<Option<Map<String, Value>>, node::Error>>;

/// Routes, the callers of their operations, and the lists among them.
#[derive(Default)]
pub(crate) struct Routes {
    pub(crate) router: Router,
    pub(crate) operations: Operations,
    pub(crate) lists: BTreeMap<ResourceKind, ReadFields>,
}

/// Operations with their callers.
#[derive(Debug, Default)]
pub(crate) struct Operations(Vec<Operation>);

/// A method of a route.
#[derive(Debug)]
struct Operation {
    method: Method,
    path: String,
    takes_if_lock: bool,
    callers: Callers,
}

impl Operations {
    /// Callers of `method` at the route `path`, in the notation of the router.
    pub(crate) fn callers(&self, method: &Method, path: &str) -> Option<Callers> {
        self.find(method, path).map(|operation| operation.callers)
    }

    /// Whether `method` at the route `path` takes the header `If-Lock`. `None` if the route is not
    /// an operation of the API.
    pub(crate) fn takes_if_lock(&self, method: &Method, path: &str) -> Option<bool> {
        self.find(method, path)
            .map(|operation| operation.takes_if_lock)
    }

    /// The index of `method` at the route `path`, in the order of declaration.
    pub(crate) fn position(&self, method: &Method, path: &str) -> Option<usize> {
        self.0
            .iter()
            .position(|operation| operation.method == method && operation.path == path)
    }

    fn find(&self, method: &Method, path: &str) -> Option<&Operation> {
        self.0.get(self.position(method, path)?)
    }
}

impl Routes {
    /// Adds the result of [`routes!`].
    pub(crate) fn routes(mut self, handlers: Handlers) -> Self {
        for ((schemas, mut paths, handler), callers) in handlers {
            for (path, item) in &mut paths.paths {
                for (method, operation) in operations(item) {
                    self.operations.0.push(Operation {
                        method,
                        path: path.clone(),
                        takes_if_lock: has_parameter(operation, "If-Lock"),
                        callers,
                    });
                }
            }
            self.router = self.router.routes((schemas, paths, handler));
        }
        self
    }

    /// Adds the routes of `other`.
    pub(crate) fn merge(mut self, other: Self) -> Self {
        self.operations.0.extend(other.operations.0);
        self.lists.extend(other.lists);
        Self {
            router: self.router.merge(other.router),
            ..self
        }
    }

    /// Adds the routes of `other` below `prefix`.
    pub(crate) fn nest(mut self, prefix: &str, other: Self) -> Self {
        let nested = |operation: Operation| Operation {
            path: format!("{prefix}{}", operation.path),
            ..operation
        };
        self.operations
            .0
            .extend(other.operations.0.into_iter().map(nested));
        self.lists.extend(other.lists);
        Self {
            router: self.router.nest(prefix, other.router),
            ..self
        }
    }

    /// Lets `add` put routes into the router that are not operations of the API.
    pub(crate) fn with(self, add: impl FnOnce(Router) -> Router) -> Self {
        Self {
            router: add(self.router),
            ..self
        }
    }
}

/// The operations of one path: the handler and the callers of each.
macro_rules! routes {
    ($($($handler:ident)::+ => $callers:ident),+ $(,)?) => {
        vec![$((::utoipa_axum::routes!($($handler)::+), ::api::Callers::$callers)),+]
    };
}
pub(crate) use routes;

/// Whether an operation declares the parameter `name`.
pub(crate) fn has_parameter(operation: &path::Operation, name: &str) -> bool {
    let mut parameters = operation.parameters.iter().flatten();
    parameters.any(|parameter| matches!(parameter, RefOr::T(parameter) if parameter.name == name))
}

/// The operations of a path, with their methods.
pub(crate) fn operations(
    item: &mut PathItem,
) -> impl Iterator<Item = (Method, &mut path::Operation)> {
    [
        (Method::GET, &mut item.get),
        (Method::PUT, &mut item.put),
        (Method::POST, &mut item.post),
        (Method::DELETE, &mut item.delete),
        (Method::PATCH, &mut item.patch),
    ]
    .into_iter()
    .filter_map(|(method, operation)| Some((method, operation.as_mut()?)))
}
