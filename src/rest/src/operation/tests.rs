//! Tests that the route table agrees with the operations' descriptions, and that a resource's name
//! never affects which operation a request matches.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use axum::Extension;
use axum::Router;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::routing::any;
use futures::FutureExt;
use model::TokenPermissions;
use recipes::names::Namespace;
use server::check_permissions;
use tower_service::Service;

use super::*;
use crate::openapi::render;
use crate::problem::documents::RequiredScope;
use crate::request::resolved::Resolved;
use crate::routes::Route;
use crate::{OPERATIONS, ROUTES};

/// A router that responds with the head of each request, including its path parameters.
static HEADS: LazyLock<Router> = LazyLock::new(|| {
    let routes = ROUTES.iter().flat_map(|route| route.operation.routes());
    let echo = async |request: Request| Extension(Arc::new(request.into_parts().0));
    BTreeSet::from_iter(routes)
        .iter()
        .fold(Router::new(), |router, route| {
            router.route(route, any(echo))
        })
        .with_state(())
});

/// Resolves a request such as `GET /v1/locks/a`, as the server would.
pub(crate) fn operation_at(request: &str) -> Resolved {
    let (method, uri) = request.split_once(' ').unwrap();
    let sent = Request::get(uri).body(String::new()).unwrap();
    let Ok(response) = HEADS.clone().call(sent).now_or_never().unwrap();
    let mut head = Parts::clone(response.extensions().get::<Arc<Parts>>().expect(request));
    let found = OPERATIONS
        .find(&method.parse().unwrap(), head.uri.path())
        .expect(request);
    let is_found = |operation: &&Operation| {
        operation.method == found.method && operation.routes().contains(&found.route)
    };
    let mut all = ROUTES.iter().map(|route| &route.operation);
    Resolved::new(all.find(is_found).unwrap(), &mut head)
        .now_or_never()
        .unwrap()
}

/// Substitutes `name` for every parameter in `route`.
fn path_with(route: &str, name: &str) -> String {
    let segments: Vec<_> = route
        .split('/')
        .map(|segment| {
            if segment.starts_with('{') {
                name
            } else {
                segment
            }
        })
        .collect();
    segments.join("/")
}

/// We try every fixed route segment as the name of a namespace, a resource, and a key.
#[test]
fn naming_a_resource_after_a_route_segment_does_not_change_operation_or_scope() {
    let all = || ROUTES.iter().map(|route| &route.operation);
    let words: BTreeSet<&str> = all()
        .flat_map(|operation| operation.path.split('/'))
        .filter(|word| Namespace::parse(word).is_ok())
        .chain(["ns"])
        .collect();
    assert!(words.is_superset(&["events", "members", "claims", "keepalive"].into()));
    for operation in all() {
        for route in operation.routes() {
            let required = |name| {
                let request = format!("{} {}", operation.method, path_with(&route, name));
                RequiredScope::for_request(&operation_at(&request), Some(Namespace::default()))
                    .map(|required| format!("{required:?}"))
            };
            let plain = required("xyz");
            for word in &words {
                let path = path_with(&route, word);
                let found = OPERATIONS.find(&operation.method, &path).expect(&path);
                assert_eq!(found.route, route, "{path}");
                assert_eq!(
                    required(word),
                    plain.as_ref().map(|plain| plain.replace("xyz", word)),
                    "{path}"
                );
            }
        }
    }
}

