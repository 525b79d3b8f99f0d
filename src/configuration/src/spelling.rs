//! Rejects a second spelling of an existing key, such as `maxSize` alongside `max-size`.
//!
//! Spring and other configuration binders treat both spellings as the same property and silently
//! drop one of the values. Some applications really do need both (`http_proxy` and `HTTP_PROXY`,
//! for example), so we allow a second spelling if the request names both keys. That proves that the
//! author knows about the first spelling. A list and one of its elements, such as `hosts` and
//! `hosts[1]`, conflict in the same way.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::hash::{DefaultHasher, Hash, Hasher};

use recipes::config::Item;
use serde_json::Value;

use crate::error::Error;
use crate::item::{Items, check_memory, is_json, plain};
use crate::secret::is_sealed;
use crate::summary::Draft;

/// The hash of a property's [`Name`], along with the property's value as text.
///
/// An item is a single property unless it's an object, in which case its members are the
/// properties. For a secret we use the ciphertext, so nobody can use a rejection to confirm a guess
/// at the value.
type Property = (u64, String);

/// A key that has been normalized to ignore case, `-`, `_`, and `.`.
///
/// We only keep a hash. An object member's name includes the keys of all its ancestors, so storing
/// the names as strings would take too much memory.
#[derive(Clone, Default)]
pub(crate) struct Name {
    hasher: DefaultHasher,
    ends_with_digit: bool,
}

impl Name {
    pub(crate) fn new(key: &str) -> Self {
        let mut name = Self::default();
        name.push(key);
        name
    }

    pub(crate) fn push(&mut self, key: &str) {
        for word in key.split(['-', '_', '.']) {
            // A separator between digits is significant, because `v1.11` isn't the same as `v11.1`.
            if self.ends_with_digit && word.starts_with(char::is_numeric) {
                '.'.hash(&mut self.hasher);
            }
            for letter in word.chars().flat_map(char::to_lowercase) {
                letter.hash(&mut self.hasher);
                self.ends_with_digit = letter.is_numeric();
            }
        }
    }

    pub(crate) fn id(&self) -> u64 {
        self.hasher.finish()
    }

    /// Returns a hash that stands for all of the keys nested under this name.
    fn id_of_members(&self) -> u64 {
        !self.id()
    }
}

/// Checks that a request doesn't give conflicting values to different spellings of a key.
///
/// `after` is the result of applying the request to `before`, and `named` lists the items that the
/// request changes. Call [`Draft::check_memory`] first.
///
/// # Errors
///
/// Returns [`Error::Invalid`] if the request would leave an item in `named` with a different value
/// from another spelling of the same key. The client should use the existing spelling or name both.
pub fn check_spellings(
    before: &Items,
    after: &Draft<'_>,
    named: &BTreeSet<&String>,
) -> Result<(), Error> {
    let opaque = after
        .items()
        .filter(|(_, item)| is_opaque(item))
        .map(|(key, _)| Name::new(key).id())
        .collect();
    // The changes, indexed by property name and old value. Each entry maps the new values to the
    // keys that set them.
    let mut changed: BTreeMap<_, BTreeMap<String, &String>> = BTreeMap::new();
    for (key, item) in after.items().filter(|(key, _)| named.contains(key)) {
        let mut old = live_properties(before, key, &opaque);
        for (name, value) in BTreeMap::from_iter(properties(key, item, &opaque)) {
            let old = old.remove(&name);
            if old.as_ref() != Some(&value) {
                changed.entry((name, old)).or_default().insert(value, key);
            }
        }
    }
    let names = changed.keys().map(|(name, _)| *name).collect();
    let related = after.items_that_may_set(&names);
    for (key, item) in related.filter(|(key, _)| !named.contains(key)) {
        for (name, value) in properties(key, item, &opaque) {
            // If two spellings already have different values, an earlier request must have named
            // them both, so it's fine to change them individually.
            let added = changed.get(&(name, None));
            let were_equal = changed.get(&(name, Some(value.clone())));
            let mut spellings = added.into_iter().chain(were_equal).flatten();
            if let Some((_, new)) = spellings.find(|(other, _)| **other != value) {
                return Err(Error::invalid(format!(
                    "{new} and {key} may set the same key under different spellings, so clients \
                     could ignore one of the values; update {key} instead. To keep both \
                     spellings or delete the existing one, include both in the same request"
                )));
            }
        }
    }
    Ok(())
}

