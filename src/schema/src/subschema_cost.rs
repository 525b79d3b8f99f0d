//! Cost of subschemas, and size of values. They determine the time and the memory that the library
//! needs.

use serde_json::{Map, Value};

use crate::work_limits::{OF_SUBSCHEMAS, STEPS_OF_SUBSCHEMA};

/// Number of values of a subschema, as in `enum`, with which one step compares a value.
const VALUES_OF_STEP: usize = 16;

/// Bytes of a text that one step checks.
const BYTES_OF_STEP: usize = 64;

/// Number of pattern states with which one step compares a byte of a text.
const STATES_OF_STEP: usize = 128;

/// Memory of a value, and of the members of an object, beside their texts.
const VALUE_BYTES: usize = 64;
const OBJECT_BYTES: usize = 640;

/// Number of paths that the library stores for a subschema without keywords.
const PATHS: usize = 4;

/// Fixed cost of the search for a compiled subschema, in comparisons.
const SEARCH_COMPARISONS: usize = 8;

/// Bytes of an element's index in a path.
pub(crate) const PLACE_BYTES: usize = 7;

/// Keywords with one subschema, in addition to [`OF_SUBSCHEMAS`]. The library copies the values of
/// all other keywords.
const OF_SUBSCHEMA: [&str; 10] = [
    "items",
    "contains",
    "propertyNames",
    "if",
    "then",
    "else",
    "contentSchema",
    "additionalProperties",
    "unevaluatedProperties",
    "unevaluatedItems",
];

/// Keywords for which a single violation names all parts of a value.
const CLOSING: [&str; 3] = [
    "additionalProperties",
    "unevaluatedProperties",
    "unevaluatedItems",
];

/// The cost of a subschema.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SubschemaCost {
    /// Number of paths that the library stores: for the keywords, and for the items that they list.
    paths: usize,
    /// Bytes of the values that the library copies.
    copied: usize,
    /// Steps for comparisons with its own values.
    own: usize,
    /// States of its patterns: they are compared with the names of an object, or with a text.
    pub(crate) states: usize,
    /// Whether elements are compared with each other, including all values in them.
    is_unique: bool,
    /// Maximum number of violations of one value.
    violations: usize,
    /// Whether each part of a value can have violations too.
    is_of_parts: bool,
    /// Whether it has `unevaluatedProperties` or `unevaluatedItems`.
    pub(crate) has_unevaluated: bool,
}

impl SubschemaCost {
    /// Returns the cost without patterns. Of the copies, it includes only that of `const`.
    pub(crate) fn of(schema: &Map<String, Value>) -> Self {
        let listed = |names: &[&str]| -> usize {
            names
                .iter()
                .filter_map(|name| schema.get(*name))
                .map(size)
                .sum()
        };
        let is_false = |value: &Value| *value == Value::Bool(false);
        let refuses_parts = |(name, value): (&String, &Value)| match value {
            Value::Object(members) => members.values().any(is_false),
            Value::Array(values) => values.iter().any(is_false),
            value => is_false(value) && !CLOSING.contains(&name.as_str()),
        };
        let required = listed(&["required", "dependentRequired"]);
        Self {
            paths: PATHS + schema.values().map(|value| 1 + width(value)).sum::<usize>(),
            copied: schema.get("const").map_or(0, memory),
            own: (listed(&["const", "enum"]) + required) / VALUES_OF_STEP,
            is_unique: schema.get("uniqueItems") == Some(&Value::Bool(true)),
            violations: schema.len() + required,
            is_of_parts: schema.contains_key("propertyNames") || schema.iter().any(refuses_parts),
            has_unevaluated: schema.contains_key("unevaluatedProperties")
                || schema.contains_key("unevaluatedItems"),
            ..Self::default()
        }
    }

