//! Expands the variable references in `.env` files, as a POSIX shell would if it sourced the files
//! in order.
//!
//! Variables only come from the files, because the process environment holds CI credentials. We
//! reject any syntax that we don't implement, and any reference that would need the environment.
//!
//! Unlike a shell, dotenv expands references after merging the files. We can't tell which result
//! the author expects, so we reject a value if the two disagree.

use std::collections::BTreeMap;

use serde_json::Value;

use super::merge::Origin;
use super::tree::{Budget, DEPTH_MAX, Entry, Node};
use crate::exit::Exit;

const TOO_FAR: &str = "variable references expand beyond the limit";

const LITERAL_DOLLAR: &str = "write \\$ for a literal dollar sign";

/// A value after expansion, or the reason why it has none. An error doesn't matter if a later file
/// replaces the value.
type Expanded = Result<String, String>;

struct Assignment<'a> {
    name: &'a str,
    text: &'a mut String,
    origin: Origin<'a>,
}

/// Every value that each variable has had, with the index of the assignment that set it.
#[derive(Default)]
struct History<'a>(BTreeMap<&'a str, Vec<(usize, Expanded)>>);

struct Expansion<'a, 'b> {
    lookup: &'a dyn Fn(&str) -> Option<&'b Expanded>,
    budget: &'a mut Budget,
}

/// Expands the values of `.env` documents in place.
pub(super) fn expand<'a, 'b: 'a>(
    documents: impl Iterator<Item = &'a mut (Origin<'b>, Node)>,
) -> Result<(), Exit> {
    let mut assignments = Vec::new();
    for (origin, document) in documents {
        assignments.extend(assignments_of(document, *origin));
    }
    let mut history = History::default();
    let mut budget = Budget::new();
    for (index, Assignment { name, text, .. }) in assignments.iter().enumerate() {
        let value = expand_text(text, &|name| history.before(name, index), &mut budget);
        history.0.entry(name).or_default().push((index, value));
    }
    check_final_values(&assignments, &history)?;
    for (index, value) in history.0.into_values().flatten() {
        if let Ok(value) = value {
            *assignments[index].text = value;
        }
    }
    Ok(())
}

/// Returns the names that follow `$` or `${` in `text`.
pub(super) fn referenced_names(text: &str) -> impl Iterator<Item = &str> {
    let dollars = text.match_indices('$').map(|(offset, _)| offset);
    dollars
        .filter(|&offset| !text[..offset].ends_with('\\'))
        .map(|offset| &text[offset + 1..])
        .map(|after| leading_name(after.strip_prefix('{').unwrap_or(after)))
        .filter(|name| !name.is_empty())
}

fn assignments_of<'a>(document: &'a mut Node, origin: Origin<'a>) -> Vec<Assignment<'a>> {
    let Node::Mapping(entries) = document else {
        return Vec::new();
    };
    let mut assignments = Vec::new();
    for Entry { key, line, node } in entries {
        if let Node::Scalar(Value::String(text)) = node {
            let line = *line;
            assignments.push(Assignment {
                name: key,
                text,
                origin: Origin { line, ..origin },
            });
        }
    }
    assignments
}

/// Rejects a variable's final value if it's invalid, or if it would be different had it come after
/// all the other assignments.
fn check_final_values(assignments: &[Assignment<'_>], history: &History<'_>) -> Result<(), Exit> {
    let mut budget = Budget::new();
    for (index, Assignment { name, text, origin }) in assignments.iter().enumerate() {
        let Some((_, value)) = history.last(name).filter(|(last, _)| *last == index) else {
            continue;
        };
        let at_end = |other: &str| {
            let end = if other == *name { index } else { usize::MAX };
            history.before(other, end)
        };
        let changes = |other: &&str| at_end(other) != history.before(other, index);
        if let Some(other) = referenced_names(text).find(changes)
            && let Some((later, _)) = history.last(other)
            && (value.is_err() || expand_text(text, &at_end, &mut budget) != *value)
        {
            let Origin { path, line, .. } = assignments[*later].origin;
            return Err(origin.error(format!(
                "{name} refers to {other}, which is set later, at {}:{line}; dotenv would use that \
                 value, but a shell wouldn't, so set {name} after that line",
                path.display()
            )));
        }
        value.as_ref().map_err(|reason| origin.error(reason))?;
    }
    Ok(())
}

impl History<'_> {
    /// Returns the value that a variable had just before the assignment at `index`.
    fn before(&self, name: &str, index: usize) -> Option<&Expanded> {
        let values = self.0.get(name)?;
        let count = values.partition_point(|(set_at, _)| *set_at < index);
        values[..count].last().map(|(_, value)| value)
    }

    fn last(&self, name: &str) -> Option<&(usize, Expanded)> {
        self.0.get(name)?.last()
    }
}

