//! Merges documents as trees, and then flattens the result into items.
//!
//! Each segment of a key is one level of the tree, so `db.host: a` is equivalent to `db: {host: a}`
//! in every format. Flattening comes last because we can only recognize flags in the merged tree.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Slot;
use std::fmt::Display;
use std::path::Path;

use serde_json::{Map, Value, json};

use super::format_of;
use super::tree::{DEPTH_MAX, Entry, Node, Numerals, SyntaxError, check_unique, is_flag};
use crate::exit::Exit;

/// The member's limit on the length of a key. We check it too because flattening copies a key once
/// for everything that's nested under it.
const KEY_BYTES_MAX: usize = 512;

/// Maps each dotted key to its value and the place where it was set.
pub(super) type Items<'a> = BTreeMap<String, (Value, Origin<'a>)>;

/// The location of a key in the files. Later locations compare as greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin<'a> {
    /// The index of the document, counting across all files.
    pub(super) document: usize,
    pub(super) line: usize,
    pub(super) path: &'a Path,
}

/// A key and its descendants.
///
/// A key can have both a value and children, as when you set log levels for a package and its
/// subpackages.
#[derive(Clone)]
pub(super) struct KeyTree<'a> {
    origin: Origin<'a>,
    /// A scalar, a list, or `{}`.
    value: Option<Value>,
    /// The node that `value` was read from, and the path of its file.
    source: Option<(&'a Node, &'a Path)>,
    /// Whether any file has an actual nested mapping here, rather than just dotted keys that pass
    /// through this node.
    is_mapping: bool,
    /// The number of segments in the key as it was first written, such as 2 for `v1.0`. This is 0
    /// if the node only appears as part of longer keys.
    written_parts: usize,
    /// The subtrees, keyed by the next segment and its separator, such as `.host` or `[0]`.
    children: BTreeMap<String, Self>,
}

/// An object member that we're passing up the tree until it reaches the mapping where it was
/// written.
struct Member {
    name: String,
    value: Value,
    levels_up: usize,
}

impl Origin<'_> {
    pub(super) fn error(self, reason: impl Display) -> Exit {
        SyntaxError::new(self.line, reason).in_file(self.path)
    }
}

impl<'a> KeyTree<'a> {
    /// Builds a tree from a document, collecting keys like `hosts[0]` into lists.
    pub(super) fn new(document: &'a Node, origin: Origin<'a>) -> Result<Self, Exit> {
        let mut tree = Self::empty(origin);
        match document {
            Node::Mapping(entries) => tree.insert(entries, "", DEPTH_MAX)?,
            Node::Scalar(Value::Null) => {}
            Node::Scalar(_) | Node::Numeral { .. } | Node::Sequence(_) => {
                return Err(origin.error("expected a mapping of keys to values at the top level"));
            }
        }
        for (part, child) in &mut tree.children {
            child.fold_lists(part)?;
        }
        Ok(tree)
    }

    /// Returns the value and origin of a dotted key.
    pub(super) fn get(&self, key: &str) -> Option<(&Value, Origin<'a>)> {
        let tree = self.subtree(key)?;
        Some((tree.value.as_ref()?, tree.origin))
    }

    /// Returns the subtree at a dotted key.
    fn subtree(&self, key: &str) -> Option<&Self> {
        let mut tree = self;
        for name in key.split('.') {
            tree = tree.children.get(&format!(".{name}"))?;
        }
        Some(tree)
    }

    /// Removes a dotted key along with its descendants.
    pub(super) fn remove(&mut self, key: &str) -> Option<Self> {
        match key.split_once('.') {
            Some((name, rest)) => self.children.get_mut(&format!(".{name}"))?.remove(rest),
            None => self.children.remove(&format!(".{key}")),
        }
    }

