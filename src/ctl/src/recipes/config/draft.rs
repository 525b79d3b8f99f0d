//! Command `config set`: edits the draft, and keeps the types of its values. Also the output of
//! changes.

use std::io::{IsTerminal, Read, stdin};

use client::Method;
use serde_json::{Map, Value, json};
use similar::TextDiff;

use crate::context::Context;
use crate::exit::Exit;
use crate::printable;
use crate::recipes::rest::{
    Document, Exact, call, effective_namespace, escaped, plain, request, send,
};

/// Edits the draft. `is_text`: all values in `words` are strings.
pub(crate) async fn edit(
    context: &Context,
    set: &str,
    words: &[String],
    is_text: bool,
) -> Result<(), Exit> {
    let draft = call(
        context,
        Method::GET,
        &format!("configs/{set}/draft?view=full"),
        None,
    )
    .await?;
    let live = match call(
        context,
        Method::GET,
        &format!("configs/{set}?view=full&consistency=linearizable"),
        None,
    )
    .await
    {
        Err(exit) if exit.is_absent() => Value::Null,
        live => live?,
    };
    let deleted_secret = json!({ "secret": true });
    let secret_keys = draft["secret_keys"].as_array().cloned().unwrap_or_default();
    let present = |key: &str| {
        let secret = secret_keys.contains(&key.into()).then_some(&deleted_secret);
        draft["items"]
            .get(key)
            .or(secret)
            .or_else(|| live["items"].get(key))
    };
    let edits: Map<String, Value> = if words.is_empty() {
        let read = serde_json::from_reader(stdin().lock());
        read.map_err(|error| Exit::invalid_input(format!("stdin has no JSON object: {error}")))?
    } else {
        let edit = |word: &String| {
            let edit = word
                .split_once('=')
                .ok_or_else(|| Exit::bad_args(format!("{word:?} is not KEY=VALUE")))?;
            let value = if is_text {
                edit.1.into()
            } else {
                value_of(edit.1, present(edit.0))
            };
            Ok((edit.0.to_owned(), value))
        };
        words.iter().map(edit).collect::<Result<_, Exit>>()?
    };
    let changes: Vec<Value> = edits
        .iter()
        .map(|(key, value)| change(key, present(key), value))
        .collect();
    let namespace = effective_namespace(context).await?;
    let mut json = call(
        context,
        Method::PATCH,
        &format!("configs/{set}/draft"),
        Some(&edits.into()),
    )
    .await?;
    json["changes"] = changes.into();
    json["name"] = set.into();
    json["namespace"] = namespace.name().into();
    let lines = |edited: &Value| {
        let [created, replaced, deleted] =
            ["created", "replaced", "deleted"].map(|count| &edited[count]);
        let [name, namespace] = ["name", "namespace"].map(|field| plain(&edited[field]));
        format!(
            "{}{created} created, {replaced} replaced, {deleted} deleted in the draft; clients get \
             it after \"quorate config publish {name} --ns {namespace}\"\n",
            self::changes(edited)
        )
    };
    context.out.show(&Exact(Document { json, lines }))
}

/// Writes a secret from stdin to the draft. Other users could see an argument.
pub(crate) async fn put_secret(context: &Context, set: &str, key: &str) -> Result<(), Exit> {
    let value = read_secret(key).map_err(|error| Exit::io(&error))?;
    if value.is_empty() {
        return Err(Exit::invalid_input("stdin has no value for the secret"));
    }
    let media_type = match str::from_utf8(&value) {
        Ok(_) => "text/plain; charset=utf-8",
        Err(_) => "application/octet-stream",
    };
    let path = format!("configs/{set}/draft/{}?secret=true", escaped(key));
    let put = request(context, Method::PUT, &path)?.body(value);
    let mut json = send(put.header("content-type", media_type)).await?;
    if let Some(releases) = json.get("shown_in") {
        eprintln!(
            "the releases {releases} still show an earlier value of {key}; do not use that value \
             again"
        );
    }
    json["key"] = key.into();
    let lines = |item: &Value| format!("{} is a secret in the draft\n", plain(&item["key"]));
    context.out.show(&Document { json, lines })
}

/// Reads stdin. A single line of text loses its line break, which `echo` adds. A file with several
/// lines, such as a private key, stays as it is.
fn read_secret(key: &str) -> std::io::Result<Vec<u8>> {
    if stdin().is_terminal() {
        return rpassword::prompt_password(format!("Value of {key}: ")).map(String::into_bytes);
    }
    let mut value = Vec::new();
    stdin().read_to_end(&mut value)?;
    let lines: Vec<&str> = str::from_utf8(&value).unwrap_or_default().lines().collect();
    Ok(match lines[..] {
        [line] => line.into(),
        _ => value,
    })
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
    let is_json = || {
        item["content_type"]
            .as_str()
            .is_some_and(|media_type| media_type.contains("json"))
    };
    item["value"].is_string() || item["secret"] == true && !is_json()
}

/// Describes an edit as the REST API describes changes. The value of a secret is null.
fn change(key: &str, item: Option<&Value>, value: &Value) -> Value {
    let mut change = json!({ "path": format!("/{}", key.replace('~', "~0").replace('/', "~1")) });
    if let Some(item) = item {
        change["old"] = item["value"].clone();
    }
    if !value.is_null() {
        let is_secret = item.is_some_and(|item| item["secret"] == true);
        change["value"] = if is_secret {
            Value::Null
        } else {
            value.clone()
        };
    }
    change
}

/// Formats the changes, one per line: the item, its old value and its new one, both as JSON, and
/// the types if they differ. A text with several lines, and the schema, get a diff by lines.
///
/// It needs an [`Exact`] document, and escapes control characters also for a pipe, because an
/// escape sequence could hide a change from the reviewer of a CI log.
pub(crate) fn changes(document: &Value) -> String {
    let line = |change: &Value| {
        let key = plain(&change["path"])
            .replacen('/', "", 1)
            .replace("~1", "/")
            .replace("~0", "~");
        let [old, new] = ["old", "value"].map(|side| change.get(side));
        if let [Some(old), Some(new)] = [old, new].map(|side| side.map_or(Some(""), Value::as_str))
            && (old.contains('\n') || new.contains('\n'))
        {
            return line_diff(&key, old, new);
        }
        let types = match (old.and_then(type_of), new.and_then(type_of)) {
            (Some(old), Some(new)) if old != new => format!(" ({old} becomes {new})"),
            _ => String::new(),
        };
        printable::line(&format!("{key}: {} -> {}{types}", shown(old), shown(new))) + "\n"
    };
    let schema = document.get("schema_change").map(|change| {
        let [old, new] =
            ["old", "new"].map(|side| indented(change[side].as_str().unwrap_or_default()));
        line_diff("(schema)", &old, &new)
    });
    let changes = document["changes"].as_array().into_iter().flatten();
    changes.map(line).chain(schema).collect()
}

fn line_diff(title: &str, old: &str, new: &str) -> String {
    let diff = TextDiff::from_lines(old, new).unified_diff().to_string();
    let diff = printable::lines(&diff.replace("\r\n", "\n"));
    format!("{}:\n{diff}", printable::line(title))
}

/// Formats JSON with one member on each line. Other text stays as it is.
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

/// Returns the name of a value's type. None: the value is a secret.
const fn type_of(value: &Value) -> Option<&'static str> {
    match value {
        Value::Null => None,
        Value::Bool(_) => Some("boolean"),
        Value::Number(_) => Some("number"),
        Value::String(_) => Some("string"),
        Value::Array(_) => Some("array"),
        Value::Object(_) => Some("object"),
    }
}
