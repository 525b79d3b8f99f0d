//! Writes and deletes keys. The conditions of a request become comparisons in the same transaction,
//! so check and write are atomic.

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
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::lock::if_lock::{Guarded, IfLock};
use crate::problem::Problem;
use crate::request::body;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::conditions::{Tags, conflict, expectations};
use crate::request::duration::ApiDuration;
use crate::request::path::KeyPath;
use crate::request::query::Query;
use crate::request::reply::{no_content, reply};
use crate::request::value::{Encoding, show_key};
use crate::session::lifetime::Lifetime;
use crate::session::settings::ttl_seconds;
use crate::state::Rest;

/// A key that was written.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct WrittenKey {
    /// The key.
    #[schema(examples("app/color"))]
    pub(crate) key: String,
    /// `base64` if the key is not UTF-8; absent otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_encoding: Option<Encoding>,
    /// The revision of the write: the key's `mod_revision`, and its ETag.
    pub(crate) mod_revision: i64,
    /// Whether the key is new.
    pub(crate) created: bool,
    /// Lifetime of the key, if it was written with a `ttl`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ttl: Option<ApiDuration>,
}

/// The parameters that end a key.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct LifetimeParams {
    /// Lifetime of the key from this write on, such as `30s`: up to `8760h`, raised to whole
    /// seconds and to the least TTL of a session. A later write without `ttl` makes the key
    /// permanent
    #[param(value_type = Option<String>)]
    ttl: Option<ApiDuration>,
    /// Instead of `ttl`: the key ends with this session
    session: Option<String>,
}

/// Write a key. The body is the value, byte by byte; its `Content-Type` does not matter.
#[utoipa::path(
    put,
    path = "/kv/{*key}",
    operation_id = "putKey",
    tag = "kv",
    params(
        (
            "key" = String,
            Path,
            description = "The key: the rest of the path, slashes included",
            example = "app/color"
        ),
        LifetimeParams,
        (
            "If-Match" = Option<String>,
            Header,
            description = "`mod_revision` in quotes: only if it has not changed; `*`: only if the \
                key exists"
        ),
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "`*`: only if the key does not exist"
        ),
        IfLock,
    ),
    request_body(
        content = Vec<u8>,
        content_type = "application/octet-stream",
        description = "The value"
    ),
    responses(
        (status = 201, description = "Created", body = WrittenKey),
        (status = 200, description = "Replaced", body = WrittenKey),
        (status = 404, description = "`session-not-found`"),
        (status = 412, description = "`version-conflict`, or with `If-Lock` `fencing-token-stale`"),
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
            "ttl and session exclude each other: send one of them",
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
            // The previous version tells a new key (201) from a replaced one (200).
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

/// Writes a key that expires after `ttl` seconds, under the conditions in the headers. Returns the
/// revision, whether the key is new, and its TTL.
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

/// Delete a key.
#[utoipa::path(
    delete,
    path = "/kv/{*key}",
    operation_id = "deleteKey",
    tag = "kv",
    params(
        (
            "key" = String,
            Path,
            description = "The key: the rest of the path, slashes included",
            example = "app/color"
        ),
        (
            "If-Match" = Option<String>,
            Header,
            description = "`mod_revision` in quotes: only if it has not changed; `*`: only if the \
                key exists"
        ),
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "`mod_revision` in quotes: only if it has changed; `*`: only if the key \
                does not exist"
        ),
        IfLock,
    ),
    responses(
        (status = 204, description = "The key does not exist now"),
        (status = 412, description = "`version-conflict`, or with `If-Lock` `fencing-token-stale`"),
    )
)]
pub(crate) async fn delete(
    Guarded(rest): Guarded,
    Call(caller, KeyPath(key)): Call<KeyPath>,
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

/// Executes `op` if all conditions hold; otherwise returns the conflict.
async fn write_if(
    rest: &Rest,
    caller: Caller,
    key: &Bytes,
    conditions: Vec<Compare>,
    op: Op,
) -> Result<TxnResponse, Problem> {
    // If a condition fails, the same transaction reads the key. So the conflict reports the very
    // revision that made it fail, which a second request could not guarantee.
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

/// The comparisons for `If-Match` and `If-None-Match`. A missing key has create and mod revision 0.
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
    fn conditions_become_comparisons() {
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
