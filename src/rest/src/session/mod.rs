//! Opens, renews, looks up, and closes sessions.
//!
//! A session is an etcd lease plus a record. When the session goes away, so do its claims. The
//! record is a key attached to the session's own lease, so the two are created in the same revision
//! and deleted in the same revision.
//!
//! A lease without a record isn't a session. The record's key includes the namespace, and a session
//! is only visible under that namespace's path.

pub(crate) mod claims;
pub(crate) mod events;
pub(crate) mod lifetime;
pub(crate) mod list;
pub(crate) mod new_session;
pub(crate) mod on_close;
pub(crate) mod participation;
pub(crate) mod routes;
pub(crate) mod settings;

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::{IntoResponse, Response};
use coordination::session::{self, SessionRecord, find_record};
use model::{Rejection, Revision};
use node::Error;
use recipes::names::{Namespace, SessionId, namespace_url};
use rest_model::{ApiDuration, Lifetime, Session};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::lock::if_lock::IfLock;
use crate::problem::{Kind, Problem};
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::path::{NamespacePath, SessionPath};
use crate::request::plain::Plain;
use crate::request::query::Query;
use crate::request::reply::{nothing_deleted, reply};
use crate::session::claims::{ListedClaim, SessionClaim, SessionDelivery};
use crate::session::lifetime::expires_in;
use crate::session::settings::{SessionRequest, lifetime_seconds, ttl_seconds};
use crate::state::Rest;

/// A session, including its claims.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SessionState {
    /// The session's details.
    #[serde(flatten)]
    pub(crate) session: Session,
    /// The session's claims on locks and semaphores and its election candidacies, whether held or
    /// waiting. Limited to 6,000 entries.
    pub(crate) claims: Vec<SessionClaim>,
    /// The queue messages that the session has in flight, up to 6,000. Not included in events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) deliveries: Option<Vec<SessionDelivery>>,
    /// Whether `claims` and `deliveries` include everything you have permission to read.
    #[schema(examples(true))]
    pub(crate) complete: bool,
}

/// The result of a keepalive, including everything the session still holds.
///
/// You've lost a claim if `complete` is `true`, `revision` is at least the claim's
/// `create_revision`, and no entry in `claims` matches both its `id` and its `create_revision`.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RenewedSession {
    /// The session's TTL and keepalive timing.
    #[serde(flatten)]
    pub(crate) lifetime: Lifetime,
    /// The data in `claims` and `deliveries` is at least as recent as this store revision.
    pub(crate) revision: i64,
    /// Whether `claims` and `deliveries` are complete. If the session has more than 256 keys or 2
    /// MiB of data, or the cluster member couldn't read them, this is `false` and both lists are
    /// empty. Use `GET …/sessions/{id}` in that case.
    #[schema(examples(true))]
    pub(crate) complete: bool,
    /// The session's claims on locks and semaphores and its election candidacies, whether held or
    /// waiting.
    pub(crate) claims: Vec<ListedClaim>,
    /// The queue messages that the session has in flight.
    pub(crate) deliveries: Vec<SessionDelivery>,
}

/// A request to renew a session.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({}))]
pub(crate) struct KeepaliveRequest {
    /// A new, longer TTL for the session. The allowed range is the same as for a new session. A
    /// shorter TTL is ignored so that a delayed keepalive can't make the session expire early. Only
    /// the session's owner or root can increase the TTL.
    pub(crate) ttl: Option<ApiDuration>,
}

/// Describes a session. The TTL and owner are missing if it has just expired or been closed.
pub(crate) fn describe_session(
    rest: &Rest,
    namespace: &Namespace,
    id: SessionId,
    record: SessionRecord,
    ttl_s: Option<i64>,
    revision: Revision,
) -> Session {
    Session {
        id: id.to_string(),
        name: record.name,
        owner: rest
            .handle()
            .leases()
            .owner_name(id.lease(), &namespace.keys()),
        labels: record.labels,
        lifetime: ttl_s.map(Lifetime::new).unwrap_or_default(),
        lease_id: id.lease().to_string(),
        expires_in: None,
        scope: None,
        revision: revision.get(),
    }
}

fn describe_opened(
    rest: &Rest,
    namespace: &Namespace,
    record: SessionRecord,
    opened: &session::Session,
) -> Session {
    let id = SessionId::from_lease(opened.lease);
    let cluster = rest.handle().header().cluster_id.get();
    let ttl = Some(opened.ttl);
    Session {
        scope: Some(format!("{cluster:x}/{}", namespace.as_str())),
        ..describe_session(rest, namespace, id, record, ttl, opened.revision)
    }
}

