//! Represents keys and values in JSON documents.
//!
//! The store holds raw bytes without any wrapper. We show them as text if they're valid UTF-8 and
//! as base64 otherwise, and always state a value's encoding. A value is only rendered as JSON if
//! the client asks for that, so the field's type doesn't depend on what was stored.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use configuration::item::is_too_deep;
use model::{KeyValue, RangeResponse, find_inexact_number};
use recipes::{is_managed, json_memory};
use rest_model::{ApiDuration, Encoding};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

use crate::problem::Problem;

/// The maximum memory for one page's parsed JSON, in bytes.
const PARSED_BYTES_MAX: usize = 64 * 1024 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum RequestedEncoding {
    /// Text if the value is valid UTF-8, and base64 otherwise.
    #[default]
    Auto,
    Base64,
    /// JSON if the value is valid JSON that clients can parse, and the same as `Auto` otherwise.
    Json,
}

/// The query parameter that controls how values are encoded in the response.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct EncodingParams {
    /// How to encode values in the response. `auto` (the default) returns UTF-8 as text and
    /// anything else as base64. `base64` always uses base64. `json` returns parsed JSON if the
    /// value is valid JSON nested at most 100 levels deep and no number in it would be rounded, and
    /// falls back to `auto` otherwise.
    #[serde(default)]
    #[param(value_type = Option<String>)]
    pub(crate) encoding: RequestedEncoding,
}

#[derive(Debug, PartialEq)]
pub(crate) struct EncodedValue {
    pub(crate) value: Value,
    pub(crate) encoding: Encoding,
}

/// A key-value pair and its metadata.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct KeyDocument {
    /// The key.
    #[schema(examples("app/color"))]
    pub(crate) key: String,
    /// Set to `base64` if the key isn't valid UTF-8, and omitted otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_encoding: Option<Encoding>,
    /// The stored value. This is a string unless `encoding` is `json`.
    #[schema(value_type = serde_json::Value, examples("blue"))]
    pub(crate) value: Value,
    /// How `value` is encoded.
    pub(crate) encoding: Encoding,
    /// The revision at which the key was created.
    pub(crate) create_revision: i64,
    /// The revision at which the key was last modified. This is also the key's ETag.
    pub(crate) mod_revision: i64,
    /// The number of times the key has been written, starting at 1 when it's created.
    pub(crate) version: i64,
    /// The session or lease that the key is attached to, if any. The key is deleted when the
    /// session expires or is closed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) session: Option<String>,
    /// Whether the key is managed by a recipe, such as a lock or queue. Don't write to managed keys
    /// directly: doing so could, for example, let two clients hold the same lock.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) managed: bool,
    /// How long until the key expires unless its session is renewed. Omitted in lists, in reads of
    /// older revisions, and when the cluster leader is unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_in: Option<ApiDuration>,
}

impl RequestedEncoding {
    pub(crate) fn show(self, bytes: &[u8]) -> EncodedValue {
        if self == Self::Json
            && let Ok(value) = serde_json::from_slice(bytes)
            && !is_too_deep(&value)
            && find_inexact_number(bytes).is_none()
        {
            return EncodedValue {
                value,
                encoding: Encoding::Json,
            };
        }
        match std::str::from_utf8(bytes) {
            Ok(text) if self != Self::Base64 => EncodedValue {
                value: text.into(),
                encoding: Encoding::Utf8,
            },
            _ => EncodedValue {
                value: STANDARD.encode(bytes).into(),
                encoding: Encoding::Base64,
            },
        }
    }

