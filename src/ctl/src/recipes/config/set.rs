//! Implements `config set`, which publishes individual values while preserving their types.

use std::io::{Read, stdin};

use model::find_inexact_number;
use rest_model::ItemDocument;
use serde_json::json;

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::ConfigSet;
use crate::recipes::config::current::Current;
use crate::recipes::config::formats::Values;
use crate::recipes::config::publish::Publication;
use crate::recipes::config::typed_value::{INEXACT_NUMBER, value_of};
use crate::recipes::config::{secret_mark, secrets};

pub(crate) async fn run(context: &Context, flags: &ConfigSet) -> Result<(), Exit> {
    let current = Current::read(context, &flags.set).await?;
    let changes = if flags.edits.is_empty() && flags.secret.is_empty() {
        changes_from_stdin()?
    } else {
        changes(flags, &current)?
    };
    let mut body = json!({ "changes": changes });
    secrets::add(&mut body, &flags.secret)?;
    if !flags.string {
        secrets::keep_types(&mut body, &current)?;
    }
    Publication::new(context, &flags.set, &flags.release, body)
        .with("allow_exposed", flags.allow_exposed.then_some(true))
        .run()
        .await
}

fn changes_from_stdin() -> Result<Values, Exit> {
    let invalid = |reason: String| {
        Exit::invalid_input(format!("failed to read a JSON object from stdin: {reason}"))
    };
    let mut bytes = Vec::new();
    let read = stdin().read_to_end(&mut bytes);
    read.map_err(|error| Exit::io(&error))?;
    let text = text::decode(&bytes).map_err(|error| invalid(error.to_string()))?;
    secret_mark::check("stdin", &text)?;
    let changes = serde_json::from_str(&text).map_err(|error| invalid(error.to_string()))?;
    if let Some(offset) = find_inexact_number(text.as_bytes()) {
        let line = text[..offset].split('\n').count();
        return Err(invalid(format!(
            "line {line}: {INEXACT_NUMBER}; put it in quotes to store it as a string"
        )));
    }
    Ok(changes)
}

fn changes(flags: &ConfigSet, current: &Current) -> Result<Values, Exit> {
    let deleted_secret = ItemDocument {
        secret: true,
        ..ItemDocument::default()
    };
    let mut changes = Values::new();
    for word in &flags.edits {
        let Some((key, text)) = word.split_once('=') else {
            return Err(Exit::bad_args(if flags.secret.is_empty() {
                format!("expected KEY=VALUE, got {word:?}")
            } else {
                secrets::STRAY_ARGUMENT.to_owned()
            }));
        };
        if key.trim() != key {
            return Err(Exit::bad_args(format!(
                "key {key:?} has leading or trailing whitespace; write KEY=VALUE without spaces"
            )));
        }
        if changes.contains_key(key) {
            return Err(Exit::bad_args(format!(
                "key {key} is specified more than once"
            )));
        }
        let secret = current.secret_keys.contains(key).then_some(&deleted_secret);
        let value = if flags.string {
            text.into()
        } else {
            value_of(text, current.items.get(key).or(secret)).map_err(|mismatch| {
                Exit::invalid_input(format!(
                    "invalid value for {key}: {mismatch}; to change the item's type, use --string \
                     or pass a JSON object on stdin"
                ))
            })?
        };
        changes.insert(key.to_owned(), value);
    }
    Ok(changes)
}
