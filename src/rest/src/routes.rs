//! Routes with their callers. The path and the method of a handler come from its `#[utoipa::path]`.
//!
//! The rest of `#[utoipa::path]` is for the description of the API (`openapi/`). Only tests
//! generate that, so only tests depend on `utoipa` and on the router of `utoipa_axum`. The crate
//! `annotations` replaces both in the program.

use std::collections::BTreeMap;

use api::Callers;
use axum::http::Method;
use axum::routing::MethodFilter;
use futures::future::BoxFuture;
use recipes::ResourceKind;
use serde_json::{Map, Value};

use crate::request::resource::Resource;
use crate::state::{ReadAt, Rest};

#[cfg(not(test))]
use plain::AddRoutes as _;
#[cfg(not(test))]
pub(crate) use plain::{Handlers, Router, handlers, operation};
#[cfg(test)]
pub(crate) use {described::operation, utoipa_axum::routes as handlers};

/// Router that also collects the description.
#[cfg(test)]
pub(crate) type Router = utoipa_axum::router::OpenApiRouter<Rest>;

/// Result of [`handlers!`].
#[cfg(test)]
pub(crate) type Handlers = utoipa_axum::router::UtoipaMethodRouter<Rest>;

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
    /// The routes that declare their work, by path.
    pub(crate) work: BTreeMap<String, Work>,
}

/// The work of the requests of a route, which decides their pace. Without a declaration, reads are
/// costly and writes are light.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// Reads are light too.
    Light,
    /// Writes are costly too: they parse stored data.
    Costly,
    /// All writes may wait for other clients.
    Waiting,
}

/// Operations with their callers.
#[derive(Debug, Default)]
pub(crate) struct Operations(Vec<Operation>);

/// A method of a route.
#[derive(Debug)]
pub(crate) struct Operation {
    method: MethodFilter,
    path: String,
    takes_if_lock: bool,
    callers: Callers,
}

impl Operation {
    /// The operation of a handler, from the result of [`operation!`].
    pub(crate) fn new(
        (method, path, takes_if_lock): (MethodFilter, String, bool),
        callers: Callers,
    ) -> Self {
        Self {
            method,
            path,
            takes_if_lock,
            callers,
        }
    }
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

    fn find(&self, method: &Method, path: &str) -> Option<&Operation> {
        let method = MethodFilter::try_from(method.clone()).ok()?;
        self.0
            .iter()
            .find(|operation| operation.method == method && operation.path == path)
    }
}

#[cfg(test)]
impl Operations {
    /// Index of an operation in the order of the routes. Method and route are in the notation of
    /// OpenAPI.
    pub(crate) fn place(&self, method: &str, route: &str) -> Option<usize> {
        let method = Method::from_bytes(method.to_ascii_uppercase().as_bytes()).ok()?;
        let method = MethodFilter::try_from(method).ok()?;
        self.0.iter().position(|operation| {
            operation.method == method && operation.path.replace("{*", "{") == route
        })
    }
}

impl Routes {
    /// Adds the result of [`routes!`].
    pub(crate) fn routes(mut self, (operations, handlers): (Vec<Operation>, Handlers)) -> Self {
        self.operations.0.extend(operations);
        Self {
            router: self.router.routes(handlers),
            ..self
        }
    }

    /// Adds the result of [`routes!`], and declares its work.
    pub(crate) fn routes_of(self, work: Work, routes: (Vec<Operation>, Handlers)) -> Self {
        self.merge(Self::default().routes(routes).all_of(work))
    }

    /// Declares the work of all these routes.
    pub(crate) fn all_of(mut self, work: Work) -> Self {
        self.work.extend(
            self.operations
                .0
                .iter()
                .map(|operation| (operation.path.clone(), work)),
        );
        self
    }

    /// Adds the routes of `other`.
    pub(crate) fn merge(mut self, other: Self) -> Self {
        self.operations.0.extend(other.operations.0);
        self.lists.extend(other.lists);
        self.work.extend(other.work);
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
        self.work.extend(
            other
                .work
                .into_iter()
                .map(|(path, work)| (format!("{prefix}{path}"), work)),
        );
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
    ($($module:ident::$handler:ident => $callers:ident),+ $(,)?) => {
        (
            vec![$($crate::routes::Operation::new(
                $crate::routes::operation!($module::$handler),
                ::api::Callers::$callers,
            )),+],
            $crate::routes::handlers!($($module::$handler),+),
        )
    };
}
pub(crate) use routes;

#[cfg(test)]
pub(crate) mod described {
    use axum::routing::MethodFilter;
    use utoipa::openapi::RefOr;
    use utoipa_axum::PathItemExt;

    /// The method and the path that `P` describes, and whether its parameters include `If-Lock`.
    pub(crate) fn operation_of<P: utoipa::Path>() -> (MethodFilter, String, bool) {
        let methods = P::methods();
        let [method] = &methods[..] else {
            unreachable!("a handler serves one method")
        };
        let parameters = P::operation().parameters.unwrap_or_default();
        let takes_if_lock = parameters
            .iter()
            .any(|parameter| matches!(parameter, RefOr::T(known) if known.name == "If-Lock"));
        (method.to_method_filter(), P::path(), takes_if_lock)
    }

    /// The method and the path of a handler, and whether it takes `If-Lock`.
    macro_rules! operation {
        ($module:ident::$handler:ident) => {
            utoipa_axum::paste! { $crate::routes::described::operation_of::<$module::[<__path_ $handler>]>() }
        };
    }
    pub(crate) use operation;
}

#[cfg(not(test))]
mod plain {
    use axum::routing::MethodRouter;

    use crate::state::{ReadAt, Rest};

    /// Router without a description.
    pub(crate) type Router = axum::Router<Rest>;

    /// A path and its methods.
    pub(crate) type Handlers = (&'static str, MethodRouter<Rest>);

    /// Adds the result of [`handlers!`] to a router.
    pub(crate) trait AddRoutes {
        fn routes(self, handlers: Handlers) -> Self;
    }

    impl AddRoutes for Router {
        fn routes(self, (path, methods): Handlers) -> Self {
            self.route(path, methods)
        }
    }

    /// The method and the path of a handler, and whether it takes `If-Lock`.
    macro_rules! operation {
        ($module:ident::$handler:ident) => {
            (
                $module::$handler::METHOD,
                $module::$handler::PATH.to_owned(),
                $module::$handler::TAKES_IF_LOCK,
            )
        };
    }
    pub(crate) use operation;

    /// The common path of all handlers, and their methods.
    macro_rules! handlers {
        ($($module:ident::$handler:ident),+ $(,)?) => {{
            let [path, ..] = [$($module::$handler::PATH),+];
            let methods = axum::routing::MethodRouter::new();
            $(let methods = methods.on($module::$handler::METHOD, $module::$handler);)+
            (path, methods)
        }};
    }
    pub(crate) use handlers;
}