    /// Merges in a later document, which overrides this one key by key. A `null` in the later
    /// document deletes the key and its descendants.
    pub(super) fn merge(&mut self, later: Self) {
        let is_flag = self.is_flag();
        for (part, mut child) in later.children {
            // We keep a `null` that doesn't delete anything, since it may be data inside a flag.
            if child.value == Some(Value::Null) && self.children.remove(&part).is_some() {
                child.value = None;
            }
            // Replace the targeting rule as a whole. Merging the operators of two rules wouldn't
            // produce a valid rule.
            if is_flag && part == ".targeting" {
                self.children.remove(&part);
            }
            match self.children.entry(part) {
                Slot::Occupied(slot) => slot.into_mut().merge(child),
                Slot::Vacant(slot) => {
                    slot.insert(child);
                }
            }
        }
        if later.value.is_some() || later.is_mapping {
            self.origin = later.origin;
        }
        if later.value.is_some() {
            self.value = later.value;
            self.source = later.source;
        }
        if self.written_parts == 0 {
            self.written_parts = later.written_parts;
        }
        self.is_mapping |= later.is_mapping;
    }

    /// Flattens the tree into items, leaving lists, empty mappings, and flags intact.
    pub(super) fn flatten(&self) -> Result<Items<'a>, Exit> {
        let mut items = Items::new();
        self.flatten_into(&mut items, "")?;
        check_spellings(&items)?;
        check_spring_spellings(&items)?;
        Ok(items)
    }

    fn empty(origin: Origin<'a>) -> Self {
        Self {
            origin,
            value: None,
            source: None,
            is_mapping: false,
            written_parts: 0,
            children: BTreeMap::new(),
        }
    }

    fn insert(&mut self, entries: &'a [Entry], parent: &str, depth: usize) -> Result<(), Exit> {
        let path = self.origin.path;
        check_unique(entries).map_err(|error| error.in_file(path))?;
        for entry in entries {
            let origin = Origin {
                line: entry.line,
                ..self.origin
            };
            check_visible(&entry.key).map_err(|reason| origin.error(reason))?;
            let separator = if entry.key.starts_with('[') { "" } else { "." };
            let name = format!("{separator}{}", entry.key);
            let key = format!("{parent}{name}");
            let parts = parts_of(&name);
            let Some(depth) = depth.checked_sub(parts.len()) else {
                return Err(
                    origin.error(format!("key is nested more than {DEPTH_MAX} levels deep"))
                );
            };
            let mut tree = &mut *self;
            for &part in &parts {
                let slot = tree.children.entry(part.to_owned());
                tree = slot.or_insert_with(|| Self::empty(origin));
            }
            tree.origin = origin;
            tree.written_parts = parts.len();
            if let Node::Mapping(inner) = &entry.node
                && !inner.is_empty()
            {
                tree.is_mapping = true;
                tree.insert(inner, &key, depth)?;
                continue;
            }
            let value = entry.node.to_value(Numerals::AsText);
            let value = value.map_err(|error| error.in_file(path))?;
            if tree.value.as_ref().is_some_and(|first| *first != value) {
                return Err(origin.error(format!("duplicate key {}", dotted(&key))));
            }
            tree.value = Some(value);
            tree.source = Some((&entry.node, path));
        }
        Ok(())
    }

    /// Collapses each list into a single value, so that a later list replaces it entirely.
    fn fold_lists(&mut self, key: &str) -> Result<(), Exit> {
        for (part, child) in &mut self.children {
            child.fold_lists(&format!("{key}{part}"))?;
        }
        let name = dotted(key);
        let mut list = Vec::new();
        while let Some((part, element)) = self.children.remove_entry(&format!("[{}]", list.len())) {
            self.origin = self.origin.max(element.origin);
            list.push(element.to_value(&format!("{key}{part}"))?);
        }
        if let Some((part, stray)) = self.children.iter().find(|(part, _)| is_index(part)) {
            return Err(stray.origin.error(format!(
                "found {name}{part}, but {name}[{}] is missing from the same document; list \
                 every element with its index or, if this is a map key, use a dot instead of \
                 brackets",
                list.len()
            )));
        }
        if !list.is_empty() && self.value.replace(list.into()).is_some() {
            return Err(self.origin.error(format!("duplicate key {name}")));
        }
        Ok(())
    }

    fn flatten_into(&self, items: &mut Items<'a>, key: &str) -> Result<(), Exit> {
        if dotted(key).len() > KEY_BYTES_MAX {
            let reason = format!("key is longer than {KEY_BYTES_MAX} bytes");
            return Err(self.origin.error(reason));
        }
        if self.is_flag() {
            let mut flag = self.clone();
            flag.read_numerals_as_numbers()?;
            items.insert(dotted(key).to_owned(), (flag.to_value(key)?, self.origin));
            return Ok(());
        }
        let count = items.len();
        for (part, child) in &self.children {
            child.flatten_into(items, &format!("{key}{part}"))?;
        }
        let has_keys_below = items.len() > count;
        match &self.value {
            None | Some(Value::Null) => {}
            Some(value) if has_keys_below && is_blank(value) => {}
            Some(_) if has_keys_below && self.is_mapping => return Err(self.conflict(key)),
            Some(value) => {
                items.insert(dotted(key).to_owned(), (value.clone(), self.origin));
            }
        }
        Ok(())
    }

    fn read_numerals_as_numbers(&mut self) -> Result<(), Exit> {
        if let (Some(value), Some((node, path))) = (&mut self.value, self.source) {
            let typed = node.to_value(Numerals::AsNumbers);
            *value = typed.map_err(|error| error.in_file(path))?;
        }
        let mut children = self.children.values_mut();
        children.try_for_each(Self::read_numerals_as_numbers)
    }

    fn is_flag(&self) -> bool {
        let sign = |name: &str| {
            let child = self.children.get(&format!(".{name}"))?;
            let mapping = child.is_mapping.then(|| json!({}));
            Some((name.to_owned(), mapping.or_else(|| child.value.clone())?))
        };
        let names = ["state", "variants", "defaultVariant"];
        let signs: Map<String, Value> = names.into_iter().filter_map(sign).collect();
        self.is_mapping && is_flag(&Value::Object(signs))
    }

    /// Converts a flag or list element to a value, with its keys as they were written in the files.
    fn to_value(&self, key: &str) -> Result<Value, Exit> {
        self.with_members(self.members(key, 0)?, key)
    }

    fn with_members(&self, members: Vec<Member>, key: &str) -> Result<Value, Exit> {
        match &self.value {
            Some(value) if members.is_empty() => Ok(value.clone()),
            Some(value) if !is_blank(value) => Err(self.conflict(key)),
            Some(_) | None => {
                let pair = |member: Member| (dotted(&member.name).to_owned(), member.value);
                Ok(Value::Object(members.into_iter().map(pair).collect()))
            }
        }
    }

    /// Returns the object members under this key. `depth` is how deeply the key is nested within a
    /// value.
    ///
    /// A variant named `v1.0` stays a sibling of the variant `v1`. If a dotted key such as
    /// `cart.variants.v2` was written at an outer level, it goes into the nearest mapping.
    fn members(&self, key: &str, depth: usize) -> Result<Vec<Member>, Exit> {
        let mut members = Vec::new();
        for (part, child) in &self.children {
            let key = format!("{key}{part}");
            let (inner, outer): (Vec<Member>, Vec<Member>) = child
                .members(&key, depth + 1)?
                .into_iter()
                .partition(|member| child.is_mapping && member.levels_up == 0);
            if child.is_mapping || child.value.is_some() {
                let levels_up = child.written_parts.saturating_sub(1);
                members.push(Member {
                    name: part.clone(),
                    value: child.with_members(inner, &key)?,
                    levels_up: if levels_up < depth { levels_up } else { 0 },
                });
            }
            members.extend(outer.into_iter().map(|member| Member {
                name: format!("{part}{}", member.name),
                value: member.value,
                levels_up: member.levels_up.saturating_sub(1),
            }));
        }
        Ok(members)
    }

    /// Returns the error for a key that's both a value and a mapping. We reject this because Spring
    /// would keep both, while most other tools would keep only the later one.
    fn conflict(&self, key: &str) -> Exit {
        self.origin.error(format!(
            "{} is defined as both a value and a mapping; set the earlier one to null to remove \
             it, or use dotted keys to keep both",
            dotted(key)
        ))
    }
}

