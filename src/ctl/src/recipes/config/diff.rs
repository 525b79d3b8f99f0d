//! Formats a release's changes as a human-readable diff.

use rest_model::{PatchOperation, SchemaChange};
use serde_json::Value;
use similar::TextDiff;

use crate::printable;

/// Formats one line per change, showing the item, its old and new values as JSON, and their types
/// if they differ. Multi-line text and the schema are shown as line diffs.
///
/// This escapes control characters even when the output is piped, because an escape sequence could
/// hide a change from someone reviewing a CI log.
pub(crate) fn changes(changes: &[PatchOperation], schema: Option<&SchemaChange>) -> String {
    let line = |change: &PatchOperation| {
        let key = change
            .path
            .replacen('/', "", 1)
            .replace("~1", "/")
            .replace("~0", "~");
        let (old, new) = (change.old.as_ref(), change.value.as_ref());
        if let [Some(old), Some(new)] = [old, new].map(|side| side.map_or(Some(""), Value::as_str))
            && (old.contains('\n') || new.contains('\n'))
        {
            return line_diff(&key, old, new);
        }
        let types = match (old.and_then(type_of), new.and_then(type_of)) {
            (Some(old), Some(new)) if old != new => format!(" (type changed from {old} to {new})"),
            _ => String::new(),
        };
        printable::line(&format!("{key}: {} -> {}{types}", shown(old), shown(new))) + "\n"
    };
    let schema = schema.map(|SchemaChange { old, new }| {
        let [old, new] = [old, new].map(|side| indented(side.as_deref().unwrap_or_default()));
        line_diff("(schema)", &old, &new)
    });
    changes.iter().map(line).chain(schema).collect()
}

fn line_diff(title: &str, old: &str, new: &str) -> String {
    let diff = TextDiff::from_lines(old, new).unified_diff().to_string();
    let diff = printable::lines(&diff.replace("\r\n", "\n"));
    format!("{}:\n{diff}", printable::line(title))
}

/// Pretty-prints `text` if it's JSON, and returns it unchanged otherwise.
fn indented(text: &str) -> String {
    serde_json::from_str::<Value>(text)
        .map_or_else(|_| text.to_owned(), |json| format!("{json:#}\n"))
}

fn shown(value: Option<&Value>) -> String {
    match value {
        None => "none".to_owned(),
        Some(Value::Null) => "secret".to_owned(),
        Some(value) => value.to_string(),
    }
}

/// Returns the name of the value's type, or `None` for a secret.
pub(super) const fn type_of(value: &Value) -> Option<&'static str> {
    match value {
        Value::Null => None,
        Value::Bool(_) => Some("boolean"),
        Value::Number(_) => Some("number"),
        Value::String(_) => Some("string"),
        Value::Array(_) => Some("array"),
        Value::Object(_) => Some("object"),
    }
}
