//! Applies a request's edits to the live release.

use std::collections::{BTreeMap, BTreeSet};

use configuration::item::Items;
use configuration::secret::is_sealed;
use configuration::spelling::{check_secret_spellings, check_spellings};
use configuration::summary::Draft;
use recipes::config::{Content, Item};

use crate::config::error::Error;

/// The changes that a request makes to the live release. The caller must already have validated the
/// keys.
#[derive(Clone, Debug)]
pub struct Edits {
    /// The items to write, which haven't been encrypted yet. `None` deletes the item.
    pub items: BTreeMap<String, Option<Item>>,
    /// The text of the new schema. `Some(None)` deletes the schema, and `None` keeps it.
    pub schema: Option<Option<String>>,
    /// The keys to mark as secret.
    pub secret: BTreeSet<String>,
    /// The keys that should no longer be secret.
    pub not_secret: BTreeSet<String>,
    /// Whether a key may become secret with a value that a retained release has in plaintext.
    pub allows_exposed: bool,
}

impl Edits {
    /// Returns a copy of `live` with these edits applied. The new values are still in plaintext.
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
        // Without this check, a typo in the key would publish the secret as plaintext.
        if let Some(key) = self
            .secret
            .iter()
            .find(|key| !content.items.contains_key(*key))
        {
            return Err(Error::invalid(format!(
                r#"{key} is in "secret", but the release has no such item"#
            )));
        }
        // We never store a decrypted secret in a release, because every reader would be able to see
        // it.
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

    /// Checks the spelling of the keys in `draft`, which is the result of applying these edits to
    /// `live` and encrypting the secrets.
    pub(super) fn check_spellings(
        &self,
        live: &Items,
        draft: &Draft<'_>,
        secret_keys: &BTreeSet<String>,
    ) -> Result<(), Error> {
        let written = draft
            .items()
            .filter(|(key, _)| self.items.contains_key(*key) && !self.not_secret.contains(*key));
        check_secret_spellings(live, written, &(secret_keys | &self.secret))?;
        let named = self.items.keys().chain(&self.secret).collect();
        Ok(check_spellings(live, draft, &named)?)
    }
}
