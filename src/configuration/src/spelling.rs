//! Refuses a second spelling of a key, such as `maxSize` beside `max-size`.
//!
//! Spring and other binders take both for one property, and silently ignore one of the values. But
//! some programs need both, such as `http_proxy` and `HTTP_PROXY`. So a request may add a second
//! spelling if it names both, which shows that its author knows of the first.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use recipes::config::Item;
use serde_json::Value;

use crate::error::Error;
use crate::item::{Items, check_memory, plain};

/// A value under a dotted key. An item is one property, unless it is an object: then its members
/// are.
struct Property {
    /// A hash of the key without case, `-` and `_`. The texts would need too much memory, because
    /// each member of an object repeats the keys above it.
    name: u64,
    /// The value as text. A secret has its ciphertext, so that a refusal confirms no guess.
    value: String,
}

/// Checks the release `after`, in which a request has changed the `named` items of `before`. Call
/// [`check_memory`] for `after` first.
///
/// # Errors
///
/// [`Error::Invalid`] if a named item adds a spelling of another item's key, with another value.
/// The client must use the existing spelling, or name both.
pub fn check_spellings(
    before: &Items,
    after: &Items,
    named: &BTreeSet<&String>,
) -> Result<(), Error> {
    let mut added: BTreeMap<u64, BTreeMap<String, &String>> = BTreeMap::new();
    for (key, item) in after.iter().filter(|(key, _)| named.contains(key)) {
        // Another program can have written a live item that is too large to parse safely.
        let old = before
            .get(key)
            .filter(|old| check_memory([(key, *old)]).is_ok());
        let old = old.map(|old| properties(key, old)).unwrap_or_default();
        let known: BTreeSet<u64> = old.iter().map(|property| property.name).collect();
        for Property { name, value } in properties(key, item) {
            if !known.contains(&name) {
                added.entry(name).or_default().insert(value, key);
            }
        }
    }
    if added.is_empty() {
        return Ok(());
    }
    for (key, item) in after.iter().filter(|(key, _)| !named.contains(key)) {
        for Property { name, value } in properties(key, item) {
            let mut spellings = added.get(&name).into_iter().flatten();
            if let Some((_, new)) = spellings.find(|(other, _)| **other != value) {
                return Err(Error::invalid(format!(
                    "{new} and {key} are two spellings of one key, or contain them, so a client \
                     could ignore one value; change {key} instead, or name both in one request to \
                     delete or keep it"
                )));
            }
        }
    }
    Ok(())
}

fn properties(key: &str, item: &Item) -> Vec<Property> {
    let mut found = Vec::new();
    collect(DefaultHasher::new(), key, plain(item), &mut found);
    found
}

/// Adds the properties of `value`. `path` has hashed the keys above `key`.
fn collect(mut path: DefaultHasher, key: &str, value: Value, found: &mut Vec<Property>) {
    let letters = key.chars().filter(|letter| !matches!(letter, '-' | '_'));
    for letter in letters.flat_map(char::to_lowercase).chain(['.']) {
        letter.hash(&mut path);
    }
    let name = path.finish();
    match value {
        Value::Object(members) => {
            for (key, member) in members {
                collect(path.clone(), &key, member, found);
            }
        }
        Value::String(value) => found.push(Property { name, value }),
        value => found.push(Property {
            name,
            value: value.to_string(),
        }),
    }
}
