//! Serves the REST API for recipes, which lets clients use sessions, locks, keys, and watches over
//! plain HTTP, without an etcd library.
//!
//! Paths name resources, and bodies are JSON. Errors are RFC 9457 problems whose names never
//! change, and streams use server-sent events. Every response carries the store's revision.
//!
//! Handlers validate a request before proposing it. Sizes and times are bounded, and an unknown
//! field or parameter is an error.
//!
//! The routes and their description (`openapi/`) come from the same source. Each operation declares
//! its facts in one row of its recipe's route table (`routes.rs`).
//!
//! The rest of the work happens in other crates: `recipes` and `state` execute commands,
//! `coordination` handles waiting and cancellation, and `server` owns the connections.

mod auth_check;
mod cluster;
mod me;
mod namespaces;
mod operation;
mod rendering;
mod routes;
mod state;
mod suggestion;
mod tokens;

mod barrier;
mod config;
mod counter;
mod dead_letter;
mod deletion;
mod election;
mod events;
mod group;
mod history;
mod kv;
mod lists;
mod lock;
mod middleware;
mod openapi;
mod problem;
mod queue;
mod request;
mod schedule;
mod session;
mod site;

use std::sync::{Arc, LazyLock};

use axum::Router;
use configuration::secret::Vault;
use coordination::config::Settings;
use server::{ApiContext, RestApi, RestOperation, RestOperations};

use crate::operation::Facts;
use crate::state::RestState;
use crate::suggestion::Suggestions;
use middleware::stack;
use middleware::tickets::Tickets;
use request::request_id::RequestIds;
use routes::Route;

/// The route tables of all the recipes. `/docs` lists a group's operations in this order, so each
/// table starts with its most common operation.
static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    [
        session::routes::table(),
        lock::routes::table(),
        election::routes::table(),
        history::table(),
        barrier::table(),
        counter::table(),
        group::table(),
        queue::table(),
        schedule::table(),
        config::table(),
        lists::resources::table(),
        kv::routes::table(),
        middleware::stream_ticket::table(),
        cluster::table(),
        auth_check::table(),
        me::table(),
        namespaces::table(),
        tokens::table(),
        site::table(),
    ]
    .concat()
});

/// The information from [`ROUTES`] that the server needs.
static OPERATIONS: LazyLock<RestOperations> = LazyLock::new(|| {
    RestOperations::new(ROUTES.iter().flat_map(|Route { operation, .. }| {
        operation.matched_routes().into_iter().map(|route| {
            let row = |facts: Facts, renewal| RestOperation {
                method: operation.method.clone(),
                route: route.clone(),
                is_in_namespace: facts.target.is_in_namespace(),
                callers: facts.callers,
                effect: facts.effect,
                holds: facts.holds,
                renewal,
            };
            let renewal = operation.renewal().map(|facts| Box::new(row(facts, None)));
            row(operation.facts, renewal)
        })
    }))
});

/// Returns the REST API in the form that [`server::Server::new`] takes.
#[must_use]
pub fn api(context: &ApiContext) -> RestApi {
    RestApi {
        router: router(context),
        operations: &OPERATIONS,
    }
}

/// Builds the router for the API, its description, and its pages, including the responses for
/// unknown paths.
fn router(context: &ApiContext) -> Router {
    let options = &context.options;
    let keys = options.config_secret_keys.iter().map(|key| *key.bytes());
    let vault = Vault::new(&keys.collect::<Vec<_>>());
    let lists = ROUTES
        .iter()
        .filter_map(|route| {
            route
                .operation
                .facts
                .target
                .resource_kind()
                .zip(route.list_fields)
        })
        .collect();
    let shared = RestState {
        coordinator: context.coordinator.clone(),
        draining: context.draining.clone(),
        request_ids: RequestIds::new(),
        requests: context.metrics.requests.clone(),
        operations: &OPERATIONS,
        suggestions: Suggestions::new(ROUTES.iter().map(|route| &route.operation)),
        config_settings: Settings {
            vault,
            schema_program: options.schema_program.clone(),
        },
        tickets: Tickets::new(&options.config_secret_keys),
        access_tokens: options.access_tokens.clone(),
        quota_usage: context.quota_usage.clone(),
        lists,
    };
    stack::router(
        &Arc::new(shared),
        &ROUTES,
        site::files(|| openapi::render(&ROUTES)),
    )
}
