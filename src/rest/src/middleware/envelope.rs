//! The outermost layer: adds `Request-Id` and `Revision` to every response, and serialises
//! problems.

use axum::body::Body;
use axum::extract::Request;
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
use crate::request::removed::advice_for_path;
use crate::request::request_id::RequestId;
use crate::state::Rest;

/// Header with the store revision at the time of the response.
pub(crate) const REVISION: HeaderName = HeaderName::from_static("revision");

/// Completes the response to the request `id`.
pub(crate) fn complete(rest: &Rest, id: RequestId, response: &mut Response) {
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
        tracing::error!(request_id = %id, detail = problem.detail(), "a request failed");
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
        // The header counts whole seconds; the document is exact.
        headers.insert(RETRY_AFTER, delay.as_secs().max(1).into());
    }
    let document = problem.into_document(id.to_string(), revision);
    let json =
        serde_json::to_vec(&document).expect("a document of texts and numbers is always JSON");
    *response.body_mut() = Body::from(json);
}

/// The response to a path without a route.
pub(crate) async fn not_found(request: Request) -> Problem {
    let advice = match request.uri().path() {
        path if path.starts_with(BASE) => {
            advice_for_path(path).unwrap_or("/docs lists all resources")
        }
        _ => "the paths of the REST API begin with /v1, and /docs lists them",
    };
    Problem::new(
        Kind::NotFound,
        format!("there is no resource at {}; {advice}", path(&request)),
    )
}

/// The response to a method that the route does not have. The router adds `Allow`.
pub(crate) async fn method_not_allowed(request: Request) -> Problem {
    let detail = format!(
        "{} is not a method of {}; the header Allow lists its methods",
        request.method(),
        path(&request)
    );
    Problem::new(Kind::MethodNotAllowed, detail)
}

/// The path as the client sent it, shortened for people.
fn path(request: &Request) -> String {
    const SHOWN_CHARS: usize = 200;
    request.uri().path().chars().take(SHOWN_CHARS).collect()
}
