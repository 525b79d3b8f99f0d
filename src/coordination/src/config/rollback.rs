//! Builds the content of a rollback, which only changes secrets if the caller asks it to.

use std::collections::BTreeSet;

use configuration::item::Items;
use configuration::secret::{Vault, is_sealed};
use configuration::set::ConfigSet;
use recipes::config::{Content, Item};

use crate::config::error::Error;

/// A request to publish a copy of an earlier release.
#[derive(Clone, Copy, Debug)]
pub struct Rollback {
    /// The number of the release to copy.
    pub version: u64,
    /// What to do with secrets that differ from the live ones. If this is `None`, any difference is
    /// an error.
    pub secrets: Option<RollbackSecrets>,
    /// Whether the caller is allowed to read the set's secrets.
    pub may_read_secrets: bool,
}

/// What a rollback does with the secrets that it would change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RollbackSecrets {
    /// They stay as they are in the live release.
    Keep,
    /// They go back to what they were in the earlier release.
    Restore,
}

impl Rollback {
    /// Returns the content to publish in order to go from `live` back to `old`.
    ///
    /// Secrets from `old` are re-encrypted with the current key, so that the live release won't
    /// depend on a key that the operator is about to remove.
    pub(super) fn content(
        self,
        set: &ConfigSet,
        vault: &Vault,
        old: &Content,
        live: &Items,
        secret_keys: &BTreeSet<String>,
    ) -> Result<Content, Error> {
        let mut kept = differing_secrets(&old.items, live, secret_keys);
        let is_changed = |key: &&String| {
            let sides = old.items.get(*key).zip(live.get(*key));
            !sides.is_some_and(|(old, live)| self.is_same_secret(set, vault, key, old, live))
        };
        match self.secrets {
            Some(RollbackSecrets::Keep) => {}
            Some(RollbackSecrets::Restore) => kept.clear(),
            None => {
                let keys: Vec<_> = kept.iter().copied().filter(is_changed).cloned().collect();
                if !keys.is_empty() {
                    return Err(Error::RollbackChangesSecrets { keys });
                }
            }
        }
        let mut content = old.clone();
        content.items.retain(|key, _| !kept.contains(key));
        for (key, item) in &mut content.items {
            *item = vault.with_first_key(set, key, item.clone())?;
        }
        for key in kept {
            let item = live.get(key).map(|item| (key.clone(), item.clone()));
            content.items.extend(item);
        }
        Ok(content)
    }

    /// Returns whether `old` is just another form of the secret `live`, as it is after the secret
    /// has been written again or re-encrypted.
    fn is_same_secret(
        self,
        set: &ConfigSet,
        vault: &Vault,
        key: &str,
        old: &Item,
        live: &Item,
    ) -> bool {
        let open = |item: &Item| vault.open(set, key, item).ok();
        // Anyone else could publish a guess and then use our answer to check it.
        self.may_read_secrets
            && is_sealed(&live.value)
            && open(old).is_some_and(|old| Some(old) == open(live))
    }
}

/// Returns the keys whose stored items differ, and are secret now or would be after the rollback.
fn differing_secrets<'i>(
    old: &'i Items,
    live: &'i Items,
    secret_keys: &BTreeSet<String>,
) -> BTreeSet<&'i String> {
    let all = old.iter().chain(live);
    all.filter(|(key, item)| {
        let is_secret =
            is_sealed(&item.value) || secret_keys.contains(*key) && old.contains_key(*key);
        is_secret && old.get(*key) != live.get(*key)
    })
    .map(|(key, _)| key)
    .collect()
}
