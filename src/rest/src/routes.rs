//! Routes with their callers. A handler's `#[utoipa::path]` gives its path, its method and its
//! entry in the OpenAPI document.

use std::collections::BTreeMap;

use api::Callers;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::response::Response;
use axum::routing::{MethodFilter, on};
use futures::future::BoxFuture;
use recipes::ResourceKind;
use serde_json::{Map, Value};
use utoipa::openapi::path::{self, PathItem};
use utoipa::openapi::{OpenApi, RefOr};

use crate::request::resource::Resource;
use crate::state::{ReadAt, Rest};

/// A router whose handlers get the state of this API.
pub(crate) type Router = axum::Router<Rest>;

/// A handler together with its extractors.
pub(crate) type HandlerFn = fn(Request, Rest) -> BoxFuture<'static, Response>;

/// The result of [`routes!`]: handlers, each with its description and its callers.
type Handlers = Vec<(OpenApi, HandlerFn, Callers)>;

/// Reads the fields of a resource in the list of its kind. `None` if the list does not have the
/// resource.
pub(crate) type ReadFields =
    fn(ReadAt<'_>, Resource) -> BoxFuture<'_, Result<Option<Map<String, Value>>, node::Error>>;

/// Routes, their description, the callers of their operations, and the lists among them.
#[derive(Default)]
pub(crate) struct Routes {
    pub(crate) router: Router,
    pub(crate) description: OpenApi,
    pub(crate) operations: Operations,
    pub(crate) lists: BTreeMap<ResourceKind, ReadFields>,
}

/// Operations with their callers.
#[derive(Debug, Default)]
pub(crate) struct Operations(pub(crate) Vec<Operation>);

/// A method of a route.
#[derive(Debug)]
pub(crate) struct Operation {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) handler: HandlerFn,
    pub(crate) rules: Rules,
}

/// What the layers and extractors know about an operation. Its requests have this as an extension.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    pub(crate) callers: Callers,
    pub(crate) takes_if_lock: bool,
    /// Whether the path names a configuration.
    pub(crate) is_config: bool,
    /// The kind of the resource `{name}` in the path.
    pub(crate) kind: Option<ResourceKind>,
}

impl Operations {
    /// Callers of `method` at the route `path`, in the notation of the router.
    pub(crate) fn callers(&self, method: &Method, path: &str) -> Option<Callers> {
        self.rules(method, path).map(|rules| rules.callers)
    }

    /// Rules of `method` at the route `path`, if that is an operation.
    pub(crate) fn rules(&self, method: &Method, path: &str) -> Option<Rules> {
        Some(self.0[self.position(method, path)?].rules)
    }

    /// The index of `method` at the route `path`, in the order of declaration.
    pub(crate) fn position(&self, method: &Method, path: &str) -> Option<usize> {
        self.0
            .iter()
            .position(|operation| operation.method == method && operation.path == path)
    }
}

impl Routes {
    /// Adds the result of [`routes!`].
    pub(crate) fn routes(mut self, handlers: Handlers) -> Self {
        for (mut description, handler, callers) in handlers {
            for (path, item) in &mut description.paths.paths {
                for (method, operation) in operations(item) {
                    let call = move |State(rest), request| handler(request, rest);
                    self.router = self.router.route(path, on(method_filter(&method), call));
                    self.operations.0.push(Operation {
                        method,
                        path: path.clone(),
                        handler,
                        rules: Rules {
                            callers,
                            takes_if_lock: has_parameter(operation, "If-Lock"),
                            is_config: path.contains("/{app}"),
                            kind: kind_in(path),
                        },
                    });
                }
            }
            self.description.merge(description);
        }
        self
    }

    /// Adds the routes of `other`.
    pub(crate) fn merge(mut self, other: Self) -> Self {
        self.operations.0.extend(other.operations.0);
        self.lists.extend(other.lists);
        Self {
            router: self.router.merge(other.router),
            description: self.description.merge_from(other.description),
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
            description: self.description.nest(prefix, other.description),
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
///
/// Routers get a [`HandlerFn`], so that axum's generic services are compiled once for all handlers.
macro_rules! routes {
    ($($($handler:ident)::+ => $callers:ident),+ $(,)?) => {
        vec![$({
            #[derive(::utoipa::OpenApi)]
            #[openapi(paths($($handler)::+))]
            struct Description;

            let handler: $crate::routes::HandlerFn =
                |request, rest| ::axum::handler::Handler::call($($handler)::+, request, rest);
            let description = <Description as ::utoipa::OpenApi>::openapi();
            (description, handler, ::api::Callers::$callers)
        }),+]
    };
}
pub(crate) use routes;

/// The method of an operation, as the router takes it.
pub(crate) fn method_filter(method: &Method) -> MethodFilter {
    MethodFilter::try_from(method.clone()).expect("the method is a standard one")
}

/// The kind of the resource `{name}` in the path of a route.
fn kind_in(path: &str) -> Option<ResourceKind> {
    ResourceKind::of_folder(path.split_once("/{name}")?.0.rsplit('/').next()?)
}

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
