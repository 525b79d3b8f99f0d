//! Records the action, target, and outcome of REST requests in the audit log.

use axum::http::request::Parts;
use axum::response::Response;
use percent_encoding::percent_decode_str;
use recipes::config::is_config_key;
use recipes::names::Namespace;
use serde::Deserialize;
use server::audit::{Category, Details, Entry, Outcome};
use server::{Call, redact_path};

use crate::config::item::SecretsParams;
use crate::middleware::envelope::REVISION;
use crate::operation::Target;
use crate::problem::{Kind, Problem};
use crate::request::request_id::RequestId;
use crate::request::resolved::Resolved;

/// The reason for a forced release is truncated to this many characters.
const REASON_CHARS_MAX: usize = 1024;

/// A response extension that's added when a token is created. It holds the token's record, without
/// the token itself.
#[derive(Clone)]
pub(crate) struct CreatedToken(pub(crate) serde_json::Value);

/// A response extension that's added when a release makes a key non-secret.
#[derive(Clone)]
pub(crate) struct EndedSecrecy;

/// The only query parameters that we log. The others may contain credentials or values.
#[derive(Default, Deserialize)]
struct AuditedParams {
    force: Option<bool>,
    reason: Option<String>,
}

/// Starts an entry if the audit log is enabled. A request that doesn't match an operation can't
/// change anything, so it counts as a read.
pub(crate) fn begin(
    call: &Call,
    id: RequestId,
    head: &Parts,
    resolved: Option<&Resolved>,
) -> Option<Entry> {
    let trail = call.origin()?.clone();
    let path: Vec<u8> = percent_decode_str(&redact_path(head.uri.path())).collect();
    let details = Details {
        request_id: Some(id),
        ..resolved.map_or_else(Details::default, details)
    };
    let is_raw_config = resolved.is_some_and(writes_raw_config);
    let category = if details.force || details.reveals_secrets || is_raw_config {
        Category::Change
    } else {
        resolved.map_or(Category::Read, |resolved| resolved.facts.audit)
    };
    Some(Entry::from_http(
        trail,
        head.method.clone(),
        path,
        category,
        details,
    ))
}

/// Returns whether the request writes a configuration key through the plain key-value API, which
/// can alter the live release.
fn writes_raw_config(resolved: &Resolved) -> bool {
    resolved.facts.audit == Category::Routine
        && resolved.keys.as_ref().is_some_and(|key| is_config_key(key))
}

/// Collects the details to log. Parameters that the operation doesn't take are ignored, so clients
/// can't inject false details.
fn details(
    Resolved {
        operation, query, ..
    }: &Resolved,
) -> Details {
    let params: AuditedParams = query.peek().unwrap_or_default();
    let force = params.force == Some(true) && operation.takes("force");
    let reason = params.reason.filter(|_| force);
    Details {
        operation: Some(&operation.id),
        reveals_secrets: operation.takes("secrets") && SecretsParams::is_reveal_in(query),
        force,
        force_reason: reason.map(|reason| reason.chars().take(REASON_CHARS_MAX).collect()),
        ..Details::default()
    }
}

/// Records an authenticated request's namespace, taking it from the path or else from the access
/// token.
pub(crate) fn record_namespace(call: &Call, resolved: &Resolved) {
    let Some(trail) = call.origin() else {
        return;
    };
    let namespace = match resolved.facts.target {
        Target::Cluster => Namespace::parse(resolved.part("namespace")).ok(),
        target if target.is_in_namespace() => resolved.namespace_or(call.home()),
        _ => None,
    };
    if let Some(namespace) = namespace {
        trail.set_namespace(namespace);
    }
}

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

/// Returns the outcome to log. We only log a problem's kind, because its detail may echo data from
/// the request.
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
