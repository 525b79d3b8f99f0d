//! The barrier in the layout of etcd's recipe: it is closed while its key exists, and deleting the
//! key opens it.
//!
//! Only that key counts. A barrier whose name begins with this one's is another barrier.

use bytes::Bytes;
use model::{KeyValue, LeaseId, wire};

use crate::Ledger;
use crate::facts::{Facts, Proposer, Records, Work};
use crate::invalid::{Invalid, check_key};
use crate::keys::write;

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
    /// Its key.
    pub barrier: KeyValue,
    /// Whether this command created it.
    pub is_new: bool,
}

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
        if let Some(barrier) = ledger.get(&self.key)? {
            return Ok(HoldOutcome {
                barrier,
                is_new: false,
            });
        }
        let barrier = write(ledger, None, self.key.clone(), Bytes::new(), LeaseId::NONE)?;
        Ok(HoldOutcome {
            barrier,
            is_new: true,
        })
    }
}
