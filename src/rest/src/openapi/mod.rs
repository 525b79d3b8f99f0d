//! The OpenAPI description of the REST API, in the files of `openapi/`.
//!
//! The handlers define operations and types. This module adds what operations have in common, and
//! examples. Members serve the files. A test compares them with the handlers, or writes them
//! (`make openapi`); so every change of the API appears in reviews. There are two versions: most
//! tools read OpenAPI 3.1, and 3.2 can describe streams.

pub(crate) mod examples;
pub(crate) mod kinds;
pub(crate) mod streams;

use std::collections::BTreeSet;
use std::path::Path;

use axum::http::Method;
use recipes::names::Namespace;
use serde::{Serialize, Serializer};
use serde_json::Value;
use utoipa::OpenApi as _;
use utoipa::openapi::path::{Operation, PathItem};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::server::{Server, ServerBuilder, ServerVariableBuilder};
use utoipa::openapi::{
    Content, InfoBuilder, KnownFormat, ObjectBuilder, OpenApi, Ref, RefOr, Required,
    ResponseBuilder, Schema, SchemaFormat, Type,
};
use utoipa_axum::router::OpenApiRouter;

use crate::all_routes;
use crate::config::flags::events::Advice;
use crate::config::watch::{ConfigChange, ConfigReset, ItemChange};
use crate::elections::events::{Candidates, NoLeader};
use crate::events::framing::{AuthExpired, Goaway};
use crate::events::resume::{CursorReset, Progress};
use crate::kv::changes::{Changes, KeyChange};
use crate::kv::watch_stream::{Reset, Snapshot};
use crate::lists::events::{ListChange, ListPart};
use crate::locks::events::{LockFree, LockHeld, LockQueue};
use crate::problem::documents::RequiredScope;
use crate::problem::{self, ProblemDocument};
use crate::routes::{Operations, Routes};
use crate::sessions::events::{LostClaim, RevokeRequested, SessionEnded};
use crate::state::Rest;

/// The default server. Only the pages about problems and the public keys of fencing tokens have
/// another one.
const BASE: &str = "/v1";

/// The server of operations that exist once in every namespace.
const BASE_OF_NAMESPACE: &str = "/v1/ns/{ns}";

/// Name of the security scheme.
const BEARER: &str = "bearer";

const DESCRIPTION: &str = "\
Locks, elections and configuration for services, over plain HTTP.

**Try it.** Begin with the first operation, `PUT /sessions/{id}`: it opens the session that all examples name.

**Namespaces.** `/v1/…` is the namespace `default`, or that of the access token. `/v1/ns/{ns}/…` is any other one. In \
namespace `-` the name of a lock is the etcd prefix itself, escaped. Keys and watches belong to the whole store.

**Answers** have the headers `Revision` (of the store) and `Request-Id`. Errors are problems (RFC 9457): \
`application/problem+json` with a `code` for programs, and a `type` that links to the explanation. Unknown fields and \
parameters are refused with 400.

**Values.** Session ids are strings. Revisions and fencing tokens are numbers. Durations are strings such as `10s`, \
`250ms`, `5m` and `1h`, or a number of seconds; answers always have seconds, such as `6.666s`. Timestamps are in RFC \
3339 and UTC.

**Lists** have `items`, the `revision` that all pages show, and a `next_page_token` unless the page is the last.

**Locks.** A client that was paused may continue to work after it has lost the lock. The fencing token stops it: the \
token rises with every change of the holder, and the protected resource must refuse a token that is lower than the \
highest one so far.

**Repeating.** PUT and DELETE are safe to repeat. A POST that creates or adds accepts an `Idempotency-Key`. For 24 \
hours, a repetition with the same key changes nothing, and gets the first answer from any member. If the first request \
queued with a new session, the repetition shows the present state of that place.

**Access.** While authentication is on, requests need a token in `Authorization: Bearer`. It is a user's token from \
`Authenticate` of the etcd API, or an access token of an issuer that the members trust, with the scope that the \
operation names. A stream ends with `auth-expired` when its token expires. Claims remain.

**Waiting.** A request waits for at most the time in `wait`, and keeps the session alive that it names. A client that \
closes the connection gives up its place in the queue.";

/// The types that only streams use, and the groups of operations. [`kinds`] adds the groups of
/// recipes.
#[derive(utoipa::OpenApi)]
#[openapi(
    components(schemas(Changes, KeyChange, Snapshot, Reset, Progress, LostClaim, Candidates, NoLeader, LockFree, LockHeld, LockQueue, CursorReset, ListPart, ListChange, Goaway, AuthExpired, RevokeRequested, SessionEnded, ProblemDocument,
        ConfigChange, ConfigReset, ItemChange, Advice)),
    tags(
        (name = "sessions", description = "A client holds locks and other claims through a session. When the session ends, \
            the server releases them all in one step. A session is an etcd lease with a record."),
        (name = "configuration", description = "Settings and feature flags of applications: drafts, immutable \
            releases, labels, rollouts in steps, and streams of changes."),
        (name = "namespaces", description = "The resources of a namespace, its share of the store, and its limit of requests \
            per second."),
        (name = "kv", description = "The keys of the store, as etcd's clients see them."),
        (name = "watch", description = "A snapshot of keys, and then every change, without a gap."),
        (name = "cluster", description = "The members and their health, and the identity of the caller."),
        (name = "problems", description = "The meaning of every error."),
    )
)]
struct StreamTypes;

