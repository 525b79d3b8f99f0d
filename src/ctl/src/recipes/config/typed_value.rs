//! Converts text from the command line or a file to a value of an item's type.

use model::find_inexact_number;
use rest_model::ItemDocument;
use serde_json::Value;

use crate::recipes::config::diff::type_of;

/// Describes a number that we'd have to round. It doesn't quote the number, which may be a secret.
pub(super) const INEXACT_NUMBER: &str = "a number has too many digits to store exactly";

/// Parses the value in `KEY=VALUE`, using the same type as the existing `item`. If the key is new,
/// we infer the type. `null` always deletes the key.
///
/// The error describes the type mismatch and never quotes a secret.
pub(crate) fn value_of(text: &str, item: Option<&ItemDocument>) -> Result<Value, String> {
    let json: Value = serde_json::from_str(text).unwrap_or_else(|_| text.into());
    if json.is_null() {
        return Ok(json);
    }
    let is_exact = json.is_string() || find_inexact_number(text.as_bytes()).is_none();
    let Some(item) = item else {
        // A version like 1.10 or a long ID would be mangled if we stored it as a number.
        let is_lossy = json
            .as_number()
            .is_some_and(|number| number.to_string() != text);
        return match (is_lossy, is_exact) {
            (true, _) => Ok(text.into()),
            (false, true) => Ok(json),
            (false, false) => Err(INEXACT_NUMBER.to_owned()),
        };
    };
    if is_text(item) {
        return Ok(if json.is_string() { json } else { text.into() });
    }
    let found = match type_of(&json) {
        Some(found) if item.secret => format!("a JSON {found}"),
        _ => format!("{text:?}"),
    };
    match item
        .value
        .as_ref()
        .and_then(type_of)
        .or(item.secret_type.as_deref())
    {
        // The member couldn't decrypt the secret, so all we know is that it isn't a string.
        None if json.is_string() => Err("expected a JSON value other than a string".to_owned()),
        Some("boolean") if !json.is_boolean() => {
            Err(format!("expected true or false, got {found}"))
        }
        Some(expected) if type_of(&json) != Some(expected) => {
            Err(format!("expected a JSON {expected}, got {found}"))
        }
        _ if !is_exact => Err(INEXACT_NUMBER.to_owned()),
        _ => Ok(json),
    }
}

/// Returns whether the item holds a string. For a secret, we infer this from the media type.
pub(super) fn is_text(item: &ItemDocument) -> bool {
    item.value.as_ref().is_some_and(Value::is_string)
        || item.secret && item.content_type.as_deref() != Some("application/json")
}
