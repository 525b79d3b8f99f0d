//! The REST API of the recipes: sessions, locks, keys and watches over plain HTTP, for clients
//! without an etcd library.
//!
//! Paths name resources. Documents are JSON, errors are problems of RFC 9457 with names that never
//! change, and streams are server-sent events. Every response names its store revision. Handlers
//! check a request before they propose anything: it is bounded in size and in time, and unknown
//! fields and parameters are errors. Routes and their description (`openapi/`) have one source.
//! Each route names its callers ([`api::Callers`]).
//!
//! Other crates do the rest: `recipes` and `state` execute commands, `node` waits and cancels,
//! `api` owns the connections.

mod cluster;
mod me;
mod namespaces;
mod rendering;
mod routes;
mod state;
mod tokens;

mod barrier;
mod config;
mod counter;
mod deletion;
mod election;
mod events;
mod group;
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

use std::sync::Arc;

use api::{Draining, Options, Requests, UserRates, WakeQueues};
use axum::Router;
use axum::routing::{any, get};
use configuration::secret::Vault;
use node::{Handle, KeyedSemaphore};

use crate::state::{Rest, Shared};
use barrier::{cyclic, double, latch, parties};
use config::counts_cache::CountsCache;
use config::state::ConfigState;
use kv::{list as kv_list, watch, write as kv_write};
use lists::{events as list_events, resources};
use lock::{events as lock_events, sets as lock_sets, shared as shared_locks, signed_token};
use middleware::envelope;
use middleware::quota_usage::QuotaUsage;
use middleware::stack;
use middleware::stream_ticket;
use middleware::tickets::Tickets;
use rendering::Rendering;
use request::request_id::RequestIds;
use routes::{Routes, routes};
use session::{events as session_events, keepalives as session_batch, list as session_list};

/// Routes of this API, of its description and of its pages, and the responses to unknown paths
/// below `/v1`.
pub fn router(
    handle: Handle,
    draining: Draining,
    user_rates: UserRates,
    wake_queues: WakeQueues,
    requests: Requests,
    options: &Options,
) -> Router {
    let vault = Vault::new(
        options
            .config_secret_key
            .as_ref()
            .map(api::SecretKey::bytes),
    );
    // This drops the OpenAPI document. Few members are ever asked for it, so `/openapi.json` builds
    // it again on demand.
    let Routes {
        operations, lists, ..
    } = api_routes();
    let shared = Shared {
        draining,
        request_ids: RequestIds::new(),
        requests,
        configs: ConfigState::default(),
        config_counts: CountsCache::default(),
        vault,
        fencing_keys: options.fencing_keys.clone(),
        user_rates,
        access_tokens: options.access_tokens.clone(),
        quota_usage: QuotaUsage::default(),
        tickets: Tickets::default(),
        batch_renewals: KeyedSemaphore::new(session_batch::RENEWING_MAX),
        lists,
        schema_program: options.schema_program.clone(),
        rendering: Rendering::default(),
        wake_queues,
    };
    let rest = Rest {
        handle,
        shared: Arc::new(shared),
    };
    let others = site_routes().with(|router| {
        router
            .route(
                "/v1/kv/",
                get(kv::show).put(kv_write::put).delete(kv_write::delete),
            )
            .nest(
                "/v1",
                routes::Router::default().fallback(envelope::not_found),
            )
            // The fallback of a nested router does not cover its root.
            .route("/v1", any(envelope::not_found))
            .route("/v1/", any(envelope::not_found))
    });
    stack::router(rest, operations, others)
}

/// All routes with their descriptions and callers.
fn all_routes() -> Routes {
    api_routes().merge(site_routes())
}

/// The operations below `/v1`.
fn api_routes() -> Routes {
    let v1 = namespace_routes()
        .merge(store_routes())
        .nest("/ns/{ns}", namespace_routes());
    Routes::default().nest("/v1", v1)
}

/// The routes outside `/v1`.
fn site_routes() -> Routes {
    site::routes(|| openapi::render(all_routes())).routes(routes!(signed_token::keys => Everybody))
}

/// Routes that exist once in every namespace.
fn namespace_routes() -> Routes {
    Routes::default()
        // The documentation lists operations in the order of the routes. Its first operation opens
        // the session that all examples name.
        .routes(routes!(
            session::open => Participants,
            session::show => Readers,
            session::close => Owners
        ))
        .routes(routes!(session::create => Participants, session_list::list => Readers))
        .routes(routes!(session::keep_alive => Owners))
        .routes(routes!(session_batch::keep_alive => Owners))
        .routes(routes!(session_events::follow => Owners))
        .merge(lock_routes())
        .merge(election_routes())
        .merge(coordination_routes())
        .merge(config::routes())
        .routes(routes!(resources::list => Readers))
        .routes(routes!(list_events::follow => Readers))
}