#[test]
fn operation_facts_match_openapi_document() {
    let document: serde_json::Value = serde_json::from_str(&render(&ROUTES)).unwrap();
    for Route { operation, .. } in ROUTES.iter() {
        let facts = operation.facts;
        let method = operation.method.as_str().to_ascii_lowercase();
        let path = operation.routes()[0].replace("{*", "{");
        let described = &document["paths"][path][method];
        assert!(described.is_object(), "{operation:?}");
        let body = described["requestBody"]["content"]["application/json"]["schema"]["$ref"]
            .as_str()
            .and_then(|reference| document.pointer(reference.strip_prefix('#')?));
        let has_wait = body.is_some_and(|body| body.to_string().contains(r#""wait":"#));
        let holds = if described["responses"]
            .to_string()
            .contains("text/event-stream")
        {
            Holds::Stream
        } else if has_wait || operation.takes("wait") {
            Holds::Waiter
        } else {
            Holds::Nothing
        };
        assert_eq!(facts.holds, holds, "{operation:?}");

        let takes_key = operation.takes("Idempotency-Key");
        assert_eq!(
            facts.retry == Retry::IdempotencyKey,
            takes_key,
            "{operation:?}"
        );
        // The SDKs send an idempotency key with every raw POST in a namespace.
        if operation.method == Method::POST && facts.target.is_in_namespace() {
            assert_ne!(facts.retry, Retry::Never, "{operation:?}");
        }

        let changes = matches!(facts.effect, Effect::Write | Effect::Free);
        if operation.method != Method::POST {
            assert_eq!(changes, operation.method != Method::GET, "{operation:?}");
        }
        assert!(!changes || facts.audit != Category::Read, "{operation:?}");
        if let Some(scope) = facts.target.scope(facts.scope_verb.unwrap_or_default()) {
            let permissions = TokenPermissions {
                scopes: Some(vec![scope]),
                ..TokenPermissions::for_namespace("a")
            };
            assert!(check_permissions(&permissions).is_ok(), "{operation:?}");
        }
        if let Target::Resource(kind) = facts.target {
            assert_eq!(operation.path.split('/').nth(1), Some(kind.folder()));
        }
    }
}

/// Throttling keepalives would cause clients to lose their locks.
#[test]
fn keepalives_and_releases_are_exempt_from_rate_limits() {
    for request in [
        "POST /v1/sessions/1f/keepalive",
        "GET /v1/sessions/1f/events",
        "DELETE /v1/ns/payments/sessions/1f",
        "DELETE /v1/locks/a/claims/1f",
        "DELETE /v1/rw-locks/a/claims/1f",
        "DELETE /v1/semaphores/a/claims/1f",
        "DELETE /v1/elections/a/candidates/1f",
        "DELETE /v1/groups/a/members/1f",
        "DELETE /v1/queues/a/claims/7.8",
        "POST /v1/queues/a/claims/7.8/nack",
    ] {
        assert!(operation_at(request).facts.effect.is_exempt(), "{request}");
    }
    for request in [
        "PUT /v1/locks/a/claims/1f",
        "POST /v1/sessions",
        "POST /v1/queues/a/claims",
        "DELETE /v1/kv/locks/a/claims/1f",
        "DELETE /v1/configs/claims/prod",
        "PUT /v1/kv/sessions/1f/keepalive",
    ] {
        assert!(!operation_at(request).facts.effect.is_exempt(), "{request}");
    }
}

/// The limits don't apply to these requests, so their handlers must never write or wait.
#[test]
fn if_match_makes_only_claims_and_candidacies_renewals() {
    let operations = crate::ROUTES.iter().map(|route| &route.operation);
    let renewable = operations.filter(|operation| operation.renewal().is_some());
    let mut ids: Vec<_> = renewable.map(|operation| operation.id.as_str()).collect();
    ids.sort_unstable();
    assert_eq!(
        ids,
        [
            "acquireLockInSession",
            "acquirePermitsInSession",
            "acquireRwLockInSession",
            "campaignInSession"
        ]
    );
}

#[test]
fn read_counts_as_a_waiter_only_when_it_has_a_wait_parameter() {
    for (request, holds) in [
        ("GET /v1/barriers/a?wait=30s", Holds::Waiter),
        ("HEAD /v1/barriers/a?w%61it=30s", Holds::Waiter),
        ("GET /v1/barriers/a", Holds::Nothing),
        ("PUT /v1/locks/a/claims/1f", Holds::Waiter),
    ] {
        assert_eq!(operation_at(request).facts.holds, holds, "{request}");
    }
}