/// Returns whether `caller` may act as the owner of a session that `owner` opened. Either of them
/// may be anonymous if authentication is or was disabled.
fn is_owner(caller: &Caller, owner: &str) -> bool {
    caller.user.is_empty() || owner.is_empty() || caller.owns(owner)
}

/// Open a session. Creates a session with a server-generated ID. You can use one session for many
/// locks and other claims, and renew them all with a single keepalive.
#[utoipa::path(
    post,
    path = "/sessions",
    operation_id = "createSession",
    tag = "sessions",
    params(IfLock, IdempotencyKey),
    request_body = SessionRequest,
    responses(
        (
            status = 201,
            description = "The session was opened",
            body = Session,
            headers(("Location" = String, description = "The URL path of the session"))
        ),
    )
)]
pub(crate) async fn create(
    Plain(caller, NamespacePath(namespace)): Plain<NamespacePath>,
    Idempotent(rest, Json(request)): Idempotent<Json<SessionRequest>>,
) -> Result<Response, Problem> {
    let (ttl, record) = request.check()?;
    let opening = session::open(
        &rest.coordinator,
        caller.0,
        None,
        ttl,
        namespace.session_records(),
        record.write(),
    );
    let opened = opening.await.map_err(Problem::from_write_error)?;
    let id = SessionId::from_lease(opened.lease);
    if !opened.is_new {
        return Err(conflict(id));
    }
    let location = format!("{}/sessions/{id}", namespace_url(&namespace));
    let session = describe_opened(&rest, &namespace, record, &opened);
    Ok(reply(
        StatusCode::CREATED,
        opened.revision,
        [(LOCATION, location)],
        &session,
    ))
}

/// Open a session with a specific ID. Creates a session using an ID that you choose. If you've
/// already opened that session with the same settings, the request returns the existing one.
#[utoipa::path(
    put,
    path = "/sessions/{id}",
    operation_id = "openSession",
    tag = "sessions",
    params((
        "id" = String,
        Path,
        description = "The session ID: a lowercase hexadecimal number from `1` to \
             `7fffffffffffffff`, without leading zeros. We recommend using 63 random bits."
    )),
    request_body(content = SessionRequest, example = json!({"ttl": "1h"})),
    responses(
        (status = 201, description = "The session was opened", body = Session),
        (
            status = 200,
            description = "The session was already open with the same settings",
            body = Session
        ),
        (
            status = 409,
            description = "`session-conflict`: the ID is already in use by a different session \
                 or etcd lease"
        ),
    )
)]
pub(crate) async fn open(
    State(rest): State<Rest>,
    Plain(
        caller,
        SessionPath {
            namespace,
            session: id,
        },
    ): Plain<SessionPath>,
    Json(request): Json<SessionRequest>,
) -> Result<Response, Problem> {
    let (ttl, record) = request.check()?;
    // If the ID is taken, this may be a retry, so we compare the existing session with the request.
    // That session can disappear before the comparison, which looks like a mismatch even though the
    // ID is free again. We therefore try once more before reporting a conflict.
    for _ in 0..2 {
        let opening = session::open(
            &rest.coordinator,
            caller.identity(),
            Some(id.lease()),
            ttl,
            namespace.session_records(),
            record.write(),
        );
        let opened = opening.await.map_err(Problem::from_write_error)?;
        let status = if opened.is_new {
            StatusCode::CREATED
        } else {
            let known = find_record(&rest.coordinator, &caller, &namespace, id)
                .await
                .map_err(Problem::from_read_error)?;
            let granted = ttl.max(rest.handle().config().lease_ttl_min());
            let is_own = rest
                .handle()
                .leases()
                .info(id.lease())
                .is_some_and(|info| is_owner(&caller, &info.owner))
                && !rest.handle().leases().is_superseded(id.lease());
            if !is_own || opened.ttl != granted || known.as_ref() != Some(&record) {
                continue;
            }
            StatusCode::OK
        };
        let session = describe_opened(&rest, &namespace, record, &opened);
        return Ok(reply(status, opened.revision, [], &session));
    }
    Err(conflict(id))
}

fn conflict(id: SessionId) -> Problem {
    Problem::new(
        Kind::SessionConflict,
        format!("session {id} already exists with different settings or belongs to another client"),
    )
}

