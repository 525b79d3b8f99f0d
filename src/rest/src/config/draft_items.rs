//! Single items of a draft: their original bytes and media type.

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH, LOCATION,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use configuration::item::check_content_type;
use configuration::secret::is_sealed;
use coordination::config::draft::PutItem;
use coordination::config::{draft, secrets};
use recipes::config::Item;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

use crate::config::item::{SecretsParams, document, permit_secrets};
use crate::config::set::{ItemPath, SetParams, item_url};
use crate::lock::if_lock::{Guarded, IfLock};
use crate::middleware::envelope::REVISION;
use crate::problem::{Kind, Problem};
use crate::request::body;
use crate::request::caller::Caller;
use crate::request::conditions::{Tags, etag, expectations};
use crate::request::query::Query;
use crate::request::reply::{no_content, reply};
use crate::state::Rest;

/// The result of writing an item.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct WrittenItem {
    /// Its key.
    pub(crate) key: String,
    /// The value as clients will read it; absent for a secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub(crate) value: Option<Value>,
    /// The revision of the write; also its ETag.
    pub(crate) mod_revision: i64,
    /// Whether the item is new.
    pub(crate) created: bool,
    /// With `secret=true`: the releases that still have this item in the clear.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(examples(40))]
    pub(crate) shown_in: Vec<u64>,
}

/// The parameter of a put.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct PutParams {
    /// `true`: encrypts the item at rest, and all later values of its key. `false`: ends that, and
    /// needs the right to read secrets
    secret: Option<bool>,
}

/// The parameter of a delete.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct DeleteParams {
    /// `false`: later values of this key are no secrets. It needs the right to read secrets
    secret: Option<bool>,
}