fn expand_text<'a>(
    text: &str,
    lookup: &dyn Fn(&str) -> Option<&'a Expanded>,
    budget: &mut Budget,
) -> Expanded {
    Expansion { lookup, budget }.text(text, DEPTH_MAX)
}

impl Expansion<'_, '_> {
    fn text(&mut self, mut rest: &str, depth: usize) -> Expanded {
        let depth = depth.checked_sub(1).ok_or(TOO_FAR)?;
        let mut value = String::new();
        while let Some((before, after)) = rest.split_once('$') {
            let escaped = before.strip_suffix('\\');
            value.push_str(escaped.unwrap_or(before));
            rest = after;
            if escaped.is_none()
                && let Some((reference, tail)) = split_reference(after)?
            {
                value.push_str(&self.reference(reference, depth)?);
                rest = tail;
            } else {
                value.push('$');
            }
        }
        value.push_str(rest);
        Ok(value)
    }

    /// Expands a single reference, which is a name optionally followed by an operator and a word.
    fn reference(&mut self, reference: &str, depth: usize) -> Expanded {
        let name = leading_name(reference);
        let suffix = &reference[name.len()..];
        let mut characters = suffix.strip_prefix(':').unwrap_or(suffix).chars();
        let (operator, word) = (characters.next(), characters.as_str());
        if name.is_empty() || !(suffix.is_empty() || matches!(operator, Some('-' | '+' | '?'))) {
            return Err(format!(
                "${{{reference}}} is not supported; a variable name can only be followed by -, +, \
                 or ?, with or without a colon"
            ));
        }
        // With a colon, an empty variable counts as unset.
        let value = self.variable(name)?;
        let value = value.filter(|value| !(suffix.starts_with(':') && value.is_empty()));
        match (operator, value) {
            (Some('-'), None) | (Some('+'), Some(_)) => self.text(word, depth),
            (Some('+'), None) => Ok(String::new()),
            (_, Some(value)) => Ok(value),
            (Some(_), None) => Err(format!(
                "${{{reference}}} requires {name}, which has no value in the files (the \
                 environment is never used)"
            )),
            (None, None) => Err(format!(
                "variable {name} is not defined in the files (the environment is never used); \
                 define it, or {LITERAL_DOLLAR}"
            )),
        }
    }

    fn variable(&mut self, name: &str) -> Result<Option<String>, String> {
        let Some(value) = (self.lookup)(name) else {
            return Ok(None);
        };
        let (Ok(text) | Err(text)) = value;
        self.budget.spend(text.len()).ok_or(TOO_FAR)?;
        value.clone().map(Some)
    }
}

/// Splits the text that follows a `$` into a reference and the remaining text, stripping any braces
/// from the reference. Returns `None` if the `$` is literal.
fn split_reference(text: &str) -> Result<Option<(&str, &str)>, String> {
    match text.chars().next() {
        Some('{') => split_braces(&text[1..]).map(Some),
        Some('(') => Err(format!(
            "command substitution is not supported; {LITERAL_DOLLAR}"
        )),
        Some(special @ ('0'..='9' | '$' | '?' | '!' | '#' | '*' | '@' | '-')) => Err(format!(
            "shell parameter ${special} is not supported; {LITERAL_DOLLAR}"
        )),
        Some(_) | None => {
            let name = leading_name(text);
            Ok((!name.is_empty()).then(|| text.split_at(name.len())))
        }
    }
}

/// Splits the text that follows `${` at the matching brace.
///
/// Quotes, escapes, and literal braces all affect where a shell thinks the reference ends, so we
/// don't allow them.
fn split_braces(text: &str) -> Result<(&str, &str), String> {
    let mut nested = 0_usize;
    let mut characters = text.char_indices().peekable();
    while let Some((offset, character)) = characters.next() {
        let mut skip = |wanted: char| characters.next_if(|(_, next)| *next == wanted).is_some();
        match character {
            '\\' if skip('$') => {}
            '$' if skip('{') => nested += 1,
            '}' if nested == 0 => return Ok((&text[..offset], &text[offset + 1..])),
            '}' => nested -= 1,
            '{' | '\\' | '\'' | '"' | '`' => {
                return Err(format!(
                    "{character} is not supported inside ${{{}…}}; put that text in a variable of \
                     its own",
                    leading_name(text)
                ));
            }
            _ => {}
        }
    }
    Err(format!(
        "variable reference is missing its closing brace; {LITERAL_DOLLAR}"
    ))
}

fn leading_name(text: &str) -> &str {
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        return "";
    }
    let end = text.find(|character: char| !character.is_ascii_alphanumeric() && character != '_');
    &text[..end.unwrap_or(text.len())]
}