/// Get a session. Returns how long the session has left, along with its claims and in-flight queue
/// messages.
#[utoipa::path(
    get,
    path = "/sessions/{id}",
    operation_id = "getSession",
    tag = "sessions",
    params(("id" = String, Path, description = "The session ID.")),
    responses(
        (status = 200, description = "The session", body = SessionState),
        (status = 404, description = "`session-not-found`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    Plain(
        caller,
        SessionPath {
            namespace,
            session: id,
        },
    ): Plain<SessionPath>,
) -> Result<Response, Problem> {
    let kv = session::record(
        &rest.coordinator,
        &caller,
        id.lease(),
        namespace.session_record(id),
    )
    .await;
    let kv = kv
        .map_err(Problem::from_read_error)?
        .ok_or_else(|| not_found(id))?;
    let ttl = rest.handle().leases().ttl_of_key(&kv);
    let (expires_in, holdings) = tokio::join!(
        expires_in(&rest.coordinator, &kv),
        session::read_holdings(&rest.coordinator, &caller, &namespace, id)
    );
    let holdings = holdings.map_err(Problem::from_read_error)?;
    let revision = holdings.revision;
    let session = Session {
        expires_in,
        ..describe_session(
            &rest,
            &namespace,
            id,
            SessionRecord::from_kv(&kv),
            ttl,
            revision,
        )
    };
    let state = SessionState {
        session,
        claims: holdings.claims.into_iter().map(Into::into).collect(),
        deliveries: Some(holdings.deliveries.into_iter().map(Into::into).collect()),
        complete: holdings.is_complete,
    };
    Ok(reply(StatusCode::OK, revision, [], &state))
}

/// Renew a session. Sends a keepalive, which restarts the session's TTL. You can also increase the
/// TTL by passing a larger `ttl`.
///
/// The response lists the claims and in-flight messages that the session still has. If you opened
/// the session as part of acquiring a claim, it closes when that claim ends, so you only need to
/// check the status code.
#[utoipa::path(
    post,
    path = "/sessions/{id}/keepalive",
    operation_id = "keepSessionAlive",
    tag = "sessions",
    params(("id" = String, Path, description = "The session ID.")),
    request_body = KeepaliveRequest,
    responses(
        (status = 200, description = "The session was renewed", body = RenewedSession),
        (
            status = 404,
            description = "`session-not-found`: the session expired or was closed, and all of \
                 its claims have been lost"
        ),
    )
)]
pub(crate) async fn keep_alive(
    State(rest): State<Rest>,
    Plain(
        caller,
        SessionPath {
            namespace,
            session: id,
        },
    ): Plain<SessionPath>,
    Json(request): Json<KeepaliveRequest>,
) -> Result<Response, Problem> {
    let ttl = request.ttl.map(ttl_seconds).transpose()?;
    let renewed = tokio::select! {
        biased;
        renewed = renew(&rest, &caller, &namespace, id, ttl) => renewed,
        // The session is running out, so tell the client to move on instead of using up the
        // timeout.
        () = rest.handle().cluster().cut_off_for(node::LeaderTimeout::Keepalive) => {
            Err(Problem::from_read_error(node::Unavailable::NoLeader))
        }
    };
    match ttl {
        Some(_) => renewed.map_err(Problem::after_write),
        None => renewed,
    }
}

/// Renews a session, first raising its TTL to `ttl` seconds if that's given.
async fn renew(
    rest: &Rest,
    caller: &Caller,
    namespace: &Namespace,
    id: SessionId,
    ttl: Option<i64>,
) -> Result<Response, Problem> {
    let info = session::find_own(
        &rest.coordinator,
        caller,
        id.lease(),
        &namespace.session_record(id),
    )
    .await;
    let info = info
        .map_err(Problem::from_read_error)?
        .filter(|info| !session::has_outlived_its_claim(&rest.coordinator, id, info))
        .ok_or_else(|| not_found(id))?;
    if let Some(ttl) = ttl.filter(|ttl| *ttl > info.ttl) {
        rest.handle()
            .leases()
            .raise_ttl(caller.identity(), id.lease(), ttl)
            .await
            .map_err(|error| ttl_problem(error, caller, &info.owner))?;
    }
    let renewed = rest
        .handle()
        .leases()
        .keep_alive_for(caller, id.lease())
        .await
        .map_err(Problem::from_write_error)?;
    let ttl = renewed.ok_or_else(|| not_found(id))?;
    let holdings = session::list_holdings(&rest.coordinator, caller, namespace, id).await;
    // If this member was lagging, it has caught up during the renewal, so it may have only just
    // learned that the claim was broken.
    if session::has_outlived_its_claim(&rest.coordinator, id, &info) {
        return Err(not_found(id));
    }
    let renewed = RenewedSession {
        lifetime: Lifetime::new(ttl),
        revision: holdings.revision.get(),
        complete: holdings.is_complete,
        claims: holdings.claims.into_iter().map(Into::into).collect(),
        deliveries: holdings.deliveries.into_iter().map(Into::into).collect(),
    };
    Ok(reply(StatusCode::OK, holdings.revision, [], &renewed))
}

