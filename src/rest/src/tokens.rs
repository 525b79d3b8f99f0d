//! Manages service tokens, which are the access tokens that the cluster itself issues, lists, and
//! revokes.

mod request;
mod widening;

use axum::extract::{FromRequestParts, State};
use axum::http::StatusCode;
use axum::http::header::CACHE_CONTROL;
use axum::http::request::Parts;
use axum::response::Response;
use model::{ServiceToken, ServiceTokenId};
use rest_model::{ServiceTokenDocument, ServiceTokens, Timestamp};

use crate::middleware::audit::CreatedToken;
use crate::operation::Target;
use crate::problem::{Kind, Problem};
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::path::Params;
use crate::request::plain::Plain;
use crate::request::query::Query;
use crate::request::reply::{no_content, reply};
use crate::routes::{Route, routes};
use crate::state::Rest;
use crate::tokens::request::ServiceTokenRequest;

pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Cluster;
        create =>
            callers: Admins, effect: Write, holds: Nothing, scope: None, audit: Change,
            retry: Never;
        list =>
            callers: Admins, effect: Read, holds: Nothing, scope: None, audit: Read;
        revoke =>
            callers: Admins, effect: Write, holds: Nothing, scope: None, audit: Change,
            retry: Harmless;
    }
}

/// The token ID from the path `/v1/tokens/{id}`.
pub(crate) struct TokenPath(ServiceTokenId);

/// Create a service token. Issues an access token that a service can use to authenticate. Only
/// administrators can create tokens.
///
/// Save the token from the response. The cluster stores only a hash, so you can't retrieve it
/// later. For the same reason, this operation ignores `Idempotency-Key`. If the response is lost,
/// create another token and revoke the unused one.
#[utoipa::path(
    post,
    path = "/tokens",
    operation_id = "createServiceToken",
    tag = "tokens",
    request_body = ServiceTokenRequest,
    responses(
        (status = 201, description = "The new service token, including its secret value", body = ServiceTokenDocument),
        (status = 403, description = "`permission-denied`"),
        (status = 409, description = "`token-widens`: the token would have more access than the \
             current one with the same name, and `widen` isn't set"),
    )
)]
pub(crate) async fn create(
    State(rest): State<Rest>,
    caller: Caller,
    _: Query<()>,
    Json(request): Json<ServiceTokenRequest>,
) -> Result<Response, Problem> {
    let handle = rest.handle();
    // This catches up with the cluster, so the cluster version is current too.
    let auth = handle.auth().all(&caller).await;
    let auth = auth.map_err(Problem::from_read_error)?;
    let is_confirmed = request.widen == Some(true);
    let new = request.checked(handle.cluster().cluster_version())?;
    if !is_confirmed {
        let tokens = auth.service_tokens();
        let with_revisions = tokens.filter_map(|token| auth.service_token(token.id()));
        widening::check(&new, with_revisions, handle.wall_clock_ms())?;
    }
    let (record, token) = handle
        .auth()
        .create_service_token(caller.identity(), new)
        .await
        .map_err(Problem::from_write_error)?;
    let mut document = describe(&rest, &record);
    let audited = CreatedToken(serde_json::json!(document));
    document.token = Some(token);
    let headers = [(CACHE_CONTROL, "no-store".to_owned())];
    let revision = rest.handle().revision();
    let mut response = reply(StatusCode::CREATED, revision, headers, &document);
    response.extensions_mut().insert(audited);
    Ok(response)
}

/// List service tokens. Returns every service token that hasn't been revoked. Only administrators
/// can list tokens.
#[utoipa::path(
    get,
    path = "/tokens",
    operation_id = "listServiceTokens",
    tag = "tokens",
    responses(
        (status = 200, description = "The service tokens, without their secret values", body = ServiceTokens),
        (status = 403, description = "`permission-denied`"),
    )
)]
pub(crate) async fn list(
    State(rest): State<Rest>,
    caller: Caller,
    _: Query<()>,
) -> Result<Response, Problem> {
    let auth = rest
        .handle()
        .auth()
        .all(&caller)
        .await
        .map_err(Problem::from_read_error)?;
    let mut records: Vec<_> = auth.service_tokens().collect();
    records.sort_by_key(|&record| (&record.name, record.created_at_ms));
    let items = records
        .into_iter()
        .map(|record| describe(&rest, record))
        .collect();
    Ok(reply(
        StatusCode::OK,
        rest.handle().revision(),
        [],
        &ServiceTokens { items },
    ))
}

/// Revoke a service token. Invalidates the token, closes its open streams, and cancels its waiting
/// requests. Only administrators can revoke tokens.
///
/// The token's sessions stay open until they expire, so another token with the same name can take
/// them over.
#[utoipa::path(
    delete,
    path = "/tokens/{id}",
    operation_id = "revokeServiceToken",
    tag = "tokens",
    params(("id" = String, Path, description = "The token ID", example = "6f1c0a9be2d47c35")),
    responses(
        (status = 204, description = "The token was revoked"),
        (status = 403, description = "`permission-denied`"),
        (status = 404, description = "`not-found`"),
    )
)]
pub(crate) async fn revoke(
    State(rest): State<Rest>,
    Plain(caller, TokenPath(id)): Plain<TokenPath>,
) -> Result<Response, Problem> {
    let revoked = rest
        .handle()
        .auth()
        .revoke_service_token(caller.identity(), id);
    if revoked.await.map_err(Problem::from_write_error)? {
        Ok(no_content(rest.handle().revision()))
    } else {
        Err(Problem::new(
            Kind::NotFound,
            format!("service token {id} not found"),
        ))
    }
}

fn describe(rest: &Rest, record: &ServiceToken) -> ServiceTokenDocument {
    let permissions = record.permissions.unmarked();
    ServiceTokenDocument {
        id: record.id().to_string(),
        name: record.name.clone(),
        namespace: permissions.namespace,
        prefix: permissions.prefix,
        keys: permissions.keys.unwrap_or_default(),
        scopes: permissions.scopes.unwrap_or_default(),
        created_by: record.created_by.clone(),
        created_at: Timestamp::from_ms(record.created_at_ms),
        expires_at: record.expires_at_ms.and_then(Timestamp::from_ms),
        expired: record.has_expired(rest.handle().wall_clock_ms()),
        needs_rotation: record.needs_rotation(rest.handle().wall_clock_ms()),
        token: None,
    }
}

impl FromRequestParts<Rest> for TokenPath {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let id = Params::of(rest)?.part("id").parse();
        id.map(Self)
            .map_err(|_| Problem::invalid("token ID must be 16 hexadecimal digits"))
    }
}
