//! Reads `.env` files.
//!
//! All values are strings, and the grammar follows Node's dotenv. We reject a line if dotenv would
//! truncate the value, or if it and a shell would disagree about a backslash or a backquote.
//!
//! The parser is handwritten because dotenvy always expands `$NAME` from the process environment,
//! which would publish the CI pipeline's credentials.

use std::collections::BTreeSet;

use regex::{Captures, Regex};

use super::expansion::referenced_names;
use super::tree::{Entry, Lines, Node, SyntaxError};

/// Matches an assignment, a comment, or a blank line. A comment after an unquoted value must be
/// preceded by a space.
const LINE: &str = r#"(?x) \A [\ \t]*
    (?:
        (?: export [\ \t]+ )? (?<key> [A-Za-z0-9_.\-]+ ) [\ \t]* =
        (?:
            [\ \t]*
            (?:
                ' (?<single> [^']* ) '
              | " (?<double> (?: [^"\\] | \\ (?s:.) )* ) "
              | ` (?<backtick> [^`]* ) `
            )
            [\ \t]* (?: \# .* )?
          | (?: [\ \t]* (?<bare> [^\s'"`] .*? ) )?? (?: [\ \t]+ (?: \# .* )? )?
        )
      | (?: \# .* )?
    )
    (?: \n | \z )"#;

/// Parses a `.env` file without expanding its values. In the result, `\$` stands for a literal
/// dollar sign.
pub(super) fn read(text: &str) -> Result<Node, SyntaxError> {
    let grammar = Regex::new(LINE).expect("it is valid");
    let lines = Lines::new(text);
    let mut assignments = Vec::new();
    let mut offset = 0;
    while offset < text.len() {
        let line = lines.at(offset);
        let rest = &text[offset..];
        let found = grammar.captures(rest);
        // Joining two files leaves the second one's byte order mark in the middle.
        let unquoted = match &found {
            Some(found) => found.name("bare").map(|bare| bare.as_str()),
            None => rest.lines().next(),
        };
        if unquoted.is_some_and(|text| text.contains('\u{feff}')) {
            return Err(SyntaxError::new(
                line,
                "found a byte order mark (U+FEFF) in the middle of the file; remove it, or pass \
                 each file with its own -f instead of joining them",
            ));
        }
        let found = found.ok_or_else(|| {
            SyntaxError::new(
                line,
                "expected NAME=VALUE; check for a missing \"=\" or an unclosed quote",
            )
        })?;
        offset += found[0].len();
        if let Some(key) = found.name("key") {
            assignments.push((key.as_str(), line, found));
        }
    }
    let names: BTreeSet<&str> = assignments.iter().map(|(key, ..)| *key).collect();
    let mut entries = Vec::new();
    for (key, line, found) in assignments {
        let value = unquote(&found, &names)
            .map_err(|reason| SyntaxError::new(line, format!("{key} has an {reason}")))?;
        entries.push(Entry {
            key: key.to_owned(),
            line,
            node: Node::Scalar(value.into()),
        });
    }
    Ok(Node::Mapping(entries))
}

/// Returns an assignment's value without its quotes. `names` holds the variables defined in the
/// same file.
fn unquote(assignment: &Captures<'_>, names: &BTreeSet<&str>) -> Result<String, &'static str> {
    let part = |name: &str| assignment.name(name).map(|part| part.as_str());
    if let Some(text) = part("single") {
        if referenced_names(text).any(|name| names.contains(name)) {
            return Err(
                "ambiguous variable in single quotes: dotenv expands it, but a shell doesn't; \
                 use double quotes, and write \\$ for a literal dollar sign",
            );
        }
        return Ok(text.replace('$', r"\$"));
    }
    let has_command = |text: &str| text.matches('`').count() > 1;
    if part("backtick").is_some() || part("double").or(part("bare")).is_some_and(has_command) {
        return Err(
            "ambiguous pair of backquotes: a shell runs the text between them as a command, but \
             dotenv doesn't; put the value in single quotes",
        );
    }
    if let Some(text) = part("double") {
        if [r#"\""#, r"\\", r"\`", "\\\n"]
            .iter()
            .any(|escape| text.contains(*escape))
        {
            return Err(
                "ambiguous backslash: dotenv keeps it, but a shell removes it; use a \
                 different kind of quotes",
            );
        }
        let value = text.replace(r"\n", "\n").replace(r"\r", "\r");
        // A backslash that escapes nothing suggests a Windows path, such as `C:\temp\new`.
        if value != text && value.replace(r"\$", "").contains('\\') {
            return Err(
                "ambiguous \\n or \\r next to other backslashes: dotenv reads it as a line break, \
                 but a shell doesn't; use single quotes, with real line breaks if you need them",
            );
        }
        return Ok(value);
    }
    if part("bare").is_some_and(|text| text.contains('#')) {
        return Err(
            "ambiguous # in an unquoted value: dotenv treats it as a comment, but a shell \
             doesn't; quote the value",
        );
    }
    let text = part("bare").unwrap_or_default();
    let unescaped = text.replace(r"\$", "");
    if text.contains('$') && unescaped.contains(['\'', '"', '`', '\\']) {
        return Err(
            "ambiguous quote or backslash in an unquoted value with a $: dotenv keeps it, but a \
             shell doesn't; quote the whole value",
        );
    }
    Ok(text.to_owned())
}
