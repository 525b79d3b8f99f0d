//! Describes whether a wrapper holds its claim, for the parts of `elect` that run in the background.

use std::collections::BTreeMap;
use std::time::Instant;

use client::Grant;

#[derive(Clone, Default)]
pub(super) enum Role {
    /// The wrapper doesn't have the lock or leadership.
    #[default]
    Standby,
    /// The wrapper acquired the claim, although it may have lost it since.
    Holder(Grant),
    /// The user's command has been shutting down since this time.
    Leaving(Instant),
}

impl Role {
    /// Returns the grant if it's still valid, even if this process has just resumed from a pause.
    pub(super) fn grant(&self) -> Option<&Grant> {
        match self {
            Self::Holder(grant) => grant.check().is_ok().then_some(grant),
            Self::Standby | Self::Leaving(_) => None,
        }
    }
}

/// Returns the environment variables that describe `grant`. Without one, they're empty, which hides
/// any that we inherited from an outer `quorate lock`.
pub(super) fn variables(grant: Option<&Grant>) -> BTreeMap<String, String> {
    let (key, token) = grant
        .map(|grant| (grant.key().to_owned(), grant.token().to_string()))
        .unwrap_or_default();
    BTreeMap::from([
        ("ETCD_LOCK_KEY".to_owned(), key),
        ("ETCD_LOCK_REV".to_owned(), token.clone()),
        ("LOCK_TOKEN".to_owned(), token),
    ])
}
