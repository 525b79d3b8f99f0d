//! The barrier in the layout of etcd's recipe: it is closed while its key exists, and deleting the
//! key opens it.
//!
//! Only that key counts. A barrier whose name begins with this one's is another barrier.
//!
//! With an idempotency key, both commands store their outcome even if they changed nothing, because
//! a late duplicate could otherwise undo the next release or hold.

use bytes::Bytes;
use model::{LeaseId, Revision, wire};

use crate::Ledger;
use crate::facts::{Facts, Proposer, Records, Work};
use crate::invalid::{Invalid, check_key};
use crate::permission::{Owner, RequiredPermission};
use crate::stored_outcome::StoresOutcome;

/// Closes a barrier, if it is open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HoldBarrier {
    /// Its key.
    pub key: Bytes,
}

wire!(HoldBarrier { key });

/// Outcome of [`HoldBarrier`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HoldOutcome {
    /// The revision since which the barrier is held.
    pub create_revision: Revision,
    /// Whether this command created it.
    pub is_new: bool,
}

wire!(HoldOutcome {
    create_revision,
    is_new
});

/// Opens a barrier. It has no owner, so each participant may do that. The outcome is whether it was
/// held.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReleaseBarrier {
    /// Its key.
    pub key: Bytes,
}

wire!(ReleaseBarrier { key });

impl HoldBarrier {
    pub(crate) const fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: Vec::new(),
            wait_queues: Vec::new(),
            records: Records::None,
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_key(&self.key)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<HoldOutcome, L::Fault> {
        ledger.permit_participation(&self.key)?;
        let held = ledger.get(&self.key)?;
        if held.is_none() {
            ledger.put(self.key.clone(), Bytes::new(), LeaseId::NONE)?;
        }
        Ok(HoldOutcome {
            is_new: held.is_none(),
            create_revision: held.map_or(ledger.revision(), |kv| kv.create_revision),
        })
    }
}

impl StoresOutcome for HoldBarrier {
    type Outcome = HoldOutcome;
    type Stored = HoldOutcome;

    fn store(outcome: &HoldOutcome) -> Option<HoldOutcome> {
        Some(outcome.clone())
    }

    fn restore<L: Ledger>(stored: HoldOutcome, _: &L) -> Result<HoldOutcome, L::Fault> {
        Ok(stored)
    }

    fn fits(&self, _: &HoldOutcome) -> bool {
        true
    }

    fn lease(&self) -> Option<LeaseId> {
        None
    }
}

impl ReleaseBarrier {
    pub(crate) const fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: Vec::new(),
            wait_queues: Vec::new(),
            records: Records::None,
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_key(&self.key)
    }

    /// A client of etcd can have attached the key to its lease.
    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::new(Owner::OfKey(&self.key))
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<bool, L::Fault> {
        ledger.permit_participation(&self.key)?;
        let was_held = ledger.get(&self.key)?.is_some();
        if was_held {
            ledger.delete(&self.key)?;
        }
        Ok(was_held)
    }
}

impl StoresOutcome for ReleaseBarrier {
    type Outcome = bool;
    type Stored = bool;

    fn store(was_held: &bool) -> Option<bool> {
        Some(*was_held)
    }

    fn restore<L: Ledger>(was_held: bool, _: &L) -> Result<bool, L::Fault> {
        Ok(was_held)
    }

    fn fits(&self, _: &bool) -> bool {
        true
    }

    fn lease(&self) -> Option<LeaseId> {
        None
    }
}
