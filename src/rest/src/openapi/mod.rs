//! Builds the OpenAPI 3.1 document for the REST API, which is served at `/openapi.json`.
//!
//! The routes collect the operations and schemas from their handlers, and this module adds the
//! shared parts and the examples. A copy is checked in as the golden file `openapi/openapi.json`,
//! so every API change shows up in a diff. Run `make openapi` to update it.

mod claims;
mod common_errors;
mod examples;
mod generators;
mod json;
mod kinds;
mod streams;
mod texts;

use axum::http::Method;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value};
use server::Callers;
use utoipa::OpenApi as _;
use utoipa::openapi::path::{Operation, Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::server::Server;
use utoipa::openapi::{
    Content, InfoBuilder, KnownFormat, ObjectBuilder, OpenApi, Ref, RefOr, Required,
    ResponseBuilder, Schema, SchemaFormat, Type,
};

use crate::config::flags::events::RefetchEvent;
use crate::config::watch::ConfigAbsent;
use crate::election::events::{Candidates, NoLeader};
use crate::events::framing::{Goaway, StreamIdle};
use crate::events::heartbeat::AuthExpired;
use crate::events::resume::{CursorReset, Progress};
use crate::kv::changes::{Changes, KeyChange};
use crate::kv::watch_stream::{Reset, Snapshot};
use crate::lock::events::{LockFree, LockHeld, LockQueue};
use crate::operation::Facts;
use crate::problem::{self, ProblemDocument};
use crate::routes::{Route, operations};
use crate::session::events::{LostClaim, SessionEnded};

/// The name of the security scheme.
const BEARER: &str = "bearer";

/// The extension that lists an operation's [`Callers`].
const CALLERS: &str = "x-callers";

/// The extension that gives a write's [rule for retries](crate::operation::Retry).
const RETRY: &str = "x-retry";

/// The introductory chapters of `/docs`.
///
/// The text must start with a heading, or Scalar will collapse all of the chapters into one sidebar
/// entry. Scalar's search only indexes their headings.
const INTRODUCTION: &str = include_str!("introduction.md");

/// Declares the types that only appear in streams, along with the tags for operations. [`kinds`]
/// adds the tags for recipes.
#[derive(utoipa::OpenApi)]
#[openapi(
    components(schemas(
        Changes, KeyChange, Snapshot, Reset, Progress, LostClaim, Candidates, NoLeader,
        LockFree, LockHeld, LockQueue, CursorReset, Goaway, AuthExpired, StreamIdle,
        SessionEnded, ProblemDocument, ConfigAbsent, RefetchEvent
    )),
    tags(
        (
            name = "sessions",
            description = "A session represents a running client and owns its locks and other \
                 claims. The client renews it by sending keepalives. When a session expires or \
                 is closed, everything it holds is released atomically. Each session is an etcd \
                 lease with some added metadata."
        ),
        (
            name = "configuration",
            description = "Manage application settings and feature flags. Publish them as \
                 immutable versions called releases, roll them out in stages, and stream changes \
                 to your services."
        ),
        (
            name = "namespaces",
            description = "Browse the resources in a namespace, and manage its storage quota and \
                 rate limit."
        ),
        (
            name = "kv",
            description = "Read and write keys in the key-value store. These are the same keys \
                 that etcd clients see."
        ),
        (
            name = "watch",
            description = "Get a snapshot of a set of keys, then stream every change that \
                 follows without missing any."
        ),
        (
            name = "tokens",
            description = "Manage the access tokens that services use to authenticate with the \
                 cluster."
        ),
        (
            name = "cluster",
            description = "Inspect the cluster's members (servers) and their health, and check \
                 who you're authenticated as."
        ),
        (
            name = "problems",
            description = "Look up what each error code means."
        ),
    )
)]
struct StreamTypes;

/// A document whose paths are serialized in order. `/docs` displays them in the same order.
#[derive(Serialize)]
struct OrderedDocument {
    #[serde(flatten)]
    head: Map<String, Value>,
    paths: OrderedObject<OrderedObject<Value>>,
}

