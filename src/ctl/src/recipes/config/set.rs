//! Command `config set`: publishes single values, and keeps their types.

use std::io::stdin;

use serde_json::{Value, json};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::ConfigSet;
use crate::recipes::config::current::Current;
use crate::recipes::config::formats::Values;
use crate::recipes::config::publish::Publication;
use crate::recipes::config::secrets;

pub(crate) async fn run(context: &Context, flags: &ConfigSet) -> Result<(), Exit> {
    let changes = if flags.edits.is_empty() && flags.secret.is_empty() {
        let read = serde_json::from_reader(stdin().lock());
        read.map_err(|error| Exit::invalid_input(format!("stdin has no JSON object: {error}")))?
    } else {
        changes(flags, &Current::read(context, &flags.set).await?)?
    };
    let mut body = json!({ "changes": changes });
    secrets::add(&mut body, &flags.secret)?;
    Publication::new(context, &flags.set, &flags.release, body)
        .run()
        .await
}

/// Converts the arguments to new values.
fn changes(flags: &ConfigSet, current: &Current) -> Result<Values, Exit> {
    let deleted_secret = json!({ "secret": true });
    let mut changes = Values::new();
    for word in &flags.edits {
        let (key, text) = word
            .split_once('=')
            .ok_or_else(|| Exit::bad_args(format!("{word:?} is not KEY=VALUE")))?;
        if key.trim() != key {
            return Err(Exit::bad_args(format!(
                "the key {key:?} begins or ends with a space; write KEY=VALUE without spaces"
            )));
        }
        if changes.contains_key(key) {
            return Err(Exit::bad_args(format!("the key {key} is given twice")));
        }
        let secret = current.secret_keys.contains(key).then_some(&deleted_secret);
        let value = if flags.string {
            text.into()
        } else {
            value_of(text, current.items.get(key).or(secret))
        };
        changes.insert(key.to_owned(), value);
    }
    Ok(changes)
}

/// Converts the text of an edit to the new value of an item: JSON, or else text. A string stays a
/// string, and a number that JSON would change becomes one, unless the item is a number.
pub(crate) fn value_of(text: &str, item: Option<&Value>) -> Value {
    let json = serde_json::from_str(text).unwrap_or_else(|_| text.into());
    let stays_text = match &json {
        Value::Null | Value::String(_) => false,
        _ if item.is_some_and(is_text) => true,
        Value::Number(number) => {
            number.to_string() != text && !item.is_some_and(|item| item["value"].is_number())
        }
        Value::Bool(_) | Value::Array(_) | Value::Object(_) => false,
    };
    if stays_text { text.into() } else { json }
}

/// Whether the value of an item is a string. The type of a secret is known by its media type.
fn is_text(item: &Value) -> bool {
    item["value"].is_string()
        || item["secret"] == true && item["content_type"] != "application/json"
}
