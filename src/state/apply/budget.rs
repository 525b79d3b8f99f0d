//! The work that one command of a user other than root may cause. All other writes wait for this work.
//!
//! Its guards, its reads, its deletes and the leases that end with it all spend the same budget. So a client cannot add
//! up the limits of these parts. The unit is the [cost](crate::read::range::cost) of reading a key with a short value.

use std::cell::Cell;

use model::Rejection;

use crate::read::range::COST_MAX;

/// The budget of one command. Members estimate the size of a write before they propose it. The budget stops writes that the
/// estimate misses.
pub(crate) const COMMAND_COST_MAX: usize = COST_MAX - COST_MAX / 5;

/// Cost of each unit of a line's [weight](crate::DataSize::weight). The member reads the key, and also sorts it into the index.
pub(crate) const LINE_COST: usize = 2;

/// Cost of each line in addition to that of its keys: it searches each table of the store. The largest lock set has 192 lines, and one
/// of them can have 100,000 claims.
pub(crate) const LINE_SEARCH_COST: usize = if cfg!(test) { 4 } else { 250 };

/// Cost of each unit of the [weight](crate::DataSize::weight) of deleted data.
pub(crate) const DELETE_COST: usize = 3;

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

    pub(crate) fn refund(&self, cost: usize) {
        self.0.set(self.left().saturating_add(cost));
    }

    /// Refuses a command that has used up its budget.
    pub(crate) const fn check(&self) -> Result<(), Rejection> {
        if self.left() == 0 { Err(Rejection::RequestTooLarge) } else { Ok(()) }
    }
}
