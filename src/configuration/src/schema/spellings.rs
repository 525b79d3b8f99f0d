//! Finds the keys that SDKs would match to a property in the schema, but that are spelled
//! differently, such as `POOL_SIZE` for `pool.size`. Their values would bypass its rules.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use serde_json::Value;

use super::subschemas::{Level, normalized};
use crate::diff::pointer;

/// Collects the keys that resemble a property. Keys are identified by their place in the items.
#[derive(Default)]
pub(super) struct Spellings {
    /// The schema's spelling of each key that resembles a property.
    similar: BTreeMap<String, String>,
    /// The keys that ended up under a name that the schema spells out.
    placed: BTreeSet<String>,
}

impl Spellings {
    /// Compares `key`, and the members of its value, with the properties in `level`.
    pub(super) fn compare(&mut self, level: &Level<'_>, key: &str, value: &Value, origin: &str) {
        if level.spellings().is_empty() {
            return;
        }
        if let Some(spelling) = other_spelling(level, key) {
            self.similar.entry(origin.to_owned()).or_insert(spelling);
        }
        let Value::Object(members) = value else {
            return;
        };
        let name = normalized(key);
        let mut later = level
            .spellings()
            .range(name.clone()..)
            .map(|(other, _)| other);
        if later
            .find(|other| **other != name)
            .is_some_and(|other| other.starts_with(&name))
        {
            for (member, value) in members {
                let origin = origin.to_owned() + &pointer(member);
                self.compare(level, &format!("{key}.{member}"), value, &origin);
            }
        }
    }

    /// Records that the schema found the value at `origin` by name.
    pub(super) fn accept(&mut self, origin: &str) {
        if self.similar.contains_key(origin) {
            self.placed.insert(origin.to_owned());
        }
    }

    /// Returns each key that the schema missed, along with the schema's spelling.
    pub(super) fn missed(&self) -> impl Iterator<Item = (&String, &String)> {
        let similar = self.similar.iter();
        similar.filter(|(origin, _)| !self.placed.contains(*origin))
    }
}

/// Returns the schema's spelling of `key`, or of the object that holds it, if that's different.
fn other_spelling(level: &Level<'_>, key: &str) -> Option<String> {
    if level.mentions(key) {
        return None;
    }
    if let Some((spelling, _)) = find(level, &normalized(key)) {
        return (spelling != key).then_some(spelling);
    }
    key.match_indices(['.', '[']).find_map(|(end, _)| {
        let (parent, rest) = key.split_at(end);
        let (spelling, child) = find(level, &normalized(parent))?;
        let is_same = level.mentions(parent)
            || spelling == parent
            || spelling == parent.replace('[', ".").replace(']', "");
        let has_rules = child.has_wildcard() || rest.starts_with('[') && child.is_for_array();
        (has_rules && !is_same).then_some(spelling)
    })
}

/// Returns the dotted path of a property whose normalized form is `name`, and its subschemas.
fn find<'s>(level: &Level<'s>, name: &str) -> Option<(String, Rc<Level<'s>>)> {
    let ends = name
        .char_indices()
        .map(|(at, letter)| at + letter.len_utf8());
    ends.rev().find_map(|end| {
        let (first, rest) = name.split_at(end);
        let spelling = *level.spellings().get(first)?;
        let child = level.child(spelling);
        if rest.is_empty() {
            return Some((spelling.to_owned(), child));
        }
        let (rest, inner) = find(&child, rest.trim_start_matches('.'))?;
        Some((format!("{spelling}.{rest}"), inner))
    })
}
