//! The identity of the caller, and the end of its login.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::{Extensions, HeaderMap, StatusCode};
use axum::response::Response;
use model::Grant;
use serde::Serialize;
use server::{Credentials, TokenGrant};
use utoipa::ToSchema;

use crate::operation::Target;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::timestamp::Timestamp;
use crate::routes::{Route, routes};
use crate::state::Rest;

/// The operations about the caller.
pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Cluster;
        show: Users, Read, Nothing, scope None, audit Read;
        sign_out: Users, Write, Nothing, scope None, audit Change, retry Harmless;
    }
}

/// Identity of the caller: a user of the cluster, or the subject of an access token.
#[derive(Debug, Default, Serialize, ToSchema)]
#[schema(as = Me, example = json!({"authentication": true, "user": "ann", "roles": ["ops"]}))]
pub(crate) struct MeDocument {
    /// Whether authentication is on. While it is off, every client may do everything, but an access
    /// token still has its subject and its namespace.
    authentication: bool,
    /// Name of the user.
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// Roles of the user.
    #[serde(skip_serializing_if = "Option::is_none")]
    roles: Option<Vec<String>>,
    /// Issuer and subject of the access token.
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    /// Scopes of the access token.
    #[serde(skip_serializing_if = "Option::is_none")]
    scopes: Option<Vec<String>>,
    /// The namespace for a service token's requests that don't name one. OIDC tokens have no
    /// default, so their requests must always name a namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<String>,
    /// The namespaces in which the access token was granted permissions, sorted by name. A cluster
    /// administrator can also use namespaces that aren't listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    namespaces: Option<Vec<String>>,
    /// The raw key prefixes that the access token covers, if any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    keys: Vec<String>,
    /// Time at which the access token expires; absent if it never does.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<Timestamp>,
}

/// The result of signing out.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = SignedOut, example = json!({"revoked": true}))]
pub(crate) struct SignedOutDocument {
    /// Whether the token has ended. It is false for all credentials except a simple login token.
    revoked: bool,
}

/// Get the caller. The response has its identity and its permissions.
#[utoipa::path(
    get,
    path = "/me",
    operation_id = "getMe",
    tag = "cluster",
    responses(
        (
            status = 200,
            description = "A user, or the subject of an access token",
            body = MeDocument
        ),
        (status = 401, description = "`unauthenticated`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    token_grant: Option<Extension<Arc<TokenGrant>>>,
    _: Query<()>,
) -> Result<Response, Problem> {
    let authentication = rest.handle().auth().is_enabled();
    let document = match token_grant {
        Some(Extension(token_grant)) => {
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
                expires_at: expires_at_ms.and_then(Timestamp::from_ms),
                ..MeDocument::default()
            }
        }
        None if !caller.is_user() => MeDocument::default(),
        None => {
            rest.handle()
                .auth()
                .permit_user(&caller)
                .map_err(Problem::from_read_error)?;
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

/// Sign out. This ends the login token of this request.
///
/// All members then refuse new requests with this token. Open streams, sessions and the user's
/// other logins stay. Only a simple token can end in this way: a JWT stays valid. After a 401, 503
/// or 504, repeat the request at another member: one that has restarted may not know the token.
#[utoipa::path(
    delete,
    path = "/login",
    operation_id = "signOut",
    tag = "tokens",
    responses(
        (status = 200, description = "Whether the token has ended", body = SignedOutDocument),
        (status = 401, description = "`unauthenticated`"),
    )
)]
pub(crate) async fn sign_out(
    State(rest): State<Rest>,
    _: Caller,
    _: Query<()>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let credentials = Credentials::from_http(&headers, &Extensions::new());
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