/// Rejects a key that looks like a different one, because of a character that was pasted from a web
/// page or left by joining two files.
fn check_visible(key: &str) -> Result<(), String> {
    let ends = key.chars().take(1).chain(key.chars().next_back());
    let mut spaces = ends.filter(|end| end.is_whitespace() && !end.is_ascii());
    let mut marks = key
        .chars()
        .filter(|mark| matches!(mark, '\u{feff}' | '\u{200b}'));
    match spaces.next().or_else(|| marks.next()) {
        Some(character) => Err(format!(
            "key {key:?} contains the invisible character U+{:04X}; remove it, or use an ordinary \
             space",
            u32::from(character)
        )),
        None => Ok(()),
    }
}

/// Rejects an override that's spelled differently from the original key, such as `poolSize` over
/// `pool-size`.
///
/// In Spring, the later file would win, but a release would hold both items with no order between
/// them. The member can't catch this for us, because it accepts a request that names both spellings
/// and doesn't know that they came from different files.
fn check_spellings(items: &Items<'_>) -> Result<(), Exit> {
    let mut spellings = BTreeMap::new();
    for (key, (value, origin)) in items {
        if let Some((other, other_value, other_origin)) =
            spellings.insert(letters(key), (key, value, *origin))
            && other_origin.document != origin.document
            && other_value != value
        {
            return Err(other_origin.max(*origin).error(format!(
                "{other} and {key} are different spellings of the same key; use one spelling in \
                 all files"
            )));
        }
    }
    Ok(())
}

