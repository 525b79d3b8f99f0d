//! The schema of a set, in JSON Schema 2020-12. It is edited with the draft. Each release must
//! satisfy it, and keeps a copy.
//!
//! The schema describes one object with a member for each item: a JSON item as its value, a
//! text as a string. It sees that a secret is present, but not its value.

use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use configuration::schema::{Checker, Instance, Limits, SCHEMA_BYTES_MAX};
use configuration::set::{ConfigSet, parse_version};
use model::{Identity, KeyRange, RangeRequest, Right};
use recipes::config::{EditDraft, Write};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::config::draft_items::{conditions_on, edit_draft};
use crate::config::releases::read::release_at;
use crate::config::set::{SetParams, SetPath};
use crate::lock::if_lock::{Guarded, IfLock};
use crate::middleware::envelope::REVISION;
use crate::problem::{Kind, Problem};
use crate::request::body;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::conditions::etag;
use crate::request::query::Query;
use crate::request::reply::no_content;
use crate::state::Rest;

/// The media type of schemas.
const SCHEMA_JSON: &str = "application/schema+json";

/// Longest duration of a check, and longest wait for its permit.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks that a text is a valid schema, and validates the object of `items` against it.
pub(crate) async fn check(
    rest: &Rest,
    caller: &Identity,
    text: Bytes,
    items: Option<Instance>,
) -> Result<(), Problem> {
    let Some(program) = rest.schema_program.clone() else {
        return Err(Problem::new(
            Kind::Internal,
            "the member has no schema checker",
        ));
    };
    let checker = Checker {
        program,
        limits: Limits::default(),
        timeout: CHECK_TIMEOUT,
    };
    // A check counts as a scan, because watch events must not wait that long for their encoding.
    // It weighs a whole share, so at most two child processes need memory.
    let share = rest
        .handle
        .limiters()
        .scans
        .share(rest.handle.tenant(caller));
    let permit = timeout(CHECK_TIMEOUT, share.acquire(u32::MAX))
        .await
        .map_err(|_| Problem::of_read(node::Error::from(node::Unavailable::TooManyRequests)))?;
    let checked = spawn_blocking(move || {
        let _permit = permit;
        checker.check(&text, items)
    });
    Ok(node::output_of(checked.await).await?)
}

/// Shows the schema of the draft, or of a release.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/schema",
    operation_id = "getConfigSchema",
    tag = "configuration",
    params(
        SetParams,
        (
            "version" = Option<i64>,
            Query,
            description = "Shows the schema of this release, instead of the draft's"
        ),
    ),
    responses(
        (
            status = 200,
            description = "The schema",
            body = serde_json::Value,
            content_type = "application/schema+json",
            example = json!({
                "type": "object",
                "properties": {"pool.size": {"type": "integer", "maximum": 100}}
            })
        ),
        (status = 404, description = "`config-not-found`: there is no schema"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    mut query: Query,
) -> Result<Response, Problem> {
    let version = query
        .text("version")?
        .map(|text| parse_version(&text))
        .transpose()?;
    query.finish()?;
    let missing = || Problem::new(Kind::ConfigNotFound, "there is no schema");
    if let Some(version) = version {
        let release = release_at(&rest, &caller, &set, version).await?;
        let schema = release.schema.clone().ok_or_else(missing)?;
        return Ok(([(CONTENT_TYPE, SCHEMA_JSON)], schema).into_response());
    }
    let read = RangeRequest::new(KeyRange::Single(set.key("schema")));
    let read = rest
        .handle
        .range(&caller, read)
        .await
        .map_err(Problem::of_read)?;
    let kv = read.kvs.into_iter().next().ok_or_else(missing)?;
    let headers = [
        (CONTENT_TYPE, HeaderValue::from_static(SCHEMA_JSON)),
        (ETAG, etag(kv.mod_revision)),
    ];
    let mut response = (headers, Body::from(kv.value)).into_response();
    response
        .headers_mut()
        .insert(REVISION, read.revision.get().into());
    Ok(response)
}

/// Puts the schema of the draft, in JSON Schema 2020-12. The next release must satisfy it, and
/// keeps a copy.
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
    // Checking a schema takes time from other clients. So the permission is
    // checked first.
    let own = KeyRange::Single(set.key("schema"));
    let auth = rest.handle.auth();
    auth.with_catch_up(&caller, || auth.permit_some(&caller, Right::Edit, &own))
        .await
        .map_err(Problem::of_write)?;
    let schema = body::read(body, SCHEMA_BYTES_MAX, Kind::ValueTooLarge).await?;
    check(&rest, &caller, schema.clone(), None).await?;
    write(&rest, &caller, &set, &headers, Some(schema)).await
}

/// Deletes the schema of the draft. Repeating it is safe.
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

async fn write(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
    headers: &HeaderMap,
    value: Option<Bytes>,
) -> Result<Response, Problem> {
    let conditions = conditions_on(headers, "schema")?;
    let writes = vec![Write {
        key: "schema".into(),
        value,
    }];
    let edit = EditDraft {
        set: set.prefix(),
        writes,
        conditions,
        draft: None,
    };
    let (revision, _) = edit_draft(rest, caller, edit).await?;
    Ok(no_content(revision))
}