    /// Adds the copies that the library makes of the subschema, whose parts are wrapped now.
    pub(crate) fn with_copies_of(self, wrapped: &Map<String, Value>) -> Self {
        let is_copied =
            |name: &str| !OF_SUBSCHEMAS.contains(&name) && !OF_SUBSCHEMA.contains(&name);
        let copies = wrapped
            .iter()
            .filter(|(name, _)| is_copied(name))
            .map(|(_, value)| memory(value));
        Self {
            copied: self.copied + copies.sum::<usize>(),
            ..self
        }
    }

    /// Memory in bytes that the library needs for the subschema at a path of `path` bytes.
    pub(crate) fn compiled_bytes(&self, path: usize) -> usize {
        path.saturating_mul(self.paths).saturating_add(self.copied)
    }

    /// Comparisons with which the library searches the `earlier` compiled copies of the subschema
    /// and of its parts. It searches again for each of the `enclosing` subschemas that [have
    /// unevaluated parts](Self::has_unevaluated).
    pub(crate) fn comparisons(&self, earlier: usize, enclosing: usize) -> usize {
        let repeats = enclosing.saturating_sub(1);
        (earlier + repeats * (earlier + SEARCH_COMPARISONS)).saturating_mul(self.paths)
    }

    /// Steps to apply the subschema to a value.
    pub(crate) fn steps(&self, value: &Value) -> usize {
        let looked_at = if self.is_unique {
            size(value)
        } else {
            width(value)
        };
        let compared = if self.states > 0 {
            text_bytes(value).saturating_mul(self.states) / STATES_OF_STEP
        } else {
            0
        };
        (STEPS_OF_SUBSCHEMA + self.own + looked_at).saturating_add(compared)
    }

    /// Maximum memory in bytes for the violations of a value. The library stores the path of each,
    /// and copies the value for many of them.
    pub(crate) fn violations_bytes(&self, value: &Value, longest_path: usize) -> usize {
        let count = if self.is_of_parts {
            self.violations + width(value)
        } else {
            self.violations
        };
        count
            .saturating_mul(longest_path + memory(value))
            .saturating_add(self.copied)
    }
}

/// Number of members and parts of their names, of elements, or of parts of a text.
fn width(value: &Value) -> usize {
    match value {
        Value::Object(members) => members.len() + text_bytes(value) / BYTES_OF_STEP,
        Value::Array(values) => values.len(),
        Value::String(text) => text.len() / BYTES_OF_STEP,
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    }
}

/// Number of values: this one and all values in it.
fn size(value: &Value) -> usize {
    1 + match value {
        Value::Object(members) => {
            members.values().map(size).sum::<usize>() + text_bytes(value) / BYTES_OF_STEP
        }
        Value::Array(values) => values.iter().map(size).sum::<usize>(),
        value => width(value),
    }
}

/// Bytes of a text, or of the names of an object.
pub(crate) fn text_bytes(value: &Value) -> usize {
    match value {
        Value::Object(members) => members.keys().map(String::len).sum(),
        Value::String(text) => text.len(),
        Value::Array(_) | Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    }
}

/// Bytes of memory that a copy of a value takes.
fn memory(value: &Value) -> usize {
    let parts = match value {
        Value::Object(members) => OBJECT_BYTES + members.values().map(memory).sum::<usize>(),
        Value::Array(values) => values.iter().map(memory).sum(),
        Value::String(_) | Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    };
    VALUE_BYTES + text_bytes(value) + parts
}

/// Bytes of the longest path into a value.
pub(crate) fn longest_path(value: &Value) -> usize {
    let longest = match value {
        Value::Object(members) => members
            .iter()
            .map(|(name, value)| 1 + name.len() + longest_path(value))
            .max(),
        Value::Array(values) => values
            .iter()
            .map(|value| PLACE_BYTES + longest_path(value))
            .max(),
        Value::String(_) | Value::Null | Value::Bool(_) | Value::Number(_) => None,
    };
    longest.unwrap_or(0)
}
