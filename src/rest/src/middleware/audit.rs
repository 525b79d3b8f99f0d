//! Entries of this API in the audit log: method, path and outcome.

use api::audit::{Category, Entry, Outcome, SharedOrigin};
use axum::extract::Request;
use axum::response::Response;
use http::Method;
use percent_encoding::percent_decode_str;

use crate::middleware::envelope::REVISION;
use crate::problem::{Kind, Problem};

/// Begins the entry of a request. Requests for pages that only describe the API are not logged.
pub(crate) fn begin(request: &Request) -> Option<Entry> {
    let path = request.uri().path();
    let trail = SharedOrigin::of(request.extensions()).filter(|_| path.starts_with("/v1/"))?;
    let name: Vec<u8> = percent_decode_str(path).collect();
    Some(Entry::of_http(
        trail,
        request.method().clone(),
        name,
        category(request.method(), path),
    ))
}

/// Logs a request with its outcome.
pub(crate) fn end(entry: Entry, response: &Response) {
    let revision = response
        .headers()
        .get(REVISION)
        .and_then(|revision| revision.to_str().ok()?.parse().ok());
    entry.end(&outcome(response), revision);
}

fn category(method: &Method, path: &str) -> Category {
    if changes_something(method, path) {
        Category::Change
    } else {
        Category::Read
    }
}

/// Whether a request writes. Some POSTs do not: keepalives and the evaluation of flags.
pub(crate) fn changes_something(method: &Method, path: &str) -> bool {
    match *method {
        Method::GET | Method::HEAD | Method::OPTIONS => false,
        Method::POST => {
            !(path.ends_with("/keepalive")
                || path.ends_with("/sessions:keepalive")
                || path.contains("/ofrep/v1/evaluate/"))
        }
        _ => true,
    }
}

/// The outcome of a request. A problem is logged by its kind alone, because its detail may repeat
/// data of the request.
fn outcome(response: &Response) -> Outcome {
    match response.extensions().get::<Problem>().map(Problem::kind) {
        Some(kind @ (Kind::Unauthenticated | Kind::PermissionDenied)) => {
            Outcome::Denied(kind.slug().to_owned())
        }
        Some(kind) => Outcome::Failed(kind.slug().to_owned()),
        None if response.status().is_client_error() || response.status().is_server_error() => {
            Outcome::Failed(response.status().as_u16().to_string())
        }
        None => Outcome::Done,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn method_and_path_decide_whether_a_request_writes() {
        for (method, path, expected) in [
            (Method::GET, "/v1/kv/a", Category::Read),
            (Method::PUT, "/v1/kv/keepalive", Category::Change),
            (Method::DELETE, "/v1/sessions/1f", Category::Change),
            (Method::POST, "/v1/sessions", Category::Change),
            (Method::POST, "/v1/sessions/1f/keepalive", Category::Read),
            (Method::POST, "/v1/ns/a/sessions:keepalive", Category::Read),
            (
                Method::POST,
                "/v1/configs/a/b/ofrep/v1/evaluate/flags/c",
                Category::Read,
            ),
            (Method::POST, "/v1/configs/a/b/releases", Category::Change),
        ] {
            assert_eq!(category(&method, path), expected, "{method} {path}");
        }
    }
}