/// Get an item of the draft. The response has its original bytes.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/draft/{*key}",
    operation_id = "getConfigDraftItem",
    tag = "configuration",
    params(
        SetParams,
        (
            "key" = String,
            Path,
            description = "The item's key: the rest of the path, slashes included",
            example = "colour"
        ),
        SecretsParams,
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "The item's ETag: 304 if it has not changed"
        ),
    ),
    responses(
        (
            status = 200,
            description = "The item's bytes, with their original media type",
            content((Vec<u8> = "application/octet-stream")),
            headers(("ETag" = String, description = "`mod_revision` in quotes"))
        ),
        (status = 304, description = "The item has not changed"),
        (status = 403, description = "`secret-hidden`"),
        (status = 404, description = "`config-not-found`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    ItemPath { set, key }: ItemPath,
    Query(secrets): Query<SecretsParams>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let unless = Tags::parse(&headers, &IF_NONE_MATCH)?;
    let (revision, item) = draft::read_item(&rest.coordinator, &caller, &set, &key).await?;
    let reveals = secrets.reveals(&rest, &caller, &set).await?;
    let Some((item, mod_revision)) = item else {
        return Err(
            Problem::new(Kind::ConfigNotFound, format!("there is no item {key}")).seen_at(revision),
        );
    };
    let is_secret = is_sealed(&item.value);
    if is_secret && !reveals {
        return Err(Problem::new(
            Kind::SecretHidden,
            format!("{key} is a secret; ask with secrets=reveal"),
        ));
    }
    let is_known = unless.is_some_and(|tags| tags.matches(mod_revision));
    let mut response = if is_known {
        StatusCode::NOT_MODIFIED.into_response()
    } else {
        raw(rest.config_settings.vault.open(&set, &key, &item)?)
    };
    let headers = response.headers_mut();
    headers.insert(REVISION, revision.get().into());
    headers.insert(ETAG, etag(mod_revision));
    headers.insert(
        CACHE_CONTROL,
        HeaderValue::from_static(if is_secret { "no-store" } else { "no-cache" }),
    );
    Ok(response)
}

/// A response with an item's bytes. The headers keep browsers from running them, because any client
/// can store a page there.
fn raw(item: Item) -> Response {
    let content_type = item
        .content_type
        .and_then(|text| HeaderValue::try_from(text).ok());
    let headers = [
        (
            CONTENT_TYPE,
            content_type.unwrap_or(HeaderValue::from_static("application/octet-stream")),
        ),
        (CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox")),
        (
            HeaderName::from_static("x-content-type-options"),
            HeaderValue::from_static("nosniff"),
        ),
    ];
    (headers, Body::from(item.value)).into_response()
}

/// Write an item of the draft. The body is the value, byte by byte. The `Content-Type` decides
/// whether clients see a JSON value or a string. Clients get the item with the next release.
#[utoipa::path(
    put,
    path = "/configs/{app}/{env}/draft/{*key}",
    operation_id = "putConfigDraftItem",
    tag = "configuration",
    params(
        SetParams,
        (
            "key" = String,
            Path,
            description = "The item's key: the rest of the path, slashes included",
            example = "colour"
        ),
        PutParams,
        (
            "If-Match" = Option<String>,
            Header,
            description = "The item's ETag: only if it has not changed; `*`: only if it exists"
        ),
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "`*`: only if there is no such item"
        ),
        IfLock,
    ),
    request_body(
        content = Vec<u8>,
        content_type = "application/octet-stream",
        description = "The value, of any media type"
    ),
    responses(
        (status = 201, description = "Created", body = WrittenItem),
        (status = 200, description = "Replaced", body = WrittenItem),
        (status = 409, description = "`secret-unreadable`: this member has no key to encrypt it"),
        (status = 412, description = "`version-conflict`"),
        (status = 422, description = "`invalid-flag`, with `errors`"),
    )
)]
pub(crate) async fn put(
    Guarded(rest): Guarded,
    caller: Caller,
    ItemPath { set, key }: ItemPath,
    Query(params): Query<PutParams>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    if params.secret == Some(false) {
        permit_secrets(&rest, &caller, &set).await?;
    }
    let put = PutItem {
        key: &key,
        is_secret: params.secret,
        expected: expectations(&headers)?,
        item: Item {
            content_type: content_type(&headers)?,
            value: body::read_value(&rest, body).await?,
        },
    };
    let vault = &rest.config_settings.vault;
    let (edited, item) = draft::put_item(&rest.coordinator, &caller, &set, vault, put).await?;
    // Search the releases only after the write. From then on the log refuses each release with this
    // key in plaintext, so the list cannot miss a concurrent one.
    let shown_in = match params.secret {
        Some(true) => secrets::releases_showing(&rest.coordinator, &caller, &set, &key).await?,
        Some(false) | None => Vec::new(),
    };
    let revision = edited.revision;
    let created = edited.created > 0;
    let status = if created {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    let location = (LOCATION, item_url(&set, &key));
    let response = || {
        let written = WrittenItem {
            key,
            value: document(&item).value,
            mod_revision: revision.get(),
            created,
            shown_in,
        };
        reply(
            status,
            revision,
            [(ETAG, format!("\"{revision}\"")), location],
            &written,
        )
    };
    Ok(rest
        .coordinator
        .render(&caller, item.value.len(), response)
        .await)
}

/// Delete an item of the draft. Repeating it is safe.
#[utoipa::path(
    delete,
    path = "/configs/{app}/{env}/draft/{*key}",
    operation_id = "deleteConfigDraftItem",
    tag = "configuration",
    params(
        SetParams,
        (
            "key" = String,
            Path,
            description = "The item's key: the rest of the path, slashes included",
            example = "colour"
        ),
        (
            "If-Match" = Option<String>,
            Header,
            description = "The item's ETag: only if it has not changed; `*`: only if it exists"
        ),
        DeleteParams,
        IfLock,
    ),
    responses(
        (status = 204, description = "The item does not exist now"),
        (status = 412, description = "`version-conflict`"),
    )
)]
pub(crate) async fn delete(
    Guarded(rest): Guarded,
    caller: Caller,
    ItemPath { set, key }: ItemPath,
    Query(params): Query<DeleteParams>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    if params.secret == Some(false) {
        permit_secrets(&rest, &caller, &set).await?;
    }
    let expected = expectations(&headers)?;
    let edited = draft::delete_item(
        &rest.coordinator,
        &caller,
        &set,
        &key,
        params.secret,
        expected,
    )
    .await?;
    Ok(no_content(edited.revision))
}

fn content_type(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let Some(value) = body::media_type(headers) else {
        return Ok(None);
    };
    let text = value
        .to_str()
        .map_err(|_| Problem::invalid("Content-Type is not text"))?;
    check_content_type(text)?;
    Ok(Some(text.to_owned()))
}
