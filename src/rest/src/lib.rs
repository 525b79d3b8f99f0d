//! The REST API of the recipes: sessions, locks, keys and watches over plain HTTP, for clients
//! without an etcd library.
//!
//! Paths name resources. Documents are JSON, errors are problems of RFC 9457 with names that never
//! change, and streams are server-sent events. Every response names its store revision. Handlers
//! check a request before they propose anything: it is bounded in size and in time, and unknown
//! fields and parameters are errors. Routes and their description (`openapi/`) have one source.
//! Each operation declares its facts in one row of its recipe's route table (`routes.rs`).
//!
//! Other crates do the rest: `recipes` and `state` execute commands, `coordination` waits and
//! cancels, `server` owns the connections.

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

use crate::state::{Rest, RestState};
use crate::suggestion::Suggestions;
use middleware::stack;
use middleware::tickets::Tickets;
use request::request_id::RequestIds;
use routes::Route;

/// The route tables of all recipes. `/docs` shows the operations of a group in this order, so each
/// table begins with its usual one.
static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    [
        session::routes::table(),
        lock::routes::table(),
        election::routes::table(),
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

/// The part of [`ROUTES`] that the server reads.
static OPERATIONS: LazyLock<RestOperations> = LazyLock::new(|| {
    RestOperations::new(ROUTES.iter().flat_map(|Route { operation, .. }| {
        operation.routes().into_iter().map(|route| RestOperation {
            method: operation.method.clone(),
            route,
            effect: operation.facts.effect,
            holds: operation.facts.holds,
        })
    }))
});

/// Builds this API for [`server::Server::new`].
#[must_use]
pub fn api(context: &ApiContext) -> RestApi {
    RestApi {
        router: router(context),
        operations: &OPERATIONS,
    }
}

/// Routes of this API, of its description and of its pages, and the responses to unknown paths.
/// The router needs no listener: it is a `tower::Service` with all layers of this crate.
pub fn router(context: &ApiContext) -> Router {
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
        user_rates: context.user_rates.clone(),
        access_tokens: options.access_tokens.clone(),
        quota_usage: context.quota_usage.clone(),
        lists,
        wake_queues: context.wake_queues.clone(),
    };
    let rest = Rest {
        coordinator: context.coordinator.clone(),
        shared: Arc::new(shared),
    };
    stack::router(&rest, &ROUTES, site::files(|| openapi::render(&ROUTES)))
}
