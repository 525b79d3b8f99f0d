//! Builds responses that carry a document and the store revision.

use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, VARY};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use model::Revision;
use serde::Serialize;

use crate::middleware::envelope::REVISION;

/// How many headers to allocate room for, including those that the middleware adds.
const USUAL_HEADERS: usize = 10;

/// The initial buffer size in bytes, which is enough for most documents.
const USUAL_DOCUMENT_BYTES: usize = 512;

/// Builds a 200 response with the given content type and body.
pub(crate) fn with_content(content_type: HeaderValue, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.headers_mut() = HeaderMap::with_capacity(USUAL_HEADERS);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}

/// Builds a 200 response with a JSON body.
pub(crate) fn json_response(document: &impl Serialize) -> Response {
    const JSON: HeaderValue = HeaderValue::from_static("application/json");
    let mut body = Vec::with_capacity(USUAL_DOCUMENT_BYTES);
    serde_json::to_writer(&mut body, document).expect("the keys of all documents are strings");
    with_content(JSON, body)
}

/// Builds a response with `document` as of `revision`. The values in `headers` are numbers or
/// escaped paths, so they're always valid.
pub(crate) fn reply<const N: usize>(
    status: StatusCode,
    revision: Revision,
    headers: [(HeaderName, String); N],
    document: &impl Serialize,
) -> Response {
    let mut response = json_response(document);
    *response.status_mut() = status;
    let map = response.headers_mut();
    for (name, value) in headers {
        map.insert(
            name,
            HeaderValue::try_from(value).expect("digits and escaped paths are header values"),
        );
    }
    map.insert(REVISION, revision.get().into());
    map.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    map.insert(VARY, HeaderValue::from_static("accept"));
    response
}

/// Builds the response for deleting something that was already gone. That counts as a success so
/// that retries are safe, but a header lets a person find out that nothing happened.
pub(crate) fn nothing_deleted() -> Response {
    (StatusCode::NO_CONTENT, [("quorate-deleted", "false")]).into_response()
}

pub(crate) fn no_content(revision: Revision) -> Response {
    (
        StatusCode::NO_CONTENT,
        [(REVISION, HeaderValue::from(revision.get()))],
    )
        .into_response()
}

/// Builds a 304 response, which tells the client that its copy is current as of `revision`.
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
