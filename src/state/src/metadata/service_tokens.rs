//! The records of service tokens, as a part of the auth store.
//!
//! Each token is created at its own revision of the auth store, and its requests carry that
//! revision in their identity. So the log refuses the write of a revoked token, even if it comes
//! from a member that has not applied the revocation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{ServiceToken, ServiceTokenId};

/// The tokens that are not revoked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ServiceTokens {
    /// Each record, with the revision of its creation.
    by_id: BTreeMap<ServiceTokenId, (u64, Arc<ServiceToken>)>,
    /// The revisions in `by_id`.
    revisions: BTreeSet<u64>,
}

impl ServiceTokens {
    pub(crate) fn get(&self, id: ServiceTokenId) -> Option<(u64, &ServiceToken)> {
        let (revision, token) = self.by_id.get(&id)?;
        Some((*revision, token))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &ServiceToken> {
        self.by_id.values().map(|(_, token)| &**token)
    }

    /// Whether the token with this revision is revoked. Tokens of external issuers have revision 0.
    pub(crate) fn is_revoked(&self, revision: u64) -> bool {
        revision != 0 && !self.revisions.contains(&revision)
    }

    pub(crate) fn insert(&mut self, revision: u64, token: ServiceToken) {
        self.revisions.insert(revision);
        self.by_id.insert(token.id(), (revision, Arc::new(token)));
    }

    pub(crate) fn remove(&mut self, id: ServiceTokenId) {
        if let Some((revision, _)) = self.by_id.remove(&id) {
            self.revisions.remove(&revision);
        }
    }
}
