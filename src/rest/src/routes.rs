//! Builds the route tables. Each recipe has one table, with a row for each operation (see
//! [`routes!`]).
//!
//! An operation's path, method, and OpenAPI entry come from the `#[utoipa::path]` attribute on its
//! handler.

use std::collections::BTreeMap;

use axum::extract::Request;
use axum::http::Method;
use axum::response::Response;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use utoipa::openapi::path::{self, PathItem};
use utoipa::openapi::{OpenApi, RefOr, Schema};

use crate::operation::{Facts, Operation};
use crate::state::{ReadFields, Rest};

/// A handler together with its extractors. Using one type for all handlers means that axum's
/// generic services are only compiled once.
pub(crate) type HandlerFn = fn(Request, Rest) -> BoxFuture<'static, Response>;

/// An operation and the code that implements it.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) operation: Operation,
    pub(crate) handler: HandlerFn,
    /// Builds this operation's part of the OpenAPI document. We do this lazily because few members
    /// are ever asked for the document.
    pub(crate) describe: fn() -> OpenApi,
    /// Reads an entry in the list. This is only set if the operation lists a kind of resource.
    pub(crate) list_fields: Option<ReadFields>,
}

/// Declares the operations on one [`Target`](crate::operation::Target), and evaluates to a
/// `Vec<Route>`.
///
/// ```text
/// routes! {
///     Target::Resource(ResourceKind::Queues);
///     take =>
///         callers: Participants, effect: Write, holds: Waiter, scope: "acquire", audit: Routine,
///         retry: IdempotencyKey;
/// }
/// ```
///
/// Each row gives the handler, its [callers](server::Callers), its [effect](server::Effect), what
/// it [holds](server::Holds), the scope verb (or `None`), and the audit
/// [category](server::audit::Category). Unless the operation is a read, the row ends with its [rule
/// for retries](crate::operation::Retry). None of the columns has a default.
macro_rules! routes {
    (@retry Read) => { $crate::operation::Retry::Harmless };
    (@retry $effect:ident $retry:ident) => { $crate::operation::Retry::$retry };
    ($target:expr; $(
        $($handler:ident)::+ =>
            callers: $callers:ident, effect: $effect:ident, holds: $holds:ident,
            scope: $verb:expr, audit: $audit:ident $(, retry: $retry:ident)?;
    )+) => {
        vec![$({
            #[derive(::utoipa::OpenApi)]
            #[openapi(paths($($handler)::+))]
            struct Description;

            $crate::routes::Route::new(
                $crate::operation::Facts {
                    target: $target,
                    callers: ::server::Callers::$callers,
                    effect: ::server::Effect::$effect,
                    holds: ::server::Holds::$holds,
                    scope_verb: Option::from($verb),
                    audit: ::server::audit::Category::$audit,
                    retry: $crate::routes::routes!(@retry $effect $($retry)?),
                },
                |request, rest| ::axum::handler::Handler::call($($handler)::+, request, rest),
                <Description as ::utoipa::OpenApi>::openapi,
            )
        }),+]
    };
}
pub(crate) use routes;

impl Route {
    /// Creates a route. `describe` must build a document that has exactly one operation.
    pub(crate) fn new(facts: Facts, handler: HandlerFn, describe: fn() -> OpenApi) -> Self {
        let api = describe();
        let schemas = api.components.map(|all| all.schemas).unwrap_or_default();
        let (path, mut item) = api
            .paths
            .paths
            .into_iter()
            .next()
            .expect("a handler has a path");
        let (method, described) = operations(&mut item)
            .next()
            .expect("a handler has a method");
        let parameters = described
            .parameters
            .iter()
            .flatten()
            .filter_map(|parameter| match parameter {
                RefOr::T(parameter) => Some(parameter.name.clone()),
                RefOr::Ref(_) => None,
            })
            .collect();
        let body_fields = described
            .request_body
            .as_ref()
            .map(|body| fields_of(&json!(body), &schemas));
        Self {
            operation: Operation {
                facts,
                id: described.operation_id.take().unwrap_or_default(),
                method,
                path,
                parameters,
                body_fields,
            },
            handler,
            describe,
            list_fields: None,
        }
    }
}

/// Returns the field names in a request body's JSON schema.
fn fields_of(body: &Value, schemas: &BTreeMap<String, RefOr<Schema>>) -> Vec<String> {
    let reference = body["content"]["application/json"]["schema"]["$ref"].as_str();
    let name = reference.and_then(|reference| reference.rsplit('/').next());
    match name.and_then(|name| schemas.get(name)) {
        Some(RefOr::T(Schema::Object(object))) => object.properties.keys().cloned().collect(),
        _ => Vec::new(),
    }
}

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
