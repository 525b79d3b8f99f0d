//! Service tokens: access tokens that the cluster issues, lists and revokes.

use std::time::Duration;

use axum::extract::{FromRequestParts, State};
use axum::http::StatusCode;
use axum::http::header::CACHE_CONTROL;
use axum::http::request::Parts;
use axum::response::Response;
use model::{ServiceToken, ServiceTokenId, TokenPermissions, go_duration};
use node::NewServiceToken;
use recipes::names::DEFAULT_NAMESPACE;
use serde::{Deserialize, Serialize};
use server::{allows_everything, check_permissions};
use utoipa::ToSchema;

use crate::middleware::audit::CreatedToken;
use crate::operation::Target;
use crate::problem::{Kind, Problem};
use crate::request::body::Json;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::path::Params;
use crate::request::query::Query;
use crate::request::reply::{no_content, reply};
use crate::request::timestamp::Timestamp;
use crate::routes::{Route, routes};
use crate::state::Rest;

/// The operations on service tokens.
pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Cluster;
        create: Admins, Write, Nothing, scope None, audit Change, retry Never;
        list: Admins, Read, Nothing, scope None, audit Read;
        revoke: Admins, Write, Nothing, scope None, audit Change, retry Harmless;
    }
}

const NAME_BYTES_MAX: usize = 128;
const DAY: Duration = Duration::from_secs(24 * 3600);
const DEFAULT_LIFETIME: &str = "90d";
const LIFETIME_DAYS_MAX: u32 = 3650;

/// A request for a service token.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"name": "billing", "namespace": "payments"}))]
pub(crate) struct ServiceTokenRequest {
    /// Name of the service: 1 to 128 letters, digits, `.`, `_` or `-`. All tokens of one name are
    /// one subject, and share their sessions and claims.
    name: String,
    /// The namespace in which the scopes apply. If you give neither this nor `keys`, the token is
    /// for `default`, or for the whole cluster if it has `cluster:admin` and no `prefix`.
    namespace: Option<String>,
    /// Limits it to the names in its namespace that begin with this text. A configuration has the
    /// name `app/env/`, so `shop/staging/` covers exactly one.
    #[schema(examples("shop/staging/"))]
    prefix: Option<String>,
    /// Up to 32 raw key prefixes to which the scopes apply, for applications that keep their keys
    /// outside any namespace. Without `namespace`, the token covers only these keys.
    #[schema(examples("services/"))]
    keys: Option<Vec<String>>,
    /// Its scopes. The default is `config:read`, `elections:acquire`, `kv:write`, `locks:acquire`
    /// and `sync:acquire`. The word `default` stands for these.
    #[schema(examples("default"))]
    scopes: Option<Vec<String>>,
    /// Its lifetime from `1s` to `3650d`, such as `12h` or `30d`, or `never`. The default is `90d`.
    #[schema(examples("30d"))]
    expires_in: Option<String>,
}

/// A service token.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = ServiceToken)]
pub(crate) struct ServiceTokenDocument {
    /// Its id: the first 16 hexadecimal digits of the token's SHA-256.
    #[schema(examples("6f1c0a9be2d47c35"))]
    id: String,
    /// Name of the service.
    #[schema(examples("billing"))]
    name: String,
    /// The namespace in which the scopes apply. Absent if the token only covers `keys`, or is for
    /// the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("payments"))]
    namespace: Option<String>,
    /// The start of the names that it may use; absent if it may use all.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("shop/staging/"))]
    prefix: Option<String>,
    /// The raw key prefixes that the token covers, if any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(examples("services/"))]
    keys: Vec<String>,
    /// Its scopes.
    #[schema(examples("config:read"))]
    scopes: Vec<String>,
    /// The user or subject that created it; absent for an anonymous client.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("root"))]
    created_by: Option<String>,
    /// Time of its creation.
    #[serde(skip_serializing_if = "Option::is_none")]
    created_at: Option<Timestamp>,
    /// Time at which it expires; absent if it never does.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<Timestamp>,
    /// Whether it has expired.
    #[schema(examples(false))]
    expired: bool,
    /// Whether it has a lifetime of 15 days or more, and at most 14 days are left.
    #[schema(examples(false))]
    needs_rotation: bool,
    /// The token itself, only in the response that creates it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("eyJhbGciOi…"))]
    token: Option<String>,
}

/// All service tokens.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ServiceTokens {
    /// The tokens by name, the oldest first.
    items: Vec<ServiceTokenDocument>,
}

/// `/v1/tokens/{id}`.
pub(crate) struct TokenPath(ServiceTokenId);