/// The complete description.
pub(crate) fn document() -> OpenApi {
    let Routes {
        router, operations, ..
    } = all_routes();
    let mut api = OpenApiRouter::<Rest>::with_openapi(head())
        .merge(router)
        .into_openapi();
    finish(&mut api, &operations);
    api
}

/// The description without operations.
fn head() -> OpenApi {
    let info = InfoBuilder::new()
        .title("Quorate")
        .version(env!("CARGO_PKG_VERSION"))
        .description(Some(DESCRIPTION))
        .build();
    let mut api = StreamTypes::openapi();
    api.info = info;
    let namespace = ServerVariableBuilder::new()
        .default_value("default")
        .description(Some("The namespace"));
    api.servers = Some(vec![
        ServerBuilder::new()
            .url(BASE)
            .description(Some("Namespace `default`, or that of the access token"))
            .build(),
        ServerBuilder::new()
            .url(BASE_OF_NAMESPACE)
            .description(Some("The namespace of your choice"))
            .parameter("ns", namespace)
            .build(),
    ]);
    let bearer = HttpBuilder::new()
        .scheme(HttpAuthScheme::Bearer)
        .description(Some("A token of a user, or an access token"));
    api.components
        .get_or_insert_default()
        .add_security_scheme(BEARER, SecurityScheme::Http(bearer.build()));
    api
}

/// Completes the description with the common parts of all operations, and with the data of the
/// route table. Each operation appears once, with its servers.
fn finish(document: &mut OpenApi, known: &Operations) {
    let routes = std::mem::take(&mut document.paths.paths);
    let in_namespaces = routes
        .keys()
        .filter_map(|route| route.strip_prefix(BASE_OF_NAMESPACE));
    let in_namespaces: BTreeSet<String> = in_namespaces.map(str::to_owned).collect();
    let routes = routes
        .into_iter()
        .filter(|(route, _)| !route.starts_with(BASE_OF_NAMESPACE));
    let paths = routes.map(|(route, mut item)| {
        for (method, operation) in operations(&mut item) {
            finish_operation(operation);
            operation.security = security(known, &method, &route);
        }
        let (server, path) = route
            .strip_prefix(BASE)
            .map_or(("/", route.as_str()), |path| (BASE, path));
        if !in_namespaces.contains(path) {
            item.servers = Some(vec![Server::new(server)]);
        }
        // OpenAPI has no syntax for a path parameter with slashes.
        (path.replace("{*", "{"), item)
    });
    document.paths.paths = paths.collect();
    kinds::add_tags(document);
    bound_numbers(document);
    examples::add(document);
}

