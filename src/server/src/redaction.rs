//! Keeps access tokens out of the request paths that we log and trace.

use std::borrow::Cow;

/// Every JWT starts with this, the base64 encoding of `{"`.
const JWT_START: &str = "eyJ";

/// Hides any path segment that contains a JWT, as when someone revokes a token by its value instead
/// of its ID.
#[must_use]
pub fn redact_path(path: &str) -> Cow<'_, str> {
    if !path.contains(JWT_START) {
        return path.into();
    }
    let segments = path.split('/').map(|segment| {
        let is_token = segment.contains(JWT_START) && segment.matches('.').count() >= 2;
        if is_token { "[token]" } else { segment }
    });
    segments.collect::<Vec<_>>().join("/").into()
}
