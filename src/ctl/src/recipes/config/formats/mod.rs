//! Handles the file formats for configurations.
//!
//! Every reader produces documents that record each key's line number, so we can select, merge, and
//! flatten all formats with the same rules. We either interpret a file the way Spring Boot or
//! dotenv would, or reject it and report the offending line. The exceptions are:
//!
//! - Mappings are sorted by key, and a numeric key becomes `codes.404` rather than `codes[404]`.
//! - YAML values like `yes`, `1.10`, `0123`, `1_000`, and `22:22` stay strings. Spring then reads
//!   `0123` as 123 instead of 83, and won't accept the last two as numbers. In flags and schemas,
//!   `1.10` is a number.
//! - `a: null` removes the key, and a bare `db:` is dropped if there are keys under it. `{}` stays
//!   as it is, and so does a `null` inside a list. Spring reads all of these as empty strings.
//! - `spring.profiles.active` selects documents, but the service must still enable its profiles.
//! - `.properties` files are UTF-8, like any other text file, whereas Spring assumes ISO 8859-1.
//! - `.env` references never use the process environment, so `PORT=${PORT:-80}` gives 80 unless an
//!   earlier file sets it. Single-quoted values aren't expanded, and `\$` stays literal even when
//!   another value refers to it.

mod env;
mod expansion;
mod flagd;
mod json;
mod merge;
mod number;
mod profile_files;
mod profiles;
mod properties;
mod toml;
mod tree;
mod yaml;

use std::io;
use std::path::Path;

use serde_json::{Map, Value};

use self::merge::{KeyTree, Origin};
pub(crate) use self::tree::is_flag;
use self::tree::{Document, Numerals, SyntaxError};
use crate::exit::Exit;
use crate::printable;
use crate::recipes::config::secret_mark;

/// Config values, indexed by dotted key.
pub(crate) type Values = Map<String, Value>;

/// Reads the files and merges the documents that are active under the given Spring profiles.
///
/// A later document overrides earlier ones key by key. If it sets a key to `null`, that deletes the
/// earlier key and everything under it.
pub(crate) fn read_values(paths: &[impl AsRef<Path>], profiles: &[String]) -> Result<Values, Exit> {
    let mut files = Vec::new();
    for path in paths {
        let path = path.as_ref();
        let text = read_text(path)?;
        files.push((path, parse(path, &text, Value::from(""))?));
        // An empty file often means that a step in a pipeline failed.
        if text.trim_ascii().is_empty() {
            return Err(Exit::invalid_input(format!(
                "{}: file is empty; if that's intentional, add a comment or {{}}",
                path.display()
            )));
        }
    }
    let mut notices = Vec::new();
    let values = values_of(files, profiles, &mut notices)?;
    for notice in notices {
        eprintln!("{}", printable::line(&notice));
    }
    Ok(values)
}

/// Reads `text` as [`read_values`] would if it were the only file. `path` only selects the format.
pub(crate) fn read_back(path: &Path, text: &str) -> Result<Values, Exit> {
    let text = text::decode(text.as_bytes()).map_err(|error| unreadable(path, &error))?;
    let documents = parse(path, &text, Value::from(""))?;
    values_of(vec![(path, documents)], &[], &mut Vec::new())
}

fn values_of(
    files: Vec<(&Path, Vec<Document>)>,
    profiles: &[String],
    notices: &mut Vec<String>,
) -> Result<Values, Exit> {
    let paths: Vec<&Path> = files.iter().map(|(path, _)| *path).collect();
    let mut documents = Vec::new();
    for (path, parsed) in files {
        for (line, node) in parsed {
            let origin = Origin {
                document: documents.len(),
                line,
                path,
            };
            documents.push((origin, node));
        }
    }
    let all = documents.iter_mut();
    expansion::expand(all.filter(|(origin, _)| format_of(origin.path) == "env"))?;
    let trees = documents.iter();
    let trees = trees.map(|(origin, node)| KeyTree::new(node, *origin));
    let trees = trees.collect::<Result<_, _>>()?;
    let mut selected = profiles::select(trees, profiles, &paths, notices)?.into_iter();
    let Some(mut merged) = selected.next() else {
        return Ok(Values::new());
    };
    for later in selected {
        merged.merge(later);
    }
    let items = merged.flatten()?;
    if let Some((key, (_, origin))) = items.iter().find(|(_, (value, _))| has_cipher(value)) {
        return Err(origin.error(format!(
            "{key} has a {{cipher}} value, which only Spring Cloud Config can decrypt; remove it \
             from your files and pass the plaintext with --secret {key}=@FILE"
        )));
    }
    for (key, (flag, origin)) in items.iter().filter(|(_, (value, _))| is_flag(value)) {
        flagd::check_text_operands(&flag["targeting"])
            .map_err(|reason| origin.error(format!("flag {key}: {reason}")))?;
    }
    let values = items.into_iter().map(|(key, (value, _))| (key, value));
    Ok(values.collect())
}

