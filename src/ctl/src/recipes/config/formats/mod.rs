//! The file formats of configurations.
//!
//! Each reader makes a tree that knows the line of each key. So one set of rules finds duplicate
//! keys and flattens the tree, for all formats. No reader expands `${…}`.

pub(crate) mod env;
mod flagd;
mod json;
mod properties;
mod toml;
mod tree;
mod yaml;

use std::num::NonZeroUsize;
use std::path::Path;

use serde_json::{Map, Value};

pub(crate) use self::tree::is_flag;
use self::tree::{Node, SyntaxError};
use crate::exit::Exit;
use crate::flags::ConfigFormat;

/// Values by their dotted keys.
pub(crate) type Values = Map<String, Value>;

/// Reads and merges files. A later file wins, key by key. Its `null` removes a key of the earlier
/// files, with all keys below it. `documents` selects among several documents of a YAML file, which
/// are merged in the same way.
pub(crate) fn read_values(
    paths: &[impl AsRef<Path>],
    documents: &[NonZeroUsize],
) -> Result<Values, Exit> {
    // A file with one document is merged once for each number, which has the same result.
    let layers = paths.iter().flat_map(|path| {
        (0..documents.len().max(1)).map(move |index| (path, documents.get(index).copied()))
    });
    let mut merged = Values::new();
    for (path, document) in layers {
        let path = path.as_ref();
        let values = read_tree(path, document)?
            .flatten()
            .map_err(|error| error.in_file(path))?;
        // A failed step of a pipeline often leaves such a file.
        if values.is_empty() && read_bytes(path)?.trim_ascii().is_empty() {
            return Err(Exit::invalid_input(format!(
                "{}: the file is empty; if it is meant to have no values, write a comment or {{}}",
                path.display()
            )));
        }
        for (removed, _) in values.iter().filter(|(_, value)| value.is_null()) {
            merged.retain(|key, _| key != removed && !is_below(key, removed));
        }
        merged.extend(values.into_iter().filter(|(_, value)| !value.is_null()));
    }
    // A mapping is not empty if another file has filled it.
    let keys: Vec<String> = merged.keys().cloned().collect();
    merged.retain(|parent, value| {
        !value.as_object().is_some_and(Map::is_empty)
            || !keys.iter().any(|key| is_below(key, parent))
    });
    Ok(merged)
}

/// Reads the flags of a flagd file.
pub(crate) fn read_flags(path: &Path) -> Result<Values, Exit> {
    flagd::flags_of(&read_document(path)?)
        .map_err(|reason| Exit::invalid_input(format!("{}: {reason}", path.display())))
}

/// Reads a file as one value.
pub(crate) fn read_document(path: &Path) -> Result<Value, Exit> {
    read_tree(path, None)?
        .to_value()
        .map_err(|error| error.in_file(path))
}

/// Reads a file. The error names it.
pub(crate) fn read_bytes(path: &Path) -> Result<Vec<u8>, Exit> {
    std::fs::read(path).map_err(|error| Exit::invalid_input(format!("{}: {error}", path.display())))
}

/// Formats values as a file with flat keys.
pub(crate) fn write(values: &Values, format: ConfigFormat) -> Result<String, String> {
    match format {
        ConfigFormat::Json => Ok(format!("{:#}\n", Value::from(values.clone()))),
        ConfigFormat::Yaml => serde_saphyr::to_string(values).map_err(|error| error.to_string()),
        ConfigFormat::Properties => Ok(properties::write(values)),
        ConfigFormat::Env => env::write(values),
    }
}

fn read_tree(path: &Path, document: Option<NonZeroUsize>) -> Result<Node, Exit> {
    let bytes = read_bytes(path)?;
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
    let name = path.file_name().unwrap_or_default();
    let name = name.to_string_lossy().to_lowercase();
    let tree = match name.rsplit('.').next().unwrap_or_default() {
        "yaml" | "yml" => utf8(bytes).and_then(|text| yaml::read(text, document)),
        "json" => utf8(bytes).and_then(json::read),
        "toml" => utf8(bytes).and_then(toml::read),
        "properties" => properties::read(bytes),
        _ if name.split('.').any(|part| part == "env") => utf8(bytes).and_then(env::read),
        _ => {
            return Err(Exit::bad_args(format!(
                "{}: the name must end in .yaml, .yml, .json, .toml, .properties or .env; --file \
                 stores any file as one item",
                path.display()
            )));
        }
    };
    tree.map_err(|error| error.in_file(path))
}

fn utf8(bytes: &[u8]) -> Result<&str, SyntaxError> {
    str::from_utf8(bytes).map_err(|error| {
        let lines = bytes[..error.valid_up_to()].split(|&byte| byte == b'\n');
        SyntaxError::new(lines.count(), "the file is not UTF-8")
    })
}

/// Whether a dotted key is nested in `parent`.
pub(crate) fn is_below(key: &str, parent: &str) -> bool {
    key.strip_prefix(parent)
        .is_some_and(|rest| rest.starts_with('.'))
}

#[cfg(test)]
mod tests;