/// Renders the document as JSON, with the operations in the order they were declared.
pub(crate) fn render(routes: &[Route]) -> String {
    let mut api = serde_json::to_value(document(routes)).expect("the document is JSON");
    examples::add(&mut api);
    generators::adapt(&mut api);
    let mut head = fields(api);
    let paths = in_order(head.remove("paths").unwrap_or_default(), routes);
    serde_json::to_string_pretty(&OrderedDocument { head, paths }).expect("the document is JSON")
        + "\n"
}

/// Builds the document with the paths as the routes declare them, without the base prefix.
fn document(routes: &[Route]) -> OpenApi {
    let mut api = head();
    for route in routes {
        api.merge(describe(route));
    }
    kinds::add_tags(&mut api);
    bound_numbers(&mut api);
    common_errors::share(&mut api);
    api
}

/// Builds the document without any operations.
fn head() -> OpenApi {
    let info = InfoBuilder::new()
        .title("Quorate")
        .version(env!("CARGO_PKG_VERSION"))
        .description(Some(INTRODUCTION))
        .build();
    let mut api = StreamTypes::openapi();
    api.info = info;
    api.servers = Some(vec![Server::new("/")]);
    let bearer = HttpBuilder::new()
        .scheme(HttpAuthScheme::Bearer)
        .description(Some(
            "A service token from `quorate token create NAME`, an OIDC access token, or the \
             token returned when a user logs in. Leave this empty if authentication is disabled.",
        ));
    let components = api.components.get_or_insert_default();
    components.add_security_scheme(BEARER, SecurityScheme::Http(bearer.build()));
    let schemas = &mut components.schemas;
    schemas.insert("WatchPart".to_owned(), streams::watch_part());
    api
}

/// Describes one operation, adding the shared parts and the facts from its row in the route table.
fn describe(route: &Route) -> OpenApi {
    let facts = route.operation.facts;
    let mut api = (route.describe)();
    if let Some(kind) = facts.target.resource_kind() {
        claims::narrow(&mut api, kind);
    }
    for item in api.paths.paths.values_mut() {
        for (_, operation) in operations(item) {
            texts::finish(operation, facts);
            common_errors::add(operation, &route.operation);
            finish_operation(operation);
            if facts.target.is_in_namespace() {
                let parameters = operation.parameters.get_or_insert_default();
                parameters.push(RefOr::T(namespace_header()));
                // Generated clients take parameters by position, so the others keep their places.
                if route.operation.renewal().is_some() {
                    parameters
                        .sort_by_key(|it| matches!(it, RefOr::T(it) if it.name == "If-Match"));
                }
            }
            operation.security = Some(security(facts));
            let extensions = operation.extensions.get_or_insert_default();
            extensions.insert(CALLERS.to_owned(), format!("{:?}", facts.callers).into());
            if facts.is_write() {
                extensions.insert(RETRY.to_owned(), serde_json::json!(facts.retry));
            }
        }
    }
    api
}

/// Describes the header that clients can send instead of putting `/ns/{ns}` in the path.
fn namespace_header() -> Parameter {
    let name = ObjectBuilder::new().schema_type(Type::String);
    ParameterBuilder::new()
        .name("Quorate-Namespace")
        .parameter_in(ParameterIn::Header)
        .required(Required::False)
        .description(Some(
            "The namespace to use. Defaults to your access token's namespace if it has one, and \
             `default` otherwise.",
        ))
        .schema(Some(name))
        .build()
}

/// Adds the bounds of `u32` fields, which the `int32` format can't express.
fn bound_numbers(document: &mut OpenApi) {
    let schemas = document
        .components
        .iter_mut()
        .flat_map(|components| components.schemas.values_mut());
    let objects = schemas.flat_map(|schema| match schema {
        // This is a type that flattens another type's fields into its own.
        RefOr::T(Schema::AllOf(parts)) => parts.items.iter_mut().collect(),
        schema => vec![schema],
    });
    for object in objects {
        let RefOr::T(Schema::Object(object)) = object else {
            continue;
        };
        for property in object.properties.values_mut() {
            if let RefOr::T(Schema::Object(number)) = property
                && number.format == Some(SchemaFormat::KnownFormat(KnownFormat::Int32))
                && number.minimum.is_some()
            {
                number.format = Some(SchemaFormat::KnownFormat(KnownFormat::Int64));
                number.maximum.get_or_insert(u32::MAX.into());
            }
        }
    }
}

