//! Serves individual keys, either as raw bytes or as a document with metadata.
//!
//! These are the store's raw keys, the same ones that the etcd API uses, so they don't get a
//! namespace prefix.

pub(crate) mod changes;
pub(crate) mod list;
pub(crate) mod routes;
pub(crate) mod watch;
pub(crate) mod watch_stream;
pub(crate) mod write;

use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, ETAG, IF_NONE_MATCH, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use coordination::Keys;
use model::{KeyRange, KeyValue, RangeRequest, Revision};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::middleware::envelope::REVISION;
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::conditions::{Tags, etag};
use crate::request::path::KeyPath;
use crate::request::query::{Positive, Query};
use crate::request::reply::{json_response, with_content};
use crate::request::value::{EncodingParams, KeyDocument};
use crate::request::wait::WaitParams;
use crate::session::lifetime::expires_in;
use crate::state::Rest;

/// The consistency and revision that a read requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadConsistency {
    /// Whether the member may answer without contacting its peers.
    serializable: bool,
    /// The revision to read at, or zero for the latest.
    revision: Revision,
    /// The oldest acceptable revision. The client may have seen this revision on any member.
    min_revision: Revision,
}

/// Query parameters for reading keys.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ReadParams {
    /// The read consistency: `linearizable` (the default) always returns the latest data, while
    /// `stale` can return older data
    #[param(value_type = Option<String>)]
    consistency: Option<Consistency>,
    /// Read the data as it was at this revision. Can't be combined with `page_token`, which already
    /// specifies a revision
    #[param(value_type = Option<i64>)]
    revision: Option<Positive>,
    /// Never return data older than this revision, even with `consistency=stale`. Use the
    /// `Revision` header of an earlier response, no matter which member sent it
    #[param(value_type = Option<i64>)]
    min_revision: Option<Positive>,
}

#[derive(PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Consistency {
    Linearizable,
    Stale,
}

struct FoundKey {
    kv: KeyValue,
    /// The store revision at which the key was read.
    revision: Revision,
    /// Whether `If-None-Match` matches this version of the key.
    is_cached: bool,
}

impl ReadConsistency {
    pub(crate) fn new(params: &ReadParams) -> Self {
        let revision = |Positive(number)| Revision::new(number);
        Self {
            serializable: params.consistency == Some(Consistency::Stale),
            revision: params.revision.map_or(Revision::ZERO, revision),
            min_revision: params.min_revision.map_or(Revision::ZERO, revision),
        }
    }

    /// Waits for this member to reach `min_revision`. We only contact its peers if it's behind.
    pub(crate) async fn wait_for_min_revision(self, rest: &Rest) -> Result<(), Problem> {
        if self.min_revision <= rest.handle().revision() {
            return Ok(());
        }
        rest.handle()
            .confirm_reads()
            .await
            .map_err(Problem::from_read_error)?;
        if self.min_revision <= rest.handle().revision() {
            return Ok(());
        }
        let detail = format!(
            "the store hasn't reached min_revision {} yet",
            self.min_revision
        );
        Err(Problem::new(Kind::RevisionInFuture, detail))
    }

    pub(crate) fn read(self, range: KeyRange) -> RangeRequest {
        RangeRequest {
            serializable: self.serializable,
            ..RangeRequest::new(range).at(self.revision)
        }
    }
}

