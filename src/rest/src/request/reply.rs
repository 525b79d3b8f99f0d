//! Responses with a document and its store revision.

use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, VARY};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use model::Revision;
use serde::Serialize;

use crate::middleware::envelope::REVISION;

/// Returns 200 with a JSON document.
pub(crate) fn json_response(document: &impl Serialize) -> Response {
    let body = serde_json::to_vec(document).expect("the keys of all documents are strings");
    (
        [(CONTENT_TYPE, HeaderValue::from_static("application/json"))],
        body,
    )
        .into_response()
}

/// Responds with a document as of `revision`. The values of `headers` are numbers and escaped
/// paths, so they are always valid.
pub(crate) fn reply<const N: usize>(
    status: StatusCode,
    revision: Revision,
    headers: [(HeaderName, String); N],
    document: &impl Serialize,
) -> Response {
    let mut map = HeaderMap::new();
    for (name, value) in headers {
        map.insert(
            name,
            HeaderValue::try_from(value).expect("digits and escaped paths are header values"),
        );
    }
    map.insert(REVISION, revision.get().into());
    map.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    map.insert(VARY, HeaderValue::from_static("accept"));
    (status, map, json_response(document)).into_response()
}

/// A response without a document, at `revision`.
pub(crate) fn no_content(revision: Revision) -> Response {
    (
        StatusCode::NO_CONTENT,
        [(REVISION, HeaderValue::from(revision.get()))],
    )
        .into_response()
}

/// Returns 304: the client's copy is up to date at `revision`.
pub(crate) fn not_modified(revision: Revision, tag: String) -> Response {
    let mut map = HeaderMap::new();
    map.insert(
        ETAG,
        HeaderValue::try_from(tag).expect("digits in quotes are a header value"),
    );
    map.insert(REVISION, revision.get().into());
    map.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    map.insert(VARY, HeaderValue::from_static("accept"));
    (StatusCode::NOT_MODIFIED, map).into_response()
}
