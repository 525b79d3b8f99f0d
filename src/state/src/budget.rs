//! The work that one command of a user other than root may cause. All other writes wait for this
//! work.
//!
//! Its guards, the checks of its rights to leases, its reads, its deletes and the leases that end
//! with it all spend the same budget. So a client cannot add up the limits of these parts. The unit
//! is the cost of reading a key with a short value.

use std::cell::Cell;

use model::{KeyValue, Rejection};

use crate::DataSize;

/// Maximum cost of the reads of one command: about half a second, during which no other write is
/// applied.
pub(crate) const COST_MAX: usize = if cfg!(test) { 1_000 } else { 500_000 };

/// The budget of one command. Members estimate the size of a write before they propose it. The
/// budget stops writes that the estimate misses.
pub(crate) const COMMAND_COST_MAX: usize = COST_MAX - COST_MAX / 5;

/// Cost of each unit of a wait queue's weight. The member reads the key, and also sorts it into the
/// index.
pub(crate) const WAIT_QUEUE_COST: usize = 2;

/// Cost of each wait queue in addition to that of its keys: it searches each table of the store.
/// The largest lock set has 192 wait queues, and one of them can have 100,000 claims.
pub(crate) const WAIT_QUEUE_SEARCH_COST: usize = if cfg!(test) { 4 } else { 250 };

/// Cost of each unit of the [weight](crate::DataSize::weight) of deleted data.
pub(crate) const DELETE_COST: usize = 3;

/// Number of bytes of a key in a deleted range that add 1 to its cost. The member compares the key
/// many times, and copies it into its indexes.
const DELETED_KEY_BYTES: usize = 48;

/// Number of bytes of a deleted value that add 1 to its cost. They count only below a whole KiB,
/// which the weight omits.
const DELETED_VALUE_BYTES: usize = 256;

/// Further cost of a deleted key that is on a lease. The lease has an index of its keys, and a
/// record in the store for each.
const DETACH_COST: usize = 5;

/// Cost of each key that the check of the rights to a lease examines.
const EXAMINE_COST: usize = 2;

/// Number of bytes of such a key that add 1 to its cost.
const EXAMINED_BYTES: usize = 256;

/// The rest of a command's budget.
#[derive(Debug)]
pub(crate) struct Budget(Cell<usize>);

impl Budget {
    /// The budget of root and of the cluster.
    pub(crate) const fn unlimited() -> Self {
        Self(Cell::new(usize::MAX))
    }

    /// The budget of another user. Earlier parts of the command had the cost `spent`.
    pub(crate) const fn limited(spent: usize) -> Self {
        Self(Cell::new(COMMAND_COST_MAX.saturating_sub(spent)))
    }

    pub(crate) const fn left(&self) -> usize {
        self.0.get()
    }

    pub(crate) fn spend(&self, cost: usize) {
        self.0.set(self.left().saturating_sub(cost));
    }

    /// Counts a key of a deleted range.
    pub(crate) fn spend_on_deleting(&self, deleted: &KeyValue) {
        let for_bytes = deleted.key.len() / DELETED_KEY_BYTES
            + deleted.value.len() % 1024 / DELETED_VALUE_BYTES;
        self.spend(DELETE_COST * DataSize::of(deleted).units() + for_bytes);
        self.spend_on_detaching(deleted);
    }

    /// Counts the removal of a deleted key from its lease, if it has one.
    pub(crate) fn spend_on_detaching(&self, deleted: &KeyValue) {
        self.spend(if deleted.lease.is_some() {
            DETACH_COST
        } else {
            0
        });
    }

    /// Counts a key that the check of the rights to a lease examines.
    pub(crate) fn spend_on_examining(&self, key: &[u8]) {
        self.spend(EXAMINE_COST + key.len() / EXAMINED_BYTES);
    }

    pub(crate) fn refund(&self, cost: usize) {
        self.0.set(self.left().saturating_add(cost));
    }

    /// Refuses a command that has used up its budget.
    pub(crate) const fn check(&self) -> Result<(), Rejection> {
        if self.left() == 0 {
            Err(Rejection::RequestTooLarge)
        } else {
            Ok(())
        }
    }
}
