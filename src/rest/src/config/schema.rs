//! The schema of a set, in JSON Schema 2020-12. It is edited with the draft. Each release must
//! satisfy it, and keeps a copy.
//!
//! The crate `schema` validates one object with a member for each item: a JSON item as its value, a
//! text as a string.

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use model::{KeyRange, RangeRequest, Right};
use recipes::config::{EditDraft, Write};
use recipes::names::Namespace;
use schema::Refusal;
use serde_json::{Map, Value};

use crate::config::draft_items::{conditions_on, edit_draft};
use crate::config::releases::read::release_at;
use crate::config::set::{ConfigSet, SetParams, SetPath, parse_version};
use crate::locks::if_lock::{Guarded, IfLock};
use crate::middleware::envelope::REVISION;
use crate::problem::documents::Violation;
use crate::problem::{Facts, Kind, Problem};
use crate::request::body;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::conditions::etag;
use crate::request::query::Query;
use crate::request::reply::no_content;
use crate::state::Rest;

/// Largest schema in bytes.
const SCHEMA_BYTES_MAX: usize = 256 * 1024;

/// The media type of schemas.
const SCHEMA_JSON: &str = "application/schema+json";

impl From<Refusal> for Problem {
    fn from(Refusal { reason, violations }: Refusal) -> Self {
        let shown = |schema::Violation { pointer, detail }| Violation { pointer, detail };
        let errors = (!violations.is_empty()).then(|| violations.into_iter().map(shown).collect());
        Self::new(Kind::SchemaViolation, reason).with(Facts {
            errors,
            ..Facts::default()
        })
    }
}

/// Checks that a text is a valid schema, and validates the object of `items` against it.
pub(crate) async fn check(
    rest: &Rest,
    namespace: &Namespace,
    text: Bytes,
    items: Option<Map<String, Value>>,
) -> Result<(), Problem> {
    let program = rest.schema_program.clone();
    let job = move || {
        let schema = read_limited(&text)?;
        let checked = match (program, items) {
            (Some(program), items) => {
                schema::in_child(&program, &schema, items.as_ref()).map_err(|error| {
                    tracing::warn!(%error, "cannot check a JSON schema in a child process");
                    Problem::new(
                        Kind::Internal,
                        "the member cannot check the schema; see its log",
                    )
                })?
            }
            (None, Some(items)) => schema::validate(&schema, &items.into()),
            (None, None) => schema::check(&schema),
        };
        Ok(checked?)
    };
    rest.jobs.run(namespace, job).await?
}

/// Parses a schema that will be compiled. An import or another program can bring one of any size.
fn read_limited(text: &[u8]) -> Result<Value, Problem> {
    if text.len() > SCHEMA_BYTES_MAX {
        return Err(Problem::new(
            Kind::ValueTooLarge,
            format!("a schema may have at most {SCHEMA_BYTES_MAX} bytes"),
        ));
    }
    read(text)
}

/// Parses a stored schema. It was checked when it was put.
pub(crate) fn read(bytes: &[u8]) -> Result<Value, Problem> {
    serde_json::from_slice(bytes).map_err(|error| {
        let facts = Facts {
            line: Some(error.line()),
            column: Some(error.column()),
            ..Facts::default()
        };
        Problem::invalid(format!("the schema is not JSON: {error}")).with(facts)
    })
}

/// Shows the schema of the draft, or of a release.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/schema",
    operation_id = "getConfigSchema",
    tag = "configuration",
    params(
        SetParams,
        ("version" = Option<i64>, Query, description = "Shows the schema of this release, instead of the draft's"),
    ),
    responses(
        (status = 200, description = "The schema", body = serde_json::Value, content_type = "application/schema+json",
            example = json!({"type": "object", "properties": {"pool.size": {"type": "integer", "maximum": 100}}})),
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
    request_body(content = serde_json::Value, content_type = "application/schema+json", description = "The schema",
        example = json!({"type": "object", "properties": {"pool.size": {"type": "integer", "maximum": 100}}})),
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
    // Checking a schema takes time from other clients of the namespace. So the permission is
    // checked first.
    let own = KeyRange::Single(set.key("schema"));
    let auth = rest.handle.auth();
    auth.with_catch_up(&caller, || auth.permit_some(&caller, Right::Edit, &own))
        .await
        .map_err(Problem::of_write)?;
    let schema = body::read(body, SCHEMA_BYTES_MAX, Kind::ValueTooLarge).await?;
    check(&rest, &set.namespace, schema.clone(), None).await?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_schema_is_not_compiled() {
        let large = serde_json::json!({"title": "a".repeat(SCHEMA_BYTES_MAX)}).to_string();
        assert_eq!(
            read_limited(large.as_bytes()).unwrap_err().kind(),
            Kind::ValueTooLarge
        );
    }

    #[test]
    fn an_invalid_schema_is_refused() {
        for (bytes, kind) in [
            (&b"{"[..], Kind::InvalidRequest),
            (b"7", Kind::SchemaViolation),
        ] {
            let checked = read_limited(bytes).and_then(|read| Ok(schema::check(&read)?));
            assert_eq!(checked.unwrap_err().kind(), kind);
        }
    }
}
