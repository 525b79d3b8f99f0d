//! Items as environment variables, and `.env` files. All values are text.
//!
//! The grammar is here, because dotenvy always expands `$NAME` from this process's environment,
//! which would publish a pipeline's credentials. It also refuses `NAME=two words`.

use std::collections::BTreeMap;

use regex::Regex;
use serde_json::{Map, Value};

use super::tree::{Entry, Lines, Node, SyntaxError};
use crate::recipes::rest::plain;

/// An assignment, a comment or an empty line. Without quotes, a comment needs a space before it.
const LINE: &str = r#"(?x) \A [\ \t]*
    (?:
        (?: export [\ \t]+ )? (?<key> [^\s=\#'"]+ ) [\ \t]* =
        (?:
            [\ \t]* (?: ' (?<single> [^']* ) ' | " (?<double> (?: [^"\\] | \\ (?s:.) )* ) " )
            [\ \t]* (?: \# .* )?
          | (?: [\ \t]* (?<bare> [^\s'"] .*? ) )?? (?: [\ \t]+ (?: \# .* )? )?
        )
      | (?: \# .* )?
    )
    (?: \n | \z )"#;

/// The values of environment variables by their names.
pub(crate) type Variables = BTreeMap<String, String>;

/// Converts the items whose variables `is_selected` accepts: `db.host` becomes `DB_HOST`. Fails if
/// two of them get the same name, or if a value has a NUL.
pub(crate) fn variables(
    values: &Map<String, Value>,
    is_selected: impl Fn(&str) -> bool,
) -> Result<Variables, String> {
    let mut keys = BTreeMap::new();
    let mut variables = Variables::new();
    for (key, value) in values {
        let name = key
            .replace(|character: char| !character.is_ascii_alphanumeric(), "_")
            .to_ascii_uppercase();
        if !is_selected(&name) {
            continue;
        }
        if let Some(other) = keys.insert(name.clone(), key) {
            return Err(format!("{other} and {key} are both the variable {name}"));
        }
        let text = plain(value);
        if text.contains('\0') {
            return Err(format!("{key} has a NUL, which a variable cannot have"));
        }
        variables.insert(name, text);
    }
    Ok(variables)
}

pub(super) fn read(text: &str) -> Result<Node, SyntaxError> {
    let text = text.replace("\r\n", "\n");
    let grammar = Regex::new(LINE).expect("it is valid");
    let lines = Lines::new(&text);
    let mut entries = Vec::new();
    let mut offset = 0;
    while offset < text.len() {
        let line = lines.at(offset);
        let found = grammar
            .captures(&text[offset..])
            .ok_or_else(|| SyntaxError::new(line, "expected NAME=VALUE, with closed quotes"))?;
        offset += found[0].len();
        let part = |name| found.name(name).map(|part| part.as_str());
        let Some(key) = part("key") else { continue };
        let literal = part("single").or(part("bare")).unwrap_or_default();
        let value = part("double").map_or_else(|| literal.to_owned(), unescape);
        entries.push(Entry {
            key: key.to_owned(),
            line,
            node: Node::Scalar(value.into()),
        });
    }
    Ok(Node::Mapping(entries))
}

/// Writes a file in which a POSIX shell expands and runs nothing.
pub(super) fn write(values: &Map<String, Value>) -> Result<String, String> {
    let line = |(name, value): (String, String)| {
        // A shell would take the line for a command.
        if name.starts_with(|first: char| first.is_ascii_digit()) {
            return Err(format!("the variable {name} begins with a digit"));
        }
        Ok(format!("{name}={}\n", quote(&value)))
    };
    variables(values, |_| true)?.into_iter().map(line).collect()
}

fn unescape(text: &str) -> String {
    let mut value = String::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        if character != '\\' {
            value.push(character);
            continue;
        }
        match characters.next() {
            Some('n') => value.push('\n'),
            Some('r') => value.push('\r'),
            Some('t') => value.push('\t'),
            Some(escaped @ ('\\' | '"' | '$' | '`')) => value.push(escaped),
            other => {
                value.push('\\');
                value.extend(other);
            }
        }
    }
    value
}

fn quote(value: &str) -> String {
    let is_safe =
        |character: char| character.is_ascii_alphanumeric() || "%+,-./:=@_".contains(character);
    if value.chars().all(is_safe) {
        return value.to_owned();
    }
    if !value.contains('\'') {
        return format!("'{value}'");
    }
    let mut escaped = value.to_owned();
    for special in ['\\', '"', '$', '`'] {
        escaped = escaped.replace(special, &format!("\\{special}"));
    }
    format!("\"{escaped}\"")
}