/// Returns the access token and scope that an operation requires, or an empty list if it's public.
///
/// The document assumes that authentication is enabled, as it is in production. If we also listed
/// the alternative of sending no token, `/docs` would show authentication as optional when it
/// isn't.
fn security(facts: Facts) -> Vec<SecurityRequirement> {
    if facts.callers == Callers::Everybody {
        return Vec::new();
    }
    let scope = facts.scope_verb.and_then(|verb| facts.target.scope(verb));
    vec![SecurityRequirement::new(BEARER, scope)]
}

/// Adds the parts that handlers leave out: what all streams have in common, error bodies, and a
/// catch-all problem response.
fn finish_operation(operation: &mut Operation) {
    streams::finish(operation);
    if let Some(RefOr::T(body)) = &mut operation.request_body {
        // A missing body is equivalent to an empty one.
        body.required = Some(Required::False);
        body.content
            .iter_mut()
            .for_each(|(media_type, content)| finish_content(media_type, content));
    }
    let problem = || Content::new(Some(Ref::from_schema_name("Problem")));
    for (status, response) in &mut operation.responses.responses {
        let RefOr::T(response) = response else {
            continue;
        };
        if response.content.is_empty() && status.starts_with(['4', '5']) {
            response
                .content
                .insert(problem::CONTENT_TYPE.to_owned(), RefOr::T(problem()));
        }
        response
            .content
            .iter_mut()
            .for_each(|(media_type, content)| finish_content(media_type, content));
    }
    let any = ResponseBuilder::new()
        .description(common_errors::ANY_OTHER)
        .content(problem::CONTENT_TYPE, problem())
        .build();
    operation
        .responses
        .responses
        .insert("default".to_owned(), RefOr::T(any));
}

/// Describes raw bytes as binary data instead of an array of numbers.
fn finish_content(media_type: &str, content: &mut RefOr<Content>) {
    if media_type == "application/octet-stream" {
        let binary = SchemaFormat::KnownFormat(KnownFormat::Binary);
        let bytes = ObjectBuilder::new()
            .schema_type(Type::String)
            .format(Some(binary));
        *content = RefOr::T(Content::new(Some(bytes)));
    }
}

/// A JSON object that preserves the order of its fields.
struct OrderedObject<T>(Vec<(String, T)>);

impl<T: Serialize> Serialize for OrderedObject<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

/// Sorts the paths and operations into route order, and prepends the base to each path.
fn in_order(paths: Value, routes: &[Route]) -> OrderedObject<OrderedObject<Value>> {
    let mut sorted = Vec::new();
    for (path, item) in fields(paths) {
        let position = |(method, _): &(String, Value)| {
            let method: Method = method.to_ascii_uppercase().parse().ok()?;
            routes.iter().position(|Route { operation, .. }| {
                operation.method == method && operation.path == path
            })
        };
        let mut item: Vec<_> = fields(item).into_iter().collect();
        item.sort_by_key(position);
        let first = item.iter().find_map(position).expect("a path has a route");
        let base = routes[first].operation.facts.target.base();
        // OpenAPI has no way to say that a path parameter can contain slashes.
        let shown = format!("{base}{}", path.replace("{*", "{"));
        sorted.push((first, (shown, OrderedObject(item))));
    }
    sorted.sort_by_key(|(position, _)| *position);
    OrderedObject(sorted.into_iter().map(|(_, path)| path).collect())
}

