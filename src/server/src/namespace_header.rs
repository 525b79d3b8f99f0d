//! Handles the `Quorate-Namespace` header, which selects a namespace for REST clients that can't
//! change their paths, such as those generated from OpenAPI.
//!
//! We fold the header into the path before any other stage runs, so permissions, quotas, tickets,
//! and the audit log treat both forms identically.

use http::{HeaderMap, HeaderName, Uri};
use recipes::names::Namespace;

use crate::rest_operations::RestOperation;

/// The name of the `Quorate-Namespace` header.
pub const NAMESPACE: HeaderName = HeaderName::from_static("quorate-namespace");

/// The reason why a `Quorate-Namespace` header is invalid.
#[derive(Clone, Debug)]
pub struct RejectedNamespace(pub String);

/// Returns the namespace in the `Quorate-Namespace` header, or `None` if there's no such header.
///
/// # Errors
///
/// Fails if the header is repeated or isn't a valid namespace name. The caller should reject the
/// request.
pub fn namespace_in_header(headers: &HeaderMap) -> Result<Option<Namespace>, RejectedNamespace> {
    let mut values = headers.get_all(NAMESPACE).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    if values.next().is_some() {
        return Err(RejectedNamespace(
            "duplicate Quorate-Namespace header".to_owned(),
        ));
    }
    Namespace::parse(value.to_str().unwrap_or_default())
        .map(Some)
        .map_err(|invalid| {
            RejectedNamespace(format!("invalid Quorate-Namespace header: {invalid}"))
        })
}

/// Returns `uri` with the header's namespace added to its path, or `None` if it doesn't need to
/// change.
///
/// Operations that don't belong to a namespace ignore the header, since clients typically send it
/// with every request.
///
/// # Errors
///
/// Fails if the header is invalid, the path names a different namespace, or the new URL is too
/// long. The caller should reject the request.
pub fn namespaced_uri(
    operation: Option<&RestOperation>,
    uri: &Uri,
    headers: &HeaderMap,
) -> Result<Option<Uri>, RejectedNamespace> {
    let Some(below) = uri.path().strip_prefix("/v1/") else {
        return Ok(None);
    };
    let Some(namespace) = namespace_in_header(headers)? else {
        return Ok(None);
    };
    let name = namespace.as_str();
    if let Some(named) = below.strip_prefix("ns/") {
        if named.split('/').next() == Some(name) {
            return Ok(None);
        }
        return Err(RejectedNamespace(format!(
            "the Quorate-Namespace header ({name:?}) doesn't match the namespace in the path; \
             specify only one of them"
        )));
    }
    if !operation.is_some_and(|operation| operation.is_in_namespace) {
        return Ok(None);
    }
    let path = format!("/v1/ns/{name}/{below}");
    let target = match uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path,
    };
    let too_long = || {
        RejectedNamespace(
            "the URL is too long after adding the namespace from the Quorate-Namespace header"
                .to_owned(),
        )
    };
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(target.parse().map_err(|_| too_long())?);
    Uri::from_parts(parts).map(Some).map_err(|_| too_long())
}
