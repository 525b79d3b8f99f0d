//! The changes that a request makes to the live release.

use std::collections::{BTreeMap, BTreeSet};

use configuration::item::Items;
use configuration::secret::is_sealed;
use configuration::spelling::{check_secret_spellings, check_spellings};
use recipes::config::{Content, Item};

use crate::config::error::Error;

/// Changes of the live release. The caller has checked the keys.
#[derive(Clone, Debug)]
pub struct Edits {
    /// New items, not encrypted yet. `None` deletes an item.
    pub items: BTreeMap<String, Option<Item>>,
    /// The text of the new schema. `Some(None)` deletes the schema, and `None` keeps it.
    pub schema: Option<Option<String>>,
    /// Keys that become secret.
    pub secret: BTreeSet<String>,
    /// Keys that stop being secret.
    pub not_secret: BTreeSet<String>,
}

impl Edits {
    /// Returns `live` with these changes. New values are still in the clear.
    pub(super) fn applied_to(&self, live: &Content) -> Result<Content, Error> {
        let mut content = live.clone();
        for (key, item) in &self.items {
            match item {
                Some(item) => _ = content.items.insert(key.clone(), item.clone()),
                None => _ = content.items.remove(key),
            }
        }
        if let Some(schema) = &self.schema {
            content.schema.clone_from(schema);
        }
        // A misspelled key would otherwise publish the secret in the clear.
        if let Some(key) = self
            .secret
            .iter()
            .find(|key| !content.items.contains_key(*key))
        {
            return Err(Error::invalid(format!(
                r#"{key} is in "secret", but the release has no such item"#
            )));
        }
        // No request decrypts a value into a release, which every reader could then see.
        for key in &self.not_secret {
            if content
                .items
                .get(key)
                .is_some_and(|item| is_sealed(&item.value))
            {
                return Err(Error::invalid(format!(
                    r#"{key} is in "not_secret", so give it a new value, or delete it"#
                )));
            }
        }
        Ok(content)
    }

    /// Checks the keys of `items`, which are `live` with these changes, and encrypted.
    pub(super) fn check_spellings(
        &self,
        live: &Items,
        items: &Items,
        secret_keys: &BTreeSet<String>,
    ) -> Result<(), Error> {
        let written = items
            .iter()
            .filter(|(key, _)| self.items.contains_key(*key) && !self.not_secret.contains(*key));
        check_secret_spellings(live, written, &(secret_keys | &self.secret))?;
        let named = self.items.keys().chain(&self.secret).collect();
        Ok(check_spellings(live, items, &named)?)
    }
}
