//! Tells callers who they're authenticated as, and lets them sign out.

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use model::{Grant, Identity, PermissionKind};
use rest_model::{MeDocument, RangeDocument, Timestamp};
use serde::Serialize;
use utoipa::ToSchema;

use crate::operation::Target;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::routes::{Route, routes};
use crate::state::Rest;

pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Cluster;
        show =>
            callers: Users, effect: Read, holds: Nothing, scope: None, audit: Read;
        sign_out =>
            callers: Users, effect: Write, holds: Nothing, scope: None, audit: Change,
            retry: Harmless;
    }
}

/// The result of signing out.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = SignedOut, example = json!({"revoked": true}))]
pub(crate) struct SignedOutDocument {
    /// Whether the token was revoked. Only simple login tokens can be revoked this way, so this is
    /// `false` for any other credential.
    revoked: bool,
}

/// Get the current identity. Returns who you're authenticated as and which permissions you have.
#[utoipa::path(
    get,
    path = "/me",
    operation_id = "getMe",
    tag = "cluster",
    responses(
        (
            status = 200,
            description = "The caller's identity and permissions",
            body = MeDocument
        ),
        (status = 401, description = "`unauthenticated`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    _: Query<()>,
) -> Result<Response, Problem> {
    let authentication = rest.handle().auth().is_enabled();
    let document = match rest.call().token_grant() {
        Some(token_grant) => {
            let expires_at_ms = caller.grant.as_deref().and_then(Grant::expires_at_ms);
            let namespaces = token_grant.namespaces.iter();
            MeDocument {
                authentication,
                subject: Some(caller.user.clone()),
                scopes: Some(token_grant.scopes.clone()),
                namespace: token_grant
                    .home
                    .as_ref()
                    .map(|home| home.as_str().to_owned()),
                namespaces: Some(namespaces.map(|name| name.as_str().to_owned()).collect()),
                keys: token_grant.keys.clone(),
                readable: readable_ranges(&rest, &caller)?,
                expires_at: expires_at_ms.and_then(Timestamp::from_ms),
                ..MeDocument::default()
            }
        }
        None if !caller.is_user() => MeDocument::default(),
        None => {
            let readable = readable_ranges(&rest, &caller)?;
            let roles = rest
                .handle()
                .auth()
                .user_roles(&caller, &caller.user)
                .await
                .map_err(Problem::from_read_error)?;
            let user = Some(caller.user.clone());
            MeDocument {
                authentication,
                user,
                roles: Some(roles),
                readable,
                ..MeDocument::default()
            }
        }
    };
    Ok(reply(
        StatusCode::OK,
        rest.handle().revision(),
        [],
        &document,
    ))
}

/// Returns the ranges that `caller` can read, or `None` if they have full access.
fn readable_ranges(rest: &Rest, caller: &Identity) -> Result<Option<Vec<RangeDocument>>, Problem> {
    let auth = rest.handle().auth().current();
    let permissions = auth
        .current_permissions(caller)
        .map_err(Problem::from_read_error)?;
    let ranges = permissions
        .granted(PermissionKind::Read)
        .map(|range| RangeDocument {
            key: STANDARD.encode(range.start()),
            range_end: STANDARD.encode(range.range_end()),
        });
    Ok((!permissions.is_all()).then(|| ranges.collect()))
}

/// Sign out. Revokes the login token used to make this request.
///
/// Every member will reject new requests that use the token. Open streams, sessions, and the user's
/// other logins aren't affected. Only simple login tokens can be revoked this way, so a JWT remains
/// valid.
///
/// If you get a 401, 503, or 504, retry on another member, since one that has restarted may not
/// recognize the token.
#[utoipa::path(
    delete,
    path = "/login",
    operation_id = "signOut",
    tag = "tokens",
    responses(
        (status = 200, description = "Whether the token was revoked", body = SignedOutDocument),
        (status = 401, description = "`unauthenticated`"),
    )
)]
pub(crate) async fn sign_out(
    State(rest): State<Rest>,
    _: Caller,
    _: Query<()>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let credentials = rest.call().credentials(&headers);
    let revoked = rest
        .handle()
        .auth()
        .sign_out(credentials.token().unwrap_or_default())
        .await
        .map_err(Problem::from_write_error)?;
    Ok(reply(
        StatusCode::OK,
        rest.handle().revision(),
        [],
        &SignedOutDocument { revoked },
    ))
}