/// Builds the error for a failed attempt to change the TTL of `owner`'s session.
fn ttl_problem(error: Error, caller: &Caller, owner: &str) -> Problem {
    if error == Error::Rejected(Rejection::PermissionDenied) && !caller.owns(owner) {
        return Problem::denied_because("only the session's owner or root can change its TTL");
    }
    Problem::from_write_error(error)
}

/// Query parameters for closing a session.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct CloseParams {
    /// Set to `true` if you're giving up on the session because no keepalive succeeded before the
    /// client deadline, or if you're closing it because its process has died. Its locks and
    /// leaderships are then recorded as lost, with the cause `abandoned` instead of `closed`.
    lost: Option<bool>,
    /// Let the session expire after this long instead of closing it immediately, from `1ms` to
    /// `8760h`. Rounded up to whole seconds, with a minimum of 1.5 times the cluster's election
    /// timeout. This replaces the session's TTL, so stop sending keepalives afterward. Only the
    /// session's owner or root can use this option.
    #[param(value_type = Option<String>)]
    after: Option<ApiDuration>,
    /// Set to `true` to close a session that was restored from a backup. Such a session blocks its
    /// locks for one TTL because their real holders may still be working, so stop those first. Only
    /// root can use this option.
    force: Option<bool>,
}

/// Close a session. Atomically releases all of the session's claims and deletes its keys.
#[utoipa::path(
    delete,
    path = "/sessions/{id}",
    operation_id = "closeSession",
    tag = "sessions",
    params(("id" = String, Path, description = "The session ID."), CloseParams),
    responses(
        (
            status = 204,
            description = "The session was closed or didn't exist. If you sent \
             `after`, it's now set to expire",
            headers((
                "Quorate-Deleted" = String,
                description = "`false` if the session didn't exist. Otherwise omitted"
            ))
        ),
        (
            status = 404,
            description = "`session-not-found`: the ID belongs to a lease that isn't \
             a session in this namespace, or to a restored session"
        ),
    )
)]
pub(crate) async fn close(
    State(rest): State<Rest>,
    caller: Caller,
    SessionPath {
        namespace,
        session: id,
    }: SessionPath,
    Query(params): Query<CloseParams>,
) -> Result<Response, Problem> {
    let after = params
        .after
        .map(|after| lifetime_seconds("after", after))
        .transpose()?;
    let is_lost = params.lost == Some(true);
    if is_lost && after.is_some() {
        return Err(Problem::invalid(
            "specify either `lost` or `after`, not both",
        ));
    }
    let is_forced = params.force == Some(true);
    if is_forced && after.is_some() {
        return Err(Problem::invalid(
            "specify either `force` or `after`, not both",
        ));
    }
    let found = session::find_to_close(
        &rest.coordinator,
        &caller,
        id.lease(),
        &namespace.session_record(id),
    )
    .await;
    let Some(info) = found.map_err(Problem::from_read_error)? else {
        // A session that's already gone counts as closed, which makes retries safe. However, if the
        // lease still exists, then it just isn't a session in this namespace, and a 204 would
        // wrongly tell the client that the lease is gone.
        let is_another = rest.handle().leases().exists(id.lease());
        return if is_another {
            Err(not_found(id))
        } else {
            Ok(nothing_deleted())
        };
    };
    let leases = rest.handle().leases();
    if is_forced && !rest.handle().is_root(&caller) {
        return Err(Problem::denied_because("only root can use `force`"));
    }
    if !is_forced && leases.is_superseded(id.lease()) {
        let detail = format!(
            "session {id} ended when the cluster was restored, and only blocks its locks until it \
             expires; to end that early, root can add ?force=true, or --force in the CLI"
        );
        return Err(Problem::new(Kind::SessionNotFound, detail));
    }
    let ended = match after {
        Some(ttl) => leases.change_ttl(caller.identity(), id.lease(), ttl).await,
        None if is_lost => leases
            .abandon(caller.identity(), id.lease())
            .await
            .map(drop),
        None => leases.revoke(caller.identity(), id.lease()).await.map(drop),
    };
    match ended {
        Ok(()) => Ok(StatusCode::NO_CONTENT.into_response()),
        Err(Error::Rejected(Rejection::LeaseNotFound)) => Ok(nothing_deleted()),
        Err(error) if after.is_some() => Err(ttl_problem(error, &caller, &info.owner)),
        Err(error) => Err(Problem::from_write_error(error)),
    }
}

pub(crate) fn not_found(id: SessionId) -> Problem {
    Problem::new(Kind::SessionNotFound, format!("session {id} not found"))
}
