//! Reads the `java.util.Properties` format, with support for Spring's document separator.

use std::borrow::Cow;
use std::mem::take;

use java_properties::{LineContent, PropertiesIter};
use regex::{Captures, Regex};
use serde_json::{Number, Value};

use super::tree::{Document, Entry, Node, SyntaxError};

/// JavaScript rounds integers larger than this.
const INTEGER_MAX: u64 = (1 << 53) - 1;

pub(super) fn read(text: &str) -> Result<Vec<Document>, SyntaxError> {
    // Without the extra newline, the library would drop a final value that ends in a backslash.
    let text = format!("{}\n\n", join_surrogates(text));
    let lines: Vec<&str> = text.lines().collect();
    let line_at = |line: usize| lines.get(line.saturating_sub(1)).copied().unwrap_or("");
    let mut documents = Vec::new();
    let mut first_line = 1;
    let mut entries = Vec::new();
    let mut comments = Vec::new();
    for parsed in PropertiesIter::new_with_encoding(text.as_bytes(), encoding_rs::UTF_8) {
        let line = match &parsed {
            Ok(parsed) => parsed.line_number(),
            Err(error) => error.line_number().unwrap_or(1),
        };
        // Comments can produce errors too, because the library decodes escapes in them and Java
        // doesn't.
        if line_at(line).trim_ascii_start().starts_with(['#', '!']) {
            comments.push(line_at(line));
            continue;
        }
        let parsed = parsed.map_err(|error| SyntaxError::new(line, error))?;
        if begins_document(&take(&mut comments)) {
            documents.push((first_line, Node::Mapping(take(&mut entries))));
            first_line = line;
        }
        if let LineContent::KVPair(key, value) = parsed.consume_content() {
            let node = Node::Scalar(scalar(value));
            entries.push(Entry { key, line, node });
        }
    }
    documents.push((first_line, Node::Mapping(entries)));
    Ok(documents)
}

/// Returns whether the last comment before a key is a `#---` or `!---` separator.
///
/// Spring treats a separator as an ordinary comment if the comment before it starts with the same
/// character.
fn begins_document(comments: &[&str]) -> bool {
    let is_separator = |line: &str| matches!(line.trim_end(), "#---" | "!---");
    let Some(separator) = comments.last().filter(|line| is_separator(line)) else {
        return false;
    };
    let ordinary = comments.iter().rfind(|line| !is_separator(line));
    ordinary.is_none_or(|line| line.trim_start().chars().next() != separator.chars().next())
}

/// Converts `text` to a boolean or number, but only if it round-trips to the same text. That way,
/// schemas and flags see the right type, and consumers that want a string don't lose anything.
fn scalar(text: String) -> Value {
    let is_portable = |number: &Number| match (number.as_i64(), number.as_f64()) {
        (Some(integer), _) => integer.unsigned_abs() <= INTEGER_MAX,
        // JavaScript prints 1.0 as 1, and Java uses an exponent for fractions outside this range.
        (None, Some(float)) => float.fract() != 0.0 && (1e-3..1e7).contains(&float.abs()),
        (None, None) => false,
    };
    if let Ok(boolean) = text.parse::<bool>() {
        return boolean.into();
    }
    let number = text.parse::<Number>().ok().filter(is_portable);
    match number.map(|number| (number.to_string(), number)) {
        Some((printed, number)) if printed == text => number.into(),
        Some(_) | None => text.into(),
    }
}

/// Decodes escaped surrogate pairs, which the library rejects.
fn join_surrogates(text: &str) -> Cow<'_, str> {
    let pair = Regex::new(r"\\\\|(?:\\u[dD][89a-fA-F][0-9a-fA-F]{2}){2}").expect("it is valid");
    pair.replace_all(text, |found: &Captures<'_>| {
        let escaped = &found[0];
        // JSON uses the same escapes.
        match serde_json::from_str::<String>(&format!("\"{escaped}\"")) {
            Ok(character) if !character.is_ascii() => character,
            _ => escaped.to_owned(),
        }
    })
}
