//! Entries of this API in the audit log: method, path and outcome.

use axum::extract::Request;
use axum::response::Response;
use percent_encoding::percent_decode_str;
use server::audit::{Category, Entry, Outcome, SharedOrigin};

use crate::middleware::envelope::REVISION;
use crate::operation::Operation;
use crate::problem::{Kind, Problem};

/// Begins the entry of a request, if there is an audit log. A request without an operation changes
/// nothing.
pub(crate) fn begin(operation: Option<&Operation>, request: &Request) -> Option<Entry> {
    let trail = SharedOrigin::from_extensions(request.extensions())?;
    let path: Vec<u8> = percent_decode_str(request.uri().path()).collect();
    let category = operation.map_or(Category::Read, |operation| operation.facts.audit);
    Some(Entry::from_http(
        trail,
        request.method().clone(),
        path,
        category,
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
