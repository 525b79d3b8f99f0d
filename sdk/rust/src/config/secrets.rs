//! Notices when the application would have to do without a secret.

use serde::de::DeserializeOwned;

use super::binder::bind;
use super::release::Release;

pub(super) struct SecretChecks {
    name: String,
    /// Whether the application reads secrets and has a cache that we haven't warned about yet.
    checks_cache: bool,
    /// The hidden secrets that we last logged.
    omitted: Vec<String>,
}

impl SecretChecks {
    pub(super) fn new(name: String, checks_cache: bool) -> Self {
        Self {
            name,
            checks_cache,
            omitted: Vec::new(),
        }
    }

    /// Rejects `release` if a map would lose an item of `in_use` to a hidden secret. Other hidden
    /// secrets are only logged, so that adding one can't break a service that never used it.
    pub(super) fn check_omitted<T: DeserializeOwned>(
        &mut self,
        release: &Release,
        in_use: &Release,
    ) -> Result<(), String> {
        // A struct names the items it needs, so it's the only type that binds even if we ask for
        // all of the secrets.
        if release.secrets.is_empty() || bind::<T>(release, true).is_ok() {
            return Ok(());
        }
        let mut hidden = release.secrets.iter();
        if let Some(key) = hidden.find(|key| in_use.values.contains_key(*key)) {
            return Err(format!(
                "{key} is now a secret; restart with the `secrets` option or, if the application \
                 doesn't use it, delete any cache file and restart"
            ));
        }
        if self.omitted != release.secrets {
            self.omitted.clone_from(&release.secrets);
            tracing::warn!(
                name = self.name,
                keys = ?self.omitted,
                "leaving out secrets; use the `secrets` option to read them"
            );
        }
        Ok(())
    }

    pub(super) fn warn_if_cache_cannot_start<T: DeserializeOwned>(&mut self, release: &Release) {
        if self.checks_cache
            && release.items.values().any(|item| item.secret)
            && let Err(error) = bind::<T>(&release.clone().without_secrets(), true)
        {
            self.checks_cache = false;
            tracing::warn!(
                name = self.name,
                error,
                "the cache can't start this service during an outage"
            );
        }
    }
}