/// Get a key's value. Returns the value as raw bytes, regardless of the `Accept` header.
///
/// To wait for the key to change, send `wait` with `If-None-Match`. The request returns 304 if
/// nothing changes in that time. To wait for the key to exist, send `wait` on its own.
#[utoipa::path(
    get,
    path = "/kv/{*key}",
    operation_id = "getKey",
    tag = "kv",
    params(
        (
            "key" = String,
            Path,
            description = "The key, which can contain slashes. Percent-encode any special bytes, \
                 and encode a leading slash as `%2F`",
            example = "app/color"
        ),
        ReadParams,
        WaitParams,
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "The `mod_revision` you last saw, in double quotes. The request \
                 returns 304 if the key hasn't changed"
        ),
    ),
    responses(
        (status = 200, description = "The key's value", content(
            (Vec<u8> = "application/octet-stream"),
        ), headers(("ETag" = String, description = "The key's `mod_revision`, in double quotes"))),
        (status = 304, description = "The key hasn't changed"),
        (status = 404, description = "`key-not-found`"),
        (status = 410, description = "`revision-compacted`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    KeyPath(key): KeyPath,
    Query((read, wait)): Query<(ReadParams, WaitParams)>,
    request: Request,
) -> Result<Response, Problem> {
    // The `HeaderMap` extractor would make a copy, so we take the headers from the request instead.
    let headers = request.into_parts().0.headers;
    let consistency = ReadConsistency::new(&read);
    let found = find(
        &rest,
        &caller,
        key,
        consistency,
        wait.duration(&rest)?,
        headers,
    )
    .await?;
    Ok(found.complete(if found.is_cached {
        StatusCode::NOT_MODIFIED.into_response()
    } else {
        raw(&found.kv)
    }))
}

/// Get a key with its metadata. Returns the key's value, revisions, and session as JSON.
///
/// To wait for the key to change, send `wait` with `If-None-Match`. The request returns 304 if
/// nothing changes in that time. To wait for the key to exist, send `wait` on its own.
#[utoipa::path(
    get,
    path = "/kv-entries/{*key}",
    operation_id = "getKeyEntry",
    tag = "kv",
    params(
        (
            "key" = String,
            Path,
            description = "The key, which can contain slashes. Percent-encode any special bytes, \
                 and encode a leading slash as `%2F`",
            example = "app/color"
        ),
        ReadParams,
        WaitParams,
        EncodingParams,
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "The `mod_revision` you last saw, in double quotes. The request \
                 returns 304 if the key hasn't changed"
        ),
    ),
    responses(
        (status = 200, description = "The key, with its value and metadata", body = KeyDocument, headers(
            ("ETag" = String, description = "The key's `mod_revision`, in double quotes"))),
        (status = 304, description = "The key hasn't changed"),
        (status = 404, description = "`key-not-found`"),
        (status = 410, description = "`revision-compacted`"),
    )
)]
pub(crate) async fn show_entry(
    State(rest): State<Rest>,
    caller: Caller,
    KeyPath(key): KeyPath,
    Query((read, wait, values)): Query<(ReadParams, WaitParams, EncodingParams)>,
    request: Request,
) -> Result<Response, Problem> {
    let headers = request.into_parts().0.headers;
    let consistency = ReadConsistency::new(&read);
    let found = find(
        &rest,
        &caller,
        key,
        consistency,
        wait.duration(&rest)?,
        headers,
    )
    .await?;
    if found.is_cached {
        return Ok(found.complete(StatusCode::NOT_MODIFIED.into_response()));
    }
    let kv = &found.kv;
    let is_present =
        kv.lease.is_some() && !consistency.serializable && consistency.revision == Revision::ZERO;
    let expires_in = if is_present {
        expires_in(&rest.coordinator, kv).await
    } else {
        None
    };
    let wanted = values.encoding;
    let response = || {
        json_response(&KeyDocument {
            expires_in,
            ..wanted.document(kv)
        })
    };
    let response = rest
        .coordinator
        .render(&caller, kv.value.len(), response)
        .await;
    Ok(found.complete(response))
}

/// Reads a key, waiting first if the request asked us to.
async fn find(
    rest: &Rest,
    caller: &Caller,
    key: Bytes,
    consistency: ReadConsistency,
    wait: Duration,
    headers: HeaderMap,
) -> Result<FoundKey, Problem> {
    let unless = Tags::parse(&headers, &IF_NONE_MATCH)?;
    if !wait.is_zero() {
        if consistency.revision.get() > 0 {
            return Err(Problem::invalid(
                "\"wait\" and \"revision\" can't be used together, because past revisions never \
                 change",
            ));
        }
        let has_changed = |keys: &Keys| match (keys.first_created(), &unless) {
            (Some(kv), Some(known)) => !known.matches(kv.mod_revision),
            (found, known) => found.is_some() || known.is_some(),
        };
        let range = KeyRange::Single(key.clone());
        let update = rest
            .coordinator
            .wait_until(caller, range, wait, |keys| has_changed(keys).then_some(()));
        rest.unless_stopping(update)
            .await?
            .map_err(Problem::from_read_error)?;
    }
    consistency.wait_for_min_revision(rest).await?;
    let request = consistency.read(KeyRange::Single(key));
    let read = rest
        .call()
        .read_range(request)
        .await
        .map_err(Problem::from_read_error)?;
    let Some(kv) = read.kvs.into_iter().next() else {
        return Err(Problem::new(Kind::KeyNotFound, "key not found").seen_at(read.revision));
    };
    Ok(FoundKey {
        is_cached: unless.is_some_and(|tags| tags.matches(kv.mod_revision)),
        kv,
        revision: read.revision,
    })
}

impl FoundKey {
    /// Adds the headers that all responses for this key have in common.
    fn complete(&self, mut response: Response) -> Response {
        let headers = response.headers_mut();
        headers.insert(REVISION, self.revision.get().into());
        headers.insert(ETAG, etag(self.kv.mod_revision));
        // Caches may store the response, but they have to revalidate it with the ETag.
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        response
    }
}

/// Returns a value as raw bytes. Any client could have stored a web page as the value, so we set
/// headers that stop browsers from executing it.
fn raw(kv: &KeyValue) -> Response {
    const BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");
    const NO_SNIFF: HeaderValue = HeaderValue::from_static("nosniff");
    let mut response = with_content(BYTES, kv.value.clone());
    response
        .headers_mut()
        .insert(X_CONTENT_TYPE_OPTIONS, NO_SNIFF);
    response
}