/// Create a service token. For administrators.
///
/// Only this response has the token: the cluster stores a hash. So the operation ignores an
/// `Idempotency-Key`. After a lost response, create another token, and revoke the unused one.
#[utoipa::path(
    post,
    path = "/tokens",
    operation_id = "createServiceToken",
    tag = "tokens",
    request_body = ServiceTokenRequest,
    responses(
        (status = 201, description = "The new token", body = ServiceTokenDocument),
        (status = 403, description = "`permission-denied`"),
    )
)]
pub(crate) async fn create(
    State(rest): State<Rest>,
    caller: Caller,
    _: Query<()>,
    Json(request): Json<ServiceTokenRequest>,
) -> Result<Response, Problem> {
    let (record, token) = rest
        .handle()
        .auth()
        .create_service_token(caller.identity(), request.checked()?)
        .await
        .map_err(Problem::from_write_error)?;
    let mut document = ServiceTokenDocument::new(&rest, &record);
    let audited = CreatedToken(serde_json::json!(document));
    document.token = Some(token);
    let headers = [(CACHE_CONTROL, "no-store".to_owned())];
    let revision = rest.handle().revision();
    let mut response = reply(StatusCode::CREATED, revision, headers, &document);
    response.extensions_mut().insert(audited);
    Ok(response)
}

/// List service tokens. Revoked tokens are left out. For administrators.
#[utoipa::path(
    get,
    path = "/tokens",
    operation_id = "listServiceTokens",
    tag = "tokens",
    responses(
        (status = 200, description = "The tokens, without their secrets", body = ServiceTokens),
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
        .map(|record| ServiceTokenDocument::new(&rest, record))
        .collect();
    Ok(reply(
        StatusCode::OK,
        rest.handle().revision(),
        [],
        &ServiceTokens { items },
    ))
}

/// Revoke a service token. For administrators.
///
/// Its streams and waiting requests end. Its sessions stay until they expire, so another token of
/// the same name can continue them.
#[utoipa::path(
    delete,
    path = "/tokens/{id}",
    operation_id = "revokeServiceToken",
    tag = "tokens",
    params(("id" = String, Path, description = "Its id", example = "6f1c0a9be2d47c35")),
    responses(
        (status = 204, description = "The token is revoked"),
        (status = 403, description = "`permission-denied`"),
        (status = 404, description = "`not-found`"),
    )
)]
pub(crate) async fn revoke(
    State(rest): State<Rest>,
    Call(caller, TokenPath(id)): Call<TokenPath>,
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
            format!("there is no token {id}"),
        ))
    }
}

impl ServiceTokenRequest {
    /// Checks the request, and fills in the defaults.
    fn checked(self) -> Result<NewServiceToken, Problem> {
        let is_word = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if !(1..=NAME_BYTES_MAX).contains(&self.name.len()) || !self.name.bytes().all(is_word) {
            return Err(Problem::invalid(format!(
                "a name has 1 to {NAME_BYTES_MAX} letters, digits, '.', '_' or '-'"
            )));
        }
        let mut permissions = TokenPermissions {
            namespace: self.namespace,
            prefix: self.prefix,
            keys: self.keys,
            scopes: self.scopes,
        };
        let is_root = permissions.is_cluster_wide()
            && permissions.scopes.as_deref().is_some_and(allows_everything);
        if permissions.keys.is_none() && !is_root {
            permissions
                .namespace
                .get_or_insert_with(|| DEFAULT_NAMESPACE.to_owned());
        }
        Ok(NewServiceToken {
            name: self.name,
            permissions: check_permissions(&permissions).map_err(Problem::invalid)?,
            lifetime: lifetime(self.expires_in.as_deref().unwrap_or(DEFAULT_LIFETIME))?,
        })
    }
}

/// Parses a lifetime. `None` for `never`.
fn lifetime(text: &str) -> Result<Option<Duration>, Problem> {
    if text == "never" {
        return Ok(None);
    }
    let lifetime = match text.strip_suffix('d') {
        Some(days) => days.parse().ok().and_then(|days| DAY.checked_mul(days)),
        None => go_duration(text).ok(),
    };
    let allowed = Duration::from_secs(1)..=DAY * LIFETIME_DAYS_MAX;
    match lifetime {
        Some(lifetime) if allowed.contains(&lifetime) => Ok(Some(lifetime)),
        _ => Err(Problem::invalid(format!(
            "expires_in must be from 1s to {LIFETIME_DAYS_MAX}d, such as 12h or 30d, or never"
        ))),
    }
}

impl ServiceTokenDocument {
    fn new(rest: &Rest, record: &ServiceToken) -> Self {
        let permissions = record.permissions.clone();
        Self {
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
}

impl<S: Send + Sync> FromRequestParts<S> for TokenPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let id = Params::extract(parts, state).await?.part("id").parse();
        id.map(Self)
            .map_err(|_| Problem::invalid("the id of a token has 16 hexadecimal digits"))
    }
}
