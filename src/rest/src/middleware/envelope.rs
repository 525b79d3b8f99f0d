//! Adds the `Request-Id` and `Revision` headers to every response and serializes problems. This is
//! the outermost layer.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE,
};
use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use model::Revision;
use server::REQUEST_ID;

use crate::operation::BASE;
use crate::problem::{self, Kind, Problem};
use crate::request::header::short_header;
use crate::request::request_id::RequestId;
use crate::state::Rest;

/// The header that carries the store revision at the time of the response.
pub(crate) const REVISION: HeaderName = HeaderName::from_static("revision");

pub(crate) fn complete(rest: &Rest, response: &mut Response) {
    let id = rest.request_id();
    if let Some(mut problem) = response.extensions_mut().remove::<Problem>() {
        let revision = problem
            .revision()
            .unwrap_or_else(|| rest.handle().revision());
        response
            .headers_mut()
            .entry(REVISION)
            .or_insert(revision.get().into());
        if problem.kind() == Kind::StorageFull {
            problem.extensions_mut().cause =
                Some(if rest.handle().maintenance().is_short_of_disk() {
                    "disk"
                } else {
                    "quota"
                });
        }
        write_out(problem, id, revision, response);
    }
    let headers = response.headers_mut();
    headers
        .entry(REVISION)
        .or_insert_with(|| rest.handle().revision().get().into());
    headers.insert(REQUEST_ID, short_header(id));
}

fn write_out(problem: Problem, id: RequestId, revision: Revision, response: &mut Response) {
    if problem.kind() == Kind::Internal {
        tracing::error!(request_id = %id, detail = problem.detail(), "request failed with an internal error");
    }
    let is_unauthenticated = problem.kind() == Kind::Unauthenticated;
    let headers = response.headers_mut();
    if is_unauthenticated {
        headers
            .entry(WWW_AUTHENTICATE)
            .or_insert(HeaderValue::from_static("Bearer"));
    }
    headers.remove(CONTENT_LENGTH);
    headers.insert(
        CONTENT_TYPE,
        HeaderValue::from_static(problem::CONTENT_TYPE),
    );
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if let Some(delay) = problem.delay() {
        // The header only allows whole seconds. The body has the exact delay.
        headers.insert(RETRY_AFTER, delay.as_secs().max(1).into());
    }
    let document = problem.into_document(id.to_string(), revision);
    let json =
        serde_json::to_vec(&document).expect("a document of texts and numbers is always JSON");
    *response.body_mut() = Body::from(json);
}

pub(crate) async fn not_found(State(rest): State<Rest>, request: Request) -> Problem {
    let fallback = if request.uri().path().starts_with(BASE) {
        "see /docs for the available endpoints"
    } else {
        "REST API paths start with /v1 and are listed at /docs"
    };
    let detail = format!("path {} not found", path(&request));
    Problem::new(Kind::NotFound, detail).with_note(advice(&rest, &request, fallback))
}

/// Rejects an unsupported method. The router adds the `Allow` header.
pub(crate) async fn method_not_allowed(State(rest): State<Rest>, request: Request) -> Problem {
    let detail = format!("{} doesn't support {}", path(&request), request.method());
    let fallback = "see the Allow header for the supported methods";
    Problem::new(Kind::MethodNotAllowed, detail).with_note(advice(&rest, &request, fallback))
}

fn advice(rest: &Rest, request: &Request, fallback: &str) -> String {
    match rest
        .suggestions
        .find(request.method(), request.uri().path())
    {
        Some(suggestion) => format!("{suggestion} See /docs for all operations"),
        None => fallback.to_owned(),
    }
}

/// Returns the path as the client sent it, truncated for display.
fn path(request: &Request) -> String {
    const SHOWN_CHARS: usize = 200;
    request.uri().path().chars().take(SHOWN_CHARS).collect()
}
