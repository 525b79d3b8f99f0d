//! Writes and deletes keys.
//!
//! A request's preconditions become comparisons in the same transaction as the write, so the check
//! and the write are atomic.

use axum::body::Body;
use axum::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use model::{
    Compare, CompareResult, DeleteRequest, KeyRange, LeaseId, Op, OpResponse, Operand, PutRequest,
    RangeRequest, Revision, TxnRequest, TxnResponse,
};
use recipes::PutExpiringOutcome;
use recipes::names::SessionId;
use rest_model::{ApiDuration, Encoding, Lifetime};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::lock::if_lock::{Guarded, IfLock};
use crate::problem::Problem;
use crate::request::body;
use crate::request::caller::Caller;
use crate::request::conditions::{Tags, conflict, expectations};
use crate::request::path::KeyPath;
use crate::request::plain::Plain;
use crate::request::query::Query;
use crate::request::reply::{no_content, reply};
use crate::request::value::show_key;
use crate::session::settings::ttl_seconds;
use crate::state::Rest;

/// The result of writing a key.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct WrittenKey {
    /// The key that was written.
    #[schema(examples("app/color"))]
    pub(crate) key: String,
    /// Set to `base64` if the key isn't valid UTF-8, and omitted otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_encoding: Option<Encoding>,
    /// The store revision of this write, which is also the key's new ETag.
    pub(crate) mod_revision: i64,
    /// Whether this write created the key.
    pub(crate) created: bool,
    /// The key's time to live. Only included if you specified `ttl`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ttl: Option<ApiDuration>,
}

/// Query parameters that limit a key's lifetime with a TTL or a session.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct LifetimeParams {
    /// How long until the key expires, such as `30s`, up to `8760h`. Rounded up to whole seconds
    /// and raised to the minimum session TTL if needed. Writing the key again without `ttl` makes
    /// it permanent
    #[param(value_type = Option<String>)]
    ttl: Option<ApiDuration>,
    /// The ID of a session to attach the key to. The key is deleted when the session closes or
    /// expires. Can't be combined with `ttl`
    session: Option<String>,
}

/// Set a key's value. Creates the key or replaces its value. The request body is stored exactly as
/// sent, regardless of its `Content-Type`.
#[utoipa::path(
    put,
    path = "/kv/{*key}",
    operation_id = "putKey",
    tag = "kv",
    params(
        (
            "key" = String,
            Path,
            description = "The key, which can contain slashes",
            example = "app/color"
        ),
        LifetimeParams,
        (
            "If-Match" = Option<String>,
            Header,
            description = "Only proceed if the key's `mod_revision` matches this value, given in \
                 double quotes. Use `*` to require only that the key exists"
        ),
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "Set to `*` to write the key only if it doesn't already exist"
        ),
        IfLock,
    ),
    request_body(
        content = Vec<u8>,
        content_type = "application/octet-stream",
        description = "The value to store"
    ),
    responses(
        (status = 201, description = "The key was created", body = WrittenKey),
        (status = 200, description = "The key's value was replaced", body = WrittenKey),
        (status = 404, description = "`session-not-found`"),
        (status = 412, description = "`version-conflict`, or `fencing-token-stale` if the \
             `If-Lock` condition failed"),
        (status = 413, description = "`value-too-large`"),
    )
)]
pub(crate) async fn put(
    Guarded(rest): Guarded,
    caller: Caller,
    KeyPath(key): KeyPath,
    Query(lifetime): Query<LifetimeParams>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let session = lifetime
        .session
        .map(|id| SessionId::parse(&id))
        .transpose()?;
    let ttl = lifetime.ttl.map(ttl_seconds).transpose()?;
    if ttl.is_some() && session.is_some() {
        return Err(Problem::invalid(
            "\"ttl\" and \"session\" can't be used together",
        ));
    }
    let conditions = conditions(&headers, &key)?;
    let value = body::read_value(&rest, body).await?;
    let (revision, created, ttl) = if let Some(ttl) = ttl {
        put_expiring(&rest, caller, key.clone(), value, ttl, &headers).await?
    } else {
        let lease = session.map_or(LeaseId::NONE, SessionId::lease);
        let put = PutRequest {
            key: key.clone(),
            value,
            lease,
            // The previous value tells us whether the key was created (201) or replaced (200).
            prev_kv: true,
            ..PutRequest::default()
        };
        let done = write_if(&rest, caller, &key, conditions, Op::Put(put)).await?;
        let created =
            matches!(done.responses.first(), Some(OpResponse::Put(put)) if put.previous.is_none());
        (done.revision, created, None)
    };
    let status = if created {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    let (key, key_encoding) = show_key(&key);
    let written = WrittenKey {
        key,
        key_encoding,
        mod_revision: revision.get(),
        created,
        ttl,
    };
    Ok(reply(
        status,
        revision,
        [(ETAG, format!("\"{revision}\""))],
        &written,
    ))
}

/// Writes a key that expires after `ttl` seconds, honoring any conditional headers. Returns the
/// revision, whether the key is new, and the key's TTL.
async fn put_expiring(
    rest: &Rest,
    caller: Caller,
    key: Bytes,
    value: Bytes,
    ttl: i64,
    headers: &HeaderMap,
) -> Result<(Revision, bool, Option<ApiDuration>), Problem> {
    let put = rest
        .handle()
        .leases()
        .put_expiring(caller.0, key, value, ttl, expectations(headers)?)
        .await;
    match put.map_err(Problem::from_write_error)? {
        (revision, ttl, PutExpiringOutcome::Written { is_new }) => {
            Ok((revision, is_new, Lifetime::new(ttl).ttl))
        }
        (revision, _, PutExpiringOutcome::Conflict { current }) => {
            Err(conflict("the key", current, revision))
        }
        (_, _, PutExpiringOutcome::LeaseExists) => {
            unreachable!("the member rejects that")
        }
    }
}

/// Delete a key. Removes the key and its value. Deleting a key that doesn't exist also succeeds.
#[utoipa::path(
    delete,
    path = "/kv/{*key}",
    operation_id = "deleteKey",
    tag = "kv",
    params(
        (
            "key" = String,
            Path,
            description = "The key, which can contain slashes",
            example = "app/color"
        ),
        (
            "If-Match" = Option<String>,
            Header,
            description = "Only proceed if the key's `mod_revision` matches this value, given in \
                 double quotes. Use `*` to require only that the key exists"
        ),
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "Only proceed if the key's `mod_revision` differs from this value, \
                 given in double quotes. Use `*` to require that the key doesn't exist"
        ),
        IfLock,
    ),
    responses(
        (status = 204, description = "The key was deleted or didn't exist"),
        (status = 412, description = "`version-conflict`, or `fencing-token-stale` if the \
             `If-Lock` condition failed"),
    )
)]
pub(crate) async fn delete(
    Guarded(rest): Guarded,
    Plain(caller, KeyPath(key)): Plain<KeyPath>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let conditions = conditions(&headers, &key)?;
    let delete = DeleteRequest {
        range: KeyRange::Single(key.clone()),
        prev_kv: false,
    };
    let done = write_if(&rest, caller, &key, conditions, Op::Delete(delete)).await?;
    Ok(no_content(done.revision))
}

