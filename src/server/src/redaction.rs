//! Keeps misplaced credentials out of logs and traces.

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
    let segments: Vec<_> = path.split('/').map(redact_token).collect();
    segments.join("/").into()
}

/// Hides the secret when someone logs in with a token or `name:password` as their user name.
pub(crate) fn redact_login(name: &str) -> String {
    match redact_token(name).split_once(':') {
        Some((user, _password)) => format!("{user}:[password]"),
        None => redact_token(name).to_owned(),
    }
}

fn redact_token(text: &str) -> &str {
    let is_token = text.contains(JWT_START) && text.matches('.').count() >= 2;
    if is_token { "[token]" } else { text }
}
