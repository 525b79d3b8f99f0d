//! Keepalives of many sessions in one request.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use futures::future::try_join_all;
use model::Rejection;
use node::Error;
use recipes::names::{Namespace, SessionId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::problem::Problem;
use crate::request::body::Json;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::duration::ApiDuration;
use crate::request::path::NamespacePath;
use crate::request::reply::reply;
use crate::session::record::Lifetime;
use crate::state::Rest;

/// Maximum number of sessions of one request.
const SESSIONS_MAX: usize = 1000;

/// Maximum number of sessions that the batches of one tenant renew at a time. All tenants share the
/// queues to the leader, and a batch takes a slot there for each of its sessions.
pub(crate) const RENEWING_MAX: usize = 8_000;

/// Sessions to keep alive.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"ids": ["694d805f7877a227"]}))]
pub(crate) struct KeepaliveBatch {
    /// Ids of the sessions: at most 1000.
    #[serde(default)]
    pub(crate) ids: Vec<String>,
}

/// Results of the keepalives.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct KeepaliveResults {
    /// One result for each session, in the order of the request.
    pub(crate) results: Vec<KeepaliveResult>,
}

/// Result of the keepalive of one session.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct KeepaliveResult {
    /// Id of the session.
    #[schema(examples("694d805f7877a227"))]
    pub(crate) id: String,
    /// State of the session.
    pub(crate) state: KeepaliveState,
    /// TTL of a session that is alive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ttl: Option<ApiDuration>,
}

/// State of a session after a keepalive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum KeepaliveState {
    /// It is renewed for its whole TTL.
    Alive,
    /// It has ended, together with all its claims.
    NotFound,
    /// The keepalive failed temporarily; try again.
    Unknown,
}

/// Keeps many sessions alive. Each session has its own result.
#[utoipa::path(
    post,
    path = "/sessions:keepalive",
    operation_id = "keepSessionsAlive",
    tag = "sessions",
    request_body = KeepaliveBatch,
    responses((status = 200, description = "One result for each session", body = KeepaliveResults))
)]
pub(crate) async fn keep_alive(
    State(rest): State<Rest>,
    Call(caller, NamespacePath(namespace)): Call<NamespacePath>,
    Json(request): Json<KeepaliveBatch>,
) -> Result<Response, Problem> {
    if request.ids.len() > SESSIONS_MAX {
        return Err(Problem::invalid(format!(
            "ids may have at most {SESSIONS_MAX} entries"
        )));
    }
    let ids: Vec<SessionId> = request
        .ids
        .iter()
        .map(|id| SessionId::parse(id))
        .collect::<Result<_, _>>()?;
    let permits = rest.batch_renewals.of(caller.tenant().as_bytes());
    let _permits = permits
        .acquire_many(u32::try_from(ids.len()).expect("a batch is small"))
        .await;
    let results = try_join_all(
        ids.into_iter()
            .map(|id| keep_one_alive(&rest, &caller, &namespace, id)),
    )
    .await?;
    Ok(reply(
        StatusCode::OK,
        rest.handle.revision(),
        [],
        &KeepaliveResults { results },
    ))
}

/// Renews a session of `namespace`, if the caller has the permission.
async fn keep_one_alive(
    rest: &Rest,
    caller: &Caller,
    namespace: &Namespace,
    id: SessionId,
) -> Result<KeepaliveResult, Problem> {
    let renewed = async {
        match rest
            .handle
            .sessions()
            .find_own(caller, id.lease(), &namespace.session_record(id))
            .await?
        {
            Some(_) => {
                rest.handle
                    .leases()
                    .keep_alive_for(caller, id.lease())
                    .await
            }
            None => Ok(None),
        }
    };
    let (state, ttl) = match renewed.await {
        Ok(Some(ttl)) => (KeepaliveState::Alive, Lifetime::new(ttl, None).ttl),
        // Sessions that the caller may not renew do not exist for it.
        Ok(None) | Err(Error::Rejected(Rejection::PermissionDenied)) => {
            (KeepaliveState::NotFound, None)
        }
        Err(error @ Error::Rejected(_)) => return Err(Problem::of_read(error)),
        Err(_unavailable) => (KeepaliveState::Unknown, None),
    };
    Ok(KeepaliveResult {
        id: id.to_string(),
        state,
        ttl,
    })
}
