//! Entries of this API in the audit log: what a request does, where, and its outcome.

use axum::extract::Request;
use axum::response::Response;
use percent_encoding::percent_decode_str;
use recipes::config::is_config_key;
use recipes::names::Namespace;
use serde::Deserialize;
use server::audit::{Category, Details, Entry, Outcome, SharedOrigin};
use server::redact_path;

use crate::config::item::SecretsParams;
use crate::middleware::envelope::REVISION;
use crate::operation::{Operation, Target, home_of, namespace_in};
use crate::problem::{Kind, Problem};
use crate::request::query;
use crate::request::request_id::RequestId;

/// Length in characters at which the reason for `force` is cut.
const REASON_CHARS_MAX: usize = 1024;

/// An extension of the response that creates a token: its record, without the token itself.
#[derive(Clone)]
pub(crate) struct CreatedToken(pub(crate) serde_json::Value);

/// An extension of the response to a release that ends the secrecy of a key.
#[derive(Clone)]
pub(crate) struct EndedSecrecy;

/// The only parameters that reach the log. Others may be credentials or values.
#[derive(Default, Deserialize)]
struct AuditedParams {
    force: Option<bool>,
    reason: Option<String>,
}

/// Begins the entry of a request, if there is an audit log. A request without an operation changes
/// nothing.
pub(crate) fn begin(
    operation: Option<&'static Operation>,
    id: RequestId,
    request: &Request,
) -> Option<Entry> {
    let trail = SharedOrigin::from_extensions(request.extensions())?;
    let path: Vec<u8> = percent_decode_str(&redact_path(request.uri().path())).collect();
    let details = Details {
        request_id: Some(id),
        ..operation.map_or_else(Details::default, |operation| details(operation, request))
    };
    let is_raw_config = operation.is_some_and(|operation| writes_raw_config(operation, request));
    let category = if details.force || details.reveals_secrets || is_raw_config {
        Category::Change
    } else {
        operation.map_or(Category::Read, |operation| {
            operation.facts_for(request.uri()).audit
        })
    };
    let method = request.method().clone();
    Some(Entry::from_http(trail, method, path, category, details))
}

/// Whether a request writes a key of a configuration as a plain key, which can change the live
/// release.
fn writes_raw_config(operation: &Operation, request: &Request) -> bool {
    operation.facts.target == Target::Keys
        && operation.facts.audit == Category::Routine
        && operation
            .keys(request.uri())
            .is_some_and(|key| is_config_key(&key))
}

/// Ignores parameters that the operation lacks, so that no client adds false details.
fn details(operation: &'static Operation, request: &Request) -> Details {
    let params: AuditedParams = query::peek(request.uri()).unwrap_or_default();
    let force = params.force == Some(true) && operation.takes("force");
    let reason = params.reason.filter(|_| force);
    Details {
        operation: Some(&operation.id),
        reveals_secrets: operation.takes("secrets") && SecretsParams::is_reveal_in(request.uri()),
        force,
        force_reason: reason.map(|reason| reason.chars().take(REASON_CHARS_MAX).collect()),
        ..Details::default()
    }
}

/// Records the namespace of an authenticated request: that of its path, or else of its token.
pub(crate) fn record_namespace(operation: Option<&Operation>, request: &Request) {
    let extensions = request.extensions();
    let Some((trail, operation)) = extensions.get::<SharedOrigin>().zip(operation) else {
        return;
    };
    let namespace = match operation.facts.target {
        Target::Cluster => Namespace::parse(&operation.segment("{namespace}", request.uri())).ok(),
        target if target.is_in_namespace() => {
            namespace_in(request.uri(), home_of(extensions.get()))
        }
        _ => None,
    };
    if let Some(namespace) = namespace {
        trail.set_namespace(namespace);
    }
}

/// Logs a request with its outcome.
pub(crate) fn end(mut entry: Entry, response: &Response) {
    if let Some(details) = entry.details_mut() {
        let extensions = response.extensions();
        details.created_token = extensions.get().map(|CreatedToken(record)| record.clone());
        details.ends_secrecy = extensions.get::<EndedSecrecy>().is_some();
    }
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
