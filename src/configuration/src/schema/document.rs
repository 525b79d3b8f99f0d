//! Arranges a configuration's items into the JSON document that its schema describes.
//!
//! To a program, the key `pool.size` means the same as the member `size` of an object `pool`. A
//! schema can use either spelling, or both, so we put each value wherever the schema looks for it.
//! Brackets nest too, as in `hosts[example.com].port`. A key that the schema has no opinion about
//! stays as it is.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::spellings::Spellings;
use super::subschemas::Level;
use crate::diff::pointer;

/// The items in the shape that the schema expects.
#[derive(Default)]
pub(super) struct Document {
    pub(super) value: Value,
    /// The origins of values that have to go in the same place. Only the first one is checked.
    pub(super) conflicts: Vec<(String, String)>,
    /// The origins of keys like `routes[0].port`, which set part of an array that the schema has
    /// rules for.
    pub(super) elements: Vec<String>,
    pub(super) spellings: Spellings,
    /// Maps a pointer into `value` to the place in the items that the value came from. Objects that
    /// we assembled from dotted keys aren't listed.
    origins: BTreeMap<String, String>,
    /// The pointers to objects that hold nothing, because their keys went elsewhere.
    implied: BTreeSet<String>,
}

/// A value that we have yet to place.
#[derive(Clone)]
struct Entry {
    /// The dotted key, relative to the object that we're building.
    key: String,
    value: Value,
    /// Where the value is in the items, as a JSON Pointer.
    origin: String,
    /// Whether we split the key at a bracket, which it now starts with.
    is_bracketed: bool,
}

/// Everything that belongs under one name.
#[derive(Default)]
struct Slot {
    values: Vec<Entry>,
    members: Vec<Entry>,
}

/// The places where the schema looks for a key.
#[derive(Default)]
struct Places {
    /// Whether it looks for the whole key.
    is_whole: bool,
    /// The lengths of the prefixes that it looks inside.
    parents: Vec<usize>,
    /// The lengths of the prefixes that it doesn't look inside, but that exist because the key
    /// does.
    implied: Vec<usize>,
}

impl Document {
    pub(super) fn new(root: &Level<'_>, items: Map<String, Value>) -> Self {
        let entry = |(key, value): (String, Value)| Entry {
            origin: pointer(&key),
            key,
            value,
            is_bracketed: false,
        };
        let mut document = Self::default();
        document.value = document.object(root, "", items.into_iter().map(entry).collect());
        document
    }

    /// Translates a pointer into the document to a pointer into the items. An object that we
    /// assembled gets its dotted name.
    pub(super) fn origin(&self, path: &str) -> String {
        let slashes = path.rmatch_indices('/').map(|(slash, _)| slash);
        for end in [path.len()].into_iter().chain(slashes) {
            if let Some(origin) = self.origins.get(&path[..end]) {
                return format!("{origin}{}", &path[end..]);
            }
        }
        path.replace('/', ".").replacen('.', "/", 1)
    }

    /// Returns the origins of the values at or below `path`.
    pub(super) fn origins_below(&self, path: &str) -> BTreeSet<String> {
        // `0` is the character after `/`.
        let below = self.origins.range(format!("{path}/")..format!("{path}0"));
        let mut origins: BTreeSet<_> = below.map(|(_, origin)| origin.clone()).collect();
        if origins.is_empty() && !self.implied.contains(path) {
            origins.insert(self.origin(path));
        }
        origins.extend(self.origins.get(path).cloned());
        origins
    }

    fn object(&mut self, level: &Level<'_>, path: &str, mut pending: Vec<Entry>) -> Value {
        let mut entries = Vec::new();
        while let Some(entry) = pending.pop() {
            let has_members = entry.value.as_object().is_some_and(|all| !all.is_empty());
            if has_members
                && (level.mentions_below(&entry.key)
                    || level.has_pattern_inside(&entry.key, &entry.value))
            {
                let prefix = format!("{}.", entry.key);
                pending.extend(entry.into_members(&prefix));
            } else {
                entries.push(entry);
            }
        }
        let leaves = entries.iter().filter(|entry| !entry.value.is_object());
        let leaves = leaves.map(|entry| entry.key.clone()).collect();
        let mut slots: BTreeMap<String, Slot> = BTreeMap::new();
        for mut entry in entries {
            self.spellings
                .compare(level, &entry.key, &entry.value, &entry.origin);
            if let Some(name) = entry.split_at_bracket(level) {
                let slot = slots.entry(name).or_default();
                if entry.key.is_empty() {
                    slot.values.push(entry);
                } else {
                    slot.members.push(entry);
                }
                continue;
            }
            let places = Places::find(level, &entry, &leaves);
            for dot in places.implied {
                slots.entry(entry.key[..dot].to_owned()).or_default();
            }
            for dot in places.parents {
                let slot = slots.entry(entry.key[..dot].to_owned()).or_default();
                let mut member = entry.clone();
                member.key.drain(..=dot);
                slot.members.push(member);
            }
            if places.is_whole {
                let slot = slots.entry(entry.key.clone()).or_default();
                slot.values.push(entry);
            }
        }
        let member = |(name, slot): (String, Slot)| {
            for entry in slot.values.iter().filter(|_| level.mentions(&name)) {
                self.spellings.accept(&entry.origin);
            }
            let value = self.member(&level.child(&name), path.to_owned() + &pointer(&name), slot);
            (name, value)
        };
        Value::Object(slots.into_iter().map(member).collect())
    }