/// Runs `op` if all of the conditions hold, and returns a conflict error otherwise.
async fn write_if(
    rest: &Rest,
    caller: Caller,
    key: &Bytes,
    conditions: Vec<Compare>,
    op: Op,
) -> Result<TxnResponse, Problem> {
    // The failure branch reads the key in the same transaction, so a conflict reports the exact
    // revision that caused it. A separate request couldn't guarantee that.
    let read = RangeRequest {
        keys_only: true,
        ..RangeRequest::new(KeyRange::Single(key.clone()))
    };
    let txn = TxnRequest {
        compares: conditions,
        success: vec![op],
        failure: vec![Op::Range(read)],
    };
    let done = rest
        .handle()
        .txn(caller.0, txn)
        .await
        .map_err(Problem::from_write_error)?;
    if done.succeeded {
        return Ok(done);
    }
    let current = match done.responses.first() {
        Some(OpResponse::Range(range)) => range
            .kvs
            .first()
            .map_or(Revision::ZERO, |kv| kv.mod_revision),
        Some(OpResponse::Put(_) | OpResponse::Delete(_) | OpResponse::Txn(_)) | None => {
            Revision::ZERO
        }
    };
    Err(conflict("the key", current, done.revision))
}

/// Translates `If-Match` and `If-None-Match` into comparisons. A key that doesn't exist has a
/// create revision and mod revision of zero.
fn conditions(headers: &HeaderMap, key: &Bytes) -> Result<Vec<Compare>, Problem> {
    let compare = |result, operand| Compare {
        range: KeyRange::Single(key.clone()),
        result,
        operand,
    };
    let mut compares = Vec::new();
    for (header, listed, any) in [
        (IF_MATCH, CompareResult::Equal, CompareResult::NotEqual),
        (IF_NONE_MATCH, CompareResult::NotEqual, CompareResult::Equal),
    ] {
        match Tags::parse_one(headers, &header)? {
            Some(Tags::Any) => compares.push(compare(any, Operand::Create(0))),
            Some(Tags::Listed(tags)) => compares.push(compare(listed, Operand::Mod(tags[0].get()))),
            None => {}
        }
    }
    Ok(compares)
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    fn compares(name: HeaderName, value: &'static str) -> Vec<(CompareResult, Operand)> {
        let headers = HeaderMap::from_iter([(name, HeaderValue::from_static(value))]);
        let compares = conditions(&headers, &Bytes::from_static(b"k")).unwrap();
        compares
            .into_iter()
            .map(|compare| (compare.result, compare.operand))
            .collect()
    }

    #[test]
    fn write_conditions_translate_to_transaction_comparisons() {
        assert_eq!(
            compares(IF_MATCH, "\"7\""),
            [(CompareResult::Equal, Operand::Mod(7))]
        );
        assert_eq!(
            compares(IF_MATCH, "*"),
            [(CompareResult::NotEqual, Operand::Create(0))]
        );
        assert_eq!(
            compares(IF_NONE_MATCH, "*"),
            [(CompareResult::Equal, Operand::Create(0))]
        );
        assert_eq!(
            compares(IF_NONE_MATCH, "\"7\""),
            [(CompareResult::NotEqual, Operand::Mod(7))]
        );
        assert!(
            conditions(&HeaderMap::new(), &Bytes::from_static(b"k"))
                .unwrap()
                .is_empty()
        );
    }
}
