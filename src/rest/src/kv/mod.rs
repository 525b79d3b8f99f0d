//! Single keys: their stored bytes, or a document with metadata.
//!
//! These are the store's own keys, the same as in etcd's API. They have no namespace prefix.

pub(crate) mod changes;
pub(crate) mod list;
pub(crate) mod snapshot;
pub(crate) mod watch;
pub(crate) mod watch_stream;
pub(crate) mod write;

use api::{range_bytes, read_with_memory};
use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, ETAG, IF_NONE_MATCH, VARY, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use model::{KeyRange, KeyValue, RangeRequest, Revision};
use node::Keys;

use crate::middleware::envelope::REVISION;
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::conditions::{Tags, accepts, etag};
use crate::request::path::KeyPath;
use crate::request::query::Query;
use crate::request::reply::{json_response, with_content};
use crate::request::value::{KeyDocument, RequestedEncoding};
use crate::request::wait;
use crate::session::record::expires_in;
use crate::state::Rest;

/// Consistency of a read, and the revision that it requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadConsistency {
    /// Whether the member may respond without contacting the others.
    serializable: bool,
    /// Zero is the newest.
    revision: Revision,
    /// Oldest acceptable revision, which the client has read at any member.
    min_revision: Revision,
}

impl ReadConsistency {
    /// Reads parameters `consistency`, `revision` and `min_revision`.
    pub(crate) fn of(query: &mut Query) -> Result<Self, Problem> {
        let choices = [("linearizable", false), ("stale", true)];
        let serializable = query.choice("consistency", &choices)?.unwrap_or(false);
        let mut revision = |name| {
            query
                .positive(name)
                .map(|revision| revision.map_or(Revision::ZERO, Revision::new))
        };
        Ok(Self {
            serializable,
            revision: revision("revision")?,
            min_revision: revision("min_revision")?,
        })
    }

    /// Waits until this member has reached `min_revision`. It contacts other members only if it is
    /// behind.
    pub(crate) async fn wait_for_min_revision(self, rest: &Rest) -> Result<(), Problem> {
        if self.min_revision <= rest.handle.revision() {
            return Ok(());
        }
        rest.handle
            .confirm_reads()
            .await
            .map_err(Problem::of_read)?;
        if self.min_revision <= rest.handle.revision() {
            return Ok(());
        }
        let detail = format!(
            "the store has not reached min_revision, which is {}",
            self.min_revision
        );
        Err(Problem::new(Kind::RevisionInFuture, detail))
    }

    /// A read of `range` with this consistency.
    pub(crate) fn read(self, range: KeyRange) -> RangeRequest {
        RangeRequest {
            serializable: self.serializable,
            ..RangeRequest::new(range).at(self.revision)
        }
    }
}

/// Shows the value of a key: its stored bytes, or a document with `Accept: application/json`.
///
/// With `wait` and `If-None-Match`, the request waits for a change, and the response is 304 if none
/// comes. With `wait` alone, it waits until the key exists.
#[utoipa::path(
    get,
    path = "/kv/{*key}",
    operation_id = "getKey",
    tag = "kv",
    params(
        (
            "key" = String,
            Path,
            description = "The key: the rest of the path, slashes included; other bytes as %XX. A \
                key that begins with a slash: `%2F…`",
            example = "app/color"
        ),
        (
            "consistency" = Option<String>,
            Query,
            description = "`linearizable`, which is the default, or `stale`"
        ),
        ("revision" = Option<i64>, Query, description = "Reads at this revision"),
        (
            "min_revision" = Option<i64>,
            Query,
            description = "Shows no older state, even with `consistency=stale`: the `Revision` of \
                an earlier response by any member"
        ),
        (
            "wait" = Option<String>,
            Query,
            description = "Longest wait for a change, or for the key: up to `10m`",
            example = "30s"
        ),
        (
            "encoding" = Option<String>,
            Query,
            description = "For a document: `auto`, `base64` or `json`"
        ),
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "`mod_revision` in quotes: 304 if it has not changed"
        ),
    ),
    responses(
        (status = 200, description = "The key exists", content(
            (KeyDocument = "application/json"),
            (Vec<u8> = "application/octet-stream"),
        ), headers(("ETag" = String, description = "`mod_revision` in quotes"))),
        (status = 304, description = "The key has not changed"),
        (status = 404, description = "`key-not-found`"),
        (status = 410, description = "`revision-compacted`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    KeyPath(key): KeyPath,
    mut query: Query,
    request: Request,
) -> Result<Response, Problem> {
    // The extractor `HeaderMap` would copy them.
    let headers = request.into_parts().0.headers;
    let consistency = ReadConsistency::of(&mut query)?;
    let wanted = RequestedEncoding::of(&mut query)?;
    let wait = wait::in_query(&mut query)?;
    query.finish()?;
    let unless = Tags::parse(&headers, &IF_NONE_MATCH)?;
    if !wait.is_zero() {
        if consistency.revision.get() > 0 {
            return Err(Problem::invalid(
                "give either \"wait\" or \"revision\": a past revision does not change",
            ));
        }
        let has_changed = |keys: &Keys| match (keys.first_created(), &unless) {
            (Some(kv), Some(known)) => !known.matches(kv.mod_revision),
            (found, known) => found.is_some() || known.is_some(),
        };
        let range = KeyRange::Single(key.clone());
        let update = rest
            .handle
            .wait_until(&caller, range, wait, |keys| has_changed(keys).then_some(()));
        rest.unless_stopping(update)
            .await?
            .map_err(Problem::of_read)?;
    }
    consistency.wait_for_min_revision(&rest).await?;
    let request = consistency.read(KeyRange::Single(key));
    let read = read_with_memory(
        0,
        || rest.handle.range(&caller, request.clone()),
        range_bytes,
    )
    .await
    .map_err(Problem::of_read)?;
    let Some(kv) = read.kvs.into_iter().next() else {
        return Err(Problem::new(Kind::KeyNotFound, "there is no such key").seen_at(read.revision));
    };
    let is_known = unless.is_some_and(|tags| tags.matches(kv.mod_revision));
    let mut response = if is_known {
        StatusCode::NOT_MODIFIED.into_response()
    } else if accepts(&headers, "application/json") {
        let is_present = kv.lease.is_some()
            && !consistency.serializable
            && consistency.revision == Revision::ZERO;
        let expires_in = if is_present {
            expires_in(&rest, &kv).await
        } else {
            None
        };
        let response = || {
            json_response(&KeyDocument {
                expires_in,
                ..wanted.document(&kv)
            })
        };
        rest.render(&caller, kv.value.len(), response).await
    } else {
        raw(&kv)
    };
    let headers = response.headers_mut();
    headers.insert(REVISION, read.revision.get().into());
    headers.insert(ETAG, etag(kv.mod_revision));
    headers.insert(VARY, HeaderValue::from_static("accept"));
    // Caches may store the response, but have to revalidate it with the ETag.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    Ok(response)
}

/// A response with the stored bytes. The headers keep browsers from running them, because any
/// client can store a page there.
fn raw(kv: &KeyValue) -> Response {
    const BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");
    const NO_SNIFF: HeaderValue = HeaderValue::from_static("nosniff");
    let mut response = with_content(BYTES, kv.value.clone());
    response
        .headers_mut()
        .insert(X_CONTENT_TYPE_OPTIONS, NO_SNIFF);
    response
}