    fn member(&mut self, level: &Level<'_>, path: String, mut slot: Slot) -> Value {
        let is_alone = slot.values.len() == 1 && slot.members.is_empty();
        let is_final = |entry: &Entry| !entry.value.is_object() || is_alone && level.is_empty();
        if let Some(index) = slot.values.iter().position(is_final) {
            let first = slot.values.swap_remove(index);
            slot.values.retain(|other| other.value != first.value);
            if !level.is_empty() {
                let others = slot.values.into_iter().chain(slot.members);
                let conflicts = others.map(|other| (first.origin.clone(), other.origin));
                self.conflicts.extend(conflicts);
            }
            self.origins.insert(path.clone(), first.origin.clone());
            return self.leaf(level, &path, first);
        }
        if level.is_for_array() && !level.element().is_empty() {
            let origins = slot.members.iter().map(|entry| entry.origin.clone());
            self.elements.extend(origins);
        }
        if slot.values.is_empty() && slot.members.is_empty() {
            self.implied.insert(path.clone());
        }
        for object in slot.values {
            self.origins.insert(path.clone(), object.origin.clone());
            slot.members.extend(object.into_members(""));
        }
        self.object(level, &path, slot.members)
    }

    /// Returns the entry's value. If it's an array, this arranges the objects inside it.
    fn leaf(&mut self, level: &Level<'_>, path: &str, mut entry: Entry) -> Value {
        let level = level.element();
        let elements = entry.value.as_array_mut().filter(|_| !level.is_empty());
        for (index, element) in elements.into_iter().flatten().enumerate() {
            if element.is_object() || element.is_array() {
                let slot = Slot {
                    values: vec![Entry {
                        key: String::new(),
                        value: element.take(),
                        origin: format!("{}/{index}", entry.origin),
                        is_bracketed: false,
                    }],
                    members: Vec::new(),
                };
                *element = self.member(level, format!("{path}/{index}"), slot);
            }
        }
        entry.value
    }
}

impl Entry {
    /// If the key's first name ends at a bracket and the schema looks inside it, removes that name
    /// from the key and returns it.
    fn split_at_bracket(&mut self, level: &Level<'_>) -> Option<String> {
        let key = self.key.as_str();
        let (name, rest) = if self.is_bracketed {
            key.strip_prefix('[')?.split_once(']')?
        } else {
            let (name, rest) = key.split_at(key.find('[')?);
            let is_nested = level.mentions(name) && !level.child(name).is_for_scalar()
                || !name.contains('.') && level.child(name).has_wildcard();
            let is_flat = level.mentions(key) || level.has_pattern_for(key);
            (is_nested && !is_flat && rest.contains(']')).then_some((name, rest))?
        };
        let name = name.to_owned();
        self.is_bracketed = rest.starts_with('[');
        self.key = rest.strip_prefix('.').unwrap_or(rest).to_owned();
        Some(name)
    }

    fn into_members(self, prefix: &str) -> Vec<Self> {
        let Value::Object(members) = self.value else {
            return Vec::new();
        };
        let member = |(name, value): (String, Value)| Self {
            key: format!("{prefix}{name}"),
            value,
            origin: format!("{}{}", self.origin, pointer(&name)),
            is_bracketed: false,
        };
        members.into_iter().map(member).collect()
    }
}

impl Places {
    /// Decides where `entry` goes. `leaves` holds the neighboring keys whose values aren't objects,
    /// since `log.level` and `log.level.root` can both be keys. For the same reason, a key never
    /// goes inside a name that the schema expects to be a scalar or an array.
    fn find(level: &Level<'_>, entry: &Entry, leaves: &BTreeSet<String>) -> Self {
        let key = entry.key.as_str();
        let dots = || key.match_indices('.').map(|(dot, _)| dot);
        let fits_pattern = || {
            level.has_pattern_for(key)
                && (entry.value.is_object() || !level.child(key).describes_object())
        };
        let mut places = Self {
            is_whole: level.mentions(key) || fits_pattern(),
            ..Self::default()
        };
        for dot in dots().rev().filter(|dot| level.mentions(&key[..*dot])) {
            let child = level.child(&key[..dot]);
            let is_free =
                !leaves.contains(&key[..dot]) && !child.is_for_scalar() && !child.is_for_array();
            let is_checked = child.reaches(&key[dot + 1..]) || child.has_wildcard();
            if is_checked || is_free && !places.is_placed() {
                places.parents.push(dot);
            } else if is_free && (child.is_empty() || child.describes_object()) {
                places.implied.push(dot);
            }
        }
        // The key may belong to an entry in a map, and the entry's name may contain dots.
        if places.parents.is_empty() && !level.declares(key) {
            let names_rest = |dot: &usize| level.child(&key[..*dot]).reaches(&key[dot + 1..]);
            places.parents.extend(dots().find(names_rest));
        }
        if !places.is_placed() {
            let expects_object = |dot: &usize| {
                let child = level.child(&key[..*dot]);
                let only_object = child.describes_object() && !child.describes_other_type();
                !leaves.contains(&key[..*dot])
                    && (child.has_wildcard() || only_object && !entry.value.is_object())
            };
            places.parents.extend(dots().find(expects_object));
        }
        places.is_whole |= places.parents.is_empty();
        places
    }

    const fn is_placed(&self) -> bool {
        self.is_whole || !self.parents.is_empty()
    }
}