/// Barriers, latches, counters, groups, queues and schedules.
fn coordination_routes() -> Routes {
    Routes::default()
        .merge(barrier::list())
        .routes(routes!(
            barrier::show => Readers,
            barrier::hold => Participants,
            barrier::release => Participants,
        ))
        .merge(parties::list_double())
        .routes(routes!(parties::show_double => Readers, deletion::double_barrier => Participants))
        .routes(routes!(double::create => Participants))
        .routes(routes!(
            double::enter => Owners,
            double::leave => Owners
        ))
        .merge(parties::list_cyclic())
        .routes(routes!(parties::show_cyclic => Readers, deletion::cyclic_barrier => Participants))
        .routes(routes!(cyclic::create => Participants))
        .routes(routes!(
            cyclic::arrive => Owners,
            cyclic::withdraw => Owners
        ))
        .merge(latch::list())
        .routes(routes!(
            latch::show => Readers,
            latch::set => Participants,
            latch::drop_latch => Participants,
        ))
        .routes(routes!(latch::count_down => Participants))
        .merge(counter::list())
        .routes(routes!(
            counter::show => Readers,
            counter::set => Participants,
            deletion::counter => Participants
        ))
        .routes(routes!(counter::increment => Participants))
        .merge(group::list())
        .routes(routes!(group::show => Readers))
        .routes(routes!(group::create => Participants))
        .routes(routes!(group::join => Owners, group::leave => Owners))
        .routes(routes!(group::follow => Readers))
        .merge(queue::list())
        .routes(routes!(
            queue::show => Readers,
            queue::set => Writers,
            deletion::queue => Writers
        ))
        .routes(routes!(queue::send => Participants))
        .routes(routes!(queue::take => Participants))
        .routes(routes!(queue::ack => Owners))
        .routes(routes!(queue::nack => Owners))
        .merge(schedule::list())
        .routes(routes!(
            schedule::show => Readers,
            schedule::set => Participants,
            schedule::delete => Participants
        ))
}

/// Locks of every kind, and the claims on them.
fn lock_routes() -> Routes {
    use lock::claim::routes::{lock_claims, lock_set_claims, rw_lock_claims, semaphore_claims};
    macro_rules! claims_on {
        ($claims:ident) => {
            Routes::default()
                .routes(routes!($claims::create => Participants))
                .routes(routes!(
                    $claims::claim => Owners,
                    $claims::show => Readers,
                    $claims::amend => Owners,
                    $claims::release => Owners,
                ))
                .routes(routes!($claims::request_revocation => Participants))
        };
    }
    Routes::default()
        .merge(lock::list())
        .routes(routes!(lock::show => Readers))
        .routes(routes!(lock_events::follow => Readers))
        .merge(claims_on!(lock_claims))
        .merge(shared_locks::list_rw_locks())
        .routes(routes!(shared_locks::show_rw_lock => Readers))
        .merge(claims_on!(rw_lock_claims))
        .merge(shared_locks::list_semaphores())
        .routes(routes!(
            shared_locks::show_semaphore => Readers,
            shared_locks::set_limit => Participants,
            deletion::semaphore => Participants
        ))
        .merge(claims_on!(semaphore_claims))
        .merge(lock_sets::list())
        .routes(routes!(lock_sets::show => Readers))
        .merge(claims_on!(lock_set_claims))
}

/// Elections, and the candidacies in them.
fn election_routes() -> Routes {
    Routes::default()
        .merge(election::routes::list())
        .routes(routes!(election::routes::show => Readers))
        .routes(routes!(election::routes::create => Participants))
        .routes(routes!(
            election::routes::stand => Owners,
            election::routes::candidacy => Readers,
            election::routes::resign => Owners,
        ))
        .routes(routes!(election::routes::proclaim => Owners))
        .routes(routes!(election::routes::follow => Readers))
}

/// Routes that exist once for the whole store.
fn store_routes() -> Routes {
    Routes::default()
        .routes(routes!(kv_list::list => Readers))
        .routes(routes!(kv::show => Readers, kv_write::put => Writers, kv_write::delete => Writers))
        .routes(routes!(watch::watch => Readers))
        .routes(routes!(stream_ticket::issue => Users))
        .routes(routes!(cluster::show => Users))
        .routes(routes!(cluster::traffic => Users))
        .routes(routes!(me::show => Users))
        .routes(routes!(namespaces::list => Admins))
        .routes(routes!(namespaces::show => Readers))
        .routes(routes!(namespaces::set_quota => Admins, namespaces::remove_quota => Admins))
        .routes(routes!(tokens::create => Admins, tokens::list => Admins))
        .routes(routes!(tokens::revoke => Admins))
}