/// Checks that no item in `written` takes a key that's secret in `before` and adds it as plaintext
/// under a different spelling. That can happen when a client renames a secret. Call
/// [`check_memory`] on the written items first.
///
/// # Errors
///
/// Returns [`Error::Invalid`] if an item adds such a spelling. The client must say whether the new
/// item is secret.
pub fn check_secret_spellings<'i>(
    before: &Items,
    written: impl Iterator<Item = (&'i String, &'i Item)>,
    secret_keys: &BTreeSet<String>,
) -> Result<(), Error> {
    let secrets: BTreeMap<u64, &String> = secret_keys
        .iter()
        .map(|key| (Name::new(key).id(), key))
        .collect();
    for (key, item) in written.filter(|(_, item)| !is_sealed(&item.value)) {
        let old = live_properties(before, key, &BTreeSet::new());
        let whole = (!before.contains_key(key)).then(|| Name::new(key).id());
        let secret = properties(key, item, &BTreeSet::new())
            .into_iter()
            .map(|(name, _)| name)
            .filter(|name| !old.contains_key(name))
            .chain(whole)
            .find_map(|name| secrets.get(&name));
        if let Some(secret) = secret {
            return Err(Error::invalid(format!(
                "{key} is (or contains) another spelling of the secret {secret}; make {key} \
                 secret as well, or list it in \"not_secret\""
            )));
        }
    }
    Ok(())
}

/// Returns the hashes of all the property names that an item can set, whichever other items are
/// opaque. `value` is the item as plain JSON.
pub(crate) fn possible_names(key: &str, item: &Item, value: &Value) -> Box<[u64]> {
    let mut names = BTreeSet::new();
    visit(key, item, value, &|_| true, &mut |name, _| {
        _ = names.insert(name)
    });
    names.into_iter().collect()
}

/// Returns `true` for a JSON secret. We have to assume it could have any member, because inspecting
/// it would leak the members' names.
fn is_opaque(item: &Item) -> bool {
    is_sealed(&item.value) && is_json(item)
}

fn live_properties(live: &Items, key: &String, opaque: &BTreeSet<u64>) -> BTreeMap<u64, String> {
    // Another program may have written a live item that's too large to parse safely.
    live.get(key)
        .filter(|item| check_memory([(key, *item)]).is_ok())
        .into_iter()
        .flat_map(|item| properties(key, item, opaque))
        .collect()
}

/// Returns the properties that an item sets. `opaque` holds the names of the opaque items.
fn properties(key: &str, item: &Item, opaque: &BTreeSet<u64>) -> Vec<Property> {
    let mut found = Vec::new();
    let mut add = |name, value: &dyn Display| found.push((name, value.to_string()));
    visit(
        key,
        item,
        &plain(item),
        &|name| opaque.contains(&name),
        &mut add,
    );
    found
}

/// Calls `found` with each property that an item sets.
///
/// An opaque item has to conflict with any key nested under it, so the item and the nested key both
/// set the [`Name::id_of_members`] property, each to a different value. So do a list and a key that
/// indexes into it.
fn visit(
    key: &str,
    item: &Item,
    value: &Value,
    is_opaque_name: &impl Fn(u64) -> bool,
    found: &mut impl FnMut(u64, &dyn Display),
) {
    if is_opaque(item) {
        found(Name::new(key).id_of_members(), &key);
    }
    visit_value(Name::default(), key, value, is_opaque_name, found);
}

/// Calls `found` with each property in `value`. `name` is the name built from all the keys above
/// `key`.
fn visit_value(
    mut name: Name,
    key: &str,
    value: &Value,
    is_opaque_name: &impl Fn(u64) -> bool,
    found: &mut impl FnMut(u64, &dyn Display),
) {
    for part in key.split('.') {
        if is_opaque_name(name.id()) {
            found(name.id_of_members(), &"");
        }
        for piece in part.split_inclusive('[') {
            let before_bracket = piece.strip_suffix('[');
            name.push(before_bracket.unwrap_or(piece));
            if before_bracket.is_some() {
                found(name.id_of_members(), &"");
                name.push("[");
            }
        }
    }
    match value {
        Value::Object(members) => {
            for (key, member) in members {
                visit_value(name.clone(), key, member, is_opaque_name, found);
            }
        }
        Value::Array(_) => {
            found(name.id(), value);
            found(name.id_of_members(), &"[]");
        }
        Value::String(text) => found(name.id(), text),
        value => found(name.id(), value),
    }
}
