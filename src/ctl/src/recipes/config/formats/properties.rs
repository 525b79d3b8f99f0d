//! Reads and writes the format of `java.util.Properties`. All values are text.

use std::borrow::Cow;

use java_properties::{LineContent, PropertiesIter};
use regex::{Captures, Regex};
use serde_json::{Map, Value};

use super::tree::{Entry, Node, SyntaxError};
use crate::recipes::rest::plain;

/// Reads UTF-8, or else ISO 8859-1, as Java's resource bundles do.
pub(super) fn read(bytes: &[u8]) -> Result<Node, SyntaxError> {
    let text =
        str::from_utf8(bytes).map_or_else(|_| encoding_rs::mem::decode_latin1(bytes), Cow::from);
    // Without a final line break, the library drops a last value that ends with a backslash.
    let text = format!("{}\n\n", join_surrogates(&text));
    let mut entries = Vec::new();
    for parsed in PropertiesIter::new_with_encoding(text.as_bytes(), encoding_rs::UTF_8) {
        let parsed = match parsed {
            Ok(parsed) => parsed,
            // Unlike Java, the library also decodes the escapes in a comment.
            Err(error)
                if error
                    .line_number()
                    .is_some_and(|line| is_comment(&text, line)) =>
            {
                continue;
            }
            Err(error) => return Err(SyntaxError::new(error.line_number().unwrap_or(1), error)),
        };
        let line = parsed.line_number();
        if let LineContent::KVPair(key, value) = parsed.consume_content() {
            let node = Node::Scalar(value.into());
            entries.push(Entry { key, line, node });
        }
    }
    Ok(Node::Mapping(entries))
}

/// Writes ASCII. The library's writer makes `\u` escapes that do not have four digits.
pub(super) fn write(values: &Map<String, Value>) -> String {
    let line = |(key, value): (&String, &Value)| {
        let value = escape(&plain(value), "");
        let leading = if value.starts_with(' ') { "\\" } else { "" };
        format!("{}={leading}{value}\n", escape(key, " :=#!"))
    };
    values.iter().map(line).collect()
}

fn is_comment(text: &str, line: usize) -> bool {
    let line = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    line.trim_start().starts_with(['#', '!'])
}

/// Decodes escaped surrogate pairs, which the library refuses.
fn join_surrogates(text: &str) -> Cow<'_, str> {
    let pair = Regex::new(r"\\\\|(?:\\u[dD][89a-fA-F][0-9a-fA-F]{2}){2}").expect("it is valid");
    pair.replace_all(text, |found: &Captures<'_>| {
        let escaped = &found[0];
        // JSON has the same escapes.
        match serde_json::from_str::<String>(&format!("\"{escaped}\"")) {
            Ok(character) if !character.is_ascii() => character,
            _ => escaped.to_owned(),
        }
    })
}

fn escape(text: &str, special: &str) -> String {
    let unit = |unit: u16| match char::from_u32(unit.into()) {
        Some('\n') => r"\n".to_owned(),
        Some(character) if character == '\\' || special.contains(character) => {
            format!("\\{character}")
        }
        Some(character @ ' '..='~') => character.to_string(),
        _ => format!("\\u{unit:04X}"),
    };
    text.encode_utf16().map(unit).collect()
}