    /// Returns how many of the leading values fit on one page. The first value always fits.
    pub(crate) fn fitting<'v>(self, values: impl Iterator<Item = &'v [u8]>) -> usize {
        let mut memory = 0;
        let fitting = values.take_while(|value| {
            let has_capacity = memory < PARSED_BYTES_MAX;
            memory += if self == Self::Json {
                json_memory(value)
            } else {
                0
            };
            has_capacity
        });
        fitting.count()
    }

    /// Drops the keys that don't fit on the page.
    pub(crate) fn cut(self, read: &mut RangeResponse) {
        let fitting = self.fitting(read.kvs.iter().map(|kv| &kv.value[..]));
        read.more |= fitting < read.kvs.len();
        read.kvs.truncate(fitting);
    }

    pub(crate) fn document(self, kv: &KeyValue) -> KeyDocument {
        let (key, key_encoding) = show_key(&kv.key);
        let EncodedValue { value, encoding } = self.show(&kv.value);
        KeyDocument {
            key,
            key_encoding,
            value,
            encoding,
            create_revision: kv.create_revision.get(),
            mod_revision: kv.mod_revision.get(),
            version: kv.version,
            session: kv.lease.is_some().then(|| format!("{:x}", kv.lease.get())),
            managed: is_managed(&kv.key),
            expires_in: None,
        }
    }
}

/// How a value is encoded in the request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum InputEncoding {
    /// Plain UTF-8 text.
    #[default]
    Utf8,
    /// Base64-encoded bytes.
    Base64,
}

impl InputEncoding {
    pub(crate) fn read(self, text: String) -> Result<Bytes, Problem> {
        match self {
            Self::Utf8 => Ok(text.into()),
            Self::Base64 => {
                let bytes = STANDARD.decode(&text).map_err(|error| {
                    Problem::invalid(format!("`value` is not valid base64: {error}"))
                })?;
                Ok(bytes.into())
            }
        }
    }
}

/// Converts a key to a string, and also returns its encoding if it isn't plain text.
pub(crate) fn show_key(key: &[u8]) -> (String, Option<Encoding>) {
    match std::str::from_utf8(key) {
        Ok(text) => (text.to_owned(), None),
        Err(_) => (STANDARD.encode(key), Some(Encoding::Base64)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn value_falls_back_to_an_encoding_that_can_represent_it() {
        let shown = |value: Value, encoding| EncodedValue { value, encoding };
        assert_eq!(
            RequestedEncoding::Auto.show(b"42"),
            shown(json!("42"), Encoding::Utf8),
            "text stays a string"
        );
        assert_eq!(
            RequestedEncoding::Auto.show(b"\xff"),
            shown(json!("/w=="), Encoding::Base64)
        );
        assert_eq!(
            RequestedEncoding::Base64.show(b"42"),
            shown(json!("NDI="), Encoding::Base64)
        );
        assert_eq!(
            RequestedEncoding::Json.show(b"{\"a\":[1]}"),
            shown(json!({"a": [1]}), Encoding::Json)
        );
        assert_eq!(
            RequestedEncoding::Json.show(b"plain"),
            shown(json!("plain"), Encoding::Utf8)
        );
        assert_eq!(
            RequestedEncoding::Json.show(b"\xff"),
            shown(json!("/w=="), Encoding::Base64)
        );
        assert_eq!(
            RequestedEncoding::Json.show(b""),
            shown(json!(""), Encoding::Utf8)
        );
    }

    #[test]
    fn deeply_nested_json_is_returned_as_text() {
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        assert_eq!(
            RequestedEncoding::Json.show(deep.as_bytes()).encoding,
            Encoding::Utf8
        );
    }

    #[test]
    fn json_with_a_number_that_would_be_rounded_is_returned_as_text() {
        let text = r#"{"id":12345678901234567890123}"#;
        let shown = RequestedEncoding::Json.show(text.as_bytes());
        assert_eq!((shown.value, shown.encoding), (json!(text), Encoding::Utf8));
    }

    #[test]
    fn binary_key_reports_its_encoding() {
        assert_eq!(show_key(b"app/color"), ("app/color".to_owned(), None));
        assert_eq!(
            show_key(b"\xff"),
            ("/w==".to_owned(), Some(Encoding::Base64))
        );
    }
}