/// Returns whether the value contains a string that Spring Cloud Config would decrypt before
/// serving.
fn has_cipher(value: &Value) -> bool {
    match value {
        Value::String(text) => text.starts_with("{cipher}"),
        Value::Array(list) => list.iter().any(has_cipher),
        Value::Object(map) => map.values().any(has_cipher),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Reads the feature flags from a flagd file.
pub(crate) fn read_flags(path: &Path) -> Result<Values, Exit> {
    flagd::flags_of(&read_document(path)?)
        .map_err(|reason| Exit::invalid_input(format!("{}: {reason}", path.display())))
}

/// Reads a whole file as a single value.
pub(crate) fn read_document(path: &Path) -> Result<Value, Exit> {
    let documents = parse(path, &read_text(path)?, Value::Null)?;
    let value = match documents.as_slice() {
        [] => Ok(Value::Null),
        [(_, node)] => node.to_value(Numerals::AsNumbers),
        [_, (line, _), ..] => Err(SyntaxError::new(
            *line,
            "expected a single document, but found more than one",
        )),
    };
    value.map_err(|error| error.in_file(path))
}

/// Reads a file, adding its path to any error.
pub(crate) fn read_bytes(path: &Path) -> Result<Vec<u8>, Exit> {
    std::fs::read(path).map_err(|error| unreadable(path, &error))
}

fn read_text(path: &Path) -> Result<String, Exit> {
    if format_of(path).is_empty() {
        return Err(unsupported(path));
    }
    let text = text::read(path).map_err(|error| unreadable(path, &error))?;
    secret_mark::check(path.display(), &text)?;
    Ok(text)
}

fn unreadable(path: &Path, error: &io::Error) -> Exit {
    Exit::invalid_input(format!("{}: {error}", path.display()))
}

fn unsupported(path: &Path) -> Exit {
    Exit::bad_args(format!(
        "{}: unsupported file extension; use .yaml, .yml, .json, .toml, .properties, or .env, or \
         pass --file to store the whole file as one item",
        path.display()
    ))
}

/// Parses a file into documents. If a YAML key has no value, we use `omitted` as its value.
fn parse(path: &Path, text: &str, omitted: Value) -> Result<Vec<Document>, Exit> {
    // A multiline value shouldn't depend on which system checked the file out.
    let text = &text.replace("\r\n", "\n").replace('\r', "\n");
    let single = |node| vec![(1, node)];
    let documents = match format_of(path) {
        "yaml" | "yml" => yaml::read(text, omitted),
        "json" => json::read(text).map(single),
        "toml" => toml::read(text).map(single),
        "properties" => properties::read(text),
        "env" => env::read(text).map(single),
        _ => return Err(unsupported(path)),
    };
    documents.map_err(|error| error.in_file(path))
}

/// Returns the extension for the file's format, or an empty string if the format is unknown. A name
/// like `.env.prod` counts as `env`.
fn format_of(path: &Path) -> &'static str {
    let name = path.file_name().unwrap_or_default();
    let name = name.to_string_lossy().to_lowercase();
    let is_env = name.split('.').any(|part| part == "env");
    ["yaml", "yml", "json", "toml", "properties"]
        .into_iter()
        .find(|extension| name.rsplit('.').next() == Some(*extension))
        .unwrap_or(if is_env { "env" } else { "" })
}

#[cfg(test)]
mod tests;
