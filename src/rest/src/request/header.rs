//! Formats and parses header values.

use std::fmt::Display;
use std::io::Write;

use axum::http::{HeaderMap, HeaderValue};
use percent_encoding::percent_decode_str;

use crate::problem::Problem;

/// Formats an ID or tag of at most 32 visible ASCII characters as a header value. This allocates
/// once, whereas `to_string` can take up to four allocations.
pub(crate) fn short_header(value: impl Display) -> HeaderValue {
    let mut buffer = [0; 32];
    let mut free = &mut buffer[..];
    write!(free, "{value}").expect("the value is short");
    let free = free.len();
    HeaderValue::from_bytes(&buffer[..buffer.len() - free]).expect("the value is visible ASCII")
}

/// Parses an RFC 9651 string (`"a"`) or display string (`%"%c3%bc"`) at the start of `text`.
/// Returns the decoded string and the remaining text.
pub(crate) fn structured_string(text: &str) -> Option<(String, &str)> {
    if let Some(display) = text.strip_prefix("%\"") {
        let (encoded, rest) = display.split_once('"')?;
        let decoded = percent_decode_str(encoded).decode_utf8().ok()?;
        return Some((decoded.into_owned(), rest));
    }
    let mut found = String::new();
    let mut chars = text.strip_prefix('"')?.char_indices();
    while let Some((at, char)) = chars.next() {
        match char {
            '"' => return Some((found, &text[at + 2..])),
            '\\' => found.push(
                chars
                    .next()
                    .map(|(_, char)| char)
                    .filter(|char| matches!(char, '"' | '\\'))?,
            ),
            ' '..='~' => found.push(char),
            _ => return None,
        }
    }
    None
}

/// Returns whether the request has the header `name`, whose only valid value is `on`.
pub(crate) fn is_switched_on(headers: &HeaderMap, name: &str, on: &str) -> Result<bool, Problem> {
    match headers.get_all(name).iter().find(|value| *value != on) {
        Some(other) => Err(Problem::invalid(format!(
            "{name} must be {on}, not {other:?}"
        ))),
        None => Ok(headers.contains_key(name)),
    }
}
