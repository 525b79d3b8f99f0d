//! Changes of the description of an existing claim.
//!
//! Nothing else of a claim can change. A request can arrive late or twice, and must then not weaken
//! a claim on which its holder relies.

use bytes::Bytes;
use model::{Revision, wire};
use serde_json::Value;

use crate::Ledger;
use crate::invalid::{Invalid, check_key};
use crate::lock::ClaimRecord;
use crate::lock::withdraw::{is_record, token_of};
use crate::permission::{Owner, RequiredPermission};

/// Replaces the description of a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Amend {
    /// The key of the claim's record.
    pub record: Bytes,
    /// Only the claim with this token; `None` accepts any.
    pub token: Option<Revision>,
    /// The new description: JSON, or nothing.
    pub meta: Bytes,
}

wire!(Amend {
    record,
    token,
    meta
});

/// Outcome of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AmendOutcome {
    /// The claim has the new description.
    Amended,
    /// There is no such claim, or it has ended. Nothing was written.
    NotHeld,
    /// A newer claim has this id. Nothing was written.
    Stale {
        /// Token of the present claim.
        current: Revision,
    },
}

impl Amend {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        if !self.meta.is_empty() && serde_json::from_slice::<Value>(&self.meta).is_err() {
            return Err(Invalid::Meta);
        }
        check_key(&self.record)
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::new(Owner::OfKey(&self.record))
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<AmendOutcome, L::Fault> {
        let Some(kv) = ledger.get(&self.record)? else {
            return Ok(AmendOutcome::NotHeld);
        };
        ledger.permit_claim(&kv.key, || is_record(&kv))?;
        // The session's id now belongs to another client, so the caller means a claim of an earlier
        // session with that id, and that claim is gone.
        if ledger.is_foreign(kv.lease) {
            return Ok(AmendOutcome::NotHeld);
        }
        let mut record = ClaimRecord::from_kv(&kv);
        // A record can outlive its claim: during a lock delay, or if another client has deleted the
        // claim's key in the wait queue of a read-write lock.
        let Some(token) = token_of(&kv, &record, ledger)?.filter(|_| !record.ended) else {
            return Ok(AmendOutcome::NotHeld);
        };
        if self.token.is_some_and(|meant| meant != token) {
            return Ok(AmendOutcome::Stale { current: token });
        }
        record.meta = serde_json::from_slice(&self.meta).ok();
        ledger.put(kv.key, record.write(), kv.lease)?;
        Ok(AmendOutcome::Amended)
    }
}

#[cfg(test)]
mod tests;
