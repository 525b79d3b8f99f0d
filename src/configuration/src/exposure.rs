//! Finds the new secrets whose values a release shows in plaintext.
//!
//! Keys are compared the way SDKs compare them, so `DB_PASSWORD` and the member `password` of an
//! object `db` both reveal the secret `db.password`.

use std::collections::BTreeSet;

use recipes::config::Item;
use serde_json::Value;

use crate::item::{ItemValue, Items, check_memory};
use crate::secret::is_sealed;
use crate::spelling::Name;

/// The hash of a key's [`Name`], along with a value that the key has.
type Fact = (u64, Vec<u8>);

/// Returns the keys of the `secrets` whose values can be read in `release`. An object only counts
/// if all of its members can be read, since it's normal to replace a password but keep the host.
pub fn exposed_keys(secrets: &Items, release: &Items) -> Vec<String> {
    let mut shown = BTreeSet::new();
    for (key, item) in release.iter().filter(|(_, item)| !is_sealed(&item.value)) {
        shown.insert(fact(&Name::new(key), &item.value));
        shown.extend(members(key, item));
    }
    let is_exposed = |(key, item): &(&String, &Item)| {
        let members = members(key, item);
        shown.contains(&fact(&Name::new(key), &item.value))
            || !members.is_empty() && members.iter().all(|member| shown.contains(member))
    };
    let exposed = secrets.iter().filter(is_exposed);
    exposed.map(|(key, _)| key.clone()).collect()
}

/// The media type doesn't matter, and neither does a file's byte order mark or final line break.
fn fact(name: &Name, value: &[u8]) -> Fact {
    let value = value.strip_prefix("\u{feff}".as_bytes()).unwrap_or(value);
    (name.id(), value.trim_ascii().to_vec())
}

/// Returns the innermost values of a JSON item.
fn members(key: &String, item: &Item) -> Vec<Fact> {
    let mut found = Vec::new();
    // Another program may have written an item that's too large to parse safely.
    if check_memory([(key, item)]).is_ok()
        && let ItemValue::Json(value) = ItemValue::new(item)
    {
        collect(&Name::new(key), &value, &mut found);
    }
    found
}

fn collect(name: &Name, value: &Value, found: &mut Vec<Fact>) {
    match value {
        Value::Object(members) => {
            for (key, member) in members {
                let mut name = name.clone();
                name.push(key);
                collect(&name, member, found);
            }
        }
        Value::String(text) => found.push(fact(name, text.as_bytes())),
        other => found.push(fact(name, other.to_string().as_bytes())),
    }
}
