//! Release of a claim that consists of one key, like those of etcd's clients: the key is deleted.

use bytes::Bytes;
use model::{Revision, wire};

use crate::invalid::{Invalid, check_key};
use crate::permission::{Owner, RequiredPermission};
use crate::{Ledger, ResourceKind};

/// Gives up a claim, whether it holds or waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// The claim's key.
    pub key: Bytes,
    /// Only the claim with this token; `None` accepts any.
    pub token: Option<Revision>,
}

wire!(Release { key, token });

/// Outcome of [`Release`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReleaseOutcome {
    /// This command ended the claim.
    Released {
        /// Its token.
        token: Revision,
    },
    /// There was no claim: it was already released, or its session has ended.
    NotHeld,
    /// The session has a newer claim, which stays.
    Stale {
        /// Token of the present claim.
        current: Revision,
    },
}

impl Release {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_key(&self.key)
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::of(Owner::OfKey(&self.key))
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<ReleaseOutcome, L::Fault> {
        let Some(claim) = ledger.get(&self.key)? else {
            return Ok(ReleaseOutcome::NotHeld);
        };
        // A barrier has no session: every party may release it.
        ledger
            .permit_claim(&self.key, || claim.lease.is_some() || ResourceKind::Barriers.name_in(&self.key).is_some())?;
        let current = claim.create_revision;
        if self.token.is_some_and(|token| token != current) {
            return Ok(ReleaseOutcome::Stale { current });
        }
        ledger.delete(&self.key)?;
        Ok(ReleaseOutcome::Released { token: current })
    }
}
