//! Finds the sessions that clients would no longer be able to renew if authentication were enabled.
//!
//! A lease records its owner's name and a hash of its token's permissions. That's enough to find
//! the token and check whether it covers the lease's keys.

use std::collections::HashMap;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use model::{Identity, LeaseId};
use node::Handle;
use recipes::names::SessionId;
use recipes::session::is_session_record;
use rest_model::{AuthCheck, SessionAtRisk};

use crate::operation::Target;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::routes::{Route, routes};
use crate::state::Rest;

/// The check visits every token and lease, so we schedule it as if it were a response of this size.
const COST_BYTES: usize = 16 << 20;

pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Cluster;
        check =>
            callers: Admins, effect: Read, holds: Nothing, scope: None, audit: Read;
    }
}

/// Check sessions before enabling authentication. Returns the sessions in any namespace that were
/// opened without an access token, or that are attached to a key their token doesn't cover.
///
/// Each member only knows about the OIDC tokens it has received, so if a session has an `owner` but
/// no `key`, check with the other members as well. `quorate auth check` does this for you.
#[utoipa::path(
    get,
    path = "/cluster/auth-check",
    operation_id = "checkAuthentication",
    tag = "cluster",
    responses(
        (status = 200, description = "The sessions at risk", body = AuthCheck),
        (status = 403, description = "`permission-denied`"),
    )
)]
pub(crate) async fn check(
    State(rest): State<Rest>,
    caller: Caller,
    _: Query<()>,
) -> Result<Response, Problem> {
    let handle = rest.handle();
    handle
        .confirm_reads()
        .await
        .map_err(Problem::from_read_error)?;
    handle
        .auth()
        .permit_root(&caller)
        .map_err(Problem::from_read_error)?;
    let response = || {
        let identities = rest.access_tokens.known_identities(handle).into_iter();
        let tokens = identities
            .map(|token| (token.lease_owner().into_owned(), token))
            .collect();
        let leases = handle.leases().list().into_iter();
        let check = AuthCheck {
            sessions: leases
                .filter_map(|id| check_lease(handle, &tokens, id))
                .collect(),
        };
        reply(StatusCode::OK, handle.revision(), [], &check)
    };
    Ok(rest.coordinator.render(&caller, COST_BYTES, response).await)
}

/// Returns a description of the lease if it's at risk. The keys in `tokens` are the owner names
/// that leases record.
fn check_lease(
    handle: &Handle,
    tokens: &HashMap<String, Identity>,
    id: LeaseId,
) -> Option<SessionAtRisk> {
    let lease = handle
        .leases()
        .info(id)
        .filter(|_| !id.is_of_the_cluster())?;
    let (records, keys): (Vec<_>, Vec<_>) = handle
        .leases()
        .keys(id)
        .into_iter()
        .partition(|key| is_session_record(key, id));
    let subject = Identity::owner_in(&lease.owner).strip_prefix('\0');
    let key = match tokens.get(&lease.owner) {
        Some(token) => Some(handle.auth().key_out_of_reach(token, id)?),
        // Nobody renews a lease that only exists to expire a single key.
        None if lease.key.is_some() && records.is_empty() => return None,
        None if subject.is_some() => None,
        // Any key will do, but a lock's key says more about the client than the session record
        // does.
        None if lease.owner.is_empty() => keys.into_iter().chain(records).next(),
        // A lease can only have a user as its owner if permissions were being enforced when it was
        // granted.
        None => return None,
    };
    Some(SessionAtRisk {
        id: SessionId::from_lease(id).to_string(),
        owner: subject.map(str::to_owned),
        key: key.map(|key| String::from_utf8_lossy(&key).into_owned()),
    })
}