fn fields(object: Value) -> Map<String, Value> {
    match object {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;
    use crate::ROUTES;

    pub(super) fn document() -> OpenApi {
        super::document(&ROUTES)
    }

    pub(super) fn rendered() -> Value {
        serde_json::from_str(&render(&ROUTES)).unwrap()
    }

    /// Returns each operation in the [`rendered`] document, along with its path.
    pub(super) fn rendered_operations(api: &Value) -> impl Iterator<Item = (&String, &Value)> {
        json::entries(api, "paths").flat_map(|(path, item)| {
            let operations = item.as_object().unwrap().values();
            operations.map(move |operation| (path, operation))
        })
    }

    /// Checks that a file in the repository matches the generated `text`. Under `make openapi`, the
    /// file is overwritten first.
    pub(super) fn check_file(name: &str, text: &str) {
        let file = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../..")
            .join(name);
        if std::env::var_os("QUORATE_WRITE_OPENAPI").is_some() {
            std::fs::write(&file, text).expect("a writable file");
        }
        let known = std::fs::read_to_string(&file).expect("a readable file");
        assert!(
            known == text,
            "{name} differs from the code: run \"make openapi\" and review the change"
        );
    }

    pub(super) fn all_operations(document: &mut OpenApi) -> Vec<(String, Operation)> {
        let paths = document.paths.paths.iter_mut();
        paths
            .flat_map(|(path, item)| {
                operations(item).map(|(_, operation)| (path.clone(), operation.clone()))
            })
            .collect()
    }

    #[test]
    fn golden_file_matches_router() {
        check_file("openapi/openapi.json", &render(&ROUTES));
    }

    #[test]
    fn authenticated_operations_declare_security_requirement() {
        for (path, operation) in all_operations(&mut document()) {
            let is_public = operation.extensions.unwrap()[CALLERS] == "Everybody";
            let alternatives = operation.security.unwrap().len();
            assert_eq!(alternatives, usize::from(!is_public), "{path}");
        }
    }

    #[test]
    fn introduction_states_the_same_protocol_as_the_guide() {
        let guide = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/clients/http.md");
        let guide = std::fs::read_to_string(guide).unwrap();
        let quoted = guide.lines().filter_map(|line| line.strip_prefix("> "));
        let protocol = quoted.collect::<Vec<_>>().join(" ");
        assert!(protocol.starts_with("Pick a random ID"), "{protocol}");
        assert!(INTRODUCTION.replace('\n', " ").contains(&protocol));
    }

    #[test]
    fn every_operation_defines_id_and_summary() {
        let mut ids = BTreeSet::new();
        for (path, operation) in all_operations(&mut document()) {
            let id = operation.operation_id.unwrap();
            assert!(
                ids.insert(id.clone()),
                "{id} of {path} is the name of another operation"
            );
            assert!(operation.summary.is_some(), "{path}");
        }
        assert!(ids.contains("acquireLock") && ids.contains("acquireLockInSession"));
    }

    #[test]
    fn paths_are_absolute_and_only_namespaced_ones_take_the_namespace_header() {
        let api = rendered();
        assert_eq!(api["servers"], serde_json::json!([{"url": "/"}]));
        for (path, takes_it) in [
            ("/v1/locks/{name}", true),
            ("/v1/sessions", true),
            ("/v1/kv/{key}", false),
            ("/v1/cluster", false),
            ("/problems", false),
        ] {
            let item = &api["paths"][path];
            assert!(
                item["get"].is_object() && item["servers"].is_null(),
                "{path}"
            );
            let parameters = item["get"]["parameters"].to_string();
            assert_eq!(parameters.contains("Quorate-Namespace"), takes_it, "{path}");
        }
    }

    #[test]
    fn every_path_parameter_is_documented() {
        for (path, operation) in all_operations(&mut document()) {
            let path = path.replace("{*", "{");
            let named: BTreeSet<&str> = path.split(['{', '}']).skip(1).step_by(2).collect();
            let parameters = operation.parameters.unwrap_or_default();
            let described = parameters.iter().filter_map(|parameter| match parameter {
                RefOr::T(parameter) if parameter.parameter_in == ParameterIn::Path => {
                    Some(parameter.name.as_str())
                }
                RefOr::T(_) | RefOr::Ref(_) => None,
            });
            assert_eq!(named, described.collect(), "{path}");
        }
    }
}
