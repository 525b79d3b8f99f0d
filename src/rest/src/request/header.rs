//! Values of response headers.

use std::fmt::Display;
use std::io::Write;

use axum::http::HeaderValue;

/// The header value for an id or a tag of at most 32 visible ASCII characters. It takes one
/// allocation, and `to_string` up to four.
pub(crate) fn short_header(value: impl Display) -> HeaderValue {
    let mut buffer = [0; 32];
    let mut free = &mut buffer[..];
    write!(free, "{value}").expect("the value is short");
    let free = free.len();
    HeaderValue::from_bytes(&buffer[..buffer.len() - free]).expect("the value is visible ASCII")
}
