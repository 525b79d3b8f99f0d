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

mod claims;
mod config;
mod coordination;
mod deletion;
mod elections;
mod events;
mod kv;
mod lists;
mod locks;
mod middleware;
mod openapi;
mod problem;
mod request;
mod sessions;
mod site;

use std::sync::Arc;

use api::{Draining, Options, Requests, UserRates, WakeQueues};
use axum::Router;
use axum::routing::{any, get};
use configuration::secret::Vault;
use node::{Handle, KeyedSemaphore};

use crate::state::{Rest, Shared};
use config::counts_cache::CountsCache;
use config::state::ConfigState;
use coordination::{
    barriers, counters, cyclic_barriers, double_barriers, groups, latches, parties, queues,
    schedules,
};
use kv::{list as kv_list, watch, write as kv_write};
use lists::{events as list_events, resources};
use locks::{events as lock_events, sets as lock_sets, shared as shared_locks, signed_token};
use middleware::envelope;
use middleware::quota_usage::QuotaUsage;
use middleware::stack;
use middleware::stream_ticket;
use middleware::tickets::Tickets;
use rendering::Rendering;
use request::request_id::RequestIds;
use routes::{Routes, routes};
use sessions::{events as session_events, keepalives as session_batch, list as session_list};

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
            sessions::open => Participants,
            sessions::show => Readers,
            sessions::close => Owners
        ))
        .routes(routes!(sessions::create => Participants, session_list::list => Readers))
        .routes(routes!(sessions::keep_alive => Owners))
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
        .merge(barriers::list())
        .routes(routes!(
            barriers::show => Readers,
            barriers::hold => Participants,
            barriers::release => Participants,
        ))
        .merge(parties::list_double())
        .routes(routes!(parties::show_double => Readers, deletion::double_barrier => Participants))
        .routes(routes!(double_barriers::create => Participants))
        .routes(routes!(
            double_barriers::enter => Owners,
            double_barriers::leave => Owners
        ))
        .merge(parties::list_cyclic())
        .routes(routes!(parties::show_cyclic => Readers, deletion::cyclic_barrier => Participants))
        .routes(routes!(cyclic_barriers::create => Participants))
        .routes(routes!(
            cyclic_barriers::arrive => Owners,
            cyclic_barriers::withdraw => Owners
        ))
        .merge(latches::list())
        .routes(routes!(
            latches::show => Readers,
            latches::set => Participants,
            latches::drop_latch => Participants,
        ))
        .routes(routes!(latches::count_down => Participants))
        .merge(counters::list())
        .routes(routes!(
            counters::show => Readers,
            counters::set => Participants,
            deletion::counter => Participants
        ))
        .routes(routes!(counters::increment => Participants))
        .merge(groups::list())
        .routes(routes!(groups::show => Readers))
        .routes(routes!(groups::create => Participants))
        .routes(routes!(groups::join => Owners, groups::leave => Owners))
        .routes(routes!(groups::follow => Readers))
        .merge(queues::list())
        .routes(routes!(
            queues::show => Readers,
            queues::set => Writers,
            deletion::queue => Writers
        ))
        .routes(routes!(queues::send => Participants))
        .routes(routes!(queues::take => Participants))
        .routes(routes!(queues::ack => Owners))
        .routes(routes!(queues::nack => Owners))
        .merge(schedules::list())
        .routes(routes!(
            schedules::show => Readers,
            schedules::set => Participants,
            schedules::delete => Participants
        ))
}

/// Locks of every kind, and the claims on them.
fn lock_routes() -> Routes {
    use claims::routes::{lock_claims, lock_set_claims, rw_lock_claims, semaphore_claims};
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
        .merge(locks::list())
        .routes(routes!(locks::show => Readers))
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
        .merge(elections::routes::list())
        .routes(routes!(elections::routes::show => Readers))
        .routes(routes!(elections::routes::create => Participants))
        .routes(routes!(
            elections::routes::stand => Owners,
            elections::routes::candidacy => Readers,
            elections::routes::resign => Owners,
        ))
        .routes(routes!(elections::routes::proclaim => Owners))
        .routes(routes!(elections::routes::follow => Readers))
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