/// Adds the bounds of unsigned 32-bit numbers, which the format `int32` does not express.
fn bound_numbers(document: &mut OpenApi) {
    let schemas = document
        .components
        .iter_mut()
        .flat_map(|components| components.schemas.values_mut());
    let objects = schemas.flat_map(|schema| match schema {
        // A type that includes the fields of another.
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

pub(crate) fn operations(item: &mut PathItem) -> impl Iterator<Item = (Method, &mut Operation)> {
    let PathItem {
        get,
        put,
        post,
        delete,
        patch,
        ..
    } = item;
    let all = [
        (Method::GET, get),
        (Method::PUT, put),
        (Method::POST, post),
        (Method::DELETE, delete),
        (Method::PATCH, patch),
    ];
    all.into_iter()
        .filter_map(|(method, operation)| Some((method, operation.as_mut()?)))
}

/// The scope that an access token needs for an operation, or no token while authentication is off.
fn security(known: &Operations, method: &Method, path: &str) -> Option<Vec<SecurityRequirement>> {
    let callers = known.callers(method, path)?;
    let path = path.replace(['{', '}', '*'], "");
    let RequiredScope { scope, .. } =
        RequiredScope::of(callers, &path.parse().ok()?, &Namespace::default())?;
    Some(vec![
        SecurityRequirement::new(BEARER, [scope]),
        SecurityRequirement::default(),
    ])
}

/// Adds the parts that handlers leave out: the common parts of streams, the body of refusals, and
/// any other problem.
fn finish_operation(operation: &mut Operation) {
    streams::finish(operation);
    if let Some(RefOr::T(body)) = &mut operation.request_body {
        // A missing body means the same as an empty one.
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
        .description("Any other problem")
        .content(problem::CONTENT_TYPE, problem())
        .build();
    operation
        .responses
        .responses
        .insert("default".to_owned(), RefOr::T(any));
}

/// Describes arbitrary bytes as binary, instead of a list of numbers.
fn finish_content(media_type: &str, content: &mut RefOr<Content>) {
    if matches!(media_type, "application/octet-stream" | "application/x-tar") {
        let binary = SchemaFormat::KnownFormat(KnownFormat::Binary);
        let bytes = ObjectBuilder::new()
            .schema_type(Type::String)
            .format(Some(binary));
        *content = RefOr::T(Content::new(Some(bytes)));
    }
}

/// A JSON object that keeps the order of its fields.
pub(crate) struct OrderedObject<T>(pub(crate) Vec<(String, T)>);

impl<T: Serialize> Serialize for OrderedObject<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

/// The paths of a description and their operations, in the order of the routes. The console shows
/// the same order.
pub(crate) fn in_order(api: &Value, known: &Operations) -> OrderedObject<OrderedObject<Value>> {
    let fields = |value: &Value| value.as_object().cloned().unwrap_or_default().into_iter();
    let mut paths = Vec::new();
    for (path, item) in fields(&api["paths"]) {
        let route = format!("{}{path}", server_of(&item));
        let place = |(method, _): &(String, Value)| known.place(method, &route);
        let mut item: Vec<_> = fields(&item).collect();
        item.sort_by_key(place);
        paths.push((item.iter().find_map(place), (path, OrderedObject(item))));
    }
    paths.sort_by_key(|(place, _)| *place);
    OrderedObject(paths.into_iter().map(|(_, path)| path).collect())
}

/// The first server of a path, without the slash at its end.
pub(crate) fn server_of(item: &Value) -> &str {
    item["servers"][0]["url"]
        .as_str()
        .unwrap_or(BASE)
        .trim_end_matches('/')
}

/// Compares a file of the repository with its generated text. `make openapi` writes the text first.
pub(crate) fn check_file(name: &str, text: &str) {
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

#[cfg(test)]
mod tests {
    use serde_json::Map;
    use utoipa::openapi::path::ParameterIn;

    use super::*;

    /// The content of a description file.
    #[derive(Serialize)]
    struct File {
        #[serde(flatten)]
        rest: Map<String, Value>,
        paths: OrderedObject<OrderedObject<Value>>,
    }

    fn all_operations(document: &mut OpenApi) -> Vec<(String, Operation)> {
        let paths = document.paths.paths.iter_mut();
        paths
            .flat_map(|(path, item)| {
                operations(item).map(|(_, operation)| (path.clone(), operation.clone()))
            })
            .collect()
    }

    #[test]
    fn the_openapi_files_match_the_handlers() {
        let document = document();
        let operations = all_routes().operations;
        let descriptions = [
            (
                "openapi/openapi.json",
                serde_json::to_value(&document).unwrap(),
            ),
            ("openapi/openapi-3.2.json", streams::with_items(&document)),
        ];
        for (name, description) in descriptions {
            let paths = in_order(&description, &operations);
            let mut rest = description.as_object().unwrap().clone();
            rest.remove("paths");
            check_file(
                name,
                &(serde_json::to_string_pretty(&File { rest, paths }).unwrap() + "\n"),
            );
        }
    }

    #[test]
    fn every_operation_can_be_called_by_name() {
        let mut ids = BTreeSet::new();
        for (path, operation) in all_operations(&mut document()) {
            let id = operation.operation_id.unwrap();
            assert!(
                ids.insert(id.clone()),
                "{id} of {path} is the name of another operation"
            );
            assert!(operation.summary.is_some(), "{path}");
        }
        assert!(ids.contains("createLockClaim") && ids.contains("claimLock"));
    }

    #[test]
    fn every_path_has_the_servers_that_serve_it() {
        let api = serde_json::to_value(document()).unwrap();
        assert_eq!(
            [&api["servers"][0]["url"], &api["servers"][1]["url"]],
            [BASE, BASE_OF_NAMESPACE]
        );
        let servers = |path: &str| api["paths"][path]["servers"].clone();
        assert_eq!(
            servers("/locks/{name}"),
            Value::Null,
            "those of the whole document"
        );
        for path in [
            "/kv/{key}",
            "/watch",
            "/cluster",
            "/namespaces",
            "/stream-tickets",
        ] {
            assert_eq!(servers(path), serde_json::json!([{"url": "/v1"}]), "{path}");
        }
        assert_eq!(servers("/problems"), serde_json::json!([{"url": "/"}]));
    }

    #[test]
    fn every_part_of_a_path_is_described() {
        for (path, operation) in all_operations(&mut document()) {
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
