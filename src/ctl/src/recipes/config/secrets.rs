//! Reads the values for `--secret`.
//!
//! Secrets can only come from files or stdin, because other users on the machine can see
//! command-line arguments.

use std::io::{IsTerminal, Read, stdin};
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::exit::Exit;
use crate::recipes::config::current::Current;
use crate::recipes::config::formats::read_bytes;
use crate::recipes::config::publish::is_named;
use crate::recipes::config::typed_value::{is_text, value_of};

/// The error for an argument that we can't place, in a command that has `--secret`.
pub(crate) const STRAY_ARGUMENT: &str = "unexpected argument (not shown, in case it's a secret); \
    secrets can't be passed on the command line, so use --secret KEY=@FILE, or --secret KEY to \
    read from stdin";

/// Adds secrets to the release in `body`. Each argument is either `KEY=@FILE`, or just `KEY` to
/// read from stdin.
pub(super) fn add(body: &mut Value, arguments: &[String]) -> Result<(), Exit> {
    let mut keys = Vec::new();
    for argument in arguments {
        let (key, bytes) = read(argument)?;
        if is_named(body, key) {
            return Err(Exit::bad_args(format!(
                "key {key} is specified more than once"
            )));
        }
        match as_text(&bytes).as_deref().map(without_line_break) {
            Some("") => {
                return Err(Exit::invalid_input(format!(
                    "secret {key} must not be empty"
                )));
            }
            Some(text) => body["changes"][key] = text.into(),
            None => {
                eprintln!("secret {key} isn't text, so it's stored byte for byte as a file");
                body["files"][key] = STANDARD.encode(&bytes).into();
            }
        }
        keys.push(key);
    }
    body["secret"] = keys.into();
    Ok(())
}

/// Secrets always arrive as text, so this parses a secret's new value whenever the existing item
/// isn't a string.
pub(super) fn keep_types(body: &mut Value, current: &Current) -> Result<(), Exit> {
    let keys = body["secret"].as_array().cloned().unwrap_or_default();
    for key in keys.iter().filter_map(Value::as_str) {
        let Some(mut item) = current
            .items
            .get(key)
            .filter(|item| !is_text(item))
            .cloned()
        else {
            continue;
        };
        // The new value is a secret even if the old one isn't, so errors mustn't quote it.
        item.secret = true;
        let text = body["changes"].get(key).and_then(Value::as_str);
        let text = text.ok_or_else(|| "it's binary data rather than text".to_owned());
        let value = text.and_then(|text| value_of(text, Some(&item)));
        let value = value.and_then(|value| match value {
            Value::Null => Err("a value can't be null".to_owned()),
            value => Ok(value),
        });
        body["changes"][key] = value.map_err(|mismatch| {
            Exit::invalid_input(format!(
                "the new value for secret {key} doesn't match the item's type: {mismatch}; use \
                 \"config set --string\" to change the type"
            ))
        })?;
    }
    Ok(())
}

fn read(argument: &str) -> Result<(&str, Vec<u8>), Exit> {
    let Some((key, source)) = argument.split_once('=') else {
        let bytes = read_stdin(argument).map_err(|error| Exit::io(&error))?;
        return Ok((argument, bytes));
    };
    // We don't validate this in the flag parser, because its error message would echo the value.
    let path = source.strip_prefix('@').ok_or_else(|| {
        Exit::bad_args(format!(
            "secrets can't be passed on the command line, where other users could see them; use \
             --secret {key}=@FILE, or --secret {key} to read from stdin"
        ))
    })?;
    Ok((key, read_bytes(Path::new(path))?))
}

fn read_stdin(key: &str) -> std::io::Result<Vec<u8>> {
    if stdin().is_terminal() {
        return rpassword::prompt_password(format!("Enter a value for {key}: "))
            .map(String::into_bytes);
    }
    let mut value = Vec::new();
    stdin().read_to_end(&mut value)?;
    Ok(value)
}

/// Returns a secret's text, or `None` if the secret is binary.
///
/// A random key can start with the same two bytes as a UTF-16 file, so we only take UTF-16 for text
/// if it's ASCII or ends in a line break, as it does when a shell writes it.
fn as_text(bytes: &[u8]) -> Option<String> {
    let text = text::decode(bytes).ok()?;
    (str::from_utf8(bytes).is_ok() || text.is_ascii() || text.ends_with('\n')).then_some(text)
}

/// Strips the trailing newline that `echo` and editors add to a single-line value. Multi-line
/// values, such as private keys, are left alone.
fn without_line_break(text: &str) -> &str {
    match text.lines().collect::<Vec<_>>()[..] {
        [line] => line,
        _ => text,
    }
}
