//! The schema of a set, in JSON Schema 2020-12. It is edited with the draft. Each release must
//! satisfy it, and keeps a copy.
//!
//! The schema describes one object with a member for each item: a JSON item as its value, a
//! text as a string. It sees that a secret is present, but not its value.

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use configuration::schema::SCHEMA_BYTES_MAX;
use configuration::set::ConfigSet;
use coordination::config::{draft, release};
use model::{KeyRange, Right};
use recipes::config::part;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::config::set::{SetParams, SetPath};
use crate::lock::if_lock::{Guarded, IfLock};
use crate::middleware::envelope::REVISION;
use crate::problem::documents::RequiredScope;
use crate::problem::{Kind, Problem};
use crate::request::body;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::conditions::{etag, expectations};
use crate::request::query::{Positive, Query};
use crate::request::reply::no_content;
use crate::state::Rest;

/// The media type of schemas.
const SCHEMA_JSON: &str = "application/schema+json";

/// The parameter of a read.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct SchemaParams {
    /// Shows the schema of this release, instead of the draft's
    #[param(value_type = Option<i64>)]
    version: Option<Positive>,
}

/// Get the schema. It is that of the draft, or of a release.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/schema",
    operation_id = "getConfigSchema",
    tag = "configuration",
    params(
        SetParams,
        SchemaParams,
    ),
    responses(
        (
            status = 200,
            description = "The schema",
            body = serde_json::Value,
            content_type = "application/schema+json"
        ),
        (status = 404, description = "`config-not-found`: there is no schema"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    Query(params): Query<SchemaParams>,
) -> Result<Response, Problem> {
    let version = params.version.map(Positive::unsigned);
    let missing = || Problem::new(Kind::ConfigNotFound, "there is no schema");
    if let Some(version) = version {
        let release = release::content(&rest.coordinator, &caller, &set, version).await?;
        let schema = release.schema.clone().ok_or_else(missing)?;
        return Ok(([(CONTENT_TYPE, SCHEMA_JSON)], schema).into_response());
    }
    let (revision, kv) = draft::read_schema(&rest.coordinator, &caller, &set).await?;
    let kv = kv.ok_or_else(missing)?;
    let headers = [
        (CONTENT_TYPE, HeaderValue::from_static(SCHEMA_JSON)),
        (ETAG, etag(kv.mod_revision)),
    ];
    let mut response = (headers, Body::from(kv.value)).into_response();
    response
        .headers_mut()
        .insert(REVISION, revision.get().into());
    Ok(response)
}

/// Set the schema of the draft. The body is a JSON Schema 2020-12. The next release must satisfy
/// it, and keeps a copy.
#[utoipa::path(
    put,
    path = "/configs/{app}/{env}/schema",
    operation_id = "putConfigSchema",
    tag = "configuration",
    params(
        SetParams,
        ("If-Match" = Option<String>, Header, description = "The schema's ETag, or `*`"),
        ("If-None-Match" = Option<String>, Header, description = "`*`: only if there is no schema"),
        IfLock,
    ),
    request_body(
        content = serde_json::Value,
        content_type = "application/schema+json",
        description = "The schema",
        example = json!({
            "type": "object",
            "properties": {"pool.size": {"type": "integer", "maximum": 100}}
        })
    ),
    responses(
        (status = 204, description = "The draft has this schema"),
        (status = 412, description = "`version-conflict`"),
        (status = 422, description = "`schema-violation`: the schema is invalid"),
    )
)]
pub(crate) async fn put(
    Guarded(rest): Guarded,
    Call(caller, SetPath(set)): Call<SetPath>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    permit_edit(&rest, &caller, &set).await?;
    let schema = body::read(body, SCHEMA_BYTES_MAX, Kind::ValueTooLarge).await?;
    write(&rest, &caller, &set, &headers, Some(schema)).await
}

/// Delete the schema of the draft. Repeating it is safe.
#[utoipa::path(
    delete,
    path = "/configs/{app}/{env}/schema",
    operation_id = "deleteConfigSchema",
    tag = "configuration",
    params(
        SetParams,
        ("If-Match" = Option<String>, Header, description = "The schema's ETag, or `*`"),
        IfLock,
    ),
    responses(
        (status = 204, description = "The draft has no schema now"),
        (status = 412, description = "`version-conflict`"),
    )
)]
pub(crate) async fn delete(
    Guarded(rest): Guarded,
    Call(caller, SetPath(set)): Call<SetPath>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    write(&rest, &caller, &set, &headers, None).await
}

/// Refuses a caller that may not edit the schema. Call it first, because the check of a schema
/// takes time from other clients.
pub(crate) async fn permit_edit(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
) -> Result<(), Problem> {
    let own = KeyRange::Single(set.key(part::SCHEMA));
    let auth = rest.handle().auth();
    let permit = || auth.permit_some(caller, Right::Edit, &own);
    let Err(denied) = auth.with_catch_up(caller, permit).await else {
        return Ok(());
    };
    let mut problem = Problem::from_write_error(denied);
    // By default the problem names the scope of the request's path, which for a release is
    // `config:publish`. The missing one is `config:write`, so name it explicitly.
    if problem.kind() == Kind::PermissionDenied && caller.grant.is_some() {
        let keys = String::from_utf8_lossy(&set.prefix()).into_owned();
        problem.extensions_mut().missing =
            Some(RequiredScope::new("config:write".to_owned(), keys));
    }
    Err(problem)
}

async fn write(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
    headers: &HeaderMap,
    value: Option<Bytes>,
) -> Result<Response, Problem> {
    let expected = expectations(headers)?;
    let settings = &rest.config_settings;
    let edited =
        draft::set_schema(&rest.coordinator, caller, set, settings, value, expected).await?;
    Ok(no_content(edited.revision))
}
