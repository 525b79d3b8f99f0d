//! Converts items to environment variables, for `config exec` and for `env` exports.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::printable;
use crate::recipes::rest::plain;

/// Environment variables, by name.
pub(crate) type Variables = BTreeMap<String, String>;

/// Assigns variable names to `keys`, and returns the key for each name that passes `is_selected`.
/// For example, `db.host` becomes `DB_HOST`. Fails if two keys map to the same name.
///
/// If a key is already a valid name, it normally keeps its case, since programs read variables like
/// `http_proxy` as is. We uppercase it in two situations: when only the uppercase spelling is
/// selected, and when the name will get a prefix. Even then, we leave it alone if another key
/// already has the uppercase spelling.
pub(super) fn names<'a>(
    keys: &BTreeSet<&'a String>,
    has_prefix: bool,
    is_selected: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, &'a String>, String> {
    let mut names = BTreeMap::new();
    for &key in keys {
        let name = key.replace(|character: char| !character.is_ascii_alphanumeric(), "_");
        let upper = name.to_ascii_uppercase();
        let stays = name == *key && (!has_prefix && is_selected(key) || keys.contains(&upper));
        let name = if stays { name } else { upper };
        if is_selected(&name)
            && let Some(other) = names.insert(name.clone(), key)
        {
            return Err(printable::line(&format!(
                "keys {other} and {key} both map to environment variable {name}"
            )));
        }
    }
    Ok(names)
}

/// Returns the text that the item's variable will hold.
pub(super) fn text(key: &str, value: &Value) -> Result<String, String> {
    let text = plain(value);
    if text.contains('\0') {
        return Err(format!(
            "{} contains a NUL byte, which isn't allowed in an environment variable",
            printable::line(key)
        ));
    }
    Ok(text)
}