/// In Spring's formats, rejects a key that's spelled two ways, even within a single document.
/// Spring would ignore one of the values. Dots are significant to Spring.
fn check_spring_spellings(items: &Items<'_>) -> Result<(), Exit> {
    let mut spellings = BTreeMap::new();
    for (key, (value, origin)) in items {
        let parts: Vec<String> = key.split('.').map(letters).collect();
        if matches!(format_of(origin.path), "yaml" | "yml" | "properties")
            && let Some((other, other_value)) = spellings.insert(parts, (key, value))
            && other_value != value
        {
            return Err(origin.error(format!(
                "{other} and {key} are different spellings of the same key; remove one, or move \
                 both to a .env or JSON file"
            )));
        }
    }
    Ok(())
}

/// Normalizes a key the way the member does when comparing keys. Case is ignored, and separators
/// only count between digits.
fn letters(key: &str) -> String {
    let mut letters = String::new();
    for word in key.split(['-', '_', '.']) {
        if letters.ends_with(char::is_numeric) && word.starts_with(char::is_numeric) {
            letters.push('.');
        }
        letters.push_str(word);
    }
    letters.to_lowercase()
}

/// Splits `key` before each separator. The key must start with a separator.
fn parts_of(key: &str) -> Vec<&str> {
    let starts = key.match_indices(['.', '[']).map(|(start, _)| start);
    let bounds: Vec<usize> = starts.chain([key.len()]).collect();
    let parts = bounds.windows(2).map(|pair| &key[pair[0]..pair[1]]);
    parts.collect()
}

/// Strips the leading separator from `key`.
fn dotted(key: &str) -> &str {
    key.strip_prefix('.').unwrap_or(key)
}

fn is_index(part: &str) -> bool {
    let inner = part
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    inner.is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Returns whether a value is blank, like a section header whose entries are commented out. Any
/// keys nested under a blank value replace it.
fn is_blank(value: &Value) -> bool {
    value.is_null()
        || value.as_str().is_some_and(str::is_empty)
        || value.as_object().is_some_and(Map::is_empty)
}
