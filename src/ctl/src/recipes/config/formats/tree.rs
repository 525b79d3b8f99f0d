//! Defines a format-independent parse tree that records the line number of each key.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;

use serde_json::{Map, Value};

use super::number;
use crate::exit::Exit;

/// The nesting limit when expanding aliases and references, which keeps recursion bounded.
pub(super) const DEPTH_MAX: usize = 100;

/// How many bytes aliases and references may produce. Without a limit, a few lines could expand
/// exponentially.
const EXPANDED_BYTES_MAX: usize = 8 << 20;

/// A document's first line number and its content. YAML and `.properties` files can contain several
/// documents.
pub(super) type Document = (usize, Node);

pub(super) enum Node {
    Scalar(Value),
    /// A YAML number that JSON would spell differently, such as `1.10` or `0x1F`. What it means
    /// depends on where it's used.
    Numeral {
        text: String,
        line: usize,
    },
    Sequence(Vec<Node>),
    /// A mapping, which may contain duplicate keys. [`check_unique`] detects them.
    Mapping(Vec<Entry>),
}

pub(super) struct Entry {
    pub(super) key: String,
    /// The line number, starting at 1.
    pub(super) line: usize,
    pub(super) node: Node,
}

/// How to interpret a [`Node::Numeral`].
#[derive(Clone, Copy)]
pub(super) enum Numerals {
    /// For settings, where `1.10` is often a version.
    AsText,
    /// For flags and schemas, which compute with their numbers.
    AsNumbers,
}

/// How many more bytes aliases and references may produce.
pub(super) struct Budget(usize);

pub(super) struct SyntaxError {
    line: usize,
    reason: String,
}

/// The offsets of the newlines in a text.
pub(super) struct Lines(Vec<usize>);

/// Returns whether the value looks like an attempt at a flagd flag, even an invalid one. Like the
/// member, we look for at least two of the three indicators.
pub(crate) fn is_flag(value: &Value) -> bool {
    let state = value["state"].as_str().unwrap_or_default();
    let signs = [
        value["variants"].is_object(),
        value.get("defaultVariant").is_some(),
        state.eq_ignore_ascii_case("ENABLED") || state.eq_ignore_ascii_case("DISABLED"),
    ];
    signs.into_iter().filter(|sign| *sign).count() >= 2
}

impl Node {
    pub(super) fn to_value(&self, numerals: Numerals) -> Result<Value, SyntaxError> {
        match self {
            Self::Scalar(value) => Ok(value.clone()),
            Self::Numeral { text, line } => match numerals {
                Numerals::AsText => Ok(text.as_str().into()),
                Numerals::AsNumbers => {
                    number::from_yaml(text).map_err(|reason| SyntaxError::new(*line, reason))
                }
            },
            Self::Sequence(nodes) => nodes.iter().map(|node| node.to_value(numerals)).collect(),
            Self::Mapping(entries) => {
                check_unique(entries)?;
                let mut object = Map::new();
                for entry in entries {
                    object.insert(entry.key.clone(), entry.node.to_value(numerals)?);
                }
                Ok(object.into())
            }
        }
    }
}

impl Budget {
    pub(super) const fn new() -> Self {
        Self(EXPANDED_BYTES_MAX)
    }

    /// Pays for one value that holds `text_bytes` of text. Returns `None` if too little is left.
    pub(super) fn spend(&mut self, text_bytes: usize) -> Option<()> {
        self.0 = self.0.checked_sub(size_of::<Value>() + text_bytes)?;
        Some(())
    }
}

impl SyntaxError {
    pub(super) fn new(line: usize, reason: impl Display) -> Self {
        Self {
            line,
            reason: reason.to_string(),
        }
    }

    pub(super) fn in_file(&self, path: &Path) -> Exit {
        Exit::invalid_input(format!("{}:{}: {}", path.display(), self.line, self.reason))
    }
}

impl Lines {
    pub(super) fn new(text: &str) -> Self {
        Self(text.match_indices('\n').map(|(offset, _)| offset).collect())
    }

    /// Returns the 1-based line number for a byte offset.
    pub(super) fn at(&self, offset: usize) -> usize {
        self.0.partition_point(|&end| end < offset) + 1
    }
}

/// Rejects duplicate keys, unless both values are the same scalar.
pub(super) fn check_unique(entries: &[Entry]) -> Result<(), SyntaxError> {
    let mut nodes = BTreeMap::new();
    for Entry { key, line, node } in entries {
        match (nodes.insert(key, node), node) {
            (None, _) => {}
            (Some(Node::Scalar(first)), Node::Scalar(second)) if first == second => {}
            (Some(Node::Numeral { text: first, .. }), Node::Numeral { text, .. })
                if first == text => {}
            (Some(_), _) => return Err(SyntaxError::new(*line, format!("duplicate key {key}"))),
        }
    }
    Ok(())
}
